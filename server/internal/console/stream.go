package console

import (
	"bufio"
	"io"
	"mime"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/server/internal/stream"
)

const (
	ndjson      = "application/x-ndjson"
	eventStream = "text/event-stream"
)

// Bounds on the time between the messages of streamChanges. Metrics and relative
// times change without events, and the console's JavaScript treats silence as a lost connection.
const (
	minRefreshInterval = 500 * time.Millisecond
	maxRefreshInterval = 10 * time.Second
)

// streamChanges sends a server-sent event whenever the page should refresh. It
// returns when the API closes the event stream, as it does on sign-out.
func streamChanges(r *request) error {
	events, err := r.openStream(api.ListEvents, api.ListEventsRequest{Follow: true}, ndjson)
	if err != nil {
		return err
	}
	var changed atomic.Bool
	done := make(chan struct{})
	go func() {
		defer close(done)
		for lines := bufio.NewScanner(events); lines.Scan(); {
			if len(lines.Bytes()) > 0 { // not a keepalive
				changed.Store(true)
			}
		}
	}()
	defer func() {
		events.Close()
		<-done
	}()

	w := flushingWriter{stream.Start(r.w, eventStream)}
	tick := time.NewTicker(minRefreshInterval)
	defer tick.Stop()
	var lastSent time.Time
	for {
		if changed.Swap(false) || time.Since(lastSent) >= maxRefreshInterval {
			if _, err := io.WriteString(w, "data: refresh\n\n"); err != nil {
				return nil // the browser disconnected
			}
			lastSent = time.Now()
		}
		select {
		case <-done:
			return nil
		case <-tick.C:
		}
	}
}

// reportSignedOut responds with an event, because the browser's EventSource
// cannot distinguish status 401 from a network error.
func reportSignedOut(r *request) error {
	io.WriteString(stream.Start(r.w, eventStream), "event: signed-out\ndata: {}\n\n")
	return nil
}

func logsRequest(r *request) api.AppLogsRequest {
	return api.AppLogsRequest{App: r.PathValue("app"), Node: r.filter("node"), Service: r.FormValue("service")}
}

func streamLogs(r *request) error {
	req := logsRequest(r)
	req.Follow, req.Tail, req.After = true, "200", r.FormValue("after")
	return r.proxyStream(api.GetAppLogs, req, ndjson, "")
}

func downloadLogs(r *request) error {
	req := logsRequest(r)
	req.Tail = "all"
	return r.proxyStream(api.GetAppLogs, req, "text/plain", req.App+".log")
}

func downloadAudit(r *request) error {
	return r.proxyStream(api.ListAudit, api.ListAuditRequest{}, ndjson, "audit.ndjson")
}

func (r *request) openStream(e api.AnyEndpoint, params any, mediaType string) (io.ReadCloser, error) {
	raw := api.RawEndpoint{Method: http.MethodGet, Path: e.Describe().Path}
	return client.Stream(r.Context(), r.client, raw, params, mediaType)
}

// proxyStream copies an API stream to the browser, as a download if filename is set.
func (r *request) proxyStream(e api.AnyEndpoint, params any, mediaType, filename string) error {
	body, err := r.openStream(e, params, mediaType)
	if err != nil {
		return err
	}
	defer body.Close()
	if filename != "" {
		r.setFilename(filename)
	}
	w := stream.Start(r.w, mediaType)
	if err = w.Flush(); err == nil {
		_, err = io.Copy(flushingWriter{w}, body)
	}
	if err != nil {
		panic(http.ErrAbortHandler) // a truncated download must not look complete
	}
	return nil
}

// setFilename makes the browser save the response as a file.
func (r *request) setFilename(name string) {
	r.w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": name}))
}

type flushingWriter struct{ stream *stream.Writer }

func (w flushingWriter) Write(p []byte) (int, error) {
	n, err := w.stream.Write(p)
	if err == nil {
		err = w.stream.Flush()
	}
	return n, err
}
