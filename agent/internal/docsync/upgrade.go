package docsync

import (
	"context"
	"reflect"
	"strconv"
	"sync/atomic"

	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// UpgradeSyncer fetches the signed [api.UpgradeDocument], in which the server requests
// an agent upgrade. The document is held only in memory, so that an agent never acts
// on a request that the server has since withdrawn. See PROTOCOL.md, "Agent upgrades".
type UpgradeSyncer struct {
	*Syncer
	store *upgradeStore
}

// NewUpgradeSyncer returns an UpgradeSyncer that notifies changed when the document
// changes.
func NewUpgradeSyncer(cfg Config, changed loop.Signal) *UpgradeSyncer {
	store := &upgradeStore{node: cfg.Node, changed: changed}
	s := newSyncer(cfg, "upgrade", api.GetUpgrade, seal.TagUpgrade, store)
	s.optional = true
	return &UpgradeSyncer{s, store}
}

// Document returns the verified document, or nil if this process has not fetched one.
func (s *UpgradeSyncer) Document() *api.UpgradeDocument { return s.store.document.Load() }

// Refresh fetches the document even if the local copy appears to be up to date.
func (s *UpgradeSyncer) Refresh(ctx context.Context) error { return s.syncNow(ctx) }

type upgradeStore struct {
	node     *state.Node
	changed  loop.Signal
	document atomic.Pointer[api.UpgradeDocument]
}

func (s *upgradeStore) load() (seq int64, cursor string) { return s.node.Cached().UpgradeSeq, "" }

func (s *upgradeStore) apply(e api.Envelope) (cursor string, err error) {
	next := new(api.UpgradeDocument)
	if err := api.Unmarshal([]byte(e.Data), next); err != nil {
		return "", api.Errorf(api.Invalid, "invalid upgrade document: %v", err)
	}
	// Saving the sequence number only on a change avoids a disk write for each
	// poll. Replaying a document that equals the current one has no effect.
	if !reflect.DeepEqual(s.document.Load(), next) {
		s.node.UpdateCached(func(c *state.CachedState) { c.UpgradeSeq = e.Seq })
		s.document.Store(next)
		s.changed.Notify()
	}
	return strconv.FormatInt(next.Cursor, 10), nil
}
