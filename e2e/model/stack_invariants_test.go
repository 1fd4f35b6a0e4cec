package model

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
)

const (
	errDiverged              violation = "the node and the server did not converge on one revision"
	errWrongResult           violation = "the app's state contradicts the result of a command"
	errVolumeLost            violation = "a volume was deleted or replaced"
	errOverlap               violation = "two revisions of a stop-first service ran at once"
	errNeedlessStop          violation = "an unchanged service was restarted"
	errStoppedServiceRunning violation = "a stopped service is running"
	errJobRerun              violation = "a job was run again"
)

// expectation is the state that the stack (the app in stackCompose) should have,
// given the results of the operations. If an operation's outcome is unknown, the
// fields that it could have changed are marked as unknown too.
type expectation struct {
	known       bool            // whether the field current is valid
	current     operation       // the deploy in effect; zero after a removal
	running     map[string]bool // by service; absent if unknown
	mustNotStop map[string]bool // by image; true if no operation should stop its containers
	maxJobRuns  map[string]int  // by image
}

// isBroken reports whether op deploys an image that crashes or is unhealthy.
func (op operation) isBroken() bool {
	images := fmt.Sprint(op.images)
	return strings.Contains(images, "crash") || strings.Contains(images, "unhealthy")
}

// apply updates e for an operation whose command is in the given state.
func (e *expectation) apply(op operation, state api.State) {
	if state == api.Canceled || state == api.Expired {
		return
	}
	succeeded, rolledBack := state == api.Succeeded, state == api.Failed && op.kind == "deploy"
	if image := op.images[stackJob]; !e.known || image != e.current.images[stackJob] {
		e.maxJobRuns[image]++
	}
	for _, service := range stackServices {
		if service == stackJob || op.services != nil && !slices.Contains(op.services, service) {
			continue
		}
		wasRunning := e.running[service]
		for image := range e.mustNotStop {
			// A deploy starts a stopped service, and stops it again if it fails.
			retained := image == op.images[service] && (wasRunning || succeeded)
			if strings.HasPrefix(image, service) && !retained && op.kind != "start" {
				e.mustNotStop[image] = false
			}
		}
		if _, seen := e.mustNotStop[op.images[service]]; !seen {
			e.mustNotStop[op.images[service]] = succeeded
		}
		if run := op.kind != "stop" && op.kind != "remove"; succeeded {
			e.running[service] = run
		} else if !rolledBack && run != wasRunning {
			delete(e.running, service)
		}
	}
	if op.kind == "deploy" && !rolledBack {
		e.known, e.current = succeeded, op
	} else if op.kind == "remove" {
		e.known, e.current = succeeded, operation{}
	}
}

// expectedState derives the expectation from the commands, and checks their results.
func (m *machine) expectedState(commands []api.CommandStatus) (e expectation, violations error) {
	e = expectation{running: map[string]bool{}, mustNotStop: map[string]bool{}, maxJobRuns: map[string]int{}}
	for i, op := range m.operations {
		var c api.CommandStatus
		// After the machine or the server has been restored to an earlier state, only
		// the result of the first operation is reliable, because every snapshot and
		// backup includes that operation. The other outcomes count as unknown.
		if j := slices.IndexFunc(commands, func(c api.CommandStatus) bool { return c.ID == op.commandID }); j >= 0 &&
			(i == 0 || !m.reverted && !m.restored) {
			c = commands[j]
		}
		preempted := slices.ContainsFunc(m.operations[i+1:], func(later operation) bool {
			return later.kind == "remove" || later.kind == "stop" && later.services == nil
		})
		mayFail := op.isBroken() || preempted || m.outage != nil || op.kind != "deploy" && e.current.images == nil
		if c.State == api.Failed && !mayFail && e.known {
			violations = errors.Join(violations, fmt.Errorf("%w: %s", errFailedWithoutCause, c.Result.Error))
		} else if c.State == api.Succeeded && op.isBroken() {
			violations = errors.Join(violations, fmt.Errorf("%w: deployed %v", errWrongResult, op.images))
		}
		e.apply(op, c.State)
	}
	for _, image := range m.imagesAllowedToRerun {
		e.maxJobRuns[image]++
	}
	return e, violations
}

// checkEngine checks the invariants that must hold after every Docker request.
func (m *machine) checkEngine() error {
	if volumes := m.engine.Volumes(); m.volumes != nil && !slices.Equal(volumes, m.volumes) {
		return fmt.Errorf("%w: volumes = %v, want %v", errVolumeLost, volumes, m.volumes)
	}
	for _, c := range m.containers("db") {
		if mounts := c.HostConfig.Mounts; len(mounts) != 1 || !slices.Contains(m.engine.Volumes(), mounts[0].Source) {
			return fmt.Errorf("%w: %s mounts %v", errVolumeLost, c.Config.Image, mounts)
		}
	}
	for _, service := range []string{"db", "web"} {
		images := map[string]bool{}
		for _, c := range m.containers(service) {
			if c.State.Running {
				images[c.Config.Image] = true
			}
		}
		if len(images) > 1 {
			return fmt.Errorf("%w: %v", errOverlap, images)
		}
	}
	return nil
}

// checkStack checks the invariants that must hold after every step.
func (m *machine) checkStack(commands []api.CommandStatus) error {
	e, violations := m.expectedState(commands)
	jobRuns := map[string]int{}
	for _, c := range m.engine.Containers() {
		service, image := c.Config.Labels["beckon.service"], c.Config.Image
		jobRuns[image] += len(c.Starts)
		var err error
		switch run, known := e.running[service]; {
		case service == stackJob && jobRuns[image] > e.maxJobRuns[image]:
			err = errJobRerun
		case e.mustNotStop[image] && len(c.Stops) > 0:
			err = errNeedlessStop
		case known && !run && c.State.Running && m.outage == nil: // an outage delays undoing a deploy
			err = errStoppedServiceRunning
		}
		if err != nil {
			violations = errors.Join(violations, fmt.Errorf("%w: %s", err, image))
		}
	}
	return violations
}

// checkConverged returns an error unless the node has exactly the containers of
// the one deployment that the server reports, or neither has any.
func (m *machine) checkConverged(commands []api.CommandStatus) error {
	if len(m.operations) == 0 {
		return nil
	}
	d, err := m.activeDeployment()
	if err != nil {
		return err
	}
	e, _ := m.expectedState(commands) // checkStack reports the violations
	if e.known && d.DeploymentID != e.current.deploymentID {
		return fmt.Errorf("%w: deployment = %q, want %+v", errWrongResult, d.DeploymentID, e.current)
	}
	var images map[string]string
	for _, op := range m.operations {
		if op.deploymentID == d.DeploymentID {
			images = op.images
		}
	}
	var reported, actual []string
	for _, instance := range d.Instances {
		if run, known := e.running[instance.Service]; known && run != instance.Ready() {
			return fmt.Errorf("%w: %s is %s", errWrongResult, instance.Service, instance.State)
		}
		if instance.ID != "" || instance.Ready() { // a stopped service's deleted container is not recreated
			reported = append(reported, fmt.Sprint(images[instance.Service], "/", instance.ID, "/", instance.Ready()))
		}
	}
	for _, c := range m.engine.Containers() {
		if !c.Removed {
			actual = append(actual, fmt.Sprint(c.Config.Image, "/", c.ID, "/", c.State.Running))
		}
	}
	slices.Sort(reported)
	if slices.Sort(actual); !slices.Equal(actual, reported) {
		return fmt.Errorf("%w: the node has %v, the server reports %v", errDiverged, actual, reported)
	}
	return nil
}

// activeDeployment returns the deployment that the server reports for the node,
// if any. This may be an orphan: a deployment found on the node that the server
// has no record of creating. It must be the only one, and be running or
// stopped.
func (m *machine) activeDeployment() (none api.DeploymentReport, err error) {
	var active []api.DeploymentReport
	for _, d := range simfleet.Must(m.Fleet, api.ListDeployments, api.ListDeploymentsRequest{}).Items {
		if d.State != api.DeploymentFailed && d.State != api.DeploymentReplaced && d.State != api.DeploymentRemoved {
			active = append(active,
				api.DeploymentReport{DeploymentID: d.ID, State: d.State, Message: d.Message, Instances: d.Instances})
		}
	}
	for _, o := range simfleet.Must(m.Fleet, api.ListOrphans, api.ListOrphansRequest{}).Items {
		if !m.restored && !m.reverted {
			return none, fmt.Errorf("%w: revision %d is an orphan", errDiverged, o.Revision)
		}
		active = append(active, api.DeploymentReport{DeploymentID: o.ID, State: o.State, Instances: o.Instances})
	}
	if len(active) == 0 {
		return none, nil
	}
	if d := active[0]; len(active) == 1 && (d.State == api.DeploymentRunning || d.State == api.DeploymentStopped) {
		return d, nil
	}
	err = errDiverged
	for _, d := range active {
		err = fmt.Errorf("%w; %s is %s (%s)", err, d.DeploymentID, d.State, d.Message)
	}
	return none, err
}
