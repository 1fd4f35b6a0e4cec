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
	clock         func() time.Time                // of its machine
	Mode          atomic.Value                    // a string, see serve
	StatsRequests atomic.Int64                    // how often somebody wanted to know what a container uses
	AfterChange   func(c *Container, what string) // after each change; nil for nothing

	mu  sync.Mutex
	all []Container // those that were removed, too: whatever happened can be counted
	did []string    // to them, as "start web:1"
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
	ended := make(chan error)
	go func() { ended <- s.Serve(e.net) }()
	t.Cleanup(func() {
		s.Close()
		<-ended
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
	refused := error(syscall.ENOENT)
	if e != nil {
		refused = map[any]error{"absent": fs.ErrNotExist, "stopped": syscall.ECONNREFUSED, "forbidden": syscall.EACCES}[e.Mode.Load()]
	}
	if refused != nil {
		return nil, &net.OpError{Op: "dial", Net: "unix", Err: refused}
	}
	return e.net.Dial(ctx, "", "")
}

func (e *Engine) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, call, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/v"), "/")
	part := append(strings.Split(call, "/"), "", "")
	mood := e.Mode.Load()
	w.Header().Set("Api-Version", "1.41")
	w.Header().Set("Content-Type", "application/json")
	switch {
	case mood == "hanging":
		<-r.Context().Done()
	case mood == "too old":
		w.Header().Set("Api-Version", "1.24")
		if call != "_ping" {
			refuse(w, http.StatusBadRequest, "client version 1.41 is too new. Maximum supported API version is 1.24")
		}
	case mood != "well": // gone, and its old connections with it
		panic(http.ErrAbortHandler)
	case part[0] == "version":
		fmt.Fprint(w, `{"Version":"20.10.24"}`)
	case part[0] == "images":
		e.image(w, r, call)
	case part[0] != "containers":
	case part[1] == "json":
		e.list(w, r)
	case part[1] == "create":
		e.create(w, r)
	case part[2] == "stats":
		e.measure(w, r, part[1])
	default:
		e.one(w, r, part[1], part[2])
	}
}

func refuse(w http.ResponseWriter, status int, message string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, `{"message":%q}`, message)
}

// image answers calls about images. All are here but those called far, whose registry
// takes a connection and never answers.
func (e *Engine) image(w http.ResponseWriter, r *http.Request, call string) {
	switch far := strings.Contains(call+r.FormValue("fromImage"), "far"); {
	case far && r.Method == http.MethodPost:
		<-r.Context().Done()
	case far:
		refuse(w, http.StatusNotFound, "No such image")
	default:
		fmt.Fprint(w, `{"Id":"sha256:1"}`)
	}
}

func (e *Engine) list(w http.ResponseWriter, r *http.Request) {
	var filters struct{ Label map[string]bool }
	if err := json.Unmarshal([]byte(r.FormValue("filters")), &filters); err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	found := []map[string]string{}
	for _, c := range e.Containers() {
		fits := !c.Removed
		for label := range filters.Label {
			name, value, _ := strings.Cut(label, "=")
			fits = fits && c.Config.Labels[name] == value
		}
		if fits {
			found = append(found, map[string]string{"Id": c.ID})
		}
	}
	json.NewEncoder(w).Encode(found)
}

func (e *Engine) create(w http.ResponseWriter, r *http.Request) {
	e.mu.Lock()
	defer e.mu.Unlock()
	c := Container{ID: fmt.Sprint("made", len(e.did)), Name: "/" + r.FormValue("name")}
	if err := json.NewDecoder(r.Body).Decode(&c.Config); err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	e.all, e.did = append(e.all, c), append(e.did, "create "+c.Config.Image)
	w.WriteHeader(http.StatusCreated)
	fmt.Fprintf(w, `{"Id":%q}`, c.ID)
}

// measure says that a container uses half a core. Those called bad do not say what they use.
func (e *Engine) measure(w http.ResponseWriter, r *http.Request, id string) {
	e.StatsRequests.Add(1)
	if strings.HasPrefix(id, "bad") {
		<-r.Context().Done()
	}
	now := time.Now()
	fmt.Fprintf(w, `{"read": %q, "cpu_stats": {"cpu_usage": {"total_usage": %d}}, "memory_stats": {"usage": 4096, "stats": {"inactive_file": 96}}}`,
		now.Format(time.RFC3339Nano), now.Sub(time.Date(1999, 1, 1, 0, 0, 0, 0, time.UTC))/2)
}

// one shows a container, or changes it.
func (e *Engine) one(w http.ResponseWriter, r *http.Request, id, what string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	at := slices.IndexFunc(e.all, func(c Container) bool { return !c.Removed && (c.ID == id || c.Name == "/"+id) })
	switch {
	case at < 0:
		refuse(w, http.StatusNotFound, "No such container")
	case what == "json":
		json.NewEncoder(w).Encode(e.all[at])
	case what == "logs":
		e.all[at].log(w)
	case what == "update":
		json.NewDecoder(r.Body).Decode(&e.all[at].HostConfig)
		fmt.Fprint(w, `{}`)
	default:
		if r.Method == http.MethodDelete {
			what = "remove"
		}
		c := &e.all[at]
		e.did = append(e.did, what+" "+c.Config.Image)
		c.become(what, e.clock())
		if e.AfterChange != nil {
			e.AfterChange(c, what)
		}
		w.WriteHeader(http.StatusNoContent)
	}
}

func (c *Container) become(what string, now time.Time) {
	switch {
	case what == "start" && !c.State.Running:
		c.State.Running, c.State.StartedAt = true, now
		c.Starts = append(c.Starts, now)
	case what == "stop" && c.State.Running:
		c.State.Running = false
		c.Stops = append(c.Stops, now)
	case what == "remove":
		c.State.Running, c.Removed = false, true
	}
}

// log is what the container wrote: at each start how many there were.
func (c *Container) log(w http.ResponseWriter) {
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
	all := slices.Clone(e.all)
	for i, c := range all {
		all[i].Starts, all[i].Stops = slices.Clip(c.Starts), slices.Clip(c.Stops)
	}
	return all
}

func (e *Engine) SetContainers(all []Container) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.all = slices.Clone(all)
}

// SoleContainer is the one container that there ever was of an image.
func (e *Engine) SoleContainer(t *testing.T, image string) Container {
	t.Helper()
	all := slices.DeleteFunc(e.Containers(), func(c Container) bool { return c.Config.Image != image })
	if len(all) != 1 {
		t.Fatalf("of %s there were %d containers", image, len(all))
	}
	return all[0]
}

// Actions is what was done to containers so far.
func (e *Engine) Actions() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clone(e.did)
}

// StopImage stops what runs of an image, as somebody on the node would.
func (e *Engine) StopImage(image string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for i, c := range e.all {
		e.all[i].State.Running = c.State.Running && c.Config.Image != image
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
