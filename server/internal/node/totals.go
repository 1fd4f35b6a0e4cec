package node

import (
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/presence"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Totals holds node counts, grouped in several ways. Removed nodes are not counted.
type Totals struct {
	ByStatus    map[api.NodeStatus]map[api.Presence]int
	ByTransport map[string]int // counts only active nodes that are online

	// The following fields count only active machines, not Kubernetes clusters.
	ByAvailability map[api.Availability]int
	ByAgentVersion map[string]int
	ByUpgradeState map[api.UpgradeState]int
}

// Totals counts nodes without loading them.
func (s *Service) Totals(tx *store.Tx) (Totals, error) {
	counts, err := s.Count(tx)
	if err != nil {
		return Totals{}, err
	}
	awaiting, err := s.countAwaitingByPresence(tx)
	if err != nil {
		return Totals{}, err
	}
	t := Totals{
		ByStatus: map[api.NodeStatus]map[api.Presence]int{
			api.StatusActive: counts.ByPresence, api.StatusAwaitingApproval: awaiting, api.StatusPending: {},
		},
		ByTransport: counts.ByTransport, ByAvailability: map[api.Availability]int{},
		ByAgentVersion: map[string]int{}, ByUpgradeState: map[api.UpgradeState]int{},
	}
	rows, err := tx.Query(`
		SELECT n.status, n.availability, n.agent_version, COALESCE(u.state, ''), COUNT(*)
		FROM nodes n LEFT JOIN node_upgrades u ON u.node_id = n.id
		WHERE n.status = 'pending' OR n.status = 'active' AND n.kind = 'machine' GROUP BY 1, 2, 3, 4`)
	if err != nil {
		return t, fmt.Errorf("count nodes: %w", err)
	}
	_, err = store.Collect(rows, func(row store.Scanner) (n int, err error) {
		var (
			status       api.NodeStatus
			availability api.Availability
			version      string
			upgrade      api.UpgradeState
		)
		err = row.Scan(&status, &availability, &version, &upgrade, &n)
		if status == api.StatusPending {
			t.ByStatus[status][api.PresenceUnknown] += n
			return n, err
		}
		t.ByAvailability[availability] += n
		t.ByAgentVersion[version] += n
		t.ByUpgradeState[upgrade] += n
		return n, err
	})
	return t, err
}

func (s *Service) countAwaitingByPresence(tx *store.Tx) (map[api.Presence]int, error) {
	rows, err := tx.Query(`SELECT id, online, seen_at FROM nodes WHERE status = 'awaiting_approval'`)
	if err != nil {
		return nil, fmt.Errorf("list nodes awaiting approval: %w", err)
	}
	nodes, err := store.Collect(rows, func(row store.Scanner) (n presence.Stored, err error) {
		var seen int64
		err = row.Scan(&n.ID, &n.Online, &seen)
		n.LastSeen = store.Time(seen)
		return n, err
	})
	counts := map[api.Presence]int{}
	s.presence.Inspect(tx.Now, func(lookup presence.Lookup) {
		for _, n := range nodes {
			counts[lookup(n)]++
		}
	})
	return counts, err
}
