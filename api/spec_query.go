package api

import (
	"maps"
	"slices"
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

// Archives returns a pointer to every upload reference in the spec.
func (s AppSpec) Archives() (archives []*Archive) {
	for _, name := range s.ServiceNames() {
		archives = append(archives, s.Services[name].Archive)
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
	return dir == "." || path == dir || strings.HasPrefix(path, dir+"/")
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
