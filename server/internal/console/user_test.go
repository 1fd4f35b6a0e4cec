package console_test

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/fakebuilder"
	"github.com/beckon-fleet/beckon/e2e/harness/fakedb"
	"github.com/beckon-fleet/beckon/e2e/harness/fakedocker"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"golang.org/x/net/html"
)

const origin = "http://server"

// startNodes starts agents that have the label site=a.
func startNodes(sim *simfleet.Fleet, names ...string) []*simfleet.Agent {
	return startBuilders(sim, new(fakebuilder.Builder), names...)
}

// startBuilders is like startNodes, and passes the agents' build commands to builder.
func startBuilders(sim *simfleet.Fleet, builder *fakebuilder.Builder, names ...string) (agents []*simfleet.Agent) {
	for _, name := range names {
		cfg, _ := sim.JoinWithToken(api.CreateJoinTokenRequest{
			Name: name, Labels: api.Labels{"site": "a"}, AutoApprove: true, AllowMachineReuse: true,
		}, agent.Config{})
		engine := fakedocker.Start(sim.T)
		cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			if network == "unix" {
				return engine.Dial(ctx)
			}
			return sim.DialFromAgent(ctx, network, address)
		}
		wrap, databases := cfg.WrapTransport, fakedb.New(cfg.StateDir)
		cfg.WrapTransport = func(next http.RoundTripper) http.RoundTripper {
			return databases.Wrap(sim.T, engine, builder.Wrap(wrap(next)))
		}
		agents = append(agents, sim.StartAgent(cfg))
	}
	time.Sleep(5 * time.Second)
	return agents
}

// user sends the requests that a signed-in browser would.
type user struct {
	t      *testing.T
	client *http.Client
}

func signIn(sim *simfleet.Fleet, token string) user {
	sim.T.Helper()
	jar, _ := cookiejar.New(nil)
	transport := &http.Transport{DialContext: sim.DialOperatorAPI, DisableKeepAlives: true}
	u := user{sim.T, &http.Client{Jar: jar, Transport: transport}}
	u.post("/sign-in", url.Values{"token": {token}}).expect(http.StatusOK, "")
	return u
}

func signInWithScope(sim *simfleet.Fleet, name string, scope api.Scope, apps ...string) user {
	req := api.CreateOperatorTokenRequest{Name: name, Scope: scope, Apps: apps}
	return signIn(sim, simfleet.Must(sim, api.CreateOperatorToken, req).Token)
}

func (u user) get(path string) response { return u.send(http.MethodGet, path, nil) }

func (u user) post(path string, form url.Values) response { return u.send(http.MethodPost, path, form) }

// send takes additional headers as alternating names and values.
func (u user) send(method, path string, form url.Values, headers ...string) response {
	u.t.Helper()
	return u.sendBody(method, path, form.Encode(), headers...)
}

func (u user) sendBody(method, path, content string, headers ...string) response {
	u.t.Helper()
	req, err := http.NewRequest(method, origin+path, strings.NewReader(content))
	if err != nil {
		u.t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	req.Header.Set("Origin", origin)
	if strings.HasPrefix(path, "/actions/") {
		req.Header.Set("Console-Request", "true")
	}
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	res, err := u.client.Do(req)
	if err != nil {
		u.t.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		u.t.Fatal(err)
	}
	doc, _ := html.Parse(strings.NewReader(string(body)))
	return response{res, u.t, string(body), doc}
}

type response struct {
	*http.Response
	t    *testing.T
	body string
	doc  *html.Node
}

// expect checks the status and that the text of the response contains want.
func (r response) expect(status int, want string) response {
	r.t.Helper()
	if got := textOf(r.doc); r.StatusCode != status || !strings.Contains(got, want) {
		r.t.Fatalf("%s %s = %d %q, want %d with %q", r.Request.Method, r.Request.URL, r.StatusCode, got, status, want)
	}
	return r
}

// decode parses a JSON response.
func (r response) decode(value any) {
	r.t.Helper()
	if err := json.Unmarshal([]byte(r.body), value); err != nil {
		r.t.Fatalf("%s %s = %d %q: %v", r.Request.Method, r.Request.URL, r.StatusCode, r.body, err)
	}
}

// attributes returns every value of the named HTML attribute that starts with prefix.
func (r response) attributes(name, prefix string) (values []string) {
	for n := range r.doc.Descendants() {
		if value, ok := attribute(n, name); ok && strings.HasPrefix(value, prefix) {
			values = append(values, value)
		}
	}
	return values
}

// formValues returns the initial values of the controls in the response.
func (r response) formValues() url.Values {
	values := url.Values{}
	for n := range r.doc.Descendants() {
		name, _ := attribute(n, "name")
		value, _ := attribute(n, "value")
		kind, _ := attribute(n, "type")
		_, checked := attribute(n, "checked")
		_, selected := attribute(n, "selected")
		switch {
		case n.Type != html.ElementNode:
		case n.Data == "textarea" && n.FirstChild != nil:
			values.Set(name, n.FirstChild.Data)
		case n.Data == "textarea", kind == "checkbox" && !checked:
			values.Set(name, "")
		case n.Data == "input":
			values.Set(name, value)
		case n.Data == "option" && n.Parent.Data == "select":
			if name, _ = attribute(n.Parent, "name"); selected || !values.Has(name) {
				values.Set(name, value)
			}
		}
	}
	return values
}

func attribute(n *html.Node, name string) (string, bool) {
	for _, a := range n.Attr {
		if a.Key == name {
			return a.Val, true
		}
	}
	return "", false
}

// textOf returns the words of a document, separated by single spaces.
func textOf(doc *html.Node) string {
	var words []string
	for n := range doc.Descendants() {
		if n.Type == html.TextNode {
			words = append(words, strings.Fields(n.Data)...)
		}
	}
	return strings.Join(words, " ")
}
