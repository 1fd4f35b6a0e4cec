package model

import (
	"fmt"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/fakedocker"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
)

// rolloutModel describes scenarios in which the server rolls out one stateless app
// while nodes join, fail and change labels.
var rolloutModel = model{
	machines: []int{4},
	minSteps: 5, maxSteps: 14,
	seeds: 3, fullSeeds: 60,
	actions: []string{
		"roll out", "roll out", "roll out", "roll out", "roll out broken", "roll out broken",
		"set policy", "set policy", "pause rollout", "resume rollout", "cancel rollout",
		"relabel", "relabel", "drain", "drain", "join",
		"partition", "partition zone", "partition zone",
		"fail deploys", "kill agent", "kill agent", "kill server",
	},
	breakpoints: []string{
		"", "", "", "", "before commands", "before ack", "after ack", "after start",
		"before result", "after result",
	},
	reconcileInterval: time.Hour,
	install:           installFleetApp,
	prepare:           prepareRollouts,
	finish:            convergeFleet,
}

const (
	fleetApp = "kiosk"
	// minReady is how long a new container must run to be ready, and therefore the
	// minimum duration of an update.
	minReady = 8 * time.Second
)

// These tables are indexed by step.variant.
var (
	placements = []api.Placement{
		{Labels: api.Labels{"role": "web"}},
		{Labels: api.Labels{"role": "web"}, Count: 2},
		{Labels: api.Labels{"zone": "a"}},
		{Count: 3, Spread: "zone"},
	}
	labelSets = []api.Labels{
		{"role": "db", "zone": "b"},
		{"role": "web", "zone": "a"},
		{"role": "db", "zone": "a"},
		{"role": "web", "zone": "b"},
	}
	policyChanges = []api.RolloutPolicy{
		{OnFailure: api.OnFailureRollback},
		{MaxParallel: "2", Canary: new(0), MaxFailures: 2},
		{MaxParallel: "2", OnFailure: api.OnFailureRollback},
		{MaxParallel: "50%", MinHealthyS: new(0)},
	}
)

// A revision records what the operator requested for one revision of fleetApp.
type revision struct {
	image     string
	placement api.Placement
	policy    api.RolloutPolicy
	broken    bool // it fails on every machine
	canceled  bool
}

var firstRevision = revision{image: "kiosk:1", placement: placements[0], policy: api.RolloutPolicy{MaxParallel: "1"}}

// rolloutFleetState is the part of a fleet that only rolloutModel uses.
type rolloutFleetState struct {
	revisions              []revision        // revision N is at index N-1; written under fleet.mu
	policy                 api.RolloutPolicy // for the next revision
	deployFailuresInjected bool              // "fail deploys" was used, so any revision may have failed
}

// rolloutMachineState is the part of a machine that only rolloutModel uses.
type rolloutMachineState struct {
	labels   api.Labels
	draining bool

	// Guarded by fleet.mu.
	lastHeartbeat time.Time
	unfinished    []string // IDs of the commands that are acked and have no accepted result
	wentOffline   bool     // the node went offline while it had an unfinished command
}

// initialLabels puts the even machines in zone a and the odd ones in zone b.
func initialLabels(i int) api.Labels { return labelSets[1+i%2*2] }

// installFleetApp labels a machine and, if it is the first one, deploys the
// app. The server deploys the app to later machines automatically.
func installFleetApp(m *machine) error {
	if err := m.relabel(initialLabels(len(m.machines) - 1)); err != nil || len(m.machines) > 1 {
		return err
	}
	return m.deployRevision(firstRevision)
}

// prepareRollouts records the revision and labels that every scenario starts with,
// and waits for the nodes to connect.
func prepareRollouts(f *fleet) {
	f.mu.Lock()
	f.revisions, f.policy = []revision{firstRevision}, firstRevision.policy
	f.mu.Unlock()
	for i, m := range f.machines {
		m.labels = initialLabels(i)
	}
	time.Sleep(15 * time.Second)
}

func rollOut(broken bool) func(*machine, step) error {
	return func(m *machine, s step) error {
		r := revision{
			image: imageName(fleetApp, len(m.revisions)+1, broken), broken: broken,
			placement: placements[s.variant], policy: m.policy,
		}
		err := m.deployRevision(r)
		if !slices.ContainsFunc(m.machines, r.canRunOn) {
			return ignoreCodes(err, api.NoNodeMatches, api.NoEligibleNode)
		}
		return err
	}
}

func (f *fleet) deployRevision(r revision) error {
	_, err := simfleet.Call(f.Fleet, api.DeployApp, api.DeployAppRequest{
		App: fleetApp,
		AppDefinition: api.AppDefinition{
			SingleService: api.SingleService{Image: r.image, MinReadyS: int(minReady.Seconds())},
			Placement:     r.placement, Rollout: r.policy.Merge(f.policyOverride),
		},
	})
	if err == nil {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.revisions = append(f.revisions, r)
	}
	return err
}

var latestRollout = api.ChangeRolloutRequest{Rollout: fleetApp}

func (f *fleet) pauseRollout() error {
	_, err := simfleet.Call(f.Fleet, api.PauseRollout, latestRollout)
	return ignoreCodes(err, api.RolloutFinished)
}

func (f *fleet) resumeRollout(skipFailed bool) error {
	_, err := simfleet.Call(f.Fleet, api.ResumeRollout,
		api.ResumeRolloutRequest{ChangeRolloutRequest: latestRollout, SkipFailed: skipFailed})
	return ignoreCodes(err, api.RolloutFinished)
}

func (f *fleet) cancelRollout() error {
	_, err := simfleet.Call(f.Fleet, api.CancelRollout, latestRollout)
	if err == nil {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.revisions[len(f.revisions)-1].canceled = true
	}
	return ignoreCodes(err, api.RolloutFinished)
}

func (m *machine) relabel(labels api.Labels) error {
	m.labels = labels
	_, err := simfleet.Call(m.Fleet, api.UpdateNode, api.UpdateNodeRequest{Node: m.node, SetLabels: labels})
	return err
}

// drain alternately drains and uncordons the machine.
func drain(m *machine, _ step) error {
	req := api.UpdateNodeRequest{Node: m.node, Availability: api.Schedulable}
	if m.draining = !m.draining; m.draining {
		req.Availability = api.Draining
	}
	_, err := simfleet.Call(m.Fleet, api.UpdateNode, req)
	return err
}

// join adds a machine. The new machine takes over the step's machine index, so
// that later steps can refer to it.
func join(m *machine, s step) error {
	last := len(m.machines)
	req := api.CreateJoinTokenRequest{
		Name: fmt.Sprint("m", last), Labels: initialLabels(s.variant), AllowMachineReuse: true, AutoApprove: true,
	}
	cfg, joined := m.JoinWithToken(req, agent.Config{})
	m.mu.Lock()
	added := m.addMachine(req.Name, joined.NodeID, cfg.StateDir)
	added.labels = req.Labels
	m.machines[s.machine], m.machines[last] = added, m
	m.mu.Unlock()
	return added.start()
}

// partition alternately cuts the machine off from the server and reconnects it.
// Variant 3 then waits until the server would move the app to another node.
func partition(m *machine, s step) error {
	cut := !m.partitioned.Load()
	m.partitioned.Store(cut)
	if cut && s.variant == 3 {
		time.Sleep(6 * time.Minute)
	}
	return nil
}

// partitionZone is like partition for all machines in m's zone, which then have to
// catch up at the same time.
func partitionZone(m *machine, _ step) error {
	cut := !m.partitioned.Load()
	for _, other := range m.machines {
		if other.labels["zone"] == m.labels["zone"] {
			other.partitioned.Store(cut)
		}
	}
	return nil
}

// failDeploys toggles whether the machine's new containers crash at startup.
func failDeploys(m *machine, _ step) error {
	m.deployFailuresInjected = true
	if m.crashSince.Swap(nil) == nil {
		m.crashSince.Store(new(time.Now()))
	}
	return nil
}

// afterContainerChange makes a newly started container crash if the "fail
// deploys" action is in effect. It then calls the mutation-testing hook, if one
// is set.
func (m *machine) afterContainerChange(c *fakedocker.Container, action string) {
	if since := m.crashSince.Load(); since != nil && action == "start" && c.Starts[0].After(*since) {
		c.State.Running, c.State.ExitCode, c.State.FinishedAt = false, 1, m.now()
	}
	if m.alterContainer != nil {
		m.alterContainer(c, action)
	}
}
