package agent

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/beckon-fleet/beckon/agent/internal/access"
	"github.com/beckon-fleet/beckon/agent/internal/app"
	"github.com/beckon-fleet/beckon/agent/internal/build"
	"github.com/beckon-fleet/beckon/agent/internal/command"
	"github.com/beckon-fleet/beckon/agent/internal/desired"
	"github.com/beckon-fleet/beckon/agent/internal/dispatch"
	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/docsync"
	"github.com/beckon-fleet/beckon/agent/internal/doctor"
	"github.com/beckon-fleet/beckon/agent/internal/enroll"
	"github.com/beckon-fleet/beckon/agent/internal/file"
	"github.com/beckon-fleet/beckon/agent/internal/heartbeat"
	"github.com/beckon-fleet/beckon/agent/internal/ingress"
	"github.com/beckon-fleet/beckon/agent/internal/isolation"
	"github.com/beckon-fleet/beckon/agent/internal/journal"
	"github.com/beckon-fleet/beckon/agent/internal/localapi"
	"github.com/beckon-fleet/beckon/agent/internal/logs"
	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/machine"
	"github.com/beckon-fleet/beckon/agent/internal/mesh"
	"github.com/beckon-fleet/beckon/agent/internal/metrics"
	"github.com/beckon-fleet/beckon/agent/internal/mount"
	"github.com/beckon-fleet/beckon/agent/internal/netconf"
	"github.com/beckon-fleet/beckon/agent/internal/nudge"
	"github.com/beckon-fleet/beckon/agent/internal/postgres"
	"github.com/beckon-fleet/beckon/agent/internal/process"
	"github.com/beckon-fleet/beckon/agent/internal/registry"
	"github.com/beckon-fleet/beckon/agent/internal/registryhealth"
	"github.com/beckon-fleet/beckon/agent/internal/report"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/secret"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/status"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

// services holds the state and services that the agent's loops share.
type services struct {
	dir         *state.Dir
	publicDir   localapi.PublicDir
	node        *state.Node
	journal     *journal.Journal
	client      *serverclient.Client
	jitter      *retry.Jitter
	tracker     *status.Tracker
	trigger     *status.HeartbeatTrigger
	runner      *loop.Runner
	resultReady loop.Signal
	events      *report.Events
	dispatcher  *dispatch.Dispatcher
	isolation   *isolation.Manager
	data        dataServices
	workloads
	secrets *secret.Service
	ssh     *access.Service
	appLogs *logs.Service
	ingress *ingress.Manager
	docs    docsync.Config // shared by the loops that fetch signed documents from the server
	routes  *docsync.RoutesSyncer
}

// wire constructs the agent's services and then its loops. Each depends only on
// those constructed before it.
func wire(cfg Config, network netconf.Network, dir *state.Dir, id *state.Identity, j *journal.Journal) (*Agent, error) {
	log := cfg.Log
	publicDir := localapi.PublicDirFor(cfg.StateDir)

	// Shared state and the connection to the server.
	node, err := state.LoadNode(dir, id)
	if err != nil {
		return nil, err
	}
	client := network.AgentClient(node, j.Session())
	jitter := retry.NewJitter(cfg.JitterSeed)
	tracker := status.NewTracker(dir, client, log)
	trigger := status.NewHeartbeatTrigger()
	runner := loop.NewRunner(jitter.Fork("runner"), tracker, log)
	resultReady := loop.NewSignal()
	events := report.NewEvents(cfg.Clock)
	// The journal records commands and their results. A corrupt journal is replaced,
	// and the server detects the loss from the new journal's epoch (random ID).
	if err := j.Corruption(); err != nil {
		log.Error("quarantined a corrupt journal; its command history is lost", "err", err)
		events.Record("journal_corrupt", err.Error())
	}

	// Ingress, the node's reverse proxy.
	caddyLauncher, err := newCaddyLauncher(cfg, dir)
	if err != nil {
		return nil, err
	}
	proxy := ingress.New(ingress.Config{
		Dir: caddyLauncher.RuntimeDir(), Launcher: caddyLauncher, Node: node, Heartbeat: trigger.Wakeup, Log: log,
	})
	docs := docsync.Config{
		Interval: cfg.Intervals.Resync, Node: node, Events: events, Client: client, Runner: runner, Log: log,
	}
	routes := docsync.NewRoutesSyncer(docs, dir, proxy)

	isolator, err := newIsolation(cfg, dir, id, tracker, trigger)
	if err != nil {
		return nil, err
	}

	// Command execution.
	dispatcher := dispatch.New(dispatch.Config{
		Node: id.NodeID, Keys: node, Tier: node, Journal: j,
		Acker: command.NewAcker(node, client), Results: resultReady, Events: events,
		Backoff: jitter.Fork("dispatch").Backoff, Clock: client.Now, Log: log,
	})
	w, err := wireWorkloads(cfg, dir, id.NodeID, client, dispatcher, events, proxy)
	if err != nil {
		return nil, err
	}
	data, err := wireData(cfg, dir, id.NodeID, client, isolator, w)
	if err != nil {
		return nil, errors.Join(err, w.appStore.Close())
	}
	diagnostics := doctor.NewHandler(cfg.doctorConfig(), network, node, client)
	data.registerHandlers(dispatcher)
	if err := registerHandlers(dispatcher, w, diagnostics, routes); err != nil {
		return nil, errors.Join(err, w.appStore.Close())
	}

	// Secrets, SSH access and app logs.
	secrets := secret.New(secret.Config{NodeID: id.NodeID, Dir: dir, Journal: j, Clock: client.Now, Log: log})
	ssh := access.New(access.Config{
		NodeID: id.NodeID, Dir: publicDir, Journal: j, Keys: node, Clock: cfg.Clock, Log: log,
	})
	appLogs := logs.New(logs.Config{
		Sources: map[api.Runtime]logs.Source{api.RuntimeDocker: w.engine, api.RuntimeProcess: w.processes},
		Apps:    w.apps, Server: logs.RemoteServer{Client: client},
		Retry: jitter.Fork("logs"), Clock: cfg.Clock, Log: log,
	})

	return wireLoops(cfg, network, services{
		dir: dir, publicDir: publicDir, node: node, journal: j, client: client,
		jitter: jitter, tracker: tracker, trigger: trigger, runner: runner,
		resultReady: resultReady, events: events, dispatcher: dispatcher, isolation: isolator, data: data,
		workloads: w, secrets: secrets, ssh: ssh, appLogs: appLogs, ingress: proxy, docs: docs, routes: routes,
	})
}

// workloads holds the services that build and run apps.
type workloads struct {
	engine    *docker.Driver
	processes *process.Driver
	mounts    *mount.Store
	appStore  *desired.Store
	apps      *app.Manager
	builder   *build.Builder
}

// wireWorkloads constructs the container and process runtimes and the app
// reconciler. The caller must close the returned appStore.
func wireWorkloads(
	cfg Config, dir *state.Dir, nodeID string, client *serverclient.Client,
	commands *dispatch.Dispatcher, events *report.Events,
	proxy *ingress.Manager,
) (workloads, error) {
	ns, err := dir.Namespace()
	if err != nil {
		return workloads{}, err
	}
	engine, err := docker.New(docker.Config{
		Host: cfg.Docker, Dial: cfg.Dial, Namespace: ns.Name, NodeID: nodeID,
		Registry: registry.NewProxy(dir.Path("pushes"), registry.RemoteServer{Client: client}),
	})
	if err != nil {
		return workloads{}, err
	}
	store, stored, err := desired.Open(dir.Path("apps.db"), dir.Path(state.AppKeysDir), nodeID)
	if err != nil {
		return workloads{}, err
	}
	processes := process.New(process.Config{Dir: process.DefaultDir(cfg.StateDir), Log: cfg.Log})
	files := file.NewCache(dir.Path("downloads"), file.New(client))
	mounts := mount.New(dir.Path(state.MountsDir), files)
	apps := app.New(app.Config{
		Runtimes: map[api.Runtime]workload.Runtime{
			api.RuntimeDocker: engine, api.RuntimeProcess: process.NewRuntime(processes),
		},
		Store: store, Images: engine, Files: files, Mounts: mounts,
		Ingress: proxy, Events: events, Commands: commands, Changed: events.Wakeup(),
		HashKey: ns.HashKey, DockerMarker: dir.Path("containers"),
		ReconcileInterval: cfg.Intervals.Reconcile, ScanInterval: cfg.Intervals.Observe,
		Clock: cfg.Clock, Log: cfg.Log,
	}, stored)
	return workloads{
		engine: engine, processes: processes, mounts: mounts, appStore: store, apps: apps,
		builder: newBuilder(cfg, dir, ns.Name, client, engine),
	}, nil
}

// wireLoops constructs the background loops and returns an Agent that runs them.
func wireLoops(cfg Config, network netconf.Network, s services) (*Agent, error) {
	log, resync := cfg.Log, cfg.Intervals.Resync

	// Loops that send local state to the server.
	sampler, err := metrics.NewSampler(metrics.Config{
		StateDir: cfg.StateDir, Interval: cfg.Intervals.Metrics, Node: s.node, Apps: s.apps, Clock: cfg.Clock,
	})
	tunnels, meshErr := newMesh(cfg, s)
	if err := errors.Join(err, meshErr); err != nil {
		return nil, errors.Join(err, s.appStore.Close())
	}
	reporter := report.NewReporter(report.Config{
		Interval: cfg.Intervals.Observe, Apps: s.apps, Dispatcher: s.dispatcher, Journal: s.journal,
		Events: s.events, Status: s.tracker, Heartbeat: s.trigger, Client: s.client, Runner: s.runner, Log: log,
	})
	results := command.NewResultSender(command.ResultSenderConfig{
		Interval: resync, Wakeup: s.resultReady, Journal: s.journal,
		Events: s.events, Heartbeat: s.trigger, Client: s.client, Runner: s.runner, Log: log,
	})

	// Loops that fetch a resource from the server when its cursor (change
	// counter) changes.
	fetcher := command.NewFetcher(command.FetcherConfig{
		NodeConfig: docsync.NewConfigSyncer(s.docs, cfg.Level, s.trigger, sampler),
		Interval:   resync, Node: s.node, Dispatcher: s.dispatcher, Journal: s.journal,
		Client: s.client, Runner: s.runner,
	})
	secretsSyncer := docsync.NewSecretsSyncer(s.docs, s.dir)
	accessSyncer := docsync.NewAccessSyncer(s.docs, s.ssh)
	peersSyncer := docsync.NewPeersSyncer(s.docs, s.dir, tunnels)
	upgrades, upgradeSyncer := newUpgrades(cfg, s)
	leases := logs.NewLeasePoller(s.appLogs, s.client, s.runner, resync)
	renewer := enroll.NewRenewer(s.node, s.client, s.runner, s.jitter.Fork("renew"), log)

	// Loops that receive cursors from the server and wake the loops above.
	router := nudge.Router{
		Node: s.node, Heartbeat: s.trigger, Trust: renewer,
		Loops: machine.Loops{
			Commands: fetcher, Secrets: secretsSyncer, Access: accessSyncer, Routes: s.routes,
			Upgrade: upgradeSyncer, Peers: peersSyncer, Logs: leases,
		},
	}
	watcher := nudge.NewWatcher(nudge.Config{
		Transport: cmp.Or(network.Settings.Transport, nudge.Auto), PollWait: cfg.Intervals.Poll,
		Node: s.node, Router: router, Status: s.tracker.TransportTracker, Heartbeat: s.trigger,
		Client: s.client, Runner: s.runner, Jitter: s.jitter.Fork("nudge"), Log: log,
	})
	registryMonitor := newRegistryMonitor(cfg, s)
	heartbeats := heartbeat.NewSender(heartbeat.Config{
		Agent: &machine.Heartbeat{
			Node: s.node, Journal: s.journal, Status: s.tracker, Metrics: sampler, Ingress: s.ingress,
			Builder: s.builder, Registry: registryMonitor, Upgrades: upgrades, Results: results, Reporter: reporter,
		},
		Node: s.node, Status: s.tracker.TransportTracker, Trigger: s.trigger, Renewer: renewer, Router: router,
		Client: s.client, Runner: s.runner, Jitter: s.jitter.Fork("heartbeat"), Clock: cfg.Clock, Log: log,
		Alive: cfg.alive,
	})

	a := &Agent{
		dir: s.dir, publicDir: s.publicDir, node: s.node, journal: s.journal, client: s.client,
		dispatcher: s.dispatcher, cfg: cfg, appStore: s.appStore, isolation: s.isolation,
		tasks: []loop.Task{
			heartbeats, watcher, fetcher, sampler, s.apps, s.ingress, s.data.databases, s.data.volumes,
			s.builder, upgrades, tunnels,
			processWatchdog{s.processes, log},
			enroll.NewApprovalReminder(s.node, log),
		},
		approvedTasks: []loop.Task{
			results, reporter, leases, secretsSyncer, accessSyncer, s.routes, s.isolation, registryMonitor,
			upgradeSyncer, peersSyncer, mesh.NewReporter(tunnels, s.client, s.runner),
			ingress.NewReporter(s.ingress, s.client, s.runner),
			postgres.NewReporter(s.data.databases, s.client, s.runner),
			secret.NewUploader(s.secrets, s.client, s.runner, resync),
			access.NewUploader(s.ssh, s.client, s.runner, resync),
		},
	}
	if !cfg.DisableLocalAPI {
		a.tasks = append(a.tasks, newLocalAPI(s.publicDir, s.secrets, s.ssh, log))
	}
	return a, nil
}

func newRegistryMonitor(cfg Config, s services) *registryhealth.Monitor {
	return registryhealth.New(registryhealth.Config{
		Engine: s.engine, Status: s.tracker, Trigger: s.trigger, Client: s.client,
		Jitter: s.jitter.Fork("registry"), Log: cfg.Log,
	})
}

// registerHandlers registers a handler for every command kind.
func registerHandlers(
	d *dispatch.Dispatcher, w workloads, diagnostics *doctor.Handler, routes *docsync.RoutesSyncer,
) error {
	apps := w.apps
	dispatch.HandleWithSecrets(d, api.BuildImage, w.builder.Build)
	dispatch.HandleWithSecrets(d, api.Deploy, apps.Deploy)
	dispatch.Handle(d, api.Restart, apps.Restart, apps.ProbeRestart)
	dispatch.Handle(d, api.Start, apps.Start)
	dispatch.Handle(d, api.Stop, apps.Stop)
	dispatch.Handle(d, api.Remove, apps.Remove)
	dispatch.Handle(d, api.RemoveVolume, apps.RemoveVolume)
	dispatch.Handle(d, api.Diagnostics, diagnostics.Diagnose)
	dispatch.Handle(d, api.SyncRoutes, routes.SyncRoutes)
	if missing := d.UnhandledKinds(); len(missing) > 0 {
		return fmt.Errorf("no handler registered for command kinds %v", missing)
	}
	return nil
}
