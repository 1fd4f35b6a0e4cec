// Package upstream manages the files from which the reverse proxy reads the
// addresses of instances. The proxy reads one file for each request, so replacing the files
// moves traffic without a reload.
//
// Each app has a directory:
//
//	addresses/ID@ADDRESS  contains ADDRESS; exists as long as the instance does
//	SERVICE:PORT/N        symlink to an address file; the proxy uses the links in rotation
//	SERVICE:PORT/targets  lists the links' targets; written after the links
package upstream

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// FilesPerPool is the number of links for each service port. It is fixed, so that
// scaling a service needs no reload. It exceeds the limit on replicas and is
// divisible by common replica counts, which spreads requests evenly.
const FilesPerPool = 120

// Addresses for a pool that has no endpoints.
const (
	// retryAddress cannot be dialed, so the proxy retries until its timeout.
	retryAddress = "unix//dev/null/starting"
	// rejectAddress cannot be parsed, so the request fails immediately.
	rejectAddress = "unavailable:0-1"
)

// Backend identifies a port of a service.
type Backend struct {
	App, Service string
	Port         int
}

// BackendOf returns the backend of a route that is not a redirect.
func BackendOf(r api.AppRoute) Backend { return Backend{r.App, r.Service, r.Port} }

// String returns APP/SERVICE:PORT.
func (b Backend) String() string { return fmt.Sprintf("%s:%d", b.QualifiedService(), b.Port) }

// QualifiedService returns APP/SERVICE.
func (b Backend) QualifiedService() string { return b.App + "/" + b.Service }

// Compare orders backends by app, service and port.
func (b Backend) Compare(other Backend) int {
	return cmp.Or(cmp.Compare(b.App, other.App), cmp.Compare(b.Service, other.Service), cmp.Compare(b.Port, other.Port))
}

// PortCounts returns the number of backends by [Backend.QualifiedService].
func PortCounts(backends []Backend) map[string]int {
	counts := map[string]int{}
	for _, b := range backends {
		counts[b.QualifiedService()]++
	}
	return counts
}

// Endpoint is an instance that can receive requests.
type Endpoint struct {
	InstanceID string
	Address    string // HOST:PORT
	// PID is the main process of a container, or 0 if the address stays reserved
	// for the instance while it is not running.
	PID int
}

// Pool is the set of endpoints of a backend.
type Pool struct {
	Endpoints []Endpoint
	// Starting makes requests wait for an endpoint instead of failing.
	Starting bool
	Message  string // why an instance is not among the endpoints
}

// Dir is the absolute path of the directory that contains the files. It should be
// in memory, and access to it must be restricted by its parent. Callers must
// serialize changes.
type Dir string

// Files returns the paths that the proxy reads for a backend.
func (d Dir) Files(b Backend) []string {
	paths := make([]string, FilesPerPool)
	for i := range paths {
		paths[i] = filepath.Join(d.poolDir(b), strconv.Itoa(i))
	}
	return paths
}

func (d Dir) poolDir(b Backend) string {
	return filepath.Join(string(d), b.App, fmt.Sprintf("%s:%d", b.Service, b.Port))
}

func (d Dir) addressDir(app string) string { return filepath.Join(string(d), app, "addresses") }

// Exists reports whether a backend has all of its files.
func (d Dir) Exists(b Backend) bool {
	_, err := os.Lstat(filepath.Join(d.poolDir(b), strconv.Itoa(FilesPerPool-1)))
	return err == nil
}

// Set sends new requests for a backend to the endpoints of p. If it is
// interrupted, each file has either its old or its new address.
func (d Dir) Set(b Backend, p Pool) error {
	for _, dir := range []string{string(d), filepath.Join(string(d), b.App), d.addressDir(b.App), d.poolDir(b)} {
		if err := os.Mkdir(dir, 0o755); errors.Is(err, fs.ErrExist) {
			continue
		} else if err := errors.Join(err, os.Chmod(dir, 0o755)); err != nil { // override the umask
			return err
		}
	}
	targets, err := d.writeAddresses(b, p)
	if err != nil {
		return err
	}
	manifest, content := filepath.Join(d.poolDir(b), "targets"), strings.Join(targets, "\n")
	if old, _ := os.ReadFile(manifest); string(old) == content {
		return nil
	}
	temp := filepath.Join(d.poolDir(b), "new")
	if err := errors.Join(os.RemoveAll(manifest), os.RemoveAll(temp)); err != nil {
		return err
	}
	for i, path := range d.Files(b) {
		if err := os.Symlink(targets[i%len(targets)], temp); err != nil {
			return err
		}
		if err := os.Rename(temp, path); err != nil {
			return err
		}
	}
	return os.WriteFile(manifest, []byte(content), 0o600)
}

// Endpoints returns the endpoints that were last set for a backend, possibly by
// an earlier process. Their instance IDs are shortened.
func (d Dir) Endpoints(b Backend) (endpoints []Endpoint) {
	manifest, _ := os.ReadFile(filepath.Join(d.poolDir(b), "targets")) // missing before the first Set
	for target := range strings.SplitSeq(string(manifest), "\n") {
		if id, address, ok := strings.Cut(filepath.Base(target), "@"); ok {
			e := Endpoint{InstanceID: id, Address: address}
			_, _ = fmt.Sscanf(target, "/proc/%d/", &e.PID) // only the path of a container matches
			endpoints = append(endpoints, e)
		}
	}
	return endpoints
}

// writeAddresses creates the address files of a pool and returns the paths to
// link to.
func (d Dir) writeAddresses(b Backend, p Pool) (targets []string, err error) {
	if len(p.Endpoints) == 0 {
		path, address := filepath.Join(d.poolDir(b), "reject"), rejectAddress
		if p.Starting {
			path, address = filepath.Join(d.poolDir(b), "retry"), retryAddress
		}
		return []string{path}, writeOnce(path, address)
	}
	for _, e := range p.Endpoints {
		path := filepath.Join(d.addressDir(b.App), shortID(e.InstanceID)+"@"+e.Address)
		if err := writeOnce(path, e.Address); err != nil {
			return nil, err
		}
		// When a container exits, another can get its address. A path through /proc
		// stops resolving at that moment, even if the agent is not running.
		if e.PID != 0 {
			path = fmt.Sprintf("/proc/%d/../..%s", e.PID, path)
		}
		targets = append(targets, path)
	}
	return targets, nil
}

// writeOnce atomically creates a world-readable file, unless it exists.
func writeOnce(path, content string) error {
	if _, err := os.Stat(path); err == nil {
		return nil
	}
	temp := filepath.Join(filepath.Dir(path), "new-address")
	if err := errors.Join(os.WriteFile(temp, []byte(content), 0o600), os.Chmod(temp, 0o644)); err != nil {
		return err
	}
	return os.Rename(temp, path)
}

func shortID(id string) string { return id[:min(len(id), 12)] }

// Addresses returns the addresses of an instance that have been added to a pool.
func (d Dir) Addresses(app, instanceID string) (addresses []string) {
	for _, name := range listDir(d.addressDir(app)) {
		if address, ok := strings.CutPrefix(name, shortID(instanceID)+"@"); ok {
			addresses = append(addresses, address)
		}
	}
	return addresses
}

// PruneAddresses deletes the addresses of all instances of an app except keep.
func (d Dir) PruneAddresses(app string, keep []string) (err error) {
	for _, name := range listDir(d.addressDir(app)) {
		if !slices.ContainsFunc(keep, func(id string) bool { return strings.HasPrefix(name, shortID(id)+"@") }) {
			err = errors.Join(err, os.Remove(filepath.Join(d.addressDir(app), name)))
		}
	}
	return err
}

// PrunePools deletes the files of all backends except keep.
func (d Dir) PrunePools(keep []Backend) (err error) {
	used := map[string]bool{}
	for _, b := range keep {
		used[d.poolDir(b)] = true
	}
	for _, app := range listDir(string(d)) {
		dir := filepath.Join(string(d), app)
		for _, name := range listDir(dir) {
			if path := filepath.Join(dir, name); path != d.addressDir(app) && !used[path] {
				err = errors.Join(err, os.RemoveAll(path))
			}
		}
		_, _ = os.Remove(d.addressDir(app)), os.Remove(dir) // these succeed only if empty
	}
	return err
}

// listDir returns the names in a directory, or nil if it is missing.
func listDir(dir string) (all []string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		all = append(all, e.Name())
	}
	return all
}

// VisiblePID returns pid if it is a process of the container and other users can
// find it in /proc, and otherwise 0. For example, it returns 0 if the engine is in a
// virtual machine or another PID namespace, or if /proc is mounted with hidepid.
func VisiblePID(containerID string, pid int) int {
	cgroups, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	mounts, _ := os.ReadFile("/proc/self/mounts")
	if !strings.Contains(string(cgroups), containerID) || strings.Contains(string(mounts), "hidepid=") {
		return 0
	}
	return pid
}
