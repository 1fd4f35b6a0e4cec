// Package plan decides how to bring an app from its observed state to its
// desired state. It performs no I/O. A slot is the desired state of one replica
// of a service, and an instance is the container or process that runs for it.
package plan

import (
	"slices"

	"github.com/beckon-fleet/beckon/agent/internal/desired"
	"github.com/beckon-fleet/beckon/api"
)

// Action is the kind of a [Step].
type Action string

// Actions.
const (
	Create Action = "create"
	Start  Action = "start"
	Stop   Action = "stop"
	Remove Action = "remove" // includes a graceful stop
	Wait   Action = "wait"   // nothing can be done for the slot yet
	Fail   Action = "fail"   // the slot is not going to become ready
)

// A Step is the next action for one replica.
type Step struct {
	Action   Action
	Slot     desired.Slot // for Stop and Remove, only Service and Replica are set
	Instance Instance     // zero if there is none
	Reason   string       // may contain secrets
}

// Plan returns the steps that are possible now. Steps for different replicas
// may run concurrently. The caller observes and plans again until none remain.
//
// While a revision is pending (being deployed), old instances are stopped as late as
// possible and are not removed, so that they can be restored if the deploy fails.
func Plan(app desired.App, o Observed) []Step {
	if !app.Managed() {
		return nil
	}
	p := planner{app: app, target: app.Target(), observed: o}
	for _, inst := range o.Instances {
		_, inherited := app.Inherited[inst.ID]
		if p.target.Slot(inst.Identity) == nil && (p.target != nil || !inherited) {
			p.old = append(p.old, inst)
		}
	}
	for _, inst := range p.old {
		if app.Pending == nil || isCorrupt(inst) {
			p.addForInstance(Remove, inst, "instance is not part of the current revision")
		}
	}
	if p.target == nil {
		p.restartUnmanagedInstances()
		return p.steps
	}
	for _, slot := range p.target.Slots {
		p.statuses = append(p.statuses, Assess(p.target, slot, o))
	}
	for i, slot := range p.target.Slots {
		p.planSlot(slot, p.statuses[i])
	}
	return p.steps
}

// isCorrupt reports whether the runtime has lost an instance's metadata.
func isCorrupt(inst Instance) bool { return inst.Service == "" }

type planner struct {
	app      desired.App
	target   *desired.Revision
	observed Observed
	old      []Instance // instances that are not part of the target revision
	statuses []Status   // parallel to target.Slots
	steps    []Step
}

func (p *planner) add(action Action, slot desired.Slot, reason string) {
	inst, _ := p.observed.Find(slot)
	p.steps = append(p.steps, Step{action, slot, inst, reason})
}

// addForInstance adds a step for an instance, unless it already has one.
func (p *planner) addForInstance(action Action, inst Instance, reason string) {
	if !slices.ContainsFunc(p.steps, func(s Step) bool { return s.Instance.ID == inst.ID }) {
		slot := desired.Slot{Service: inst.Service, Replica: inst.Replica}
		p.steps = append(p.steps, Step{action, slot, inst, reason})
	}
}

// restartUnmanagedInstances restarts the unmanaged instances (those for which the agent
// has no desired state) that a failed deploy stopped while trying to replace them.
func (p *planner) restartUnmanagedInstances() {
	for _, inst := range p.observed.Instances {
		if len(p.old) == 0 && p.app.Inherited[inst.ID] && !inst.Up() {
			p.addForInstance(Start, inst, "instance was running before the deploy")
		}
	}
}

func (p *planner) planSlot(slot desired.Slot, status Status) {
	inst, exists := p.observed.Find(slot)
	switch {
	case status.Phase == NeedsStart:
		p.planStart(slot, status.Message)
	case status.Phase == Starting:
		p.add(Wait, slot, status.Message)
	case status.Phase == Failed:
		p.add(Fail, slot, status.Message)
	case !slot.Stopped || !exists: // nothing to do
	case inst.Up() && p.dependentIsStopping(slot.Service):
		p.add(Wait, slot, "waiting for dependent services to stop")
	case p.app.Removing:
		p.addForInstance(Remove, inst, "app is being removed")
	case inst.Up():
		p.addForInstance(Stop, inst, "service was stopped")
	}
}

func (p *planner) planStart(slot desired.Slot, reason string) {
	inst, exists := p.observed.Find(slot)
	blockers := slices.DeleteFunc(slices.Clone(p.old), func(old Instance) bool {
		blocks := old.Up() && (p.app.Pending == nil || conflicts(p.app, slot, old))
		return !blocks && !isCorrupt(old)
	})
	joinsNamespace := len(p.target.Spec.Services[slot.Service].NamespaceOwners()) > 0
	switch dependency := p.unmetDependency(slot.Service); {
	case !exists && len(blockers) == 0 && (dependency == "" || !joinsNamespace):
		p.add(Create, slot, reason) // only starting has to wait for dependencies
	case dependency != "":
		p.add(Wait, slot, "waiting for "+dependency)
	case len(blockers) > 0:
		for _, old := range blockers {
			p.addForInstance(Stop, old, "instance conflicts with the new revision")
		}
		p.add(Wait, slot, "waiting for the old instance to stop")
	case namespaceOwnerReplaced(p.target, slot, p.observed):
		p.addForInstance(Remove, inst, "the container whose namespace it shares was replaced")
	case inst.Up():
		p.addForInstance(Stop, inst, "instance must be restarted")
	default:
		p.add(Start, slot, reason)
	}
}

// dependencies returns a service's dependencies, including indirect ones through
// completed jobs. For example, if web depends on a migration job that depends on
// db, web must still wait for db when the job does not run again.
func (p *planner) dependencies(service string) map[string]api.Dependency {
	all := p.target.Spec.Services[service].Dependencies()
	for i, slot := range slices.Backward(p.target.Slots) { // visits dependents first
		if _, depends := all[slot.Service]; !depends || p.statuses[i].Phase != Completed {
			continue
		}
		for name, indirect := range p.target.Spec.Services[slot.Service].Dependencies() {
			if c := all[name].Condition; c != api.ServiceHealthy && c != api.ServiceCompleted {
				all[name] = indirect
			}
		}
	}
	return all
}

// unmetDependency returns the name of a service that must be waited for, or "".
// Outside a deploy, dependencies only determine the start order, so a dependency that
// has failed does not prevent the rest of the app from starting.
func (p *planner) unmetDependency(service string) string {
	dependencies := p.dependencies(service)
	for i, slot := range p.target.Slots {
		dependency, ok := dependencies[slot.Service]
		switch status := p.statuses[i]; {
		case !ok, status.Phase == Completed, status.Phase == Stopped:
		case status.Phase == Failed || status.State == api.InstanceFailed:
			if p.app.Pending != nil {
				return slot.Service
			}
		case status.Phase == NeedsStart, dependency.Condition == api.ServiceCompleted,
			dependency.Condition == api.ServiceHealthy && !status.ChecksPass:
			return slot.Service
		}
	}
	return ""
}

func (p *planner) dependentIsStopping(service string) bool {
	return slices.ContainsFunc(p.target.Slots, func(slot desired.Slot) bool {
		if inst, _ := p.observed.Find(slot); !slot.Stopped || !inst.Up() {
			return false
		}
		_, depends := p.dependencies(slot.Service)[service]
		return depends
	})
}
