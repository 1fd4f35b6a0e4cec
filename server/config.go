package server

import (
	"cmp"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/backup"
)

// Config is what a server is made of. The zero value of each field but Data
// is usable.
type Config struct {
	DataDir  string // folder of all that must not be lost
	Database string // "postgres://…"; else one SQLite file in Data
	// SecretKeyFile holds the key of the secrets in the database; else a file in Data.
	SecretKeyFile string
	AgentURL      string // https://host:port of the agent listener, as nodes reach it
	TLSNames      []string
	Version       string
	// AllowSigned lets every node sign its requests instead of showing its
	// certificate, which a proxy that opens TLS keeps back.
	AllowSigned bool
	// TrustedProxies are the addresses of reverse proxies that say for whom they call.
	TrustedProxies []netip.Prefix
	OTLPEndpoint   string // URL of an OTLP endpoint that takes traces, as http://localhost:4318; "" for none
	// How much is kept of ended commands, ended deployments and events: for how many
	// days, 90 unless said, and at most how many of each, a million unless said.
	RetentionDays, RetentionRows int
	Protocol                     api.ProtocolRange
	Intervals                    Intervals
	Clock                        func() time.Time // every stored, signed, compared or shown time
	Log                          *slog.Logger
	// AgentMiddleware stands before each call of an agent, and may answer in the server's place:
	// package conformance is so what an agent has to live through. Nil for nobody.
	AgentMiddleware func(http.Handler) http.Handler
}

// Intervals is how often things are done.
type Intervals struct {
	Heartbeat    time.Duration // what agents are told
	Flush        time.Duration // of heartbeats into the database
	Sweep        time.Duration // for silent nodes and expired commands
	StreamMaxAge time.Duration // at most, until a node opens its stream anew
}

// defaultIntervals is the pace of a server in service.
var defaultIntervals = Intervals{Heartbeat: api.HeartbeatInterval, Flush: 2 * time.Second, Sweep: 5 * time.Second, StreamMaxAge: 5 * time.Minute}

func (c Config) withDefaults() (Config, error) {
	if c.DataDir == "" {
		return c, fmt.Errorf("the server needs a data folder")
	}
	c.Database = cmp.Or(c.Database, "sqlite:"+filepath.Join(c.DataDir, backup.DatabaseFile))
	c.SecretKeyFile = cmp.Or(c.SecretKeyFile, filepath.Join(c.DataDir, backup.SecretKeyFile))
	c.AgentURL = cmp.Or(c.AgentURL, "https://localhost:8443")
	c.Version = cmp.Or(c.Version, "0.0.0-dev")
	c.RetentionDays, c.RetentionRows = cmp.Or(c.RetentionDays, 90), cmp.Or(c.RetentionRows, 1_000_000)
	c.Protocol = cmp.Or(c.Protocol, api.Supported)
	c.Intervals.Heartbeat = cmp.Or(c.Intervals.Heartbeat, defaultIntervals.Heartbeat)
	c.Intervals.Flush = cmp.Or(c.Intervals.Flush, defaultIntervals.Flush)
	c.Intervals.Sweep = cmp.Or(c.Intervals.Sweep, defaultIntervals.Sweep)
	c.Intervals.StreamMaxAge = cmp.Or(c.Intervals.StreamMaxAge, defaultIntervals.StreamMaxAge)
	if c.Clock == nil {
		c.Clock = time.Now
	}
	if c.AgentMiddleware == nil {
		c.AgentMiddleware = func(next http.Handler) http.Handler { return next }
	}
	if c.Log == nil {
		c.Log = slog.Default()
	}
	return c, nil
}
