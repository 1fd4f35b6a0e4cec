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
func (f *far) logged(parts ...[]string) {
	f.mux.HandleFunc("GET "+api.GetAppLogs.Path, func(w http.ResponseWriter, r *http.Request) {
		part := parts[0]
		parts = parts[1:]
		w.Header().Set("Content-Type", "application/x-ndjson")
		for _, text := range part {
			l := api.AppLogLine{Note: text}
			if node, rest, ok := strings.Cut(text, " "); ok {
				at := date.Add(time.Duration(len(rest)))
				l = api.AppLogLine{Node: node, DeploymentID: "dep_" + node, LogLine: &api.LogLine{At: at, Stream: "stdout", Line: rest}}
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
	f := newFar(t)
	one := webApp()
	one.Placement = api.Placement{Node: "web-1"}
	answers(f, api.GetApp, one, webApp())
	f.logged([]string{"web-1 a", "web-1 \x1b[31mbb\x1b[0m", "offline"})
	code, out, note := f.run("logs web")
	expect(t, "logs", code, out, note, 0, "a\nbb\n", "offline\n")

	f.sent = nil
	f.mux = http.NewServeMux()
	answers(f, api.GetApp, webApp())
	f.logged([]string{"web-1 a", "web-2 a"}, []string{"web-1 bb"})
	code, out, note = f.run("logs web --tail 7 --since 10m")
	expect(t, "interrupted stream", code, out, note, 0, "web-1 | a\nweb-2 | a\nweb-1 | bb\n", "")
	place := "dep_web-%d@2026-11-30T12:00:00.000000001Z"
	after := fmt.Sprintf(place+","+place, 1, 2)
	want := asked(api.AppLogsRequest{App: "web", Tail: "7", Since: date.Add(-10 * time.Minute), After: after})
	if len(f.sent) != 3 || f.sent[2] != want {
		t.Errorf("requests = %q, want three ending with %q", f.sent, want)
	}
}

func asked(req api.AppLogsRequest) string {
	target, _ := api.GetAppLogs.Encode(req)
	return "GET " + target
}

func TestFollow(t *testing.T) {
	testenv.Integration(t)
	f := newFar(t)
	answers(f, api.GetApp, webApp())
	tries := 0
	f.mux.HandleFunc("GET "+api.GetAppLogs.Path, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/x-ndjson")
		switch tries++; tries {
		case 1:
		case 2, 3:
			problem(w, api.Errorf(api.Unavailable, "the server is starting"))
		default:
			http.NewResponseController(w).Flush()
			syscall.Kill(os.Getpid(), syscall.SIGINT)
			<-r.Context().Done()
		}
	})
	code, out, note := f.run("logs -f web --node web-1")
	expect(t, "logs -f", code, out, note, 0, "", "unavailable: the server is starting; retrying\n")
	again := api.AppLogsRequest{App: "web", Node: "web-1", Follow: true, Tail: "all", Since: date}
	f.Close() // waits for the aborted request
	if last := f.sent[len(f.sent)-1]; tries != 4 || last != asked(again) {
		t.Errorf("%d attempts ending with %q, want 4 ending with %q", tries, last, asked(again))
	}
}

func TestLogsThatCannotBe(t *testing.T) {
	f := newFar(t)
	answers(f, api.GetApp, api.Errorf(api.NotFound, "app %q not found", "x"))
	code, out, note := f.run("logs -f x")
	expect(t, "no app", code, out, note, 4, "", "beckon: app \"x\" not found\n")
	code, out, note = f.run("logs x --since -1m")
	expect(t, "negative --since", code, out, note, 2, "", "beckon: --since: invalid duration \"-1m\" (examples: 30d, 8h, 90s)\n")
}
