package plan

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"github.com/beckon-fleet/beckon/agent/internal/desired"
	"github.com/beckon-fleet/beckon/api"
)

// Automatically assigned host ports are below the kernel's ephemeral port range, so
// that an outgoing connection cannot take an instance's port while it restarts.
const (
	firstAutoPort = 20000
	lastAutoPort  = 29999
)

// PortUsage describes the ports of a node.
type PortUsage struct {
	Previous   map[string][]api.Port // the app's earlier assignments, by slot name
	BoundByApp []api.Port            // bound by the app's running instances
	Reserved   []api.Port            // assigned to other apps, running or not
	Active     map[string][]api.Port // the part of Reserved that is in use, by app
	Seed       int                   // nonnegative offset at which to start searching for a free port
}

// Slots returns a slot (the desired state of one replica) for every replica in spec,
// in dependency order, with a host port assigned to each published port. A replica
// retains its automatically assigned ports unless something else has taken them.
// isFree reports whether a port can be bound.
func Slots(spec api.AppSpec, usage PortUsage, isFree func(api.Port) bool) ([]desired.Slot, error) {
	order, err := spec.StartOrder()
	if err != nil {
		return nil, err
	}
	var slots []desired.Slot
	taken := slices.Clone(usage.Reserved)
	for _, name := range order {
		service := spec.Services[name]
		taken = append(taken, slices.DeleteFunc(slices.Clone(service.Ports), isAutomatic)...)
		for i := range service.ReplicaCount() {
			slot := desired.Slot{Service: name, Replica: i + 1, Ports: slices.Clone(service.InstancePorts())}
			slots = append(slots, slot)
			if len(slot.Ports) > len(service.Ports) {
				// A process behind the ingress proxy gets a new loopback port, so that it
				// can start while the old one is still serving.
				taken = append(taken, usage.Previous[slot.Name()]...)
			}
		}
	}
	claim := func(port *api.Port, number int) {
		candidate := *port
		candidate.Published, candidate.PublishedEnd = number, 0
		if !overlapsAny(candidate, taken) && (overlapsAny(candidate, usage.BoundByApp) || isFree(candidate)) {
			*port, taken = candidate, append(taken, candidate)
		}
	}
	for slot, port := range automaticPorts(slots) {
		for _, old := range usage.Previous[slot.Name()] {
			inRange := port.Published == 0 || old.Published >= port.Published && old.Published <= port.PublishedEnd
			if inRange && old.Target == port.Target && sameProtocol(old, *port) {
				claim(port, old.Published)
			}
		}
	}
	for slot, port := range automaticPorts(slots) {
		first, last, offset := firstAutoPort, lastAutoPort, usage.Seed
		if port.PublishedEnd != 0 {
			first, last, offset = port.Published, port.PublishedEnd, 0
		}
		for i := 0; i <= last-first && isAutomatic(*port); i++ {
			claim(port, first+(offset+i)%(last-first+1))
		}
		if isAutomatic(*port) {
			return nil, fmt.Errorf("%s: no free port in the range %d-%d; free one or publish another port",
				slot.Name(), first, last)
		}
	}
	return slots, nil
}

// CheckPorts returns an error if a slot that is going to run needs a port that
// another app or program is using.
func CheckPorts(slots []desired.Slot, usage PortUsage, isFree func(api.Port) bool) error {
	for _, slot := range slots {
		for _, port := range slot.Ports {
			if slot.Stopped || slot.Completed || overlapsAny(port, usage.BoundByApp) {
				continue
			}
			if user := usage.userOf(port, isFree); user != "" {
				return fmt.Errorf("service %s: port %d/%s is already in use by %s; stop it or publish another port",
					slot.Service, port.Published, cmp.Or(port.Protocol, "tcp"), user)
			}
		}
	}
	return nil
}

// userOf describes what is using a port, or returns "" if nothing is.
func (u PortUsage) userOf(port api.Port, isFree func(api.Port) bool) string {
	for app, ports := range u.Active {
		if overlapsAny(port, ports) {
			return "app " + app
		}
	}
	if !isFree(port) {
		return "another program on the node"
	}
	return ""
}

// automaticPorts yields the ports that have not been assigned a host port yet.
func automaticPorts(slots []desired.Slot) iter.Seq2[desired.Slot, *api.Port] {
	return func(yield func(desired.Slot, *api.Port) bool) {
		for _, slot := range slots {
			for i, port := range slot.Ports {
				if isAutomatic(port) && !yield(slot, &slot.Ports[i]) {
					return
				}
			}
		}
	}
}

func isAutomatic(p api.Port) bool { return p.Published == 0 || p.PublishedEnd != 0 }

func sameProtocol(a, b api.Port) bool { return cmp.Or(a.Protocol, "tcp") == cmp.Or(b.Protocol, "tcp") }

// overlapsAny reports whether a cannot be bound together with one of others.
func overlapsAny(a api.Port, others []api.Port) bool {
	wildcard := func(ip string) bool { return ip == "" || ip == "0.0.0.0" || ip == "::" }
	return slices.ContainsFunc(others, func(b api.Port) bool {
		return a.Published == b.Published && sameProtocol(a, b) &&
			(a.HostIP == b.HostIP || wildcard(a.HostIP) || wildcard(b.HostIP))
	})
}
