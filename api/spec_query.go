package api

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
)

// DefaultNetwork is the key of the network that services join by default.
const DefaultNetwork = "default"

// Runtime returns the runtime that the spec's services need.
func (s AppSpec) Runtime() Runtime {
	for _, service := range s.Services {
		if service.Archive != nil {
			return RuntimeProcess
		}
	}
	return RuntimeDocker
}

// ServiceNames returns the names of all services, sorted.
func (s AppSpec) ServiceNames() []string { return slices.Sorted(maps.Keys(s.Services)) }

// IsJob reports whether the named service must run to completion.
func (s AppSpec) IsJob(name string) bool {
	for _, other := range s.Services {
		if other.DependsOn[name].Condition == ServiceCompleted {
			return true
		}
	}
	return s.Services[name].Job
}

// SecretSets returns the sorted names of the secret sets that any service uses.
func (s AppSpec) SecretSets() (names []string) {
	for _, service := range s.Services {
		names = append(names, service.Secrets...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Archives returns pointers to all of the spec's references to uploaded files: process
// archives, build contexts and the sources of file mounts.
func (s AppSpec) Archives() (archives []*Archive) {
	for _, name := range s.ServiceNames() {
		archives = append(archives, s.Services[name].Archive)
		if build := s.Services[name].Build; build != nil {
			archives = append(archives, build.Context)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(s.Files)) {
		archives = append(archives, s.Files[key].Archive)
	}
	return slices.DeleteFunc(archives, func(a *Archive) bool { return a == nil })
}

// FileKey returns the key of s.Files that contains the source of a file mount.
func (s AppSpec) FileKey(source string) (key string, ok bool) {
	for key := range s.Files {
		if PathContains(key, source) {
			return key, true
		}
	}
	return "", false
}

// FileIsWritable reports whether any service can write to s.Files[key].
func (s AppSpec) FileIsWritable(key string) bool {
	for _, service := range s.Services {
		for _, m := range service.Mounts {
			if m.Type == MountFile && !m.ReadOnly && PathContains(key, m.Source) {
				return true
			}
		}
	}
	return false
}

// PathContains reports whether path is dir or is inside it. Both must be clean,
// relative and slash-separated.
func PathContains(dir, path string) bool {
	rest, ok := strings.CutPrefix(path, dir)
	return dir == "." || ok && (rest == "" || rest[0] == '/')
}

// ReplicaCount returns the number of instances per node.
func (s Service) ReplicaCount() int {
	if s.Replicas == nil {
		return 1
	}
	return *s.Replicas
}

// StopGracePeriod returns the time between the stop signal and SIGKILL.
func (s Service) StopGracePeriod() time.Duration {
	if s.StopGracePeriodS == nil {
		return 10 * time.Second
	}
	return time.Duration(*s.StopGracePeriodS) * time.Second
}

// Attachments returns the networks that the service joins, by key.
func (s Service) Attachments() map[string]NetworkAttachment {
	if len(s.Networks) == 0 && s.Archive == nil && s.Container.NetworkMode == "" {
		return map[string]NetworkAttachment{DefaultNetwork: {}}
	}
	return s.Networks
}

// NamespaceOwners returns the sorted names of the services whose network, PID
// or IPC namespace this service joins.
func (s Service) NamespaceOwners() (names []string) {
	for _, mode := range []string{s.Container.NetworkMode, s.Container.PID, s.Container.IPC} {
		if name, ok := strings.CutPrefix(mode, "service:"); ok {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Dependencies returns DependsOn plus the dependencies implied by shared
// namespaces.
func (s Service) Dependencies() map[string]Dependency {
	all := map[string]Dependency{}
	maps.Copy(all, s.DependsOn)
	for _, name := range s.NamespaceOwners() {
		all[name] = Dependency{Condition: all[name].Condition, Restart: true}
	}
	return all
}

// StartOrder returns the service names in a deterministic order in which each
// service follows its [Service.Dependencies]. It returns an [Invalid] error for
// a cycle or an undefined dependency.
func (s AppSpec) StartOrder() (order []string, err error) {
	var visit func(name string, dependents []string) error
	visit = func(name string, dependents []string) error {
		if slices.Contains(order, name) {
			return nil
		}
		if i := slices.Index(dependents, name); i >= 0 {
			return Errorf(Invalid, "services.%s.depends_on: dependency cycle: %s -> %s",
				name, strings.Join(dependents[i:], " -> "), name)
		}
		for dependency := range sortedMap(s.Services[name].Dependencies()) {
			if _, ok := s.Services[dependency]; !ok {
				return Errorf(Invalid, "services.%s.depends_on: service %q is not defined", name, dependency)
			}
			if err := visit(dependency, append(dependents, name)); err != nil {
				return err
			}
		}
		order = append(order, name)
		return nil
	}
	for _, name := range s.ServiceNames() {
		if err := visit(name, nil); err != nil {
			return nil, err
		}
	}
	return order, nil
}

// InstanceConfig returns a deep copy of the service without the settings that
// can change while its instances keep running. If the result differs between two
// revisions, the instances must be replaced.
func (s Service) InstanceConfig() Service {
	s.Replicas, s.DependsOn, s.Readiness = nil, nil, nil
	s.Ports, s.Routes, s.DrainTimeoutS = s.InstancePorts(), nil, nil
	s.MinReadyS, s.ReadyTimeoutS = 0, 0
	s.PullPolicy, s.UpdateOrder, s.Build = "", "", nil
	return deepCopy(s)
}

// Address returns the node address of the port as HOST:PUBLISHED. The host is
// 0.0.0.0 if the port is published on all interfaces.
func (p Port) Address() string {
	return net.JoinHostPort(cmp.Or(p.HostIP, "0.0.0.0"), strconv.Itoa(p.Published))
}

// String formats the port as `docker ps` does, such as 0.0.0.0:8080->80/tcp. A
// published port that is yet to be assigned appears as "auto".
func (p Port) String() string {
	address := p.Address()
	switch {
	case p.Published == 0:
		address = strings.TrimSuffix(address, "0") + "auto"
	case p.PublishedEnd > p.Published:
		address += "-" + strconv.Itoa(p.PublishedEnd)
	}
	return fmt.Sprintf("%s->%d/%s", address, p.Target, p.protocol())
}

func (p Port) protocol() string { return cmp.Or(p.Protocol, "tcp") }

// fixed reports whether the port needs one particular port on the node.
func (p Port) fixed() bool { return p.Published != 0 && p.PublishedEnd <= p.Published }

// overlaps reports whether two fixed ports cannot both be bound.
func (p Port) overlaps(other Port) bool {
	if p.Published != other.Published || p.protocol() != other.protocol() {
		return false
	}
	a, errA := netip.ParseAddr(p.HostIP)
	b, errB := netip.ParseAddr(other.HostIP)
	if errA != nil || errB != nil {
		return true // at least one binds all interfaces
	}
	return a == b || a.Is4() == b.Is4() && (a.IsUnspecified() || b.IsUnspecified())
}

// Databases returns the sorted names of the managed databases that services link to.
func (s AppSpec) Databases() (names []string) {
	for _, service := range s.Services {
		names = append(names, service.Databases...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
