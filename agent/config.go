package agent

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/link"
	"github.com/beckon-fleet/beckon/api"
)

// Config is what an agent is made of. The zero value of each field but State is
// usable.
type Config struct {
	StateDir string // the folder of all that must not be lost
	Version  string
	Tier     *int   // the ceiling of this install, 0 to 3; nil is not stated
	Docker   string // the engine's socket, as unix:///var/run/docker.sock; "" is the usual one
	// ProxyCA is a PEM file with the CAs of proxies that may open TLS between agent
	// and server, or "system" for those that the machine trusts anyway; "" lets none.
	// Behind such a proxy requests are signed (PROTOCOL.md section 3.4).
	ProxyCA string
	// Proxy is the URL of the proxy that leads to the server, or "none"; NoProxy is a
	// list like NO_PROXY, and ProxyCredentials a file with USER:PASSWORD. What is ""
	// is as the environment says, and then as it was at the join.
	Proxy, NoProxy, ProxyCredentials string

	Intervals Intervals
	// Wake is the rung of the ladder to stay on: stream, long_poll or interval; or
	// "auto", the best one that works. "" is as at the join.
	Wake string
	// DisableLocalAPI has the agent answer no other program of its machine.
	DisableLocalAPI bool
	Clock           func() time.Time // every stored, compared or shown time; timers are the real ones
	Log             *slog.Logger
	Level           *slog.LevelVar // of Log, which the server may change; nil where it may not
	// Dial replaces the network, for tests: the way to the server and to Docker.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// WrapTransport stands between the agent and the network, so that tests and tracing
	// see every request and its answer, before a join as well.
	WrapTransport func(http.RoundTripper) http.RoundTripper

	proxies *x509.CertPool // of ProxyCA
	detour  *link.ProxyConfig
}

// Intervals is how often things are done, where the server does not say it.
type Intervals struct {
	Refetch time.Duration // of every document, cursors or not
	Observe time.Duration // of what really runs
	Metrics time.Duration // of what the node and its instances use
	Poll    time.Duration // how long the server is asked to hold a poll
}

var standardPace = Intervals{Refetch: api.RefetchInterval, Observe: 30 * time.Second, Metrics: api.MetricsInterval, Poll: 25 * time.Second}

func (c Config) withDefaults() (Config, error) {
	if c.StateDir == "" {
		return c, errors.New("the agent needs a state folder")
	}
	if !slices.Contains([]string{"", wakeAuto, rungStream, rungLongPoll, rungInterval}, c.Wake) {
		return c, api.Errorf(api.Invalid, "--transport must be auto, stream, long_poll or interval, not %q", c.Wake)
	}
	c.Version = cmp.Or(c.Version, "0.0.0-dev")
	c.Intervals.Refetch = cmp.Or(c.Intervals.Refetch, standardPace.Refetch)
	c.Intervals.Observe = cmp.Or(c.Intervals.Observe, standardPace.Observe)
	c.Intervals.Metrics = cmp.Or(c.Intervals.Metrics, standardPace.Metrics)
	c.Intervals.Poll = cmp.Or(c.Intervals.Poll, standardPace.Poll)
	if c.Clock == nil {
		c.Clock = time.Now
	}
	if c.Log == nil {
		c.Log = slog.Default()
	}
	return c, nil
}
