// Package isolation confines the networks of managed databases with firewall
// rules, and verifies with probe containers that networks are isolated. The node
// offers managed databases only while both succeed. See SECURITY.md, "Database
// isolation".
package isolation

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/iptables"
	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/status"
	"github.com/beckon-fleet/beckon/api"
)

// checkInterval is how often the firewall rules are read and repaired.
const checkInterval = 10 * time.Second

// Config holds the dependencies of a [Manager].
type Config struct {
	Enabled    bool           // if false, the Manager touches neither Docker nor the firewall
	Tier       *int           // the node's tier as set at join time; nil means no limit
	Namespace  string         // namespace of the agent's apps
	Engine     *docker.Driver // a driver for the [ProbeNamespace]
	ResultFile string         // file that caches the last successful self-check
	Status     *status.Tracker
	Heartbeat  loop.Signal // notified when the isolation status changes
	Log        *slog.Logger
}

// ProbeNamespace returns the namespace of an agent's probe containers.
func ProbeNamespace(agentNamespace string) string { return agentNamespace + "-probe" }

// Manager maintains the firewall rules and runs the self-check, which tests the
// isolation with probe containers. It publishes the result in the status tracker.
type Manager struct {
	cfg         Config
	unsupported error // why this agent can never offer managed databases
	firewall    *firewall
	file        resultFile
	last        result // used only by Run
}

// New returns a Manager. It changes nothing on the machine.
func New(cfg Config) *Manager {
	m := &Manager{cfg: cfg, firewall: newFirewall(cfg.Namespace, cfg.Log), file: resultFile(cfg.ResultFile)}
	switch {
	case !cfg.Enabled:
		m.unsupported = errors.New("disabled by the agent's --no-databases option")
	case cfg.Tier != nil && api.Tier(*cfg.Tier) < api.DBProvision.Tier():
		m.unsupported = fmt.Errorf("the node joined with tier %d: join again with tier %d or higher",
			*cfg.Tier, api.DBProvision.Tier())
	case runtime.GOOS != "linux":
		m.unsupported = errors.New("only Linux nodes are supported")
	case os.Geteuid() != 0:
		m.unsupported = errors.New("the agent cannot install firewall rules: run it as root")
	}
	if m.unsupported != nil {
		cfg.Status.SetIsolation(status.Isolation{Disabled: !cfg.Enabled, Error: m.unsupported.Error()})
	}
	return m
}

// Network returns the settings of a database's network. The firewall rules apply
// to every network that was created with them.
func (m *Manager) Network(databaseID string) api.NetworkSpec {
	return api.NetworkSpec{
		Internal: true, DriverOpts: map[string]string{docker.BridgeNameOption: m.firewall.bridgeName(databaseID)},
	}
}

// EnsureRules installs the firewall rules, unless they are intact. It must succeed
// before a database container is started. It is safe for concurrent use.
func (m *Manager) EnsureRules(ctx context.Context) error {
	err := m.unsupported
	if err == nil {
		err = m.firewall.ensure(ctx)
	}
	if err != nil {
		return fmt.Errorf("cannot isolate the database network: %w", err)
	}
	return nil
}

// Run repairs the rules and repeats the self-check until ctx is done.
func (m *Manager) Run(ctx context.Context) error {
	if m.unsupported != nil {
		return nil
	}
	m.last = m.file.load()
	for ctx.Err() == nil {
		if err := m.check(ctx); ctx.Err() == nil {
			m.publish(err)
		}
		loop.Signal(nil).Wait(ctx, checkInterval)
	}
	return nil
}

// check returns nil if the node can offer managed databases.
func (m *Manager) check(ctx context.Context) error {
	info, err := m.cfg.Engine.Info(ctx)
	if err != nil {
		return err
	}
	if err := m.cfg.Engine.CheckHostBridges(ctx); err != nil {
		return err
	}
	if err := m.firewall.ensure(ctx); err != nil {
		return err
	}
	rules, err := iptables.IPv4.List(ctx, "filter")
	if err != nil {
		return err
	}
	inputs := hexHash(fmt.Sprint(info.BootID, m.firewall.rules(), forwardingRules(rules, m.firewall.bridgePrefix)))
	if !m.last.due(inputs, time.Now()) {
		return m.last.err
	}
	// Delete the cached result first. If the agent crashes now, it then repeats the
	// self-check on restart, which removes the leftover probe containers.
	if err := m.file.remove(); err != nil {
		return err
	}
	err = m.selfCheck(ctx)
	m.last = m.last.next(inputs, err, time.Now())
	if err == nil {
		if err := m.file.save(inputs); err != nil {
			m.cfg.Log.Warn("failed to store the result of the isolation self-check", "err", err)
		}
	}
	return err
}

func (m *Manager) publish(err error) {
	next := status.Isolation{}
	if err != nil {
		next.Error = api.Truncate(err.Error(), api.MaxMessage)
	}
	if m.cfg.Status.Isolation() == next {
		return
	}
	m.cfg.Status.SetIsolation(next)
	m.cfg.Heartbeat.Notify()
	if err != nil {
		m.cfg.Log.Warn("managed databases are unavailable", "reason", err)
	} else {
		m.cfg.Log.Info("the isolation self-check passed; managed databases are available")
	}
}

// Close removes the firewall rules if no database network exists. Otherwise they
// remain, because databases keep running without the agent. It must be called
// after all other calls have returned.
func (m *Manager) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), iptables.Timeout)
	defer cancel()
	if err := m.firewall.removeIfUnused(ctx); err != nil {
		m.cfg.Log.Warn("failed to remove the unused firewall rules", "err", err)
	}
}
