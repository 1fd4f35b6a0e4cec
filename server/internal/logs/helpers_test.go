package logs_test

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/memnet"
	"github.com/beckon-fleet/beckon/server/internal/rest"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// fixture serves the app logs endpoint over an in-memory network.
type fixture struct {
	*servertest.Fleet
	t         *testing.T
	client    *http.Client
	stopRelay func()
}

func newFixture(t *testing.T, f *servertest.Fleet) *fixture {
	n, r := memnet.New(), rest.NewRouter(true)
	rest.BindRaw(r, api.GetAppLogs, func(w http.ResponseWriter, httpReq *http.Request) error {
		var req api.AppLogsRequest
		if err := rest.DecodeParams(httpReq, &req); err != nil {
			return err
		}
		return f.Logs.Read(w, httpReq, req)
	})
	srv := &http.Server{Handler: r}
	go srv.Serve(n)
	transport := &http.Transport{DialContext: n.Dial}
	t.Cleanup(func() {
		transport.CloseIdleConnections()
		srv.Close()
		time.Sleep(time.Minute) // fake time; lets remaining handlers finish
	})
	return &fixture{f, t, &http.Client{Transport: transport}, runRelay(t, f)}
}

// deployTo brings the nodes online and deploys an app to each.
func (f *fixture) deployTo(name string, nodes ...*servertest.Agent) {
	f.t.Helper()
	for _, n := range nodes {
		n.Heartbeat(f.t, api.HeartbeatRequest{})
		req := api.PutAppRequest{App: name, AppDefinition: servertest.Definition("x", api.Placement{Node: n.ID})}
		if _, err := f.Apps.Put(f.t.Context(), req); err != nil {
			f.t.Fatal(err)
		}
		if _, err := f.Apps.Deploy(f.t.Context(), api.DeployAppRequest{App: name}); err != nil {
			f.t.Fatal(err)
		}
	}
}

const (
	acceptText   = "*/*" // curl's default
	acceptNDJSON = "application/x-ndjson"
	acceptSSE    = "text/event-stream"
)

// logStream is the client side of a log response.
type logStream struct {
	t          *testing.T
	lines      chan string
	disconnect func()
}

// open requests a log and returns the response and a function that disconnects.
func (f *fixture) open(accept, target string, header ...string) (*http.Response, func()) {
	f.t.Helper()
	ctx, cancel := context.WithCancel(f.t.Context())
	r, err := http.NewRequestWithContext(ctx, "GET", "http://server/api/v1/apps/"+target, nil)
	if err != nil {
		f.t.Fatal(err)
	}
	r.Header.Set("Accept", accept)
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	res, err := f.client.Do(r)
	if err != nil {
		f.t.Fatal(err)
	}
	return res, func() {
		cancel()
		synctest.Wait()
	}
}

func (f *fixture) read(accept, target string, header ...string) *logStream {
	f.t.Helper()
	res, disconnect := f.open(accept, target, header...)
	if res.StatusCode != http.StatusOK {
		f.t.Fatalf("GET %s: status = %s, want 200", target, res.Status)
	}
	return f.scan(res, disconnect)
}

// scan reads a response's lines in the background.
func (f *fixture) scan(res *http.Response, disconnect func()) *logStream {
	stream := &logStream{t: f.t, lines: make(chan string, 100_000), disconnect: disconnect}
	go func() {
		defer close(stream.lines)
		defer res.Body.Close()
		for l := bufio.NewScanner(res.Body); l.Scan(); {
			stream.lines <- l.Text()
		}
	}()
	return stream
}

// drain waits until all goroutines are blocked and returns the new lines,
// followed by "end" if the response is complete.
func (s *logStream) drain() (lines []string) {
	synctest.Wait()
	for {
		select {
		case l, ok := <-s.lines:
			if !ok {
				return append(lines, "end")
			}
			lines = append(lines, l)
		default:
			return lines
		}
	}
}

func (s *logStream) expect(desc, want string) {
	s.t.Helper()
	if got := strings.Join(s.drain(), ", "); got != want {
		s.t.Errorf("%s: got %q, want %q", desc, got, want)
	}
}

// fakeNode is an agent that responds to log leases, which are the server's requests
// for an app's logs.
type fakeNode struct {
	*servertest.Agent
	t    *testing.T
	seqs map[string]int64 // highest sequence number posted, by lease ID
}

func (f *fixture) node(name string) *fakeNode {
	return &fakeNode{f.Join(f.t, name), f.t, map[string]int64{}}
}

// leases returns the node's log requests: history leases ask for existing lines,
// and follow leases for new ones.
func (n *fakeNode) leases() (history, follow []api.LogLease) {
	n.t.Helper()
	synctest.Wait()
	res, err := n.Logs.Leases(n.Context(n.t.Context()), api.LogLeasesRequest{})
	if err != nil {
		n.t.Fatal(err)
	}
	cursor, err := n.Logs.Cursor(n.t.Context(), n.ID)
	if err != nil {
		n.t.Fatal(err)
	}
	if res.Cursor != cursor || (res.Cursor == 0) != (len(res.Leases) == 0) {
		n.t.Errorf("inconsistent cursor: Leases() returned %d with %d leases, Cursor() = %d",
			res.Cursor, len(res.Leases), cursor)
	}
	for _, l := range res.Leases {
		if l.Follow {
			follow = append(follow, l)
		} else {
			history = append(history, l)
		}
	}
	return history, follow
}

// line returns a log line timestamped the given seconds after a fixed time.
func line(seconds int, text string) api.LogLine {
	return api.LogLine{At: time.Date(2026, 11, 30, 12, 0, seconds, 0, time.UTC), Stream: "stdout", Line: text}
}

func numberedLines(first, last int) (lines []api.LogLine) {
	for i := first; i <= last; i++ {
		lines = append(lines, line(i, fmt.Sprint(i)))
	}
	return lines
}

// post sends a batch of log lines for a lease. p.Seq defaults to the next sequence
// number and p.InstanceID to "c1".
func (n *fakeNode) post(lease api.LogLease, p api.PostLogRequest) error {
	n.t.Helper()
	if p.Seq == 0 {
		p.Seq = n.seqs[lease.ID] + 1
	}
	p.ID, n.seqs[lease.ID] = lease.ID, max(p.Seq, n.seqs[lease.ID])
	if len(p.Lines) > 0 && p.InstanceID == "" {
		p.InstanceID = "c1"
	}
	if err := p.Validate(); err != nil {
		n.t.Fatal(err)
	}
	_, err := n.Logs.Post(n.Context(n.t.Context()), p)
	synctest.Wait() // let the relay deliver the batch
	return err
}

func (n *fakeNode) mustPost(lease api.LogLease, p api.PostLogRequest) {
	n.t.Helper()
	if err := n.post(lease, p); err != nil {
		n.t.Fatal(err)
	}
}

// sendHistory completes each of the node's history leases with lines.
func (n *fakeNode) sendHistory(lines ...api.LogLine) {
	n.t.Helper()
	history, _ := n.leases()
	for _, l := range history {
		n.mustPost(l, api.PostLogRequest{Lines: lines, End: true})
	}
}
