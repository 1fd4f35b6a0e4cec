// Package agent is the program on a node. It calls out; nothing calls it. Each
// loop does one thing, at its own pace: it beats, waits to be woken, fetches
// commands, sends results, reports what runs, brings logs.
package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/access"
	"github.com/beckon-fleet/beckon/agent/internal/app"
	"github.com/beckon-fleet/beckon/agent/internal/dispatch"
	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/file"
	"github.com/beckon-fleet/beckon/agent/internal/hostinfo"
	"github.com/beckon-fleet/beckon/agent/internal/journal"
	"github.com/beckon-fleet/beckon/agent/internal/link"
	"github.com/beckon-fleet/beckon/agent/internal/localapi"
	"github.com/beckon-fleet/beckon/agent/internal/logs"
	"github.com/beckon-fleet/beckon/agent/internal/process"
	"github.com/beckon-fleet/beckon/agent/internal/secret"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// ErrNotJoined says that the state folder holds no identity.
var ErrNotJoined = errors.New("this machine has not joined; run the command that `beckon token create` prints")

// Agent is one node's agent.
type Agent struct {
	cfg        Config
	folder     *state.Dir
	journal    *journal.Journal
	link       *link.Link
	dispatcher *dispatch.Dispatcher
	apps       *app.Service
	logs       *logs.Service
	secrets    *secret.Service
	access     *access.Service
	local      *localapi.Server // for the programs of this machine
	meter      hostinfo.Meter   // of the measure loop alone
	streamAt   time.Time        // from when a stream may be tried; of the watch loop alone, as the next five
	noStream   string           // why there is none
	oldHTTP    string           // why the next one is over HTTP/1.1; "" for not
	briefs     int              // streams in a row that ended at once
	streamed   bool             // a stream has worked, and no poll since
	pollsFail  bool             // polls that wait do not come through
	vainAt     time.Time        // from when a fetch in vain is not free; of the commands loop alone
	config     document         // how this agent is to work; likewise
	logins     document         // who may log in; of its loop alone
	sameAt     time.Time        // as vainAt, of leases; of the logs loop alone
	sets       document         // the secret sets of this node; of its loop alone
	toldAt     time.Time        // as vainAt, of who has read them; of that loop alone
	renewAgain time.Time        // from when a renewal that failed may be tried again; of the heartbeat loop alone, as the next
	vainly     int              // renewals in a row that failed
	behind     time.Duration    // of this machine's clock, as it was told last; likewise
	heard      bool             // the server that is called now has answered once
	tried      int              // how many others were tried since
	offBeat    bool             // the rhythm begins anew, at any part of the pace
	beatAt     time.Time        // when the next heartbeat is due; of the heartbeat loop alone
	silent     atomic.Bool      // the last heartbeat had no answer
	beatNow    signal           // a heartbeat is due at once
	fetch      signal           // there may be commands
	results    signal           // there are results to send
	report     signal           // the server wants to know what runs
	leases     signal           // other logs are wanted
	metrics    signal           // a sample is due, and then as often as the node is told
	reads      signal           // somebody has read secrets
	uses       signal           // sshd has asked for a key that may log in
	recovered  broadcast
	approved   chan struct{} // closed once there may be work

	keeping sync.Mutex // one change at a time of what is kept of memo

	mu       sync.Mutex
	identity *state.Identity
	memo     state.CachedState
	keys     seal.Keys
	noticed  notes
	status   Status
	capacity api.HeartbeatRequest
}

// notes is what the loops tell each other.
type notes struct {
	fetched   int64             // the commands cursor of the last fetch
	listed    int64             // the logs cursor of the last list of leases
	helloDue  bool              // the next heartbeat says hello
	runtimes  map[string]string // what can run instances
	health    *api.Health       // nil before the first look
	sample    *api.Metrics      // not sent yet
	sampledAt time.Time
	active    map[string]bool // deployments that the server believes are here
	activeAt  time.Time       // when it said so, by its clock; zero before
	reported  map[string]api.UnexpectedInstance
	events    []api.EventReport // not reported yet
	wake      api.WakeStatus    // how the agent is woken
	unsettled bool              // the newest identity has not worked yet
	beats     int64
	trust     int64     // the trust cursor, which was noticed
	trustAt   time.Time // when it is this node's turn to follow it; zero where there is nothing to follow
}

// New opens the state folder of a node that has joined. Run ends it.
func New(cfg Config) (*Agent, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	folder, err := state.Open(cfg.StateDir, cfg.Clock, cfg.Log)
	if err != nil {
		return nil, err
	}
	revoked, err := folder.Revocation()
	if err != nil {
		return nil, err
	}
	id, err := folder.Identity()
	if revoked.AppliesTo(id) {
		err := error(api.Errorf(api.NodeRevoked, "this node was revoked; join again with a new token"))
		if id != nil && id.NodeID == revoked.NodeID { // killed before its keys were gone
			err = errors.Join(err, folder.Revoke(id.NodeID))
		}
		return nil, errors.Join(err, access.RemoveSnapshot(localapi.PublicDirFor(cfg.StateDir)))
	}
	if err != nil {
		return nil, err
	}
	if id == nil {
		return nil, ErrNotJoined
	}
	if cfg, _, err = cfg.reach(id.Network, os.Getenv); err != nil {
		return nil, err
	}
	now := cfg.Clock().UTC()
	a := &Agent{cfg: cfg, folder: folder, identity: id, offBeat: true, approved: make(chan struct{}), noticed: notes{
		helloDue: true, unsettled: true, wake: api.WakeStatus{Transport: rungInterval, Reason: "just started", Since: &now}, fetched: -1,
	}}
	if id.ApprovalCode == "" {
		close(a.approved)
	}
	if err := a.open(); err != nil {
		return nil, err
	}
	a.cfg.sayWay(a.link.Server())
	return a, nil
}

// open is who knows whom.
func (a *Agent) open() (err error) {
	trusted, err := a.identity.Trusted()
	if err != nil {
		return err
	}
	a.keys = trusted.Keys
	if a.capacity, err = hostinfo.Capacity(a.cfg.StateDir); err != nil {
		return err
	}
	engine, err := docker.New(a.cfg.Docker, a.cfg.Dial)
	if err != nil {
		return err
	}
	if err := a.recall(); err != nil {
		return err
	}
	certificate := a.identity.TLS()
	a.meter = hostinfo.Meter{Dir: a.cfg.StateDir}
	a.beatNow, a.fetch, a.results, a.report, a.leases, a.metrics = newSignal(), newSignal(), newSignal(), newSignal(), newSignal(), newSignal()
	a.reads, a.uses = newSignal(), newSignal()
	a.config, a.sets, a.logins = a.configDocument(), a.secretsDocument(), a.accessDocument()
	way := a.cfg.link(cmp.Or(a.memo.Server, a.identity.Server))
	way.Session, way.Keys = a.journal.Session().String(), a.signingKeys
	a.link = link.New(way, &certificate, trusted.Pins()...)
	a.link.ForceHTTP1(a.oldHTTP != "")
	programs := process.New(process.Config{Dir: process.DefaultDir(a.cfg.StateDir), Log: a.cfg.Log})
	a.apps = app.New(app.Config{
		Node: a.identity.NodeID, Docker: engine, Trace: a.folder.Path("containers"), Process: programs, Source: file.New(a.link),
		Awaited: func(app string) bool { return a.dispatcher.Busy(api.Stop.Lane(api.StopPayload{AppID: app})) },
		Clock:   a.cfg.Clock, Log: a.cfg.Log,
	})
	a.logs = logs.New(logs.Config{
		Instances: a.apps.Instances, Sources: map[api.Runtime]logs.Source{api.RuntimeDocker: engine, api.RuntimeProcess: programs},
		Post: a.postLog, Backoff: link.Pause, Clock: a.cfg.Clock, Server: a.link.Now, Log: a.cfg.Log,
	})
	a.dispatcher = dispatch.New(dispatch.Config{
		Node: a.identity.NodeID, Keys: dispatchDeps{a}, Tier: dispatchDeps{a}, Journal: a.journal, Clock: a.link.Now, Log: a.cfg.Log,
		Acker: dispatchDeps{a}, Results: dispatchDeps{a}, Events: dispatchDeps{a}, Backoff: link.Pause,
	})
	a.secrets = &secret.Service{Node: a.identity.NodeID, Folder: a.folder, Journal: a.journal, Clock: a.link.Now, Noted: a.reads.raise}
	a.local = localapi.NewServer(localapi.PublicDirFor(a.cfg.StateDir), a.cfg.Log)
	localapi.Handle(a.local, secret.ReadEndpoint, a.secrets.Read)
	localapi.Handle(a.local, access.KeysEndpoint, a.access.Lookup)
	a.setLevel(a.memo.Config.LogLevel)
	a.handlers()
	if missing := a.dispatcher.UnhandledKinds(); len(missing) > 0 {
		return errors.Join(a.journal.Close(), fmt.Errorf("nothing carries out %v", missing))
	}
	return nil
}

// recall opens what the agent has noted for itself. After an error it is closed.
func (a *Agent) recall() (err error) {
	if a.journal, err = journal.Open(a.folder.Path("journal.db"), a.cfg.Clock); err != nil {
		return err
	}
	if err := a.folder.RemoveTempFiles(); err != nil { // the journal's lock says that we are alone
		return errors.Join(err, a.journal.Close())
	}
	if err := a.journal.Corruption(); err != nil { // the new epoch tells the server what that means
		a.cfg.Log.Error("damaged journal put aside; what it held is not known any more", "err", err)
		a.noticed.events = append(a.noticed.events, api.EventReport{
			Kind: "journal_corrupt", Message: api.Truncate(err.Error(), api.MaxMessage), At: a.cfg.Clock().UTC(),
		})
	}
	if a.memo, err = a.folder.LoadCachedState(a.identity.NodeID); err != nil {
		return errors.Join(err, a.journal.Close())
	}
	if a.oldHTTP, a.noStream = a.memo.Wake.HTTP1Reason, a.memo.Wake.PollReason; a.noStream != "" && a.cfg.Wake == wakeAuto {
		a.streamAt = time.Now().Add(downAgain) // the way may be another one now
	}
	return nil
}

// NodeID is which node this is.
func (a *Agent) NodeID() string { return a.identity.NodeID }

// Run works until ctx ends, which is no error, or the server says stop: then
// the error is api.NodeRevoked, and the next New says so without asking.
func (a *Agent) Run(ctx context.Context) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	defer a.journal.Close()
	defer a.link.Close()
	if err := a.dispatcher.Resume(ctx); err != nil {
		return err
	}
	a.results.raise() // what an earlier process could not send
	var wg sync.WaitGroup
	for _, l := range []loop{
		{name: "heartbeat", step: a.heartbeat, wake: a.beatNow},
		{name: "watch", step: a.watch},
		{name: "commands", step: a.commands, wake: a.fetch},
		{name: "results", step: a.sendResults, wake: a.results, work: true},
		{name: "report", step: a.observe, wake: a.report, work: true},
		{name: "measure", step: a.measure, wake: a.metrics},
		{name: "keep", step: a.keep},
		{name: "logs", step: a.listLeases, wake: a.leases, work: true},
		a.learning(&a.sets),
		{name: "reads", step: a.tellReads, wake: a.reads, work: true},
		a.learning(&a.logins),
		{name: "uses", step: a.tellUses, wake: a.uses, work: true},
	} {
		wg.Go(func() {
			if !l.work || a.mayWork(ctx) == nil {
				a.repeat(ctx, stop, l)
			}
		})
	}
	wg.Go(func() { a.showCode(ctx) })
	wg.Go(func() { a.answerHere(ctx) })
	wg.Wait()
	a.dispatcher.Wait()
	a.logs.Wait()
	if err := context.Cause(ctx); errors.Is(err, api.NodeRevoked) {
		return errors.Join(err, a.folder.Revoke(a.identity.NodeID), access.RemoveSnapshot(localapi.PublicDirFor(a.cfg.StateDir)))
	}
	return nil
}

// loop is a step that is done again and again: after the pause that it returns,
// or when it is woken.
type loop struct {
	name string
	step func(context.Context) (time.Duration, error)
	wake signal
	work bool // it rests until an operator has approved the node
}

// repeat does a loop's step until ctx ends. What went wrong decides the pause.
func (a *Agent) repeat(ctx context.Context, stop context.CancelCauseFunc, l loop) {
	for failures := 0; ctx.Err() == nil; {
		news := a.recovered.wait() // also of what happens during the step
		pause, err := l.step(ctx)
		if ctx.Err() != nil {
			return
		}
		wake, recovered := l.wake, (<-chan struct{})(nil)
		if err == nil {
			if failures > 0 {
				a.cfg.Log.Info("recovered", "loop", l.name, "after_failures", failures)
				a.recovered.send() // the others need not wait out their pauses
			}
			failures = 0
		} else {
			failures++
			pause, wake, recovered = link.Pause(err, failures), nil, news
			switch {
			case l.name == "heartbeat":
				a.tell(err)
			case askedForAll(err):
				pause = time.Hour
			case a.silent.Load():
				pause += link.Ceiling // that loop finds out first
			default:
				a.tell(err)
			}
			a.failed(stop, l.name, failures, pause, err)
		}
		await(ctx, pause, wake, recovered)
	}
}

// await ends after the pause or when it is woken. That others have recovered ends it
// soon, at a moment that is spread over the fleet, and never later than without that.
func await(ctx context.Context, pause time.Duration, wake, recovered <-chan struct{}) {
	due := time.Now().Add(pause)
	select {
	case <-ctx.Done():
	case <-wake:
	case <-recovered:
		rest(ctx, min(rand.N(comeBack), time.Until(due)))
	case <-time.After(pause):
	}
}

// rest waits, at most until ctx ends.
func rest(ctx context.Context, pause time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(pause):
	}
}

// askedForAll reports whether one loop, that of the heartbeat, asks again for
// all: its success is everybody's.
func askedForAll(err error) bool {
	return untimely(err) || errors.Is(err, api.UpgradeRequired) || errors.Is(err, api.DuplicateIdentity)
}

func (a *Agent) failed(stop context.CancelCauseFunc, name string, failures int, pause time.Duration, err error) {
	problem, ours := errors.AsType[*api.Error](err)
	switch {
	case ours && problem.NextAction() == api.ActionStop:
		a.cfg.Log.Error("the server shut this node out", "err", err)
		stop(err)
	case ours && problem.NextAction() == api.ActionRetrySlowly:
		a.cfg.Log.Error("the server refuses; slowing down", "loop", name, "next_try_in", pause.String(), "err", err)
	case failures == 1 || failures%10 == 0:
		a.cfg.Log.Warn("it did not work; trying again", "loop", name, "failures", failures, "next_try_in", pause.Round(time.Second).String(), "err", err)
	}
}

// signal wakes one loop; many raises before it looks are one.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) raise() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// broadcast wakes everybody who waits at the moment.
type broadcast struct {
	mu sync.Mutex
	c  chan struct{}
}

func (b *broadcast) wait() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.c == nil {
		b.c = make(chan struct{})
	}
	return b.c
}

func (b *broadcast) send() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.c != nil {
		close(b.c)
		b.c = nil
	}
}
