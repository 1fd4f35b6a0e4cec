package fakedocker

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
)

// exitTerminated is the exit code of a process killed by SIGTERM.
const exitTerminated = 143

// Container is a container's inspect response plus its history. Copies share
// their maps, so replace a map instead of modifying it.
type Container struct {
	ID, Name string
	Image    string // image ID
	State    struct {
		Status                string // derived from the other fields in responses
		Running               bool
		ExitCode              int
		StartedAt, FinishedAt time.Time
		Health                struct{ Status string } `json:",omitzero"`
	}
	Config struct {
		Image       string
		Env         []string
		Labels      map[string]string
		Healthcheck *struct{ Test []string }
	}
	HostConfig struct {
		Memory        int64
		NetworkMode   string
		Mounts        []struct{ Type, Source, Target string }
		RestartPolicy struct{ Name string }
	}
	NetworkSettings struct{ Networks map[string]Endpoint }

	Starts, Stops []time.Time // when it was started and stopped through the API
	Removed       bool
	RefusesProbes bool // connections to its ports are refused

	log []logLine
}

// Endpoint is a container's connection to a network.
type Endpoint struct{ NetworkID, IPAddress string }

func (c *Container) status() string {
	switch {
	case c.State.Running:
		return "running"
	case c.State.StartedAt.IsZero():
		return "created"
	}
	return "exited"
}

// find returns the existing container with an ID or name, or nil.
func (e *Engine) find(id string) *Container {
	for i, c := range e.containers {
		if !c.Removed && (c.ID == id || c.Name == "/"+id) {
			return &e.containers[i]
		}
	}
	return nil
}

func (e *Engine) serveList(w http.ResponseWriter, r *http.Request) {
	found := []map[string]any{}
	for _, c := range e.containers {
		if c.Removed || !matchesLabels(r, c.Config.Labels) {
			continue
		}
		var mounts []map[string]string
		for _, m := range c.HostConfig.Mounts {
			mounts = append(mounts, map[string]string{"Name": m.Source})
		}
		found = append(found, map[string]any{
			"Id": c.ID, "Names": []string{c.Name}, "ImageID": c.Image, "Labels": c.Config.Labels,
			"State": c.status(), "NetworkSettings": c.NetworkSettings, "Mounts": mounts,
		})
	}
	json.NewEncoder(w).Encode(found)
}

func (e *Engine) serveCreate(w http.ResponseWriter, r *http.Request) {
	var c Container
	if !decode(w, r, &c, &c.Config) || !e.setName(w, &c, r.FormValue("name")) {
		return
	}
	e.lastID++
	c.Config.Image = cmp.Or(e.images[c.Config.Image], c.Config.Image) // resolve an image ID
	c.ID, c.Image = fmt.Sprint(e.IDPrefix, "container", e.lastID), imageID(c.Config.Image)
	if n, ok := e.networks[c.HostConfig.NetworkMode]; ok {
		e.connect(&c, n)
	}
	e.containers = append(e.containers, c)
	e.actions = append(e.actions, "create "+c.Config.Image)
	w.WriteHeader(http.StatusCreated)
	fmt.Fprintf(w, `{"Id":%q}`, c.ID)
}

// setName sends an error response and returns false if the name is taken.
func (e *Engine) setName(w http.ResponseWriter, c *Container, name string) bool {
	if other := e.find(name); other != nil {
		writeError(w, http.StatusConflict, "The container name is already in use by container "+other.ID)
		return false
	}
	c.Name = "/" + name
	return true
}

// serveContainer inspects or modifies one container.
func (e *Engine) serveContainer(w http.ResponseWriter, r *http.Request, id, action string) {
	switch c := e.find(id); {
	case c == nil:
		writeError(w, http.StatusNotFound, "No such container")
	case action == "json":
		c.State.Status = c.status()
		json.NewEncoder(w).Encode(c)
	case action == "rename":
		e.setName(w, c, r.FormValue("name"))
	case action == "update":
		if decode(w, r, &struct{ RestartPolicy any }{&c.HostConfig.RestartPolicy}) {
			fmt.Fprint(w, `{}`)
		}
	case action == "start" && e.hasStaleEndpoint(c):
		writeError(w, http.StatusNotFound, "network not found")
	default:
		if r.Method == http.MethodDelete {
			action = "remove"
		}
		e.actions = append(e.actions, action+" "+c.Config.Image)
		c.apply(action, e.clock())
		e.notify()
		if e.AfterChange != nil {
			e.AfterChange(c, action)
		}
		w.WriteHeader(http.StatusNoContent)
	}
}

func (c *Container) apply(action string, now time.Time) {
	switch {
	case action == "start" && !c.State.Running:
		c.run(now)
		c.Starts = append(c.Starts, now)
	case action == "stop" && c.State.Running:
		c.exit(exitTerminated, now)
		c.Stops = append(c.Stops, now)
	case action == "remove":
		c.State.Running, c.Removed = false, true
	}
}

// run starts the container. Words in its image name, such as "crash", determine how
// it behaves; see the package comment.
func (c *Container) run(now time.Time) {
	c.State.Running, c.State.StartedAt, c.State.ExitCode = true, now, 0
	c.writeLine(now, "")
	switch {
	case strings.Contains(c.Config.Image, "job"):
		c.exit(0, now)
	case strings.Contains(c.Config.Image, "crash"):
		c.exit(1, now)
	case c.Config.Healthcheck == nil:
	case strings.Contains(c.Config.Image, "unhealthy"):
		c.State.Health.Status = "unhealthy"
	default:
		c.State.Health.Status = "healthy"
	}
}

func (c *Container) exit(code int, now time.Time) {
	if c.State.Running {
		c.State.Running, c.State.ExitCode, c.State.FinishedAt = false, code, now
	}
}

// serveStats reports a usage of half a core.
func (e *Engine) serveStats(w http.ResponseWriter, r *http.Request, id string) {
	e.StatsRequests.Add(1)
	hangs := func(c Container) bool { return c.ID == id && strings.Contains(c.Config.Image, "nostats") }
	if slices.ContainsFunc(e.Containers(), hangs) {
		<-r.Context().Done()
	}
	now := time.Now()
	const format = `{"read": %q, "cpu_stats": {"cpu_usage": {"total_usage": %d}}, ` +
		`"memory_stats": {"usage": 4096, "stats": {"inactive_file": 96}}}`
	cpuTime := now.Sub(time.Date(1999, 1, 1, 0, 0, 0, 0, time.UTC)) / 2
	fmt.Fprintf(w, format, now.Format(time.RFC3339Nano), cpuTime)
}
