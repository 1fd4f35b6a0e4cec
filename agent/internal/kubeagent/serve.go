package kubeagent

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/docsync"
	"github.com/beckon-fleet/beckon/agent/internal/enroll"
	"github.com/beckon-fleet/beckon/agent/internal/heartbeat"
	"github.com/beckon-fleet/beckon/agent/internal/hostinfo"
	"github.com/beckon-fleet/beckon/agent/internal/inventory"
	"github.com/beckon-fleet/beckon/agent/internal/kubestate"
	"github.com/beckon-fleet/beckon/agent/internal/kubewatch"
	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/nudge"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/status"
	"github.com/beckon-fleet/beckon/api"
)

// pollWait is how long the server holds a long poll.
const pollWait = 25 * time.Second

// serve runs the agent's loops with the stored identity until ctx is done or one of
// them fails.
func (a *Agent) serve(ctx context.Context, store *kubestate.Store) error {
	capacity, err := hostinfo.Capacity("/")
	if err != nil {
		return err
	}
	watcher, err := kubewatch.New(kubewatch.Config{REST: a.cfg.REST, Log: a.log})
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)

	node := a.loadNode(store)
	client := a.network.AgentClient(node, store.Session())
	defer client.Close()
	a.log.Info("connecting to the server", "name", node.Identity().Name,
		"server", client.Server(), "proxy", client.ProxyRoute())
	trigger, transport := status.NewHeartbeatTrigger(), status.NewTransportTracker(client)
	runner := loop.NewRunner(a.jitter.Fork("runner"), nil, a.log)

	syncer := inventory.NewSyncer(inventory.Config{Watcher: watcher, Client: client, Runner: runner, Log: a.log})
	scope := &scopeEnforcer{maxTier: a.cfg.Tier, inventory: syncer, log: a.log}
	config := docsync.NewConfigSyncer(docsync.Config{
		Interval: api.ResyncInterval, Node: node, Client: client, Runner: runner, Log: a.log,
	}, a.level, trigger, scope)
	renewer := enroll.NewRenewer(node, client, runner, a.jitter.Fork("renew"), a.log)
	router := nudge.Router{Node: node, Heartbeat: trigger, Trust: renewer, Loops: configCursor{config}}
	nudges := nudge.NewWatcher(nudge.Config{
		Transport: cmp.Or(a.cfg.Network.Transport, nudge.Auto), PollWait: pollWait,
		Node: node, Router: router, Status: transport, Heartbeat: trigger,
		Client: client, Runner: runner, Jitter: a.jitter.Fork("nudge"), Log: a.log,
	})
	info := &clusterInfo{
		kube: a.kube, heartbeat: trigger, log: a.log,
		info: api.KubernetesInfo{Namespace: a.cfg.Namespace, Release: a.cfg.Release},
	}
	info.refresh(ctx)
	agent := &heartbeatAgent{
		capacity: capacity, tier: a.cfg.Tier, info: info, scope: scope, store: store, stop: stop,
		connected: make(chan struct{}),
	}
	heartbeats := heartbeat.NewSender(heartbeat.Config{
		Agent: agent, Node: node, Status: transport, Trigger: trigger, Renewer: renewer, Router: router,
		Client: client, Runner: runner, Jitter: a.jitter.Fork("heartbeat"), Clock: time.Now, Log: a.log,
	})
	// The log is the only place that shows the approval code, so the reminder has
	// its own logger, which ignores the configured log level.
	reminder := enroll.NewApprovalReminder(node, slog.New(slog.NewTextHandler(a.cfg.LogOutput, nil)))

	tasks, tasksCtx := loop.NewGroup(ctx)
	defer tasks.Stop()
	tasks.Start(heartbeats, info)
	// Start the other loops only once the server has accepted a heartbeat. The first
	// heartbeat reports this process's access tier, which the config fetched from the
	// server must reflect. Waiting also means that a rejected agent sends few requests.
	select {
	case <-tasksCtx.Done():
	case <-agent.connected:
		tasks.Start(nudges, config, reminder)
		if node.WaitApproved(tasksCtx) == nil {
			scope.approve()
			tasks.Start(watcher, syncer)
		}
	}
	return cmp.Or(tasks.Wait(), context.Cause(ctx))
}

// loadNode returns the stored node. If the configured server URL has changed, it
// replaces the stored URL.
func (a *Agent) loadNode(store *kubestate.Store) *state.Node {
	stored := store.State()
	id, cached := *stored.Identity, stored.Cached
	if id.Server != a.cfg.Server {
		a.log.Info("the server URL has changed", "from", id.Server, "to", a.cfg.Server)
		id.Server, cached.Server = a.cfg.Server, ""
		a.warnUnsaved(store.Update(func(s *kubestate.State) { s.Identity, s.Cached = &id, cached }))
	}
	return state.NewNode(store, &id, cached, a.log)
}

// configCursor passes the config cursor, a value from the server that changes when the
// node's config does, to the config syncer. The Kubernetes agent has no other loop that
// is driven by a cursor.
type configCursor struct{ config *docsync.Syncer }

func (c configCursor) ObserveCursors(cursors api.Cursors) { c.config.ObserveCursor(cursors.Config) }
