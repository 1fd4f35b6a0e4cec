package plan

import (
	"cmp"
	"path"
	"reflect"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/agent/internal/desired"
	"github.com/beckon-fleet/beckon/api"
)

// conflicts reports whether an old instance must exit before a slot of the
// pending revision is created or started.
func conflicts(app desired.App, slot desired.Slot, old Instance) bool {
	spec := app.Pending.Spec
	next := spec.Services[slot.Service]
	if old.Service == slot.Service && !StartsFirst(app, slot) {
		return true
	}
	for _, port := range slot.Ports {
		if overlapsAny(port, old.Ports) {
			return true
		}
	}
	if app.Current.Slot(old.Identity) == nil {
		return true // its configuration is unknown, so it may share anything
	}
	prevSpec := app.Current.Spec
	prev := prevSpec.Services[old.Service]
	return next.Container.Name != "" && next.Container.Name == prev.Container.Name ||
		next.Container.NetworkMode == "host" && prev.Container.NetworkMode == "host" ||
		networksConflict(prevSpec, spec, prev, next) ||
		mountsConflict(prevSpec, spec, old.Service, slot.Service)
}

// StartsFirst reports whether a slot of the pending revision may start while the
// old instances of its service are running.
func StartsFirst(app desired.App, slot desired.Slot) bool {
	service := app.Pending.Spec.Services[slot.Service]
	// By default, a service with a writable mount stops its old instance first. That
	// includes an anonymous volume that the image declares, which the spec does not
	// show. The key of an anonymous volume is SERVICE.REPLICA:PATH.
	isAnonymous := func(key string) bool { return strings.HasPrefix(key, slot.Name()+":") }
	if service.UpdateOrder == "" && app.Current != nil && slices.ContainsFunc(app.Current.Volumes, isAnonymous) {
		return false
	}
	return service.EffectiveUpdateOrder() == api.StartFirst
}

// networksConflict reports whether a shared network must be recreated, or both
// services claim the same address on it.
func networksConflict(prevSpec, spec api.AppSpec, prev, next api.Service) bool {
	same := func(a, b string) bool { return a != "" && a == b }
	for key, a := range next.Attachments() {
		b, shared := prev.Attachments()[key]
		if shared && (!reflect.DeepEqual(prevSpec.Networks[key], spec.Networks[key]) ||
			same(a.IPv4Address, b.IPv4Address) || same(a.IPv6Address, b.IPv6Address) ||
			same(a.MACAddress, b.MACAddress)) {
			return true
		}
	}
	return false
}

// mountsConflict reports whether a new instance would use storage that an old
// one can write to. from and to name the old and the new instance's service.
// There is no conflict if both services also share the storage in the new
// revision, because it is then meant for concurrent use.
func mountsConflict(prevSpec, spec api.AppSpec, from, to string) bool {
	successor, retained := spec.Services[from]
	retained = retained && successor.ReplicaCount() > 0
	if !retained && prevSpec.Runtime() == api.RuntimeProcess {
		return true // all processes of an app share its data directory
	}
	for _, old := range prevSpec.Services[from].Mounts {
		for _, m := range spec.Services[to].Mounts {
			if canReplaceSource(old, m) || canReplaceSource(m, old) {
				return true
			}
		}
		oldPath := storagePath(prevSpec, old)
		if oldPath == "" || old.ReadOnly {
			continue
		}
		stillShared := retained && slices.ContainsFunc(successor.Mounts, func(m api.Mount) bool {
			return !m.ReadOnly && storagePath(spec, m) == oldPath
		})
		for _, m := range spec.Services[to].Mounts {
			newPath := storagePath(spec, m)
			if !stillShared && (api.PathContains(oldPath, newPath) || api.PathContains(newPath, oldPath)) {
				return true
			}
		}
	}
	return false
}

// canReplaceSource reports whether a container with the mount outer can replace the
// source of inner with a symlink. The container engine would follow that symlink on
// the host the next time it starts the container with the mount inner, even in an
// automatic restart.
func canReplaceSource(outer, inner api.Mount) bool {
	return outer.Type == api.MountFile && inner.Type == api.MountFile && !outer.ReadOnly &&
		outer.Source != inner.Source && api.PathContains(outer.Source, inner.Source)
}

// storagePath identifies the shareable storage behind a mount, or returns "".
func storagePath(spec api.AppSpec, m api.Mount) string {
	switch {
	case m.Type == api.MountVolume && m.Source != "":
		return path.Join("volume", cmp.Or(spec.Volumes[m.Source].Name, m.Source))
	case m.Type == api.MountFile, m.Type == api.MountBind:
		return path.Join(string(m.Type), m.Source)
	}
	return ""
}
