package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// stubLogs serves one part per log request and aborts the connection after
// every part but the last. An entry is "NODE TEXT" for a log line, or a single
// word for a notice.
func (f *fakeServer) stubLogs(parts ...[]string) {
	f.mux.HandleFunc("GET "+api.GetAppLogs.Path, func(w http.ResponseWriter, r *http.Request) {
		part := parts[0]
		parts = parts[1:]
		w.Header().Set("Content-Type", "application/x-ndjson")
		for _, text := range part {
			l := api.AppLogLine{Note: text}
			if node, rest, ok := strings.Cut(text, " "); ok {
				at := serverTime.Add(time.Duration(len(rest)))
				l = api.AppLogLine{
					Node: node, InstanceID: "on-" + node, Service: "web", Replica: 1,
					LogLine: &api.LogLine{At: at, Stream: "stdout", Line: rest},
				}
			}
			json.NewEncoder(w).Encode(l)
		}
		fmt.Fprintln(w) // keepalive
		if len(parts) > 0 {
			http.NewResponseController(w).Flush()
			panic(http.ErrAbortHandler)
		}
	})
}

func TestLogs(t *testing.T) {
	f := newFakeServer(t)
	singleNode := webApp()
	singleNode.Placement = api.Placement{Node: "web-1"}
	stub(f, api.GetApp, singleNode, webApp())
	f.stubLogs([]string{"web-1 a", "web-1 \x1b[31mbb\x1b[0m", "offline"})
	code, out, errOut := f.run("logs web")
	checkOutput(t, "logs", code, out, errOut, 0, "a\nbb\n", "offline\n")

	f.requests = nil
	f.mux = http.NewServeMux()
	stub(f, api.GetApp, webApp())
	f.stubLogs([]string{"web-1 a", "web-2 a"}, []string{"web-1 bb"})
	code, out, errOut = f.run("logs web --tail 7 --since 10m")
	checkOutput(t, "interrupted stream", code, out, errOut, 0, "web-1 | a\nweb-2 | a\nweb-1 | bb\n", "")
	position := "on-web-%d@2026-11-30T12:00:00.000000001Z"
	after := fmt.Sprintf(position+","+position, 1, 2)
	want := logsRequestLine(api.AppLogsRequest{
		App: "web", Tail: "7", Since: serverTime.Add(-10 * time.Minute), After: after,
	})
	if len(f.requests) != 3 || f.requests[2] != want {
		t.Errorf("requests = %q, want three ending with %q", f.requests, want)
	}
}

func logsRequestLine(req api.AppLogsRequest) string {
	target, _ := api.GetAppLogs.Encode(req)
	return "GET " + target
}

func TestLogsFollowReconnectsUntilInterrupted(t *testing.T) {
	testenv.SkipIfShort(t)
	f := newFakeServer(t)
	stub(f, api.GetApp, webApp())
	attempts := 0
	f.mux.HandleFunc("GET "+api.GetAppLogs.Path, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/x-ndjson")
		switch attempts++; attempts {
		case 1:
		case 2, 3:
			writeProblem(w, api.Errorf(api.Unavailable, "the server is starting"))
		default:
			http.NewResponseController(w).Flush()
			syscall.Kill(os.Getpid(), syscall.SIGINT)
			<-r.Context().Done()
		}
	})
	code, out, errOut := f.run("logs -f web --node web-1")
	checkOutput(t, "logs -f", code, out, errOut, 0, "", "unavailable: the server is starting; retrying\n")
	resumed := api.AppLogsRequest{App: "web", Node: "web-1", Follow: true, Tail: "all", Since: serverTime}
	f.Close() // waits for the aborted request
	if last := f.requests[len(f.requests)-1]; attempts != 4 || last != logsRequestLine(resumed) {
		t.Errorf("%d attempts ending with %q, want 4 ending with %q", attempts, last, logsRequestLine(resumed))
	}
}

func TestLogsErrors(t *testing.T) {
	f := newFakeServer(t)
	stub(f, api.GetApp, api.Errorf(api.NotFound, "app %q not found", "x"))
	code, out, errOut := f.run("logs -f x")
	checkOutput(t, "no app", code, out, errOut, 4, "", "beckon: app \"x\" not found\n")
	code, out, errOut = f.run("logs x --since -1m")
	checkOutput(t, "negative --since", code, out, errOut, 2,
		"", "beckon: --since: invalid duration \"-1m\" (examples: 30d, 8h, 90s)\n")
}

func TestLogsPrefixLinesWithNodeServiceAndReplica(t *testing.T) {
	for _, c := range []struct {
		args     string
		replicas int
		want     string
	}{
		{"", 1, "web-1 web | a\n"},
		{"--node web-1", 1, "web | a\n"},
		{"web --node web-1", 1, "a\n"},
		{"web --node web-1", 2, "web.1 | a\n"},
	} {
		f, app := newFakeServer(t), webApp()
		app.Spec.Services = map[string]api.Service{"web": {Replicas: &c.replicas}, "db": {}}
		stub(f, api.GetApp, app)
		f.stubLogs([]string{"web-1 a"})
		code, out, errOut := f.run("logs shop " + c.args)
		checkOutput(t, c.args, code, out, errOut, 0, c.want, "")
	}
}
