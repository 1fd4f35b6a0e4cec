package model

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/fakedocker"
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
	"github.com/beckon-fleet/beckon/e2e/harness/memnet"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
)

// fleet is the system under test, a server and its machines, plus an
// independent record of what happened to them.
type fleet struct {
	*simfleet.Fleet
	model            model
	machines         []*machine
	serverGeneration atomic.Int64 // incremented when the server is killed or restored
	backup           []byte       // server backup that has yet to be restored, if any
	restored         bool         // the server has been restored from a backup

	rolloutFleetState
	mutation // zero except in TestInvariantsDetectInjectedBugs

	mu                    sync.Mutex
	breakpoint            *breakpoint
	engineViolation       error           // first error from checkEngine or checkMaxParallel
	acked                 map[string]bool // IDs of the commands whose ack an agent has received
	commands              []*trackedCommand
	accepted              map[string]api.Outcome // first result that the server accepted, by command ID
	acceptedBeforeRestore map[string]api.Outcome // accepted results that a restore may have erased
}

// mutation holds the hooks for mutation testing. Each injects a bug that should
// violate an invariant.
type mutation struct {
	faults            *faultnet.Injector                           // forges server responses
	alterContainer    func(c *fakedocker.Container, action string) // alters a container after each change
	alterEngine       func(e *fakedocker.Engine, action string)    // alters the engine after each change
	alterDirAfterKill func(dir string) (replacement string)        // alters the directory of a killed process
	policyOverride    api.RolloutPolicy                            // alters the policy sent to the server
}

// machine is a node with its disk, Docker daemon and agent process.
type machine struct {
	*fleet
	name, node    string
	stateDir      string
	engine        *fakedocker.Engine
	process       *agentProcess // nil while the agent is down
	clockOffset   atomic.Int64  // nanoseconds added to the machine's wall clock
	kills         int
	savedSnapshot *diskSnapshot // snapshot that revert will restore, if any
	reverted      bool          // the machine has been reverted to a snapshot
	revoked       bool
	usedApps      int // number of preinstalled apps that commands have targeted

	operations           []operation // requests for the stackModel app, oldest first
	volumes              []string    // volumes that must always exist
	outage               *time.Timer // ends the last engine outage; nil if there was none
	nameReserved         atomic.Bool // the next request to create a container fails
	imagesAllowedToRerun []string    // images whose container was deleted, possibly before the agent saw it exit

	rolloutMachineState
	partitioned atomic.Bool               // requests to the server fail
	crashSince  atomic.Pointer[time.Time] // containers first started after this time crash
}

// diskSnapshot is a copy of a machine's persistent state.
type diskSnapshot struct {
	stateDir string
	engine   fakedocker.Snapshot
	acked    map[string]bool // fleet.acked at the time
}

// agentProcess is one run of an agent.
type agentProcess struct {
	*machine
	dead   bool // killed; all further requests are dropped
	cancel context.CancelFunc
	done   chan struct{}
}

func (m *machine) now() time.Time { return time.Now().Add(time.Duration(m.clockOffset.Load())) }

// start starts the agent. It does nothing if the agent has recorded its revocation.
func (m *machine) start() error {
	engine := memnet.New()
	p := &agentProcess{machine: m, done: make(chan struct{})}
	a, err := agent.New(agent.Config{
		JitterSeed:      simfleet.JitterSeed(fmt.Sprint(m.name, "/", m.kills)),
		StateDir:        m.stateDir,
		DisableLocalAPI: true,
		Clock:           m.now,
		Log:             m.Log,
		Intervals: agent.Intervals{
			Observe: 3 * m.model.reconcileInterval, Reconcile: m.model.reconcileInterval, Metrics: time.Hour,
		},
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			if network == "unix" {
				return engine.Dial(ctx, network, address)
			}
			return m.DialFromAgent(ctx, network, address)
		},
		WrapTransport: func(next http.RoundTripper) http.RoundTripper {
			if m.faults != nil {
				next = m.faults.Wrap(next)
			}
			return agentTransport{next, p}
		},
	})
	if errors.Is(err, api.NodeRevoked) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("start %s: %w", m.name, err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	docker := &http.Server{Handler: http.HandlerFunc(p.serveDocker)}
	served := make(chan struct{})
	go func() {
		docker.Serve(engine)
		close(served)
	}()
	go func() {
		a.Run(ctx)
		docker.Shutdown(context.Background()) // waits for in-flight requests
		<-served
		close(p.done)
	}()
	p.cancel, m.process = cancel, p
	return nil
}

// kill simulates SIGKILL. It snapshots the disk, stops the agent and restores
// the snapshot, which discards anything written during shutdown.
func (m *machine) kill() error {
	if m.process == nil {
		return nil
	}
	m.kills++
	synctest.Wait() // wait for writes in progress
	snap, err := m.snapshot()
	m.mu.Lock()
	m.process.dead = true
	m.mu.Unlock()
	m.process.cancel()
	<-m.process.done
	err = errors.Join(err, os.RemoveAll(m.stateDir))
	if m.alterDirAfterKill != nil {
		snap.stateDir = m.alterDirAfterKill(snap.stateDir)
	}
	m.process = nil
	m.stateDir = snap.stateDir
	return err
}

// saveSnapshot takes the snapshot for a later revert.
func (m *machine) saveSnapshot() error {
	synctest.Wait()
	snap, err := m.snapshot()
	m.savedSnapshot = &snap
	return err
}

// revert kills the agent and restarts it from the saved snapshot.
func (m *machine) revert() error {
	if err := m.kill(); err != nil {
		return err
	}
	before := map[*trackedCommand]int{}
	for _, c := range m.commands {
		if c.machine == m {
			before[c] = c.effects()
		}
	}
	m.stateDir = m.savedSnapshot.stateDir
	m.engine.Restore(m.savedSnapshot.engine)
	for c, n := range before {
		c.undone += n - c.effects()
		c.mayResumeAfterRevert = c.mayResumeAfterRevert || m.savedSnapshot.acked[c.id]
	}
	m.savedSnapshot, m.reverted = nil, true
	return m.start()
}

// restoreBackup restores the server from f.backup.
func (f *fleet) restoreBackup() {
	f.serverGeneration.Add(1)
	f.mu.Lock()
	maps.Copy(f.acceptedBeforeRestore, f.accepted)
	clear(f.accepted)
	f.mu.Unlock()
	for _, c := range f.commands {
		c.lastState = ""
	}
	f.Restore(f.backup)
	f.backup, f.restored = nil, true
}

func (m *machine) snapshot() (diskSnapshot, error) {
	state, err := m.copyDir(m.stateDir)
	m.mu.Lock()
	defer m.mu.Unlock()
	return diskSnapshot{state, m.engine.Snapshot(), maps.Clone(m.acked)}, err
}

// copyDir copies a directory to a new temporary one and returns its path.
func (f *fleet) copyDir(from string) (string, error) {
	to, err := os.MkdirTemp(filepath.Dir(f.DataDir), "")
	if err != nil {
		return "", err
	}
	return to, os.CopyFS(to, os.DirFS(from))
}

// crashServer simulates SIGKILL of the server in the same way as machine.kill.
func (f *fleet) crashServer() error {
	synctest.Wait()
	dataCopy, err := f.copyDir(f.DataDir)
	f.serverGeneration.Add(1)
	f.StopServer()
	err = errors.Join(err, os.RemoveAll(f.DataDir))
	if f.alterDirAfterKill != nil {
		dataCopy = f.alterDirAfterKill(dataCopy)
	}
	f.DataDir = dataCopy
	return err
}

// agentTransport adds breakpoints before and after each of an agent's requests.
type agentTransport struct {
	http.RoundTripper
	*agentProcess
}

var errConnectionLost = errors.New("connection lost")

func (t agentTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	endpoint := r.URL.Path[strings.LastIndexByte(r.URL.Path, '/')+1:]
	if t.pauseAtBreakpoint(r.Context(), "before "+endpoint) || t.partitioned.Load() {
		return nil, errConnectionLost
	}
	serverGeneration := t.serverGeneration.Load()
	res, err := t.RoundTripper.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	if t.serverGeneration.Load() == serverGeneration { // drop responses from a server that has been killed
		t.recordResult(endpoint, r, res)
		t.trackOfflineDuringCommand(endpoint, r, res)
		if !t.pauseAtBreakpoint(r.Context(), "after "+endpoint) && !t.partitioned.Load() {
			t.recordAck(endpoint, r, res)
			return res, nil
		}
	}
	res.Body.Close()
	return nil, errConnectionLost
}

// A breakpoint pauses one request from a machine's agent when the request reaches
// point, such as "before ack".
type breakpoint struct {
	machine *machine
	point   string
	skip    int // requests to let through first
	hit     chan struct{}
	resume  chan struct{}
	drop    bool // fail the request on resume
}

// pauseAtBreakpoint blocks if a breakpoint is set at one of the points. It reports whether
// the request must be dropped.
func (p *agentProcess) pauseAtBreakpoint(ctx context.Context, points ...string) (dropped bool) {
	p.mu.Lock()
	bp, dead := p.breakpoint, p.dead
	if dead || bp == nil || bp.machine != p.machine || !slices.Contains(points, bp.point) {
		p.mu.Unlock()
		return dead
	}
	if bp.skip--; bp.skip >= 0 {
		p.mu.Unlock()
		return false
	}
	p.breakpoint = nil
	p.mu.Unlock()
	close(bp.hit)
	select {
	case <-bp.resume:
	case <-ctx.Done():
		return true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return bp.drop || p.dead
}

// setBreakpoint sets the one-shot breakpoint of step s, if s has one. awaitHit waits
// up to 15s for a request to hit the breakpoint, and release resumes that request.
func (m *machine) setBreakpoint(s step) (awaitHit func() (release func())) {
	noop := func() {}
	if s.breakAt == "" {
		return func() func() { return noop }
	}
	bp := &breakpoint{m, s.breakAt, s.skip, make(chan struct{}), make(chan struct{}), s.drop}
	m.mu.Lock()
	m.breakpoint = bp
	m.mu.Unlock()
	return func() func() {
		select {
		case <-bp.hit:
		case <-time.After(15 * time.Second):
		}
		m.mu.Lock()
		m.breakpoint = nil
		m.mu.Unlock()
		return func() { close(bp.resume) }
	}
}
