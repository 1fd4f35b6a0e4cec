package docsync

import (
	"log/slog"

	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/status"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// A ConfigObserver acts on the node's configuration.
type ConfigObserver interface {
	// ObserveConfig is called for each verified configuration from the server, even
	// if nothing has changed. It runs before the heartbeat that reports the
	// configuration's digest is triggered.
	ObserveConfig(prev, next api.Config)
}

// NewConfigSyncer returns the Syncer for the node's configuration. If level is not
// nil, it is set to the log level in the cached configuration, and updated whenever
// the configuration changes. See PROTOCOL.md, "Configuration".
func NewConfigSyncer(
	cfg Config, level *slog.LevelVar, trigger *status.HeartbeatTrigger, observer ConfigObserver,
) *Syncer {
	s := &configStore{node: cfg.Node, log: cfg.Log, level: level, heartbeat: trigger, observer: observer}
	s.setLogLevel(cfg.Node.Cached().Config.LogLevel)
	return newSyncer(cfg, "config", api.GetConfig, seal.TagConfig, s)
}

type configStore struct {
	node      *state.Node
	log       *slog.Logger
	level     *slog.LevelVar
	heartbeat *status.HeartbeatTrigger
	observer  ConfigObserver
}

func (s *configStore) load() (seq int64, cursor string) {
	cached := s.node.Cached()
	return cached.ConfigSeq, cached.Config.Digest
}

func (s *configStore) apply(e api.Envelope) (cursor string, err error) {
	var next api.Config
	if err := api.Unmarshal([]byte(e.Data), &next); err != nil {
		return "", api.Errorf(api.Invalid, "invalid config document: %v", err)
	}
	if len(next.Dropped) > 0 {
		s.log.Warn("ignoring unsupported config fields", "fields", next.Dropped)
	}
	prev := s.node.Cached().Config
	s.node.UpdateCached(func(c *state.CachedState) { c.ConfigSeq, c.Config = e.Seq, next })
	s.observer.ObserveConfig(prev, next)
	if next.Digest != prev.Digest {
		s.log.Info("configuration updated", "config", e.Data)
		s.setLogLevel(next.LogLevel)
		s.heartbeat.Wakeup.Notify() // report the new digest
	}
	return next.Digest, nil
}

func (s *configStore) setLogLevel(level api.LogLevel) {
	if s.level == nil {
		return
	}
	levels := map[api.LogLevel]slog.Level{
		api.LogDebug: slog.LevelDebug, api.LogWarn: slog.LevelWarn, api.LogError: slog.LevelError,
	}
	s.level.Set(levels[level]) // the zero value is slog.LevelInfo
}
