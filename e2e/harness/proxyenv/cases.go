package proxyenv

import (
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/connectproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
	"github.com/beckon-fleet/beckon/e2e/harness/markdown"
	"github.com/beckon-fleet/beckon/e2e/harness/memnet"
	"github.com/beckon-fleet/beckon/e2e/harness/mitmproxy"
)

// Expectation is what PROXIES.md says that one sees behind a proxy.
type Expectation struct {
	Transport    string // "" where nobody can join
	Message      string
	OfflineCount int  // how often a node is, while that lasts
	Intermittent bool // it is so now and then, and not always
}

// matches reports whether a node is woken as promised.
func (p Expectation) matches(w *api.WakeStatus) bool {
	return w != nil && (w.Transport == p.Transport && strings.Contains(w.Reason, p.Message) || p.Intermittent && w.Transport == "stream")
}

// Documented reads a table of PROXIES.md, whose rows must be the cases of a test.
func Documented[Case any](t *testing.T, table string, cases map[string]Case) map[string]Expectation {
	t.Helper()
	text, err := os.ReadFile("../../PROXIES.md")
	if err != nil {
		t.Fatal(err)
	}
	all, before := map[string]Expectation{}, Expectation{}
	for _, row := range markdown.Document(text).Table("proxies: " + table) {
		expect := row.Cells["what you see"]
		p := Expectation{Transport: "stream", Message: strings.Join(markdown.CodeSpans(expect), ""), Intermittent: strings.Contains(expect, "now and then")}
		switch {
		case strings.Contains(expect, "the same"):
			p = before
		case strings.Contains(expect, "long polls"):
			p.Transport = "long_poll"
		case strings.Contains(expect, "no join"):
			p.Transport = ""
		case strings.Contains(expect, "offline"):
			p.OfflineCount = 1
		}
		all[row.First], before = p, p
	}
	if got, want := slices.Sorted(maps.Keys(all)), slices.Sorted(maps.Keys(cases)); !slices.Equal(got, want) {
		t.Fatalf("PROXIES.md has the rows\n%q, and the tests are\n%q", got, want)
	}
	return all
}

// Quirks is what proxies do to what passes, by the names that PROXIES.md has for it.
var Quirks = map[string]struct {
	Rules      connectproxy.Rules
	Handler    faultnet.Handler // to every call, where TLS is opened
	Configure  func(*http.Server)
	MaxLatency time.Duration // until the node has a command; a second unless said
}{
	"cuts connections after 20 s":                         {Rules: connectproxy.Rules{MaxAge: 20 * time.Second}, MaxLatency: 6 * time.Second},
	"cuts connections after 60 s":                         {Rules: connectproxy.Rules{MaxAge: time.Minute}, MaxLatency: 6 * time.Second},
	"cuts connections that are idle for 30 s":             {Rules: connectproxy.Rules{IdleTimeout: 30 * time.Second}},
	"holds answers until they are whole":                  {Handler: faultnet.BufferResponse},
	"holds the last piece of an answer":                   {Handler: faultnet.DelayLastChunk},
	"packs answers though nobody asked for it":            {Handler: faultnet.ForceGzip},
	"has answers come unpacked":                           {Handler: faultnet.StripAcceptEncoding},
	"has a page of its own for failures, with status 200": {Handler: faultnet.MaskErrors},
	"drops requests over 100 KB":                          {Handler: faultnet.LimitRequestSize(100_000)},
	"speaks HTTP/1.1 only":                                {Handler: faultnet.StripAcceptEncoding, Configure: http1Only},
}

func http1Only(s *http.Server) {
	s.Protocols = new(http.Protocols)
	s.Protocols.SetHTTP1(true)
}

// Outages is how proxies let nothing through any more, named as above.
var Outages = map[string]connectproxy.Rules{
	"wants another password":            {Credentials: "node:new"},
	"forbids the address":               {Deny: true},
	"does not answer":                   {BlackholeAfter: -1},
	"goes dark in the TLS handshake":    {BlackholeAfter: 100},
	"goes dark after the first answers": {BlackholeAfter: 4000},
	"asks for NTLM":                     {NTLM: true},
	"opens TLS from now on":             {Intercept: true},
}

// UntrustedInterceptor is a way on which a proxy opens TLS, whose CA nobody was told of.
func UntrustedInterceptor(t testing.TB, dial connectproxy.DialFunc) connectproxy.DialFunc {
	listener := memnet.New()
	mitmproxy.New(t, listener, dial)
	return listener.Dial
}
