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
type desk struct {
	*servertest.Fleet
	t      *testing.T
	client *http.Client
}

func newDesk(t *testing.T, f *servertest.Fleet) *desk {
	n, r := memnet.New(), rest.NewRouter(true)
	rest.BindRaw(r, api.GetAppLogs, func(w http.ResponseWriter, q *http.Request) error {
		var req api.AppLogsRequest
		if err := rest.DecodeParams(q, &req); err != nil {
			return err
		}
		return f.Logs.Read(w, q, req)
	})
	web := &http.Server{Handler: r}
	go web.Serve(n)
	transport := &http.Transport{DialContext: n.Dial}
	t.Cleanup(func() {
		transport.CloseIdleConnections()
		web.Close()
		time.Sleep(time.Minute) // fake time; lets remaining handlers finish
	})
	return &desk{f, t, &http.Client{Transport: transport}}
}

// deployTo brings the nodes online and deploys an app to each.
func (d *desk) app(name string, nodes ...*servertest.Agent) {
	d.t.Helper()
	for _, n := range nodes {
		n.Heartbeat(d.t, api.HeartbeatRequest{})
		req := api.PutAppRequest{App: name, AppSpec: api.AppSpec{Image: "x"}, Placement: api.Placement{Node: n.ID}}
		if _, err := d.Apps.Put(d.t.Context(), req); err != nil {
			d.t.Fatal(err)
		}
		if _, err := d.Apps.Deploy(d.t.Context(), api.ChangeAppRequest{App: name}); err != nil {
			d.t.Fatal(err)
		}
	}
}

const (
	text   = "*/*" // curl's default
	ndjson = "application/x-ndjson"
	sse    = "text/event-stream"
)

// logStream is the client side of a log response.
type answer struct {
	t     *testing.T
	lines chan string
	leave func()
}

// open requests a log and returns the response and a function that disconnects.
func (d *desk) open(accept, target string, header ...string) (*http.Response, func()) {
	d.t.Helper()
	ctx, cancel := context.WithCancel(d.t.Context())
	r, err := http.NewRequestWithContext(ctx, "GET", "http://server/api/v1/apps/"+target, nil)
	if err != nil {
		d.t.Fatal(err)
	}
	r.Header.Set("Accept", accept)
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	a, err := d.client.Do(r)
	if err != nil {
		d.t.Fatal(err)
	}
	return a, func() {
		cancel()
		synctest.Wait()
	}
}

func (d *desk) read(accept, target string, header ...string) *answer {
	d.t.Helper()
	res, leave := d.open(accept, target, header...)
	if res.StatusCode != http.StatusOK {
		d.t.Fatalf("GET %s: status = %s, want 200", target, res.Status)
	}
	return d.scan(res, leave)
}

// scan reads a response's lines in the background.
func (d *desk) scan(res *http.Response, leave func()) *answer {
	a := &answer{t: d.t, lines: make(chan string, 100_000), leave: leave}
	go func() {
		defer close(a.lines)
		defer res.Body.Close()
		for l := bufio.NewScanner(res.Body); l.Scan(); {
			a.lines <- l.Text()
		}
	}()
	return a
}

// drain waits until all goroutines are blocked and returns the new lines,
// followed by "end" if the response is complete.
func (a *answer) all() (lines []string) {
	synctest.Wait()
	for {
		select {
		case l, ok := <-a.lines:
			if !ok {
				return append(lines, "end")
			}
			lines = append(lines, l)
		default:
			return lines
		}
	}
}

func (a *answer) expect(what, want string) {
	a.t.Helper()
	if got := strings.Join(a.all(), ", "); got != want {
		a.t.Errorf("%s: got %q, want %q", what, got, want)
	}
}

// fakeNode is an agent that serves log leases.
type work struct {
	*servertest.Agent
	t *testing.T
	n map[string]int64
}

func (d *desk) node(name string) *work { return &work{d.Join(d.t, name), d.t, map[string]int64{}} }

// leases returns the node's history and follow leases.
func (w *work) asked() (past, follow []api.LogLease) {
	w.t.Helper()
	synctest.Wait()
	res, err := w.Logs.Leases(w.Context(w.t.Context()), api.LogLeasesRequest{})
	if err != nil {
		w.t.Fatal(err)
	}
	if res.Cursor != w.Logs.Cursor(w.ID) || (res.Cursor == 0) != (len(res.Leases) == 0) {
		w.t.Errorf("inconsistent cursor: Leases() returned %d with %d leases, Cursor() = %d", res.Cursor, len(res.Leases), w.Logs.Cursor(w.ID))
	}
	for _, l := range res.Leases {
		if l.Follow {
			follow = append(follow, l)
		} else {
			past = append(past, l)
		}
	}
	return past, follow
}

// line returns a log line timestamped the given seconds after a fixed time.
func line(at int, text string) api.LogLine {
	return api.LogLine{At: time.Date(2026, 11, 30, 12, 0, at, 0, time.UTC), Stream: "stdout", Line: text}
}

func series(from, to int) (lines []api.LogLine) {
	for i := from; i <= to; i++ {
		lines = append(lines, line(i, fmt.Sprint(i)))
	}
	return lines
}

// post sends p for a lease. Seq defaults to the next number and DeploymentID to
// dep_1.
func (w *work) post(lease api.LogLease, p api.PostLogRequest) error {
	w.t.Helper()
	if p.Seq == 0 {
		p.Seq = w.n[lease.ID] + 1
	}
	p.ID, w.n[lease.ID] = lease.ID, max(p.Seq, w.n[lease.ID])
	if len(p.Lines) > 0 && p.DeploymentID == "" {
		p.DeploymentID = "dep_1"
	}
	if err := p.Validate(); err != nil {
		w.t.Fatal(err)
	}
	_, err := w.Logs.Post(w.Context(w.t.Context()), p)
	return err
}

func (w *work) must(lease api.LogLease, p api.PostLogRequest) {
	w.t.Helper()
	if err := w.post(lease, p); err != nil {
		w.t.Fatal(err)
	}
}

// sendHistory completes each of the node's history leases with lines.
func (w *work) tell(lines ...api.LogLine) {
	w.t.Helper()
	past, _ := w.asked()
	for _, l := range past {
		w.must(l, api.PostLogRequest{Lines: lines, End: true})
	}
}
