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

// Engine is a Docker engine in memory, as far as agents ask it, with the faults
// that a real one cannot be made to show. A nil one is not there.
type Engine struct {
	net           *memnet.Net
	clock         func() time.Time                  // of its machine
	Mode          atomic.Value                      // a string, see serve
	StatsRequests atomic.Int64                      // how often somebody wanted to know what a container uses
	AfterChange   func(c *Container, action string) // after each change; nil for nothing

	mu         sync.Mutex
	containers []Container // those that were removed, too: whatever happened can be counted
	actions    []string    // to them, as "start web:1"
}

// Container is one that an engine has, or had, as it tells of it.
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

	Starts, Stops []time.Time // by the engine
	Removed       bool
}

// New is one that is well, and runs nothing.
func New(clock func() time.Time) *Engine {
	e := &Engine{net: memnet.New(), clock: clock}
	e.Mode.Store("well")
	return e
}

// Start is an engine that answers whoever dials it, until the test ends.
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

// RunningContainer is a container that runs, as it should go on to do.
func RunningContainer(id string, labels map[string]string, since time.Time) (c Container) {
	c.ID, c.Name = id, "/beckon-"+id
	c.State.Running, c.State.StartedAt = true, since
	c.Config.Labels, c.HostConfig.Memory, c.HostConfig.RestartPolicy.Name = labels, 256<<20, "unless-stopped"
	return c
}

func (e *Engine) Dial(ctx context.Context) (net.Conn, error) {
	dialErr := error(syscall.ENOENT)
	if e != nil {
		dialErr = map[any]error{"absent": fs.ErrNotExist, "stopped": syscall.ECONNREFUSED, "forbidden": syscall.EACCES}[e.Mode.Load()]
	}
	if dialErr != nil {
		return nil, &net.OpError{Op: "dial", Net: "unix", Err: dialErr}
	}
	return e.net.Dial(ctx, "", "")
}

func (e *Engine) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, path, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/v"), "/")
	segments := append(strings.Split(path, "/"), "", "")
	mode := e.Mode.Load()
	w.Header().Set("Api-Version", "1.41")
	w.Header().Set("Content-Type", "application/json")
	switch {
	case mode == "hanging":
		<-r.Context().Done()
	case mode == "too old":
		w.Header().Set("Api-Version", "1.24")
		if path != "_ping" {
			writeError(w, http.StatusBadRequest, "client version 1.41 is too new. Maximum supported API version is 1.24")
		}
	case mode != "well": // gone, and its old connections with it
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

// serveImage answers calls about images. All are here but those called far, whose registry
// takes a connection and never answers.
func (e *Engine) serveImage(w http.ResponseWriter, r *http.Request, path string) {
	switch unreachable := strings.Contains(path+r.FormValue("fromImage"), "far"); {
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
	c := Container{ID: fmt.Sprint("made", len(e.actions)), Name: "/" + r.FormValue("name")}
	if err := json.NewDecoder(r.Body).Decode(&c.Config); err != nil {
		writeError(w, http.StatusBadRequest, err.Error())
		return
	}
	e.containers, e.actions = append(e.containers, c), append(e.actions, "create "+c.Config.Image)
	w.WriteHeader(http.StatusCreated)
	fmt.Fprintf(w, `{"Id":%q}`, c.ID)
}

// serveStats says that a container uses half a core. Those called bad do not say what they use.
func (e *Engine) serveStats(w http.ResponseWriter, r *http.Request, id string) {
	e.StatsRequests.Add(1)
	if strings.HasPrefix(id, "bad") {
		<-r.Context().Done()
	}
	now := time.Now()
	fmt.Fprintf(w, `{"read": %q, "cpu_stats": {"cpu_usage": {"total_usage": %d}}, "memory_stats": {"usage": 4096, "stats": {"inactive_file": 96}}}`,
		now.Format(time.RFC3339Nano), now.Sub(time.Date(1999, 1, 1, 0, 0, 0, 0, time.UTC))/2)
}

// serveContainer shows a container, or changes it.
func (e *Engine) serveContainer(w http.ResponseWriter, r *http.Request, id, action string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	i := slices.IndexFunc(e.containers, func(c Container) bool { return !c.Removed && (c.ID == id || c.Name == "/"+id) })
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

// writeLogs is what the container wrote: at each start how many there were.
func (c *Container) writeLogs(w http.ResponseWriter) {
	for i, at := range c.Starts {
		line := fmt.Sprintf("%s %d\n", at.UTC().Format(time.RFC3339Nano), i+1)
		w.Write(binary.BigEndian.AppendUint32([]byte{1, 0, 0, 0}, uint32(len(line)))) // to stdout
		fmt.Fprint(w, line)
	}
}

// Containers is what there is now, and ever was; set puts that, or something else, in its
// place.
func (e *Engine) Containers() []Container {
	e.mu.Lock()
	defer e.mu.Unlock()
	containers := slices.Clone(e.containers)
	for i, c := range containers {
		containers[i].Starts, containers[i].Stops = slices.Clip(c.Starts), slices.Clip(c.Stops)
	}
	return containers
}

func (e *Engine) SetContainers(containers []Container) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.containers = slices.Clone(containers)
}

// SoleContainer is the one container that there ever was of an image.
func (e *Engine) SoleContainer(t *testing.T, image string) Container {
	t.Helper()
	containers := slices.DeleteFunc(e.Containers(), func(c Container) bool { return c.Config.Image != image })
	if len(containers) != 1 {
		t.Fatalf("of %s there were %d containers", image, len(containers))
	}
	return containers[0]
}

// Actions is what was done to containers so far.
func (e *Engine) Actions() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clone(e.actions)
}

// StopImage stops what runs of an image, as somebody on the node would.
func (e *Engine) StopImage(image string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for i, c := range e.containers {
		e.containers[i].State.Running = c.State.Running && c.Config.Image != image
	}
}

// running are the images of the containers that run.
func (e *Engine) RunningImages() (images []string) {
	for _, c := range e.Containers() {
		if c.State.Running {
			images = append(images, c.Config.Image)
		}
	}
	return images
}
