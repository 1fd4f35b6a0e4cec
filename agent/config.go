package agent

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/doctor"
	"github.com/beckon-fleet/beckon/agent/internal/machine"
	"github.com/beckon-fleet/beckon/agent/internal/netconf"
	"github.com/beckon-fleet/beckon/agent/internal/nudge"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
)

// DefaultStateDir is the conventional value of [Config.StateDir].
const DefaultStateDir = state.DefaultPath

// Config configures an agent. Only StateDir is required.
type Config struct {
	// StateDir holds the node's credentials and its journal of commands and results.
	StateDir string
	// Version is the agent version reported to the server.
	Version string
	// Tier is the highest privilege level granted to the server, 0 (read-only) to
	// 3 (full control). It is fixed at join time.
	// Nil means no limit.
	Tier *int
	// Docker is the Docker socket URL, such as unix:///var/run/docker.sock.
	Docker string
	// Databases lets the node run PostgreSQL databases that Beckon manages. The
	// agent then installs firewall rules that isolate their networks. To verify the
	// isolation, it runs its own binary, which must be beckon-agent, in temporary
	// containers.
	Databases bool
	// Mesh lets the server add the node to the WireGuard mesh. The agent then creates
	// a network interface and firewall rules, and may run its own binary, which must
	// be beckon-agent, as a userspace WireGuard implementation.
	Mesh bool

	// Proxy is the URL of a forward proxy, or "none". It defaults to HTTPS_PROXY and
	// then to the value used to join.
	Proxy string
	// NoProxy lists hosts that bypass the proxy. It defaults to NO_PROXY.
	NoProxy string
	// ProxyCredentials is the path of a file containing USER:PASSWORD.
	ProxyCredentials string
	// ProxyCA is the path of a PEM file with the CAs of proxies allowed to intercept
	// TLS, or "system" for the system roots. See PROTOCOL.md, "Signed mode".
	ProxyCA string
	// Transport is how the agent is notified of new work: "auto", or one of "stream",
	// "long_poll" and "interval" (heartbeats only) to force that method. It defaults
	// to the value used to join and then to "auto".
	Transport string

	// NoRemoteUpgrades makes the agent refuse to change its version. An agent that is
	// run with [New] instead of [Launch] always refuses.
	NoRemoteUpgrades bool
	// UpgradeTrialPeriod is how long a new version must stay connected before the
	// upgrade counts as successful (default 30s).
	UpgradeTrialPeriod time.Duration
	// UpgradeTimeout is how long a new version has to pass its trial period before it
	// is rolled back (default 5m). It must exceed UpgradeTrialPeriod.
	UpgradeTimeout time.Duration

	Intervals Intervals
	// JitterSeed makes the agent's random delays reproducible. Zero selects a random
	// seed. Agents with the same seed retry in lockstep, so each needs its own.
	JitterSeed uint64
	// DisableLocalAPI turns off the Unix socket that serves secrets and SSH keys.
	DisableLocalAPI bool
	// Clock supplies timestamps and defaults to time.Now. It does not affect timers.
	Clock func() time.Time
	// Log defaults to slog.Default().
	Log *slog.Logger
	// Level, if not nil, lets the server change the level of Log.
	Level *slog.LevelVar

	// Dial replaces the dialer for the server and Docker, for tests.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// WrapTransport intercepts every request to the server, for tests and tracing.
	WrapTransport func(http.RoundTripper) http.RoundTripper

	// The launcher is the installed beckon-agent binary. It starts the version that
	// remote upgrades have selected, and rolls back if that version fails. [Launch]
	// sets these fields.
	launcherVersion string // empty if there is no launcher
	child           bool   // the agent is a child process of the launcher
	alive           func() // notifies the launcher of a heartbeat attempt; may be nil
}

// Intervals sets the periods of the agent's loops. Zero fields use the defaults.
type Intervals struct {
	Resync    time.Duration // between syncs with the server if nothing has changed (default 10m)
	Observe   time.Duration // between scans of containers and processes (default 30s)
	Reconcile time.Duration // between comparisons of each app with its desired state (default 2s)
	Metrics   time.Duration // between usage samples, unless the server sets it
	Poll      time.Duration // how long the server keeps a long poll open (default 25s)
}

func (c Config) withDefaults() (Config, error) {
	if c.StateDir == "" {
		return c, errors.New("a state directory is required")
	}
	if err := nudge.ValidateTransport(c.Transport); err != nil {
		return c, err
	}
	c.UpgradeTrialPeriod = cmp.Or(c.UpgradeTrialPeriod, 30*time.Second)
	c.UpgradeTimeout = cmp.Or(c.UpgradeTimeout, 5*time.Minute)
	if c.UpgradeTrialPeriod < 0 || c.UpgradeTimeout <= c.UpgradeTrialPeriod {
		return c, api.Errorf(api.Invalid, "--upgrade-trial-period (%v) must be positive and less than --upgrade-timeout (%v)",
			c.UpgradeTrialPeriod, c.UpgradeTimeout)
	}
	c.Version = cmp.Or(c.Version, "0.0.0-dev")
	c.Intervals.Resync = cmp.Or(c.Intervals.Resync, api.ResyncInterval)
	c.Intervals.Observe = cmp.Or(c.Intervals.Observe, 30*time.Second)
	c.Intervals.Reconcile = cmp.Or(c.Intervals.Reconcile, 2*time.Second)
	c.Intervals.Metrics = cmp.Or(c.Intervals.Metrics, api.MetricsInterval)
	c.Intervals.Poll = cmp.Or(c.Intervals.Poll, 25*time.Second)
	if c.Clock == nil {
		c.Clock = time.Now
	}
	if c.Log == nil {
		c.Log = slog.Default()
	}
	return c, nil
}

func (c Config) networkOptions() netconf.Options {
	return netconf.Options{
		Flags: state.NetworkSettings{
			Proxy: c.Proxy, NoProxy: c.NoProxy, CredentialsFile: c.ProxyCredentials,
			ProxyCA: c.ProxyCA, Transport: c.Transport,
		},
		ClientConfig: serverclient.Config{
			Version: c.Version, Clock: c.Clock, Dial: c.Dial, WrapTransport: c.WrapTransport,
		},
		Log: c.Log,
	}
}

func (c Config) enrollConfig() machine.EnrollConfig {
	return machine.EnrollConfig{
		StateDir: c.StateDir, Version: c.Version, Tier: c.Tier, Network: c.networkOptions(),
		Jitter: retry.NewJitter(c.JitterSeed).Fork("join"), Clock: c.Clock, Log: c.Log,
	}
}

func (c Config) doctorConfig() doctor.Config {
	return doctor.Config{
		StateDir: c.StateDir, Docker: c.Docker, Network: c.networkOptions(), Clock: c.Clock, Log: c.Log,
	}
}
