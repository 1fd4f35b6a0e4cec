package console

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"net/http"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/fakebuilder"
	"github.com/beckon-fleet/beckon/e2e/harness/fakedb"
	"github.com/beckon-fleet/beckon/e2e/harness/fakedocker"
	"github.com/beckon-fleet/beckon/e2e/harness/fakeupgrade"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// agentVersion is the version that each machine starts with.
const agentVersion = "1.3.2"

// fleet is a real server and real agents in this process. Only Docker, BuildKit,
// Caddy, WireGuard, PostgreSQL, upgrades and the machines' hardware are simulated.
type fleet struct {
	*simfleet.Fleet
	dir      string
	builder  fakebuilder.Builder
	machines map[string]*machine
}

type machine struct {
	name, site, role  string
	cores             int
	cpu, memory, disk float64 // typical usage, from 0 to 1
	internalCA        string  // CA certificate of the simulated Caddy; empty if ingress is disabled
	noUpgrades        bool    // the agent refuses remote upgrades

	docker    *fakedocker.Engine
	databases *fakedb.Node
	upgrades  *fakeupgrade.Node
	mesh      *fakeMesh       // nil if the machine is not in the mesh
	agent     *simfleet.Agent // nil while the machine is off
}

func (m *machine) startDocker(t *testing.T) {
	m.docker = fakedocker.Start(t)
	m.docker.IDPrefix = m.name
}

// newFleet calls history to populate the fleet, under a fake clock that starts
// at the current time minus age. It then restarts the server and the running
// agents in real time, which a browser needs.
func newFleet(t *testing.T, age time.Duration, history func(*fleet)) *fleet {
	f := &fleet{Fleet: &simfleet.Fleet{}, dir: t.TempDir(), machines: map[string]*machine{}}
	now := time.Now()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(now.Add(-age)))
		f.startServer(t)
		history(f)
		if time.Now().After(now) {
			t.Fatalf("history took %v longer than %v", time.Since(now), age)
		}
		time.Sleep(time.Until(now))
	})
	f.startServer(t)
	for name, m := range f.machines {
		state := m.docker.Snapshot()
		m.startDocker(t)
		m.docker.Restore(state)
		if m.agent != nil {
			f.powerOn(name)
		}
	}
	f.waitForUsage()
	return f
}

func (f *fleet) startServer(t *testing.T) {
	sim := simfleet.New(t)
	sim.DataDir, sim.Token, sim.Contract = filepath.Join(f.dir, "server"), f.Token, nil
	f.Fleet = sim
	sim.StartServer()
}

// waitForUsage waits until every running machine has reported its usage.
func (f *fleet) waitForUsage() {
	wait.For(f.T, "the agents", func() error {
		for name, m := range f.machines {
			if m.agent != nil && f.Node(name).Metrics == nil {
				return fmt.Errorf("%s has not reported", name)
			}
		}
		return nil
	})
}

// add joins, approves and starts a machine.
func (f *fleet) add(m machine) {
	f.join(m, true)
	f.powerOn(m.name)
}

func (f *fleet) join(m machine, approve bool) {
	m.startDocker(f.T)
	m.databases = fakedb.New(filepath.Join(f.dir, m.name))
	m.upgrades = new(fakeupgrade.Node)
	f.machines[m.name] = &m
	token := simfleet.Must(f.Fleet, api.CreateJoinToken, api.CreateJoinTokenRequest{
		Name: m.name, Labels: api.Labels{"site": m.site, "role": m.role}, AutoApprove: approve, AllowMachineReuse: true,
	})
	options := agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256}
	if _, err := agent.Join(f.T.Context(), f.agentConfig(&m), options); err != nil {
		f.T.Fatalf("join %s: %v", m.name, err)
	}
}

func (f *fleet) agentConfig(m *machine) agent.Config {
	return agent.Config{
		StateDir: filepath.Join(f.dir, m.name), Log: f.Log, Proxy: "none", DisableLocalAPI: true,
		JitterSeed: simfleet.JitterSeed(m.name), Version: agentVersion, NoRemoteUpgrades: m.noUpgrades,
		Intervals: agent.Intervals{Observe: 5 * time.Minute, Reconcile: 5 * time.Minute},
		WrapTransport: func(next http.RoundTripper) http.RoundTripper {
			if !m.noUpgrades {
				next = m.upgrades.Wrap(next)
			}
			next = m.databases.Wrap(f.T, m.docker, f.builder.Wrap(next))
			return fakeHardwareTransport{m, fakeProxyTransport{m, fakeMeshTransport{m, next}}}
		},
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			switch {
			case network == "unix":
				return m.docker.Dial(ctx)
			case fakedocker.IsContainerAddress(address):
				return m.docker.DialContainer(address)
			}
			return f.DialFromAgent(ctx, network, address)
		},
	}
}

func (f *fleet) powerOn(name string) {
	m := f.machines[name]
	m.agent = f.StartAgent(f.agentConfig(m))
}

func (f *fleet) powerOff(name string) {
	m := f.machines[name]
	if err := m.agent.Stop(); err != nil {
		f.T.Fatalf("stop %s: %v", name, err)
	}
	m.agent = nil
}

// powerOffDuringRestart leaves a node offline with an acked command, whose ID it
// returns. It requires fake time.
func (f *fleet) powerOffDuringRestart(name, app string) string {
	f.machines[name].docker.SetMode(fakedocker.Hanging)
	id := simfleet.Must(f.Fleet, api.RestartApp, api.ChangeAppRequest{App: app, Node: name}).Items[0].ID
	time.Sleep(2 * time.Second)
	f.powerOff(name)
	if state := f.Command(id).State; state != "acked" {
		f.T.Fatalf("command state = %s, want acked", state)
	}
	return id
}

// deploy deploys an app to the machines with a role, and lets two minutes of
// fake time pass.
func (f *fleet) deploy(app, role, compose string) api.Rollout {
	res := simfleet.Must(f.Fleet, api.DeployApp, api.DeployAppRequest{App: app, AppDefinition: api.AppDefinition{
		Compose: compose, Placement: api.Placement{Labels: api.Labels{"role": role}},
	}})
	time.Sleep(2 * time.Minute)
	return res.Rollout
}

// fakeHardwareTransport rewrites an agent's requests so that they report the
// simulated machine's hostname, capacity and usage instead of the test host's.
type fakeHardwareTransport struct {
	*machine
	next http.RoundTripper
}

func (h fakeHardwareTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	switch r.URL.Path {
	case api.Join.Path:
		return sendWithEditedBody(r, h.next, func(join *api.JoinRequest) { join.Hostname = h.hostname() })
	case api.Heartbeat.Path:
		return sendWithEditedBody(r, h.next, h.rewriteHeartbeat)
	}
	return h.next.RoundTrip(r)
}

// sendWithEditedBody edits the JSON body of a request and sends it.
func sendWithEditedBody[T any](r *http.Request, next http.RoundTripper, edit func(*T)) (*http.Response, error) {
	defer r.Body.Close()
	var value T
	if err := json.NewDecoder(r.Body).Decode(&value); err != nil {
		return nil, err
	}
	edit(&value)
	body, err := json.Marshal(value)
	if err != nil {
		return nil, err
	}
	r = r.Clone(r.Context())
	r.Body, r.GetBody, r.ContentLength = io.NopCloser(bytes.NewReader(body)), nil, int64(len(body))
	return next.RoundTrip(r)
}

func (m *machine) hostname() string { return m.name + ".example.net" }

func (m *machine) rewriteHeartbeat(beat *api.HeartbeatRequest) {
	beat.CPUCores, beat.MemBytes, beat.DiskBytes = m.cores, int64(m.cores)<<31, int64(m.cores)<<36
	if beat.Hello != nil {
		beat.Hello.Hostname, beat.Hello.Kernel = m.hostname(), "6.12.48"
	}
	if beat.Metrics == nil {
		return
	}
	beat.Metrics.Node = &api.NodeMetrics{
		CPUPct:   new(100 * m.cpu * fluctuate(m.name, 0.6)),
		MemUsed:  new(int64(float64(beat.MemBytes) * m.memory * fluctuate(m.name+"memory", 0.15))),
		DiskUsed: new(int64(float64(beat.DiskBytes) * m.disk * fluctuate(m.name+"disk", 0.005))),
	}
	for i := range beat.Metrics.Instances {
		instance := &beat.Metrics.Instances[i]
		series := m.name + instance.Service
		size := float64(1+simfleet.JitterSeed(instance.Service)%4) * m.cpu
		instance.CPUCores = new(size * fluctuate(series, 0.4))
		instance.MemBytes = new(int64(size * 4e8 * fluctuate(series, 0.1)))
	}
}

// fluctuate returns a factor within amplitude of 1 that varies over time.
func fluctuate(series string, amplitude float64) float64 {
	seed, now := simfleet.JitterSeed(series), time.Now().Unix()
	minutes := float64(now)/60 + float64(seed%1000)
	noise := 2*rand.New(rand.NewPCG(seed, uint64(now))).Float64() - 1
	return 1 + amplitude*(0.5*math.Sin(minutes/9)+0.25*math.Sin(minutes/2.3)+0.25*noise)
}
