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
	machines []*machine
	era      atomic.Int64 // counts the processes of the server
	kept     []byte       // the last backup
	restored bool         // the server has been, from a backup

	plant // nothing, but where the rules themselves are tested

	mu   sync.Mutex
	trap *trap
	all  []*sent
	told map[string]api.Outcome // the first result of each command to which the server said yes
	owed map[string]api.Outcome // the same, before it was restored
}

// plant is what makes a fleet break a rule.
type plant struct {
	liar   *faultnet.Injector                         // between the agents and the server
	spoils func(c *fakedocker.Container, what string) // after each change of an engine's
	finds  func(left string) (found string)           // the folder that a killed process has left, and the one that the next finds
}

// machine is one node: what is on its disk, and the process that runs there.
type machine struct {
	*fleet
	name, node string
	state      string // the agent's folder
	engine     *fakedocker.Engine
	life       *agentLife   // nil while it is off
	ahead      atomic.Int64 // of its clock
	kills      int
	saved      *disk // a snapshot
	setBack    bool  // it has been, to one
	revoked    bool
	moody      bool // its engine has kept a call waiting, or broken it off
}

// disk is what a machine keeps, and goes back to when it is set back to a snapshot.
type disk struct {
	state      string
	containers []fakedocker.Container
}

// agentLife is one process of an agent.
type agentLife struct {
	*machine
	dead   bool // it was killed: what it still does reaches nobody
	cancel context.CancelFunc
	ended  chan struct{}
}

// later lets fake time go by.
func later(d time.Duration) { time.Sleep(d) }

func (m *machine) now() time.Time { return time.Now().Add(time.Duration(m.ahead.Load())) }

// start switches a machine on.
func (m *machine) start() error {
	engine := memnet.New()
	l := &agentLife{machine: m, ended: make(chan struct{})}
	a, err := agent.New(agent.Config{
		StateDir: m.state, DisableLocalAPI: true, Clock: m.now, Log: m.Log, Intervals: agent.Intervals{Observe: time.Hour, Metrics: time.Hour},
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			if network == "unix" {
				return engine.Dial(ctx, network, address)
			}
			return m.DialFromAgent(ctx, network, address)
		},
		WrapTransport: func(next http.RoundTripper) http.RoundTripper {
			if m.liar != nil {
				next = m.liar.Wrap(next)
			}
			return wire{next, l}
		},
	})
	if errors.Is(err, api.NodeRevoked) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("start %s: %w", m.name, err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	docker := &http.Server{Handler: http.HandlerFunc(l.serve)}
	served := make(chan struct{})
	go func() {
		docker.Serve(engine)
		close(served)
	}()
	go func() {
		a.Run(ctx)
		docker.Shutdown(context.Background()) // waits for what it was doing
		<-served
		close(l.ended)
	}()
	l.cancel, m.life = cancel, l
	return nil
}

// kill ends the process at this very moment: the disk stays as it is now, whatever
// the process writes afterwards.
func (m *machine) kill() error {
	if m.life == nil {
		return nil
	}
	m.kills++
	synctest.Wait() // until nobody writes
	kept, err := m.snapshot()
	m.mu.Lock()
	m.life.dead = true
	m.mu.Unlock()
	m.life.cancel()
	<-m.life.ended
	err = errors.Join(err, os.RemoveAll(m.state))
	if m.finds != nil {
		kept.state = m.finds(kept.state)
	}
	m.life = nil
	m.put(kept)
	return err
}

// save keeps the machine's disk as it is now.
func (m *machine) save() error {
	synctest.Wait()
	kept, err := m.snapshot()
	m.saved = &kept
	return err
}

// goBack puts the saved disk in the place of what is there.
func (m *machine) goBack() error {
	if err := m.kill(); err != nil {
		return err
	}
	before := map[*sent]int{}
	for _, c := range m.all {
		if c.machine == m {
			before[c] = c.effects()
		}
	}
	m.put(*m.saved)
	m.saved, m.setBack = nil, true
	for c, n := range before {
		m.host(c)
		c.undone += n - c.effects()
	}
	return m.start()
}

// restoreKept restores the server from its backup.
func (f *fleet) restoreKept() {
	f.era.Add(1)
	f.mu.Lock()
	maps.Copy(f.owed, f.told)
	clear(f.told)
	f.mu.Unlock()
	for _, c := range f.all {
		c.seen = ""
	}
	f.Restore(f.kept)
	f.kept, f.restored = nil, true
}

func (m *machine) snapshot() (disk, error) {
	state, err := m.copy(m.state)
	return disk{state, m.engine.Containers()}, err
}

func (m *machine) put(d disk) {
	m.state = d.state
	m.engine.SetContainers(d.containers)
}

// copy copies a folder to a new one.
func (f *fleet) copy(from string) (string, error) {
	to, err := os.MkdirTemp(filepath.Dir(f.DataDir), "")
	if err != nil {
		return "", err
	}
	return to, os.CopyFS(to, os.DirFS(from))
}

// crash ends the server as kill ends an agent.
func (f *fleet) crash() error {
	synctest.Wait()
	kept, err := f.copy(f.DataDir)
	f.era.Add(1)
	f.StopServer()
	err = errors.Join(err, os.RemoveAll(f.DataDir))
	if f.finds != nil {
		kept = f.finds(kept)
	}
	f.DataDir = kept
	return err
}

// wire is the way from a process to the server, below which TLS begins.
type wire struct {
	http.RoundTripper
	*agentLife
}

var errCut = errors.New("the connection was cut")

func (w wire) RoundTrip(r *http.Request) (*http.Response, error) {
	call := r.URL.Path[strings.LastIndexByte(r.URL.Path, '/')+1:]
	if w.pass(r.Context(), "before "+call) {
		return nil, errCut
	}
	era := w.era.Load()
	res, err := w.RoundTripper.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	if w.era.Load() == era { // else the server that has answered was killed before
		w.heard(call, r, res)
		if !w.pass(r.Context(), "after "+call) {
			return res, nil
		}
	}
	res.Body.Close()
	return nil, errCut
}

// trap holds the next one that passes a place of a machine.
type trap struct {
	machine *machine
	place   string
	sprung  chan struct{}
	open    chan struct{}
	lose    bool // who was held goes no further
}

// pass is called at each place of a command's way. It reports whether the way ends
// here.
func (l *agentLife) pass(ctx context.Context, place string) (lost bool) {
	l.mu.Lock()
	t, dead := l.trap, l.dead
	if dead || t == nil || t.machine != l.machine || t.place != place {
		l.mu.Unlock()
		return dead
	}
	l.trap = nil
	l.moody = l.moody || strings.HasSuffix(place, "effect")
	l.mu.Unlock()
	close(t.sprung)
	select {
	case <-t.open:
	case <-ctx.Done(): // nobody waits for it any more
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return t.lose || l.dead
}

// hold has the next one that passes a place of the machine held there. What it
// returns waits until that has happened, or for a while, and returns what lets go on.
func (m *machine) hold(place string, lose bool) (caught func() (release func())) {
	nobody := func() {}
	if place == "" {
		return func() func() { return nobody }
	}
	t := &trap{m, place, make(chan struct{}), make(chan struct{}), lose}
	m.mu.Lock()
	m.trap = t
	m.mu.Unlock()
	return func() func() {
		select {
		case <-t.sprung:
		case <-time.After(15 * time.Second):
		}
		m.mu.Lock()
		m.trap = nil
		m.mu.Unlock()
		return func() { close(t.open) }
	}
}
