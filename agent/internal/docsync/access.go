package docsync

import (
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// AccessList stores the SSH access list.
type AccessList interface {
	// Cursor returns the cursor (version) of the stored list, or "" if there is none.
	Cursor() string
	// Apply stores a list whose signature has been verified, and returns its cursor.
	Apply(api.Envelope) (cursor string, err error)
}

// NewAccessSyncer returns the Syncer that supplies service with the SSH access
// list. See PROTOCOL.md, "SSH access".
func NewAccessSyncer(cfg Config, service AccessList) *Syncer {
	s := &accessStore{node: cfg.Node, service: service}
	return newSyncer(cfg, "access", api.GetAccess, seal.TagAccess, s)
}

// accessStore adapts an [AccessList] to the [store] interface.
type accessStore struct {
	node    *state.Node
	service AccessList
}

func (s *accessStore) load() (seq int64, cursor string) {
	return s.node.Cached().AccessSeq, s.service.Cursor()
}

func (s *accessStore) apply(e api.Envelope) (cursor string, err error) {
	if cursor, err = s.service.Apply(e); err == nil {
		s.node.UpdateCached(func(c *state.CachedState) { c.AccessSeq = e.Seq })
	}
	return cursor, err
}
