package node

import (
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// LoadPresence is a cheaper [Service.Load] for a node that is known to exist. Only
// ID, Name, Status, Presence and LastSeenAt are valid in the result.
func (s *Service) LoadPresence(tx *store.Tx, id string) (api.Node, error) {
	n := api.Node{ID: id, Presence: api.PresenceUnknown}
	var online bool
	var seen int64
	err := tx.QueryRow(`SELECT name, status, online, seen_at FROM nodes WHERE id = $1`, id).
		Scan(&n.Name, &n.Status, &online, &seen)
	if err != nil {
		return n, fmt.Errorf("read node presence: %w", err)
	}
	n.LastSeenAt = store.Time(seen)
	if n.Status.Joined() {
		s.presence.AnnotatePresence(&n, online, tx.Now)
	}
	return n, nil
}
