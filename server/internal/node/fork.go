package node

import (
	"cmp"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// fork is what is known of another process that wanted to speak for a node.
type fork struct {
	Since   time.Time `json:"since,omitzero"` // when it was certain that there are two
	Other   string    `json:"other,omitempty"`
	Asked   time.Time `json:"asked,omitzero"` // when Other was refused first
	Address string    `json:"address,omitempty"`

	seen int64 // when the other one spoke last, in milliseconds; it has a column of its own
}

func (f fork) certain() bool { return !f.Since.IsZero() }

// shown is what operators see of f.
func (f fork) shown() *api.DuplicateAgent {
	if !f.certain() {
		return nil
	}
	return &api.DuplicateAgent{Since: f.Since, LastSeenAt: time.UnixMilli(f.seen).UTC(), Address: f.Address}
}

func (h hold) tellOfFork(tx *store.Tx) error {
	return event.Record(tx, api.Event{Kind: "duplicate_identity", NodeID: h.id, Message: fmt.Sprintf(
		"a second process speaks with the identity of %s, from %s, and is refused: a state folder or a machine was copied. "+
			"On the copy, stop the agent, remove its state folder and join with a new token", h.name, cmp.Or(h.fork.Address, "an unknown address"))})
}

func (h hold) endFork(tx *store.Tx, why string) error {
	return event.Record(tx, api.Event{Kind: "duplicate_identity_resolved", NodeID: h.id, Message: h.name + ": " + why})
}

// stale lists the nodes whose other process has not asked for long, or did so
// in a future that the clock was set back from.
func stale(tx *store.Tx) ([]string, error) {
	rows, err := tx.Query(`SELECT id FROM nodes WHERE fork_at <> 0 AND (fork_at <= $1 OR fork_at >= $2)`,
		tx.Now.Add(-api.DuplicateIdentityTTL).UnixMilli(), tx.Now.Add(api.DuplicateIdentityTTL).UnixMilli())
	if err != nil {
		return nil, fmt.Errorf("list forks: %w", err)
	}
	return store.Collect(rows, store.ScanText)
}

// endForks forgets the other processes that are gone: who was copied has ended,
// or has joined anew.
func (s *Service) endForks(tx *store.Tx) error {
	ids, err := stale(tx)
	if err != nil {
		return err
	}
	for _, id := range ids {
		h, err := s.holdOf(tx, id)
		if err != nil {
			return err
		}
		certain := h.fork.certain()
		h.fork = fork{}
		if err := h.keep(tx); err != nil {
			return err
		}
		if !certain {
			continue
		}
		if err := h.endFork(tx, "the second process is gone"); err != nil {
			return err
		}
	}
	return nil
}
