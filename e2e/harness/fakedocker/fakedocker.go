// Package fakedocker implements the subset of the Docker Engine API that the
// agent uses, in memory and with failure modes that are hard to provoke in a
// real daemon.
//
// Every image exists locally and runs until it is stopped, unless its name
// contains one of these words:
//
//	unreachable  the image is missing, and pulling it hangs
//	missing      the image is missing, and pulling it fails
//	job          the container exits at once with code 0
//	crash        the container exits at once with code 1
//	unhealthy    the container's health check, if it has one, fails
//	nostats      requests for the container's stats hang
package fakedocker

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/e2e/harness/memnet"
)

// Mode is the simulated condition of the daemon.
type Mode string

// Modes for [Engine.SetMode].
const (
	Healthy   Mode = "healthy"
	Hanging   Mode = "hanging"   // accepts requests but never responds
	Aborting  Mode = "aborting"  // closes the connection on every request
	Absent    Mode = "absent"    // the socket does not exist
	Stopped   Mode = "stopped"   // the socket refuses connections
	Forbidden Mode = "forbidden" // the agent may not open the socket
	TooOld    Mode = "too old"   // reports an unsupported API version
)

// Engine is a fake Docker daemon.
type Engine struct {
	net           *memnet.Net
	clock         func() time.Time                  // the machine's wall clock
	mode          atomic.Value                      // holds a Mode
	StatsRequests atomic.Int64                      // number of container stats requests
	ImagesMissing atomic.Bool                       // treat every image as missing
	Desktop       atomic.Bool                       // claim to be Docker Desktop
	AfterChange   func(c *Container, action string) // optional; runs after start, stop and remove
	IDPrefix      string                            // optional; makes container IDs unique among engines

	mu         sync.Mutex
	containers []Container         // includes removed containers
	actions    []string            // see Actions
	networks   map[string]resource // by name
	volumes    map[string]resource // by name
	images     map[string]string   // names by ID, for the images requested so far
	changed    chan struct{}       // closed and replaced to wake log followers
	lastID     int
	boots      int
}

// New returns a healthy engine with no containers. The caller must serve it.
func New(clock func() time.Time) *Engine {
	e := &Engine{
		net: memnet.New(), clock: clock, changed: make(chan struct{}),
		networks: map[string]resource{}, volumes: map[string]resource{}, images: map[string]string{},
	}
	e.SetMode(Healthy)
	return e
}

// SetMode changes how the engine treats subsequent connections and requests.
func (e *Engine) SetMode(mode Mode) { e.mode.Store(mode) }

// Start returns a new engine that serves [Engine.Dial] until the test ends.
func Start(t *testing.T) *Engine {
	e := New(time.Now)
	s := &http.Server{Handler: http.HandlerFunc(e.ServeHTTP)}
	done := make(chan error)
	go func() { done <- s.Serve(e.net) }()
	t.Cleanup(func() {
		s.Close()
		<-done
	})
	return e
}

// Dial connects to the engine's socket. A nil Engine behaves like [Absent].
func (e *Engine) Dial(ctx context.Context) (net.Conn, error) {
	dialErr := error(syscall.ENOENT)
	if e != nil {
		dialErr = map[any]error{
			Absent: fs.ErrNotExist, Stopped: syscall.ECONNREFUSED, Forbidden: syscall.EACCES,
		}[e.mode.Load()]
	}
	if dialErr != nil {
		return nil, &net.OpError{Op: "dial", Net: "unix", Err: dialErr}
	}
	return e.net.Dial(ctx, "", "")
}

// ServeHTTP serves the Docker Engine API.
func (e *Engine) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, path, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/v"), "/")
	segments := append(strings.Split(path, "/"), "", "")
	mode := e.mode.Load()
	w.Header().Set("Api-Version", "1.41")
	w.Header().Set("Content-Type", "application/json")
	switch {
	case mode == Hanging:
		<-r.Context().Done()
	case mode == TooOld:
		w.Header().Set("Api-Version", "1.24")
		if path != "_ping" {
			writeError(w, http.StatusBadRequest,
				"client version 1.41 is too new. Maximum supported API version is 1.24")
		}
	case mode != Healthy: // also fails requests on connections that are already open
		panic(http.ErrAbortHandler)
	case path == "images/create" && strings.Contains(r.FormValue("fromImage"), "unreachable"):
		<-r.Context().Done()
	case segments[0] == "containers" && segments[2] == "stats":
		e.serveStats(w, r, segments[1])
	case segments[0] == "containers" && segments[2] == "logs":
		e.serveLogs(w, r, segments[1])
	default:
		// Buffer the request and the response. Blocking on the network with e.mu held
		// would keep the fake clock of a synctest test from advancing.
		body, err := io.ReadAll(r.Body)
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		response := httptest.NewRecorder()
		e.route(response, r, path, segments)
		w.WriteHeader(response.Code)
		response.Body.WriteTo(w)
	}
}

// route calls a handler with e.mu held.
func (e *Engine) route(w http.ResponseWriter, r *http.Request, path string, segments []string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case path == "_ping":
	case path == "version":
		fmt.Fprint(w, `{"Version":"20.10.24","Os":"linux","Arch":"amd64"}`)
	case path == "info" && e.Desktop.Load():
		fmt.Fprint(w, `{"LoggingDriver":"local","PidsLimit":true,"OperatingSystem":"Docker Desktop"}`)
	case path == "info":
		fmt.Fprint(w, `{"LoggingDriver":"local","PidsLimit":true}`)
	case path == "containers/json":
		e.serveList(w, r)
	case path == "containers/create":
		e.serveCreate(w, r)
	case segments[0] == "containers":
		e.serveContainer(w, r, segments[1], segments[2])
	case segments[0] == "images":
		e.serveImage(w, r, strings.TrimPrefix(path, "images/"))
	case segments[0] == "networks":
		e.serveNetwork(w, r, segments[1], segments[2])
	case segments[0] == "volumes":
		e.serveVolume(w, r, segments[1])
	case path == "system/df":
		e.serveVolume(w, r, "") // the same shape as a volume list
	default:
		writeError(w, http.StatusNotImplemented, "fakedocker does not implement "+path)
	}
}

func writeError(w http.ResponseWriter, status int, message string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, `{"message":%q}`, message)
}

// decode reads the request body into each value. On failure, it sends an error
// response and returns false.
func decode(w http.ResponseWriter, r *http.Request, values ...any) bool {
	body, err := io.ReadAll(r.Body)
	for _, v := range values {
		err = cmp.Or(err, json.Unmarshal(body, v))
	}
	if err != nil {
		writeError(w, http.StatusBadRequest, err.Error())
	}
	return err == nil
}

// matchesLabels reports whether labels satisfy the request's label filters.
func matchesLabels(r *http.Request, labels map[string]string) bool {
	var filters struct{ Label map[string]bool }
	json.Unmarshal([]byte(r.FormValue("filters")), &filters) // optional
	for label := range filters.Label {
		if name, value, _ := strings.Cut(label, "="); labels[name] != value {
			return false
		}
	}
	return true
}
