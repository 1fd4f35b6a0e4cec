package api

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// GetConfig is what the server tells a node about itself: an envelope
// whose data is a Config (PROTOCOL.md section 5.8). It is signed anew for each
// answer, so that an old one is known by its seq. It comes before the approval, too:
// a node that waits for that must not lose a server that moves.
var GetConfig = Endpoint[DocumentRequest, Envelope]{Method: http.MethodGet, Path: "/agent/v1/config", AllowUnapproved: true}

// DocumentRequest asks for what a node is told as a whole, and says what it has.
type DocumentRequest struct {
	After int64 `query:"after" json:"-" limit:"0..9007199254740990"` // seq of the newest document that it took; whatever the server's clock says, that of the answer is higher
}

// Validate leaves room for a seq that is higher.
func (r DocumentRequest) Validate() error {
	if r.After < 0 || r.After > 1<<53-2 {
		return Errorf(Invalid, "after must be the seq of a document, 0 to %d", int64(1<<53-2))
	}
	return nil
}

// Config is how a node's agent is to work. A member that is absent leaves it to
// the agent.
type Config struct {
	Digest string `json:"digest"` // of the rest: the config cursor, which the agent echoes
	Settings

	Dropped []string `json:"-"` // members that do not fit
}

// Settings are what operators decide about how agents work: of one node, or of
// all that say nothing else.
type Settings struct {
	Tier             *int     `json:"tier,omitempty" limit:"0..3"`                  // a ceiling beside that of the install, which it cannot raise
	LogLevel         LogLevel `json:"log_level,omitempty"`                          // of the agent's log; info unless said
	MetricsIntervalS int      `json:"metrics_interval_s,omitempty" limit:"0..3600"` // seconds between two samples of metrics, at least 10; 30 for 0 or absent
	Servers          []string `json:"servers,omitempty" limit:"..8"`                // URLs of the agent listener, in the order in which they are tried
}

// LogLevel is from where on the agent's log says something.
type LogLevel string

// The log levels.
const (
	LogDebug LogLevel = "debug"
	LogInfo  LogLevel = "info"
	LogWarn  LogLevel = "warn"
	LogError LogLevel = "error"
)

// Validate names the first member that breaks its rule.
func (s Settings) Validate() error {
	switch {
	case s.Tier != nil && (*s.Tier < 0 || *s.Tier > int(TierManage)):
		return Errorf(Invalid, "tier must be 0 to %d, or absent", TierManage)
	case s.MetricsIntervalS != 0 && (s.MetricsIntervalS < 10 || s.MetricsIntervalS > 3600):
		return Errorf(Invalid, "metrics_interval_s must be 10 to 3600 seconds, or 0 for what is usual")
	case len(s.Servers) > MaxServers:
		return Errorf(Invalid, "servers has %d URLs, and %d is the most", len(s.Servers), MaxServers)
	}
	for _, text := range s.Servers {
		if !isServer(text) {
			return Errorf(Invalid, "servers: %q is not the URL of an agent listener, like https://beckon.example.com:8443", Truncate(text, 255))
		}
	}
	return oneOf("log_level", s.LogLevel, LogDebug, LogInfo, LogWarn, LogError)
}

// MaxServers is how many URLs there may be in the servers of settings.
const MaxServers = 8

func isServer(text string) bool {
	u, err := url.Parse(text)
	return err == nil && len(text) <= 255 && u.Scheme == "https" && u.Hostname() != "" && u.User == nil &&
		!strings.ContainsAny(text, "?#") && !strings.HasSuffix(text, "/")
}

// WithDefaults is s, and where it says nothing what all says.
func (s Settings) WithDefaults(all Settings) Settings {
	if s.Tier == nil {
		s.Tier = all.Tier
	}
	if s.LogLevel == "" {
		s.LogLevel = all.LogLevel
	}
	if s.MetricsIntervalS == 0 {
		s.MetricsIntervalS = all.MetricsIntervalS
	}
	if len(s.Servers) == 0 {
		s.Servers = all.Servers
	}
	return s
}

// EffectiveTier is the tier that counts on a node that was installed with the given
// one: the lower of the two; nil where neither is stated.
func (s Settings) EffectiveTier(install *int) *int {
	if install == nil || s.Tier != nil && *s.Tier < *install {
		return s.Tier
	}
	return install
}

// MetricsInterval is between two samples, where it is usually the given one.
func (s Settings) MetricsInterval(usual time.Duration) time.Duration {
	return cmp.Or(time.Duration(s.MetricsIntervalS)*time.Second, usual)
}

// UnmarshalJSON takes what fits: a member that an agent cannot obey keeps it from
// no other.
func (c *Config) UnmarshalJSON(data []byte) error {
	type plain Config
	dropped, err := unmarshalLenient(data, (*plain)(c))
	if err != nil {
		return err
	}
	fits := func(name string, s Settings) bool {
		ok := s.Validate() == nil
		if !ok {
			dropped = append(dropped, name)
		}
		return ok
	}
	if !fits("tier", Settings{Tier: c.Tier}) {
		c.Tier = nil
	}
	if !fits("log_level", Settings{LogLevel: c.LogLevel}) {
		c.LogLevel = ""
	}
	if !fits("metrics_interval_s", Settings{MetricsIntervalS: c.MetricsIntervalS}) {
		c.MetricsIntervalS = 0
	}
	c.Servers = slices.DeleteFunc(c.Servers, func(one string) bool { return !fits("servers", Settings{Servers: []string{one}}) })
	c.Servers = c.Servers[:min(len(c.Servers), MaxServers)]
	c.Digest, c.Dropped = Truncate(c.Digest, 64), dropped
	return nil
}

// GetSettings shows what holds for every node that is not told something else.
var GetSettings = Endpoint[SettingsRequest, Settings]{Method: http.MethodGet, Path: "/api/v1/settings", Scope: ScopeRead}

// SettingsRequest is empty.
type SettingsRequest struct{}

// PutSettings stores all of them: what is absent is unset.
var PutSettings = Endpoint[PutSettingsRequest, Settings]{Method: http.MethodPut, Path: "/api/v1/settings", Scope: ScopeAdmin}

// PutSettingsRequest is the whole wish.
type PutSettingsRequest struct {
	WriteOptions
	Settings
}

// PutNodeSettings stores what one node is told instead: what is absent is as for
// all nodes. A tier above that of the install is refused.
var PutNodeSettings = Endpoint[PutNodeSettingsRequest, Node]{
	Method: http.MethodPut, Path: "/api/v1/nodes/{node}/settings", Scope: ScopeAdmin, Errors: []Code{NotFound, NodeInactive, TierTooLow},
}

// PutNodeSettingsRequest names a node by id or name, and is the whole wish.
type PutNodeSettingsRequest struct {
	WriteOptions
	Node string `path:"node" json:"-"` // id or name
	Settings
}
