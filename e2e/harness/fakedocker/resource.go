package fakedocker

import (
	"bufio"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"syscall"
)

// VolumeSizeBytes is the size of every volume.
const VolumeSizeBytes = 4096

// addressPrefix starts every container address. The range is reserved for tests.
const addressPrefix = "198.18."

// A resource is a network or volume. Its ID has the form NAME@N, where N is unique.
type resource struct {
	ID, Name, Driver string
	Labels, Options  map[string]string
	UsageData        struct{ Size int64 }
}

func imageID(name string) string { return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(name))) }

// serveImage accepts tags and removals without recording them.
func (e *Engine) serveImage(w http.ResponseWriter, r *http.Request, path string) {
	name, inspect := strings.CutSuffix(path, "/json")
	name = strings.TrimPrefix(cmp.Or(e.images[name], r.FormValue("fromImage"), name), "docker.io/library/")
	switch {
	case strings.Contains(name, "unreachable") || strings.Contains(name, "missing") || e.ImagesMissing.Load():
		writeError(w, http.StatusNotFound, "image not found")
	case inspect:
		e.images[imageID(name)] = name
		fmt.Fprintf(w, `{"Id":%q,"RepoTags":[%q],"Os":"linux","Architecture":"amd64"}`, imageID(name), name)
	case r.Method != http.MethodPost:
		fmt.Fprint(w, `[]`)
	}
}

func listResources(r *http.Request, all map[string]resource) (found []resource) {
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if matchesLabels(r, all[name].Labels) {
			found = append(found, all[name])
		}
	}
	return found
}

func (e *Engine) createResource(w http.ResponseWriter, r *http.Request, all map[string]resource) {
	var created resource
	if !decode(w, r, &created, &struct{ DriverOpts any }{&created.Options}) {
		return
	}
	if _, exists := all[created.Name]; exists {
		writeError(w, http.StatusConflict, created.Name+" already exists")
		return
	}
	e.lastID++
	created.ID, created.UsageData.Size = fmt.Sprint(created.Name, "@", e.lastID), VolumeSizeBytes
	all[created.Name] = created
	json.NewEncoder(w).Encode(created)
}

func (e *Engine) serveVolume(w http.ResponseWriter, r *http.Request, name string) {
	mountsVolume := func(c Container) bool {
		for _, m := range c.HostConfig.Mounts {
			if m.Source == name {
				return !c.Removed
			}
		}
		return false
	}
	switch v, exists := e.volumes[name]; {
	case name == "":
		json.NewEncoder(w).Encode(map[string]any{"Volumes": listResources(r, e.volumes)})
	case name == "create":
		e.createResource(w, r, e.volumes)
	case !exists:
		writeError(w, http.StatusNotFound, "no such volume")
	case r.Method == http.MethodGet:
		json.NewEncoder(w).Encode(v)
	case slices.ContainsFunc(e.containers, mountsVolume):
		writeError(w, http.StatusConflict, "volume is in use")
	default:
		delete(e.volumes, name)
	}
}

func (e *Engine) serveNetwork(w http.ResponseWriter, r *http.Request, id, action string) {
	name, _, _ := strings.Cut(id, "@")
	n, exists := e.networks[name]
	attached := func(c Container) bool { return c.State.Running && c.NetworkSettings.Networks[name].NetworkID == n.ID }
	switch {
	case id == "":
		json.NewEncoder(w).Encode(listResources(r, e.networks))
	case id == "create":
		e.createResource(w, r, e.networks)
	case id == "bridge": // as in Docker, its ID changes when the daemon restarts
		fmt.Fprintf(w, `{"Id":"bridge@%d"}`, e.boots)
	case !exists:
		writeError(w, http.StatusNotFound, "network not found")
	case action != "":
		e.serveEndpoint(w, r, n, action)
	case slices.ContainsFunc(e.containers, attached):
		writeError(w, http.StatusForbidden, "network has active endpoints")
	case r.Method == http.MethodDelete:
		delete(e.networks, name)
	}
}

// serveEndpoint connects or disconnects a container.
func (e *Engine) serveEndpoint(w http.ResponseWriter, r *http.Request, n resource, action string) {
	var req struct{ Container string }
	if !decode(w, r, &req) {
		return
	}
	switch c := e.find(req.Container); {
	case c == nil:
		writeError(w, http.StatusNotFound, "No such container")
	case action == "connect":
		e.connect(c, n)
	default:
		c.NetworkSettings.Networks = maps.Clone(c.NetworkSettings.Networks)
		delete(c.NetworkSettings.Networks, n.Name)
	}
}

func (e *Engine) connect(c *Container, n resource) {
	e.lastID++
	endpoints := map[string]Endpoint{n.Name: {n.ID, fmt.Sprintf("%s%d.%d", addressPrefix, e.lastID/256, e.lastID%256)}}
	maps.Copy(endpoints, c.NetworkSettings.Networks)
	c.NetworkSettings.Networks = endpoints
}

// hasStaleEndpoint reports whether c is connected to a network that has since
// been deleted or recreated.
func (e *Engine) hasStaleEndpoint(c *Container) bool {
	for name, endpoint := range c.NetworkSettings.Networks {
		if e.networks[name].ID != endpoint.NetworkID {
			return true
		}
	}
	return false
}

// IsContainerAddress reports whether a HOST:PORT address should be passed to
// [Engine.DialContainer].
func IsContainerAddress(address string) bool { return strings.HasPrefix(address, addressPrefix) }

// DialContainer connects to a running container, which responds to one HTTP
// request on any port with status 200. The caller must close the connection.
func (e *Engine) DialContainer(address string) (net.Conn, error) {
	for _, c := range e.Containers() {
		for _, endpoint := range c.NetworkSettings.Networks {
			if c.State.Running && !c.RefusesProbes && strings.HasPrefix(address, endpoint.IPAddress+":") {
				local, remote := net.Pipe()
				go respondOK(remote)
				return local, nil
			}
		}
	}
	return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
}

func respondOK(conn net.Conn) {
	defer conn.Close()
	if _, err := http.ReadRequest(bufio.NewReader(conn)); err == nil {
		fmt.Fprint(conn, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
	}
}
