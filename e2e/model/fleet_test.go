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
	"github.com/beckon-fleet/beckon/e2e/harness/simcluster"
)

// fleet is a real server and its machines, each with a real agent, whose worst days
// are planned.
type fleet struct {
	*simcluster.Cluster
	machines   []*machine
	generation atomic.Int64 // counts the processes of the server
	backup     []byte       // the last backup
	restored   bool         // the server has been, from a backup

	mutation // nothing, but where the rules themselves are tested

	mu                    sync.Mutex
	breakpoint            *breakpoint
	commands              []*trackedCommand
	accepted              map[string]api.Outcome // the first result of each command to which the server said yes
	acceptedBeforeRestore map[string]api.Outcome // the same, before it was restored
}

// mutation is what makes a fleet break a rule.
type mutation struct {
	faults            *faultnet.Injector                         // between the agents and the server
	afterDockerChange func(c *fakedocker.Container, what string) // after each change of an engine's
	tamperDir         func(dir string) (replacement string)      // the folder that a killed process has left, and the one that the next finds
}

// machine is one node: what is on its disk, and the process that runs there.
type machine struct {
	*fleet
	name, node    string
	stateDir      string // the agent's folder
	engine        *fakedocker.Engine
	process       *agentProcess // nil while it is off
	clockOffset   atomic.Int64  // of its clock
	kills         int
	saved         *diskSnapshot // a snapshot
	reverted      bool          // it has been, to one
	revoked       bool
	dockerFaulted bool // its engine has kept a call waiting, or broken it off
}

// diskSnapshot is what a machine keeps, and goes back to when it is set back to a snapshot.
type diskSnapshot struct {
	stateDir   string
	containers []fakedocker.Container
}

// agentProcess is one process of an agent.
type agentProcess struct {
	*machine
	dead   bool // it was killed: what it still does reaches nobody
	cancel context.CancelFunc
	done   chan struct{}
}

// later lets fake time go by.
func later(d time.Duration) { time.Sleep(d) }

func (m *machine) now() time.Time { return time.Now().Add(time.Duration(m.clockOffset.Load())) }

// start switches a machine on.
func (m *machine) start() error {
	engine := memnet.New()
	p := &agentProcess{machine: m, done: make(chan struct{})}
	a, err := agent.New(agent.Config{
		StateDir: m.stateDir, DisableLocalAPI: true, Clock: m.now, Log: m.Log, Intervals: agent.Intervals{Observe: time.Hour, Metrics: time.Hour},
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
		docker.Shutdown(context.Background()) // waits for what it was doing
		<-served
		close(p.done)
	}()
	p.cancel, m.process = cancel, p
	return nil
}

// kill ends the process at this very moment: the disk stays as it is now, whatever
// the process writes afterwards.
func (m *machine) kill() error {
	if m.process == nil {
		return nil
	}
	m.kills++
	synctest.Wait() // until nobody writes
	snap, err := m.snapshot()
	m.mu.Lock()
	m.process.dead = true
	m.mu.Unlock()
	m.process.cancel()
	<-m.process.done
	err = errors.Join(err, os.RemoveAll(m.stateDir))
	if m.tamperDir != nil {
		snap.stateDir = m.tamperDir(snap.stateDir)
	}
	m.process = nil
	m.loadSnapshot(snap)
	return err
}

// save keeps the machine's disk as it is now.
func (m *machine) save() error {
	synctest.Wait()
	snap, err := m.snapshot()
	m.saved = &snap
	return err
}

// revert puts the saved disk in the place of what is there.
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
	m.loadSnapshot(*m.saved)
	m.saved, m.reverted = nil, true
	for c, n := range before {
		m.ensureAppRunning(c)
		c.undone += n - c.effects()
	}
	return m.start()
}

// restoreBackup restores the server from its backup.
func (f *fleet) restoreBackup() {
	f.generation.Add(1)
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
	return diskSnapshot{state, m.engine.Containers()}, err
}

func (m *machine) loadSnapshot(d diskSnapshot) {
	m.stateDir = d.stateDir
	m.engine.SetContainers(d.containers)
}

// copyDir copies a folder to a new one.
func (f *fleet) copyDir(from string) (string, error) {
	to, err := os.MkdirTemp(filepath.Dir(f.DataDir), "")
	if err != nil {
		return "", err
	}
	return to, os.CopyFS(to, os.DirFS(from))
}

// crashServer ends the server as kill ends an agent.
func (f *fleet) crashServer() error {
	synctest.Wait()
	dataCopy, err := f.copyDir(f.DataDir)
	f.generation.Add(1)
	f.StopServer()
	err = errors.Join(err, os.RemoveAll(f.DataDir))
	if f.tamperDir != nil {
		dataCopy = f.tamperDir(dataCopy)
	}
	f.DataDir = dataCopy
	return err
}

// agentTransport is the way from a process to the server, below which TLS begins.
type agentTransport struct {
	http.RoundTripper
	*agentProcess
}

var errConnectionLost = errors.New("the connection was cut")

func (t agentTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	endpoint := r.URL.Path[strings.LastIndexByte(r.URL.Path, '/')+1:]
	if t.reach(r.Context(), "before "+endpoint) {
		return nil, errConnectionLost
	}
	generation := t.generation.Load()
	res, err := t.RoundTripper.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	if t.generation.Load() == generation { // else the server that has answered was killed before
		t.recordResult(endpoint, r, res)
		if !t.reach(r.Context(), "after "+endpoint) {
			return res, nil
		}
	}
	res.Body.Close()
	return nil, errConnectionLost
}

// breakpoint holds the next one that passes a place of a machine.
type breakpoint struct {
	machine *machine
	point   string
	hit     chan struct{}
	resume  chan struct{}
	drop    bool // who was held goes no further
}

// reach is called at each place of a command's way. It reports whether the way ends
// here.
func (p *agentProcess) reach(ctx context.Context, point string) (dropped bool) {
	p.mu.Lock()
	bp, dead := p.breakpoint, p.dead
	if dead || bp == nil || bp.machine != p.machine || bp.point != point {
		p.mu.Unlock()
		return dead
	}
	p.breakpoint = nil
	p.dockerFaulted = p.dockerFaulted || strings.HasSuffix(point, "effect")
	p.mu.Unlock()
	close(bp.hit)
	select {
	case <-bp.resume:
	case <-ctx.Done(): // nobody waits for it any more
		return true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return bp.drop || p.dead
}

// setBreakpoint has the next one that passes a place of the machine held there. What it
// returns waits until that has happened, or for a while, and returns what lets go on.
func (m *machine) setBreakpoint(point string, drop bool) (awaitHit func() (release func())) {
	noop := func() {}
	if point == "" {
		return func() func() { return noop }
	}
	bp := &breakpoint{m, point, make(chan struct{}), make(chan struct{}), drop}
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
