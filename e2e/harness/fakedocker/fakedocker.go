// Package fakedocker implements the subset of the Docker Engine API that the
// agent uses, in memory and with failure modes that are hard to provoke in a
// real daemon.
package fakedocker

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"slices"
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
	AfterChange   func(c *Container, action string) // optional; runs after start, stop and remove

	mu         sync.Mutex
	containers []Container // includes removed containers
	actions    []string    // see Actions
}

// Container is a container's inspect response plus its history.
type Container struct {
	ID, Name string
	State    struct {
		Running   bool
		StartedAt time.Time
	}
	Config struct {
		Image  string
		Labels map[string]string
	}
	HostConfig struct {
		Memory        int64
		RestartPolicy struct{ Name string }
	}

	Starts, Stops []time.Time // when it was started and stopped through the API
	Removed       bool
}

// New returns a healthy engine with no containers. The caller must serve it.
func New(clock func() time.Time) *Engine {
	e := &Engine{net: memnet.New(), clock: clock}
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

// RunningContainer returns a running container with the restart policy
// unless-stopped and a 256 MiB memory limit.
func RunningContainer(id string, labels map[string]string, since time.Time) (c Container) {
	c.ID, c.Name = id, "/beckon-"+id
	c.State.Running, c.State.StartedAt = true, since
	c.Config.Labels = labels
	c.HostConfig.Memory = 256 << 20
	c.HostConfig.RestartPolicy.Name = "unless-stopped"
	return c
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
	case mode != Healthy: // also breaks connections opened earlier
		panic(http.ErrAbortHandler)
	case segments[0] == "version":
		fmt.Fprint(w, `{"Version":"20.10.24"}`)
	case segments[0] == "images":
		e.serveImage(w, r, path)
	case segments[0] != "containers":
	case segments[1] == "json":
		e.serveList(w, r)
	case segments[1] == "create":
		e.serveCreate(w, r)
	case segments[2] == "stats":
		e.serveStats(w, r, segments[1])
	default:
		e.serveContainer(w, r, segments[1], segments[2])
	}
}

func writeError(w http.ResponseWriter, status int, message string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, `{"message":%q}`, message)
}

// serveImage serves image inspection and pulls. Every image is present unless
// its name contains "unreachable", in which case pulling it hangs.
func (e *Engine) serveImage(w http.ResponseWriter, r *http.Request, path string) {
	switch unreachable := strings.Contains(path+r.FormValue("fromImage"), "unreachable"); {
	case unreachable && r.Method == http.MethodPost:
		<-r.Context().Done()
	case unreachable:
		writeError(w, http.StatusNotFound, "No such image")
	default:
		fmt.Fprint(w, `{"Id":"sha256:1"}`)
	}
}

func (e *Engine) serveList(w http.ResponseWriter, r *http.Request) {
	var filters struct{ Label map[string]bool }
	if err := json.Unmarshal([]byte(r.FormValue("filters")), &filters); err != nil {
		writeError(w, http.StatusBadRequest, err.Error())
		return
	}
	found := []map[string]string{}
	for _, c := range e.Containers() {
		matches := !c.Removed
		for label := range filters.Label {
			name, value, _ := strings.Cut(label, "=")
			matches = matches && c.Config.Labels[name] == value
		}
		if matches {
			found = append(found, map[string]string{"Id": c.ID})
		}
	}
	json.NewEncoder(w).Encode(found)
}

func (e *Engine) serveCreate(w http.ResponseWriter, r *http.Request) {
	e.mu.Lock()
	defer e.mu.Unlock()
	c := Container{ID: fmt.Sprint("container", len(e.actions)), Name: "/" + r.FormValue("name")}
	if err := json.NewDecoder(r.Body).Decode(&c.Config); err != nil {
		writeError(w, http.StatusBadRequest, err.Error())
		return
	}
	e.containers = append(e.containers, c)
	e.actions = append(e.actions, "create "+c.Config.Image)
	w.WriteHeader(http.StatusCreated)
	fmt.Fprintf(w, `{"Id":%q}`, c.ID)
}

// serveStats reports a usage of half a core. It hangs for containers whose ID
// starts with "bad".
func (e *Engine) serveStats(w http.ResponseWriter, r *http.Request, id string) {
	e.StatsRequests.Add(1)
	if strings.HasPrefix(id, "bad") {
		<-r.Context().Done()
	}
	now := time.Now()
	const format = `{"read": %q, "cpu_stats": {"cpu_usage": {"total_usage": %d}}, ` +
		`"memory_stats": {"usage": 4096, "stats": {"inactive_file": 96}}}`
	cpuTime := now.Sub(time.Date(1999, 1, 1, 0, 0, 0, 0, time.UTC)) / 2
	fmt.Fprintf(w, format, now.Format(time.RFC3339Nano), cpuTime)
}

// serveContainer inspects or modifies one container.
func (e *Engine) serveContainer(w http.ResponseWriter, r *http.Request, id, action string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	i := slices.IndexFunc(e.containers, func(c Container) bool {
		return !c.Removed && (c.ID == id || c.Name == "/"+id)
	})
	switch {
	case i < 0:
		writeError(w, http.StatusNotFound, "No such container")
	case action == "json":
		json.NewEncoder(w).Encode(e.containers[i])
	case action == "logs":
		e.containers[i].writeLogs(w)
	case action == "update":
		json.NewDecoder(r.Body).Decode(&e.containers[i].HostConfig)
		fmt.Fprint(w, `{}`)
	default:
		if r.Method == http.MethodDelete {
			action = "remove"
		}
		c := &e.containers[i]
		e.actions = append(e.actions, action+" "+c.Config.Image)
		c.apply(action, e.clock())
		if e.AfterChange != nil {
			e.AfterChange(c, action)
		}
		w.WriteHeader(http.StatusNoContent)
	}
}

func (c *Container) apply(action string, now time.Time) {
	switch {
	case action == "start" && !c.State.Running:
		c.State.Running, c.State.StartedAt = true, now
		c.Starts = append(c.Starts, now)
	case action == "stop" && c.State.Running:
		c.State.Running = false
		c.Stops = append(c.Stops, now)
	case action == "remove":
		c.State.Running, c.Removed = false, true
	}
}

// writeLogs writes one log line per start: "1", "2" and so on.
func (c *Container) writeLogs(w http.ResponseWriter) {
	for i, at := range c.Starts {
		line := fmt.Sprintf("%s %d\n", at.UTC().Format(time.RFC3339Nano), i+1)
		w.Write(binary.BigEndian.AppendUint32([]byte{1, 0, 0, 0}, uint32(len(line)))) // stdout frame header
		fmt.Fprint(w, line)
	}
}

// Containers returns a copy of all containers, including removed ones.
func (e *Engine) Containers() []Container {
	e.mu.Lock()
	defer e.mu.Unlock()
	containers := slices.Clone(e.containers)
	for i, c := range containers {
		containers[i].Starts, containers[i].Stops = slices.Clip(c.Starts), slices.Clip(c.Stops)
	}
	return containers
}

// SetContainers replaces all containers.
func (e *Engine) SetContainers(containers []Container) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.containers = slices.Clone(containers)
}

// SoleContainer returns the container created from image. It fails the test
// unless exactly one was ever created.
func (e *Engine) SoleContainer(t *testing.T, image string) Container {
	t.Helper()
	containers := slices.DeleteFunc(e.Containers(), func(c Container) bool { return c.Config.Image != image })
	if len(containers) != 1 {
		t.Fatalf("image %s has %d containers, want 1", image, len(containers))
	}
	return containers[0]
}

// Actions returns the changes requested so far, such as "start web:1".
func (e *Engine) Actions() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clone(e.actions)
}

// StopImage stops the containers of an image without going through the API,
// like an administrator on the node.
func (e *Engine) StopImage(image string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for i, c := range e.containers {
		e.containers[i].State.Running = c.State.Running && c.Config.Image != image
	}
}

// RunningImages returns the image of each running container.
func (e *Engine) RunningImages() (images []string) {
	for _, c := range e.Containers() {
		if c.State.Running {
			images = append(images, c.Config.Image)
		}
	}
	return images
}
