package api

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// GetConfig returns the calling node's configuration. The response is a signed
// envelope containing a [Config]. Each response has a higher sequence number (seq)
// than the previous one, so the agent can detect replays. Nodes that are awaiting
// approval may also call this endpoint, so that they receive new server addresses. See
// PROTOCOL.md, "Configuration".
var GetConfig = Endpoint[DocumentRequest, Envelope]{
	Method: http.MethodGet, Path: "/agent/v1/config", AllowUnapproved: true, Callers: AnyNode,
}

// DocumentRequest requests a signed document, such as the node's configuration,
// secrets or routes.
type DocumentRequest struct {
	// Sequence number (seq) of the last document of this type that the agent accepted.
	// The response has a higher seq even if the server's clock has moved backward.
	After int64 `query:"after" json:"-" limit:"0..9007199254740990"`
}

// Validate checks that After+1 is exactly representable as a JSON number.
func (r DocumentRequest) Validate() error {
	if r.After < 0 || r.After > 1<<53-2 {
		return Errorf(Invalid, "after must be the seq of a document, 0 to %d", int64(1<<53-2))
	}
	return nil
}

// Config is the effective configuration of a node's agent. The agent uses its
// own defaults for omitted fields.
type Config struct {
	// Digest of the settings. The server announces it as `cursors.config`, and
	// the agent reports it as `config_digest` once it has applied them.
	Digest string `json:"digest"`
	Settings

	// Names of invalid fields that were dropped during decoding.
	Dropped []string `json:"-"`
}

// Settings are the agent options that operators control. Per-node settings
// override the fleet-wide ones field by field.
type Settings struct {
	// Highest privilege level that the server has on the node: 0 (read-only) to
	// 3 (full control). It can lower, but never raise, the level chosen when
	// the node joined.
	Tier *int `json:"tier,omitempty" limit:"0..3"`
	// Agent log level. Default: info.
	LogLevel LogLevel `json:"log_level,omitempty"`
	// Seconds between metrics samples, 10 to 3600. Default (also for 0): 30.
	MetricsIntervalS int `json:"metrics_interval_s,omitempty" limit:"0..3600"`
	// HTTPS URLs of the agent listener in failover order, without a trailing
	// slash.
	Servers []string `json:"servers,omitempty" limit:"..8"`
	// Inventory collectors that do not run. Only for a Kubernetes cluster.
	PausedCollectors []Collector `json:"paused_collectors,omitempty"`
	// Namespaces to omit from the inventory. Only for a Kubernetes cluster.
	ExcludedNamespaces []string `json:"excluded_namespaces,omitempty" limit:"..256"`
}

// LogLevel is the minimum severity that the agent logs.
type LogLevel string

// Log levels.
const (
	LogDebug LogLevel = "debug"
	LogInfo  LogLevel = "info"
	LogWarn  LogLevel = "warn"
	LogError LogLevel = "error"
)

// Validate returns an [Invalid] error for the first invalid field.
func (s Settings) Validate() error {
	switch {
	case s.Tier != nil && (*s.Tier < 0 || *s.Tier > int(TierManage)):
		return Errorf(Invalid, "tier must be 0 to %d, or omitted", TierManage)
	case s.MetricsIntervalS != 0 && (s.MetricsIntervalS < 10 || s.MetricsIntervalS > 3600):
		return Errorf(Invalid, "metrics_interval_s must be 10 to 3600 seconds, or 0 for the default")
	case len(s.Servers) > MaxServers:
		return Errorf(Invalid, "servers has %d URLs (maximum: %d)", len(s.Servers), MaxServers)
	}
	for _, text := range s.Servers {
		if !isServerURL(text) {
			return Errorf(Invalid,
				"servers: invalid agent listener URL %q (example: https://beckon.example.com:8443)",
				Truncate(text, 255))
		}
	}
	return cmp.Or(s.validateInventoryScope(), oneOf("log_level", s.LogLevel, LogDebug, LogInfo, LogWarn, LogError))
}

// MaxServers is the maximum length of [Settings.Servers].
const MaxServers = 8

func isServerURL(text string) bool {
	u, err := url.Parse(text)
	return err == nil && len(text) <= 255 && u.Scheme == "https" && u.Hostname() != "" && u.User == nil &&
		!strings.ContainsAny(text, "?#") && !strings.HasSuffix(text, "/")
}

// WithDefaults returns s with unset fields filled in from defaults.
func (s Settings) WithDefaults(defaults Settings) Settings {
	if s.Tier == nil {
		s.Tier = defaults.Tier
	}
	if s.LogLevel == "" {
		s.LogLevel = defaults.LogLevel
	}
	if s.MetricsIntervalS == 0 {
		s.MetricsIntervalS = defaults.MetricsIntervalS
	}
	if len(s.Servers) == 0 {
		s.Servers = defaults.Servers
	}
	return s
}

// EffectiveTier returns the lower of s.Tier and the tier set at join time,
// or nil if neither is set.
func (s Settings) EffectiveTier(joinTier *int) *int {
	if joinTier == nil || s.Tier != nil && *s.Tier < *joinTier {
		return s.Tier
	}
	return joinTier
}

// MetricsInterval returns the configured sampling interval, or fallback if it
// is unset.
func (s Settings) MetricsInterval(fallback time.Duration) time.Duration {
	return cmp.Or(time.Duration(s.MetricsIntervalS)*time.Second, fallback)
}

// UnmarshalJSON drops invalid fields and lists them in Dropped, so that one bad
// setting does not block the others.
func (c *Config) UnmarshalJSON(data []byte) error {
	type plain Config
	dropped, err := unmarshalLenient(data, (*plain)(c))
	if err != nil {
		return err
	}
	check := func(name string, s Settings) bool {
		ok := s.Validate() == nil
		if !ok {
			dropped = append(dropped, name)
		}
		return ok
	}
	if !check("tier", Settings{Tier: c.Tier}) {
		c.Tier = nil
	}
	if !check("log_level", Settings{LogLevel: c.LogLevel}) {
		c.LogLevel = ""
	}
	if !check("metrics_interval_s", Settings{MetricsIntervalS: c.MetricsIntervalS}) {
		c.MetricsIntervalS = 0
	}
	c.Servers = slices.DeleteFunc(c.Servers, func(server string) bool {
		return !check("servers", Settings{Servers: []string{server}})
	})
	c.Servers = c.Servers[:min(len(c.Servers), MaxServers)]
	c.Digest, c.Dropped = Truncate(c.Digest, 64), dropped
	return nil
}

// GetSettings returns the fleet-wide agent settings.
var GetSettings = Endpoint[SettingsRequest, Settings]{
	Method: http.MethodGet, Path: "/api/v1/settings", Scope: ScopeRead,
}

// SettingsRequest is empty.
type SettingsRequest struct{}

// PutSettings replaces the fleet-wide agent settings. Nodes pick up the
// change with their next heartbeat.
var PutSettings = Endpoint[PutSettingsRequest, Settings]{
	Method: http.MethodPut, Path: "/api/v1/settings", Scope: ScopeAdmin,
}

// PutSettingsRequest is the complete set of fleet-wide settings. Omitted
// fields are reset to their defaults.
type PutSettingsRequest struct {
	WriteOptions
	Settings
}

// PutNodeSettings replaces a node's settings and notifies the node immediately.
// The ConfigApplied condition shows when they have been applied. It fails
// with tier_too_low if the tier exceeds the one set at join time, and with
// wrong_node_kind if a machine is given settings for clusters. Only
// [UpdateCluster] can change a cluster's inventory scope, so a request that
// specifies a different scope is invalid.
var PutNodeSettings = Endpoint[PutNodeSettingsRequest, Node]{
	Method: http.MethodPut, Path: "/api/v1/nodes/{node}/settings", Scope: ScopeAdmin,
	Errors: []Code{NotFound, NodeInactive, TierTooLow, WrongNodeKind},
}

// PutNodeSettingsRequest is the complete set of overrides for one node. Omitted
// fields inherit the fleet-wide settings.
type PutNodeSettingsRequest struct {
	WriteOptions
	// Node ID or name.
	Node string `path:"node" json:"-"`
	Settings
}
