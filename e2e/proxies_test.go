package e2e

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/e2e/harness/cluster"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// detour is one way from the campus to the server.
type detour struct {
	url       string // of the server, as agents see it
	proxy, ca string
	machine   string // a file with the CAs that its machine trusts; "" for the usual ones
	opens     bool   // TLS, so that requests are signed
}

// promise is what PROXIES.md says that one sees behind a proxy.
type promise struct {
	rung    string // "" where nobody can join
	says    string
	offline int  // how often a node is, while that lasts
	loose   bool // it is so now and then, and not always
}

// kept reports whether a node is woken as promised.
func (p promise) kept(w *api.WakeStatus) bool {
	return w != nil && (w.Transport == p.rung && strings.Contains(w.Reason, p.says) || p.loose && w.Transport == "stream")
}

// inPROXIES reads a table of PROXIES.md, whose rows must be the cases of a test.
func inPROXIES[Case any](t *testing.T, table string, cases map[string]Case) map[string]promise {
	t.Helper()
	text, err := os.ReadFile("../PROXIES.md")
	if err != nil {
		t.Fatal(err)
	}
	all, before := map[string]promise{}, promise{}
	for _, row := range protocolText(text).table("proxies: " + table) {
		seen := row.cells["what you see"]
		p := promise{rung: "stream", says: strings.Join(codeIn(seen), ""), loose: strings.Contains(seen, "now and then")}
		switch {
		case strings.Contains(seen, "the same"):
			p = before
		case strings.Contains(seen, "long polls"):
			p.rung = "long_poll"
		case strings.Contains(seen, "no join"):
			p.rung = ""
		case strings.Contains(seen, "offline"):
			p.offline = 1
		}
		all[row.first], before = p, p
	}
	if got, want := slices.Sorted(maps.Keys(all)), slices.Sorted(maps.Keys(cases)); !slices.Equal(got, want) {
		t.Fatalf("PROXIES.md has the rows\n%q, and the tests are\n%q", got, want)
	}
	return all
}

// Whatever proxy there is between the programs: a machine joins, gets its work, runs an
// app, shows its log and stops it; or it says what to do.
func TestBehindProxies(t *testing.T) {
	t.Parallel()
	s := newStreet(t)
	site := s.certify()
	s.squid()
	s.tinyproxy()
	s.microsocks()
	mitm := s.mitmproxy()
	s.reverse()
	s.push()
	gate, server := s.campus.Gate, "https://"+s.cluster.Agents
	known := func(scheme, port string) string {
		return (&url.URL{Scheme: scheme, Host: gate + port, User: url.UserPassword("node", "p@ss word")}).String()
	}
	out := map[string]detour{
		"squid, with a password":                    {url: server, proxy: known("http", ":3128")},
		"squid, to port 443 only":                   {url: server, proxy: "http://" + gate + ":3129"},
		"squid, to port 443 only, and HAProxy":      {url: "https://" + gate, proxy: "http://" + gate + ":3129"},
		"squid, reached by TLS":                     {url: server, proxy: known("https", ":3130"), machine: site},
		"squid, reached by TLS, with a CA of yours": {url: server, proxy: known("https", ":3130"), ca: site},
		"squid, reached by TLS, not trusted":        {url: server, proxy: known("https", ":3130")},
		"tinyproxy":                                 {url: server, proxy: "http://" + gate + ":8888"},
		"microsocks, which speaks SOCKS5":           {url: server, proxy: known("socks5", ":1080")},
		"microsocks, not told the password":         {url: server, proxy: "socks5://" + gate},
		"mitmproxy, not trusted":                    {url: server, proxy: "http://" + gate + ":8080"},
		"mitmproxy":                                 {url: server, proxy: "http://" + gate + ":8080", ca: mitm, opens: true},
		"mitmproxy before squid":                    {url: server, proxy: "http://" + gate + ":8081", ca: mitm, opens: true},
	}
	before := map[string]detour{
		"HAProxy":              {url: "https://" + gate},
		"nginx":                {url: "https://" + gate + ":8004"},
		"nginx, under a path":  {url: "https://" + gate + ":8001/fleet", ca: site, opens: true},
		"Caddy":                {url: "https://" + gate + ":8002", ca: site, opens: true},
		"Apache, under a path": {url: "https://" + gate + ":8003/fleet", ca: site, opens: true},
	}
	t.Run("side by side", func(t *testing.T) {
		for table, ways := range map[string]map[string]detour{"out": out, "before": before} {
			seen := inPROXIES(t, table, ways)
			for name, d := range ways {
				t.Run(name, func(t *testing.T) {
					t.Parallel()
					s.take(t, d, seen[name])
				})
			}
		}
		if long := soaking(t); long > 0 {
			s.soak(t, long)
		}
	})
	from := map[string]int{}
	for _, e := range cluster.Must(s.cluster, api.ListAudit, api.ListAuditRequest{PageRequest: api.PageRequest{Limit: api.MaxPage}}).Items {
		if e.Operation == "POST /agent/v1/join" && e.Outcome == "ok" {
			from[e.Address]++
		}
	}
	if from[s.campus.Inside] != len(before) || from[gate] != 1 || len(from) != 3 {
		t.Errorf("the audit has joins from %v; those before the server have said that they called for %s, and once for squid at %s", from, s.campus.Inside, gate)
	}
}

// push uploads an app with a file that takes more than one read.
func (s *street) push() {
	var packed bytes.Buffer
	inflated := gzip.NewWriter(&packed)
	files := tar.NewWriter(inflated)
	for name, text := range map[string]string{"run.sh": "#!/bin/sh\necho it runs\nexec sleep 3600\n", "weight": rand.Text() + strings.Repeat(rand.Text(), 20_000)} {
		s.mustBe(files.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(text))}))
		_, err := io.WriteString(files, text)
		s.mustBe(err)
	}
	s.mustBe(errors.Join(files.Close(), inflated.Close()))
	operator := client.New(s.cluster.URL, http.DefaultTransport, http.Header{"Authorization": {"Bearer " + s.cluster.Token}})
	file, err := client.Upload[api.PutFileResponse](context.Background(), operator, api.PutFile, nil, &packed, int64(packed.Len()))
	s.mustBe(err)
	s.file = file.ID
}

// take has a machine go a way, and returns its node.
func (s *street) take(t *testing.T, d detour, seen promise) (node string) {
	app := "behind-" + strings.ToLower(rand.Text()[:8])
	token := cluster.Must(s.cluster, api.CreateJoinToken, api.CreateJoinTokenRequest{
		Name: app, AllowMachineReuse: true, AutoApprove: true, AllowSigned: d.opens,
	})
	args := []string{"join", "--url", d.url, "--token", token.Token, "--ca-sha256", token.CASHA256, "--state", filepath.Join(t.TempDir(), "state")}
	if d.ca != "" {
		args = append(args, "--proxy-ca", d.ca)
	}
	agent, err := proc.Start(s.campus.Enter(proc.Spec{
		Name: "agent", Logs: t.TempDir(), Path: filepath.Join(s.cluster.Programs, "beckon-agent"), Args: args, Env: proc.Environ("HTTPS_PROXY="+d.proxy, "NO_PROXY=", "SSL_CERT_FILE="+d.machine),
	}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		agent.Kill()
		if t.Failed() {
			t.Log(agent.Err())
		}
	})
	if seen.rung == "" {
		wait.For(t, "what it says", func() error {
			if !strings.Contains(agent.Err(), seen.says) {
				return errors.New("it says " + agent.Err())
			}
			return nil
		})
		return ""
	}
	wait.For(t, "the node", func() error {
		n, err := cluster.Call(s.cluster, api.GetNode, api.NodeRequest{Node: token.NodeID})
		if err == nil && (n.Presence != api.Online || !seen.kept(n.Wake)) {
			err = fmt.Errorf("it is %s, and woken by %+v", n.Presence, n.Wake)
		}
		return err
	})
	s.runs(t, app, token.NodeID)
	s.stay(t, token.NodeID, seen, soaking(t))
	return token.NodeID
}

// runs deploys an app, reads its log, and ends it.
func (s *street) runs(t *testing.T, app, node string) {
	cluster.Must(s.cluster, api.PutApp, api.PutAppRequest{
		App: app, Placement: api.Placement{Node: node},
		AppSpec: api.AppSpec{Archive: &api.Archive{FileID: s.file}, Command: []string{"./run.sh"}, MinReadyS: 1},
	})
	cluster.Must(s.cluster, api.DeployApp, api.ChangeAppRequest{App: app})
	is := func(want api.DeploymentState) {
		t.Helper()
		wait.For(t, "the deployment", func() error {
			all, err := cluster.Call(s.cluster, api.ListDeployments, api.ListDeploymentsRequest{App: app})
			if err == nil && (len(all.Items) != 1 || all.Items[0].State != want) {
				err = fmt.Errorf("there is %+v", all.Items)
			}
			return err
		})
	}
	is(api.DeploymentRunning)
	wait.For(t, "the log", func() error {
		status, text := rawly(t, s.cluster, s.cluster.Token, "GET", "/api/v1/apps/"+app+"/logs", "text/plain", "")
		if status != http.StatusOK || !strings.Contains(string(text), "it runs") {
			return fmt.Errorf("%d: %s", status, text)
		}
		return nil
	})
	cluster.Must(s.cluster, api.StopApp, api.ChangeAppRequest{App: app})
	is(api.DeploymentStopped)
	cluster.Must(s.cluster, api.DeleteApp, api.ChangeAppRequest{App: app})
	is(api.DeploymentRemoved)
}
