package ha

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/e2e/harness/haproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/mitmproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/netns"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/s3server"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// The agent connects only to server a, and the operator only to server b. This is the
// only test of the suite that make test runs.
func TestOperatorAndAgentOnDifferentServers(t *testing.T) {
	t.Parallel()
	f := newFixtureWith(t, testfleet.HAConfig{Database: suite.NewPostgresDatabase(t)}, proc.FreeAddr(t))
	// A command that had to wait for the next heartbeat would time out.
	f.Flags = []string{"--heartbeat-interval", "1m"}
	f.Start("")
	f.startNode("web-1")

	b := f.via(f.b)
	b.expectCommandRuns("web-1")
	b.expectWorkingApp("shop", "web-1")
	f.beckon("audit", "verify")
}

func TestServersReportTheSameNodeStatus(t *testing.T) {
	f := newFixture(t, "")
	f.Start("")
	n := f.startNode("web-1")
	wait.For(t, "both servers to report the same status", func() error {
		onA := testfleet.Must(f.Via(f.a), api.GetNode, api.NodeRequest{Node: n.ID})
		onB := testfleet.Must(f.Via(f.b), api.GetNode, api.NodeRequest{Node: n.ID})
		if onB.Metrics == nil || onB.Health == nil || len(onB.Health.Runtimes) == 0 {
			return fmt.Errorf("server b has usage %+v and health %+v", onB.Metrics, onB.Health)
		}
		want, got := conditions(onA), conditions(onB)
		if got != want || !strings.Contains(got, "Connected=True") || strings.Contains(got, "Unknown") {
			return fmt.Errorf("server a reports %s, and server b reports %s", want, got)
		}
		return nil
	})
}

func conditions(n api.Node) (text string) {
	for _, c := range n.Conditions {
		text += fmt.Sprintf("%s=%s(%s) ", c.Type, c.Status, c.Reason)
	}
	return text
}

// startInterceptingProxy starts a TLS-intercepting proxy and configures the servers,
// which must not be running yet, to send agents to it.
func (f *fixture) startInterceptingProxy() *mitmproxy.Proxy {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	f.must(err)
	f.Flags = append(f.Flags, "--allow-signed", "--agent-url", "https://"+listener.Addr().String())
	return mitmproxy.New(f.t, listener, func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, f.AgentAddr)
	})
}

// A proxy forwards a signed heartbeat to one server, and then replays it to both.
func TestSignedRequestCannotBeReplayedToAnotherServer(t *testing.T) {
	f := newFixture(t, "")
	proxy := f.startInterceptingProxy()
	f.Start("")
	f.startNode("web-1", "--proxy-ca", proxy.CA)

	results := make(chan []error, 1)
	proxy.Faults.Inject(api.Heartbeat, func(w http.ResponseWriter, r *http.Request, _ http.RoundTripper) {
		body, err := io.ReadAll(r.Body)
		if err == nil {
			select {
			case results <- []error{forward(r, body, f.a), forward(r, body, f.a), forward(r, body, f.b)}:
			default:
			}
		}
		w.WriteHeader(http.StatusBadGateway)
	})
	select {
	case got := <-results:
		if got[0] != nil || !errors.Is(got[1], api.Replayed) || !errors.Is(got[2], api.Replayed) {
			t.Errorf("results on servers a, a and b = %v, want success and then %s twice", got, api.Replayed)
		}
	case <-time.After(wait.Timeout):
		t.Fatal("the agent sent no heartbeat")
	}
}

// forward sends a copy of an agent's request to s.
func forward(r *http.Request, body []byte, s *testfleet.Server) error {
	req, err := http.NewRequest(r.Method, "https://"+s.AgentAddr+r.URL.RequestURI(), bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header = r.Header.Clone()
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}
	res, err := transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	data, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode == http.StatusOK {
		return err
	}
	return client.ResponseError(res, data)
}

// The agent is behind a TLS-intercepting proxy, and its requests alternate between
// the two servers.
func TestInterceptingProxyAndPerRequestBalancing(t *testing.T) {
	f := newFixture(t, haproxy.Termination)
	proxy := f.startInterceptingProxy()
	f.Start("")
	f.startNode("web-1", "--proxy-ca", proxy.CA)
	f.expectWorkingApp("shop", "web-1")
	f.expectAlternation(haproxy.Agents)
	f.expectAlternation(haproxy.Operators)
	if traffic := proxy.Traffic(); !strings.Contains(traffic, "/ack") || strings.Contains(traffic, "secret of shop") {
		t.Errorf("want the proxy to see the deploy but not its secret:\n%s", traffic)
	}
}

func (f *fixture) expectAlternation(backend string) {
	f.t.Helper()
	a, b := f.LoadBalancer.Requests(backend, "a"), f.LoadBalancer.Requests(backend, "b")
	if min(a, b) < 4 || max(a, b) > 2*min(a, b) {
		f.t.Errorf("backend %s sent %d requests to server a and %d to b, want several to each", backend, a, b)
	}
}

// The other tests use loopback addresses, so they omit HAProxy's TLS options for the
// operator API. This test covers those options.
func TestDocumentedConfigurationWithTLS(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	addr := strings.Replace(proc.FreeAddr(t), "127.0.0.1", netns.New(t).GatewayIP, 1)
	f := newFixtureWith(t, testfleet.HAConfig{LoadBalancer: haproxy.Passthrough}, addr)
	f.Start("")
	f.startNode("web-1")
	for range 8 {
		f.expectCommandRuns("web-1")
	}
	f.expectAlternation(haproxy.Operators)
}

func TestS3Storage(t *testing.T) {
	f := newFixture(t, haproxy.Termination)
	s3 := s3server.New(t)
	f.Env = s3.Env()
	f.Flags = []string{
		"--storage", "s3://" + s3.Bucket + "/beckon", "--s3-endpoint", s3.Endpoint, "--s3-region", s3.Region,
	}
	f.Start("")
	f.startNode("web-1")
	f.expectWorkingApp("shop", "web-1")

	// An upload outlives the server that received it.
	f.via(f.a).push("blog", "--node", "web-1")
	f.a.Process.Kill()
	f.must(os.RemoveAll(f.a.DataDir))
	f.via(f.b).beckon("deploy", "blog")

	if files, err := filepath.Glob(filepath.Join(s3.Dir, "beckon", "files", "*")); err != nil || len(files) == 0 {
		t.Errorf("the bucket has no uploads (error: %v)", err)
	}
}

func TestMisconfiguredServerRefusesToStart(t *testing.T) {
	f := newFixture(t, "")
	f.Start("")
	otherKey := filepath.Join(t.TempDir(), "secret.key")
	f.must(os.WriteFile(otherKey, testfleet.NewSecretKey(), 0o600))
	for env, want := range map[string]string{
		"BECKON_SECRET_KEY_FILE=" + otherKey: otherKey,
		"BECKON_STORAGE=" + t.TempDir():      "--storage",
		"BECKON_STORAGE=":                    "--storage",
	} {
		s := f.NewServer("c")
		s.Env = append(s.Env, env)
		if code, stderr := f.RunServerUntilExit(s); code == 0 || !strings.Contains(stderr, want) {
			t.Errorf("with %s: exit code %d, want a failure that mentions %s:\n%s", env, code, want, stderr)
		}
	}
}
