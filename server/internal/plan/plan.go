package plan

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// Current is a revision that some of the selected nodes run now.
type Current struct {
	Snapshot
	Instances []api.Instance // on all of those nodes
}

// byDisruption orders actions from least to most disruptive.
var byDisruption = []api.ServiceAction{
	api.ServiceUnchanged, api.ServiceStart, api.ServiceScale, api.ServiceCreate,
	api.ServiceRestart, api.ServiceReplace, api.ServiceRemove,
}

// Build predicts the effect of deploying next. current must not be empty; a zero
// Current stands for the nodes that do not have the app. Changes are relative to
// the first revision in current that differs from next. If a service needs
// different actions on different nodes, the plan shows the most disruptive one.
// Services are listed in start order, followed by the removed ones. For
// showValues, see [Diff].
func Build(current []Current, next Snapshot, showValues bool) (api.Plan, error) {
	order, err := next.Spec.StartOrder()
	if err != nil {
		return api.Plan{}, err
	}
	p := api.Plan{HostAccess: next.Spec.HostAccess()}
	actions, downtime := map[string]api.ServiceAction{}, map[string]bool{}
	for _, c := range current {
		if len(p.Changes) == 0 && len(c.Spec.Services) > 0 {
			p.Changes = Diff(c.Snapshot, next, showValues)
		}
		for name, action := range c.actions(next, order) {
			if slices.Index(byDisruption, action) > slices.Index(byDisruption, actions[name]) {
				actions[name] = action
			}
			stops := action == api.ServiceRestart ||
				action == api.ServiceReplace && stopFirstReason(c.Spec, next.Spec, name) != ""
			downtime[name] = downtime[name] || stops && c.hasInstance(name, api.InstanceRunning)
		}
		p.Warnings = append(p.Warnings, detachedStorageWarnings(c.Spec, next.Spec)...)
		p.Warnings = append(p.Warnings, buildSecretWarnings(c.Spec, next.Spec)...)
	}
	for _, name := range order {
		ref, pending := next.Image(name), next.Spec.ProducesImage(name) && next.Digests[name] == ""
		p.Services = append(p.Services, api.ServicePlan{
			Name: name, Action: actions[name], Downtime: downtime[name], Job: next.Spec.IsJob(name),
			Image: ref, ResolvedOnNode: ref != "" && !pending && !strings.Contains(ref, "@"),
			Build: pending && !next.Spec.Mirrors(name), Mirror: pending && next.Spec.Mirrors(name),
			PublicPorts: publicPorts(next.Spec.Services[name]), Databases: next.Spec.Services[name].Databases,
		})
	}
	for _, name := range slices.Sorted(maps.Keys(actions)) {
		if actions[name] == api.ServiceRemove {
			p.Services = append(p.Services, api.ServicePlan{Name: name, Action: api.ServiceRemove})
		}
	}
	for i := range p.Services {
		planRoutes(&p.Services[i], current, next.Spec)
	}
	slices.Sort(p.Warnings)
	p.Warnings = slices.Compact(p.Warnings)
	return p, nil
}

// stopFirstReason returns why a service's old instances must stop before the new
// ones start, or "" if they need not. The agent falls back to stop-first if the old
// and new instances would compete for a port, even an automatically assigned one,
// or if their network has to be recreated.
func stopFirstReason(from, to api.AppSpec, name string) string {
	old, next := from.Services[name], to.Services[name]
	switch {
	case next.EffectiveUpdateOrder() == api.StopFirst:
		return cmp.Or(next.StopFirstReason(), "its update order")
	case len(old.Ports) > 0 && len(next.Ports) > 0:
		return "a published port"
	case old.Container.NetworkMode == "host" && next.Container.NetworkMode == "host":
		return "a shared network namespace"
	}
	for key := range next.Attachments() {
		_, shared := old.Attachments()[key]
		if shared && !bytes.Equal(encode(from.Networks[key]), encode(to.Networks[key])) {
			return "a changed network"
		}
	}
	return ""
}

// actions returns what deploying next does to each service of either revision.
func (c Current) actions(next Snapshot, order []string) map[string]api.ServiceAction {
	actions := map[string]api.ServiceAction{}
	for name := range c.Spec.Services {
		actions[name] = api.ServiceRemove
	}
	replaced := func(name string) bool { return actions[name] == api.ServiceReplace }
	for _, name := range order {
		service := next.Spec.Services[name]
		old, existed := c.Spec.Services[name]
		restarts := false
		for other, dependency := range service.Dependencies() {
			if dependency.Restart && (replaced(other) || actions[other] == api.ServiceRestart) {
				restarts = true
			}
		}
		// Unless both image digests are known, only the node can determine whether the
		// tag now points to a different image.
		before, after := c.Digests[name], next.Digests[name]
		switch {
		case !existed:
			actions[name] = api.ServiceCreate
		case before != "" && after != "" && before != after,
			!bytes.Equal(c.encodedInstanceConfig(name), next.encodedInstanceConfig(name)),
			slices.ContainsFunc(service.NamespaceOwners(), replaced):
			actions[name] = api.ServiceReplace
		case restarts && !next.Spec.IsJob(name):
			actions[name] = api.ServiceRestart
		case old.ReplicaCount() != service.ReplicaCount():
			actions[name] = api.ServiceScale
		case c.hasInstance(name, api.InstanceStopped, api.InstanceFailed, api.InstancePending):
			actions[name] = api.ServiceStart
		default:
			actions[name] = api.ServiceUnchanged
		}
	}
	return actions
}

func (c Current) hasInstance(service string, states ...api.InstanceState) bool {
	return slices.ContainsFunc(c.Instances, func(i api.Instance) bool {
		return i.Service == service && slices.Contains(states, i.State)
	})
}

// encodedInstanceConfig encodes everything that a service's instances are created from, apart
// from the image digest.
func (s Snapshot) encodedInstanceConfig(name string) []byte {
	service := s.Spec.Services[name]
	parts := []any{service.InstanceConfig(), s.Spec.Mirrors(name)}
	for _, set := range service.Secrets {
		parts = append(parts, set, s.Secrets[set])
	}
	for _, key := range slices.Sorted(maps.Keys(service.Attachments())) {
		parts = append(parts, s.Spec.Networks[key])
	}
	for _, m := range service.Mounts {
		switch m.Type {
		case api.MountVolume:
			parts = append(parts, s.Spec.Volumes[m.Source])
		case api.MountConfig:
			parts = append(parts, s.Spec.Configs[m.Source])
		case api.MountSecret:
			parts = append(parts, s.Spec.SecretFiles[m.Source])
		case api.MountFile:
			key, _ := s.Spec.FileKey(m.Source)
			parts = append(parts, s.Spec.Files[key], s.Spec.FileIsWritable(key))
		}
	}
	return encode(parts)
}

func publicPorts(service api.Service) (ports []api.Port) {
	for _, p := range service.Ports {
		if ip, err := netip.ParseAddr(p.HostIP); err != nil || !ip.IsLoopback() {
			ports = append(ports, p)
		}
	}
	return ports
}

// detachedStorageWarnings returns a warning for each volume or writable path that is
// mounted in the old spec but not in the new one.
func detachedStorageWarnings(from, to api.AppSpec) (warnings []string) {
	attached := describeStorage(to)
	for _, description := range describeStorage(from) {
		if !slices.Contains(attached, description) {
			warnings = append(warnings,
				description+" will no longer be mounted; its data stays on the node")
		}
	}
	return warnings
}

// describeStorage describes each place where a spec keeps persistent data.
func describeStorage(spec api.AppSpec) (all []string) {
	for name, service := range spec.Services {
		for _, m := range service.Mounts {
			switch m.Type {
			case api.MountVolume:
				if m.Source == "" {
					all = append(all, fmt.Sprintf("anonymous volume %s of service %s", m.Target, name))
				} else {
					all = append(all, "volume "+cmp.Or(spec.Volumes[m.Source].Name, m.Source))
				}
			case api.MountFile:
				if key, _ := spec.FileKey(m.Source); spec.FileIsWritable(key) {
					all = append(all, "writable path ./"+key)
				}
			}
		}
	}
	return all
}

// buildSecretWarnings returns a warning for each build secret whose value changes. As in
// Docker, that does not invalidate the build cache.
func buildSecretWarnings(from, to api.AppSpec) (warnings []string) {
	for name, service := range to.Services {
		if service.Build == nil || service.Build.NoCache {
			continue
		}
		for _, key := range service.Build.Secrets {
			if old, ok := from.SecretFiles[key]; ok && !bytes.Equal(old.Content, to.SecretFiles[key].Content) {
				warnings = append(warnings, fmt.Sprintf("service %s: build secret %s has changed, "+
					"but cached build steps use the new value only with --no-cache", name, key))
			}
		}
	}
	return warnings
}
