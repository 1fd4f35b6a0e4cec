package node

import (
	"cmp"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/scheduler"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

const selectSchedulerNodes = `
	SELECT id, name, labels, availability, os, arch, tier, cpu_cores, mem_bytes, online, seen_at,
		COALESCE((SELECT encryption_key FROM node_keys WHERE node_id = nodes.id
			ORDER BY expires_at DESC LIMIT 1), '') <> '', ` + settingsColumns + `
	FROM nodes WHERE ` + IsActiveMachine

// SchedulerNodes returns the active machines with the given IDs, or all of
// them if there are no IDs, sorted by name. The caller fills in
// [scheduler.Node.Lost] and the fields that describe apps. After a server
// restart, a node that was online is still reported as online until it has had
// time to reconnect.
func (s *Service) SchedulerNodes(tx *store.Tx, ids ...string) ([]scheduler.Node, error) {
	var args []any
	query := selectSchedulerNodes + store.AndIn(&args, "id", ids) + ` ORDER BY name`
	rows, err := tx.Query(query, args...)
	if err != nil {
		return nil, fmt.Errorf("list nodes for scheduling: %w", err)
	}
	return store.Collect(rows, func(row store.Scanner) (n scheduler.Node, err error) {
		var settings layeredSettings
		var seen int64
		err = row.Scan(&n.ID, &n.Name, store.JSON(&n.Labels), &n.Availability, &n.OS, &n.Arch, &n.Tier,
			&n.CPUCores, &n.MemBytes, &n.Online, &seen, &n.HasEncryptionKey,
			store.JSON(&settings.node), store.JSON(&settings.global), &settings.maxClusterTier)
		if err != nil {
			return n, err
		}
		n.Tier = settings.merged().EffectiveTier(n.Tier)

		live := api.Node{ID: n.ID, LastSeenAt: store.Time(seen)}
		s.presence.AnnotatePresence(&live, n.Online, tx.Now)
		n.Hello, n.Health = live.Hello, live.Health
		n.CPUCores, n.MemBytes = cmp.Or(live.CPUCores, n.CPUCores), cmp.Or(live.MemBytes, n.MemBytes)
		if live.LastSeenAt != nil {
			n.LastSeen, n.Online = *live.LastSeenAt, live.Presence != api.Offline
		}
		if !n.Online {
			n.OfflineFor = s.presence.IdleTime(n.LastSeen, tx.Now)
		}
		return n, nil
	})
}
