package compose

import (
	"cmp"
	"maps"
	"path"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// Normalize returns an equivalent copy of spec without the distinctions that a
// Compose file cannot express, such as an explicit default protocol, duplicate
// list items and unused declarations. Normalizing a spec before storing it
// ensures that exporting it as a Compose file and deploying that file changes
// nothing.
func Normalize(spec api.AppSpec) api.AppSpec {
	spec = spec.Clone()
	networks := map[string]bool{}
	for name, s := range spec.Services {
		normalizeService(&s)
		spec.Services[name] = s
		for key := range s.Attachments() {
			networks[key] = true
		}
	}
	spec.Networks = retain(spec.Networks, networks)
	spec.Volumes = retain(spec.Volumes, usedKeys(spec, api.MountVolume))
	spec.Files = retain(spec.Files, usedKeys(spec, api.MountFile))
	spec.Configs = retain(spec.Configs, usedKeys(spec, api.MountConfig))
	spec.SecretFiles = retain(spec.SecretFiles, usedKeys(spec, api.MountSecret))
	// Beckon does not create external resources, so only their names matter.
	for key, v := range spec.Volumes {
		if v.External {
			spec.Volumes[key] = api.VolumeSpec{External: true, Name: cmp.Or(v.Name, key)}
		}
	}
	for key, n := range spec.Networks {
		if n.External {
			spec.Networks[key] = api.NetworkSpec{External: true, Name: cmp.Or(n.Name, key)}
		}
	}
	return spec
}

// usedKeys returns the keys of the volumes, files, configs or secrets that
// services mount or build with.
func usedKeys(spec api.AppSpec, kind api.MountType) map[string]bool {
	keys := map[string]bool{}
	for m := range mountsOf(spec, kind) {
		key := m.Source
		if kind == api.MountFile {
			key, _ = spec.FileKey(m.Source)
		}
		keys[key] = true
	}
	if kind == api.MountSecret {
		for _, s := range spec.Services {
			for _, key := range deref(s.Build).Secrets {
				keys[key] = true
			}
		}
	}
	return keys
}

func retain[V any](m map[string]V, keys map[string]bool) map[string]V {
	maps.DeleteFunc(m, func(key string, _ V) bool { return !keys[key] })
	if len(m) == 0 {
		return nil
	}
	return m
}

func normalizeService(s *api.Service) {
	for name, d := range s.DependsOn {
		d.Condition = cmp.Or(d.Condition, api.ServiceStarted)
		s.DependsOn[name] = d
	}
	for i := range s.Ports {
		if s.Ports[i].Protocol == "tcp" {
			s.Ports[i].Protocol = ""
		}
	}
	s.Ports = unique(s.Ports)
	for key, n := range s.Networks {
		n.Aliases = unique(n.Aliases)
		s.Networks[key] = n
	}
	implicit := *s
	implicit.Networks = nil
	if reflect.DeepEqual(s.Networks, implicit.Attachments()) {
		s.Networks = nil
	}
	// compose-go parses CPU limits with single precision.
	cores := strconv.FormatFloat(s.Resources.CPUCores, 'g', -1, 32)
	s.Resources.CPUCores, _ = strconv.ParseFloat(cores, 64)
	if b := s.Build; b != nil {
		s.PullPolicy = ""
		b.Platforms, b.ExtraHosts = unique(b.Platforms), normalizeHosts(b.ExtraHosts)
	}
	normalizeMounts(s.Mounts)
	normalizeContainer(&s.Container)
}

func normalizeMounts(mounts []api.Mount) {
	for i := range mounts {
		m := &mounts[i]
		m.CreateHostPath = m.CreateHostPath && m.Type == api.MountBind
		switch m.Type {
		case api.MountConfig, api.MountSecret:
			m.ReadOnly = true
		case api.MountTmpfs:
			if deref(m.Mode) == 0 {
				m.Mode = nil
			}
		}
	}
	// Compose lists volumes, configs and secrets separately.
	rank := map[api.MountType]int{api.MountConfig: 1, api.MountSecret: 2}
	slices.SortStableFunc(mounts, func(a, b api.Mount) int { return rank[a.Type] - rank[b.Type] })
}

func normalizeContainer(o *api.ContainerOptions) {
	for _, list := range []*[]string{
		&o.GroupAdd, &o.Expose, &o.DNS, &o.DNSSearch, &o.DNSOpt,
		&o.CapAdd, &o.CapDrop, &o.SecurityOpt, &o.DeviceCgroupRules,
	} {
		*list = unique(*list)
	}
	o.ExtraHosts = normalizeHosts(o.ExtraHosts)
	for _, target := range slices.Sorted(maps.Keys(o.Tmpfs)) {
		options := o.Tmpfs[target]
		delete(o.Tmpfs, target)
		o.Tmpfs[path.Clean(target)] = options
	}
	for i := range o.Devices {
		d := &o.Devices[i]
		d.Target, d.Permissions = cmp.Or(d.Target, d.Source), cmp.Or(d.Permissions, "rwm")
	}
	o.Devices = unique(o.Devices)
	for i := range o.DeviceRequests {
		r := &o.DeviceRequests[i]
		r.Capabilities, r.DeviceIDs = unique(r.Capabilities), unique(r.DeviceIDs)
	}
	// Set empty maps and slices to nil. JSON omits the ContainerOptions struct only if
	// all of its fields have their zero value.
	for _, v := range reflect.ValueOf(o).Elem().Fields() {
		if (v.Kind() == reflect.Map || v.Kind() == reflect.Slice) && v.Len() == 0 {
			v.SetZero()
		}
	}
}

// normalizeHosts sorts HOST:IP entries by host and removes duplicates.
func normalizeHosts(entries []string) []string {
	slices.SortStableFunc(entries, func(a, b string) int {
		a, _, _ = strings.Cut(a, ":")
		b, _, _ = strings.Cut(b, ":")
		return strings.Compare(a, b)
	})
	return unique(entries)
}

// unique removes repeated items in place and preserves the order.
func unique[T comparable](list []T) []T {
	if len(list) == 0 {
		return nil
	}
	seen := map[T]bool{}
	return slices.DeleteFunc(list, func(item T) bool {
		repeated := seen[item]
		seen[item] = true
		return repeated
	})
}
