package node

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

const selectNodes = `
	SELECT id, name, kind, status, labels, availability, hostname, os, arch, agent_version, tier,
		cpu_cores, mem_bytes, disk_bytes, online, seen_at, created_at, joined_at, revoked_at,
		certificate_expires_at, approval_attempts, duplicate_identity, duplicate_seen_at, allow_signed,
		ingress, mesh, ` + settingsColumns + `,
		COALESCE(u.version, ''), COALESCE(u.state, ''), COALESCE(u.message, ''),
		COALESCE(u.rollout_id, ''), COALESCE(u.updated_at, 0)
	FROM nodes LEFT JOIN node_upgrades u ON u.node_id = id `

const listQuery = selectNodes + `
	WHERE NOT deleted AND name || ' ' || id > $1 AND (NOT $2 OR status IN ('active', 'awaiting_approval'))
	ORDER BY name || ' ' || id LIMIT $3`

// List implements [api.ListNodes].
func (s *Service) List(ctx context.Context, req api.ListNodesRequest) (page api.Page[api.Node], err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		// The sort key includes the ID because names of removed nodes are reused.
		sortKey := func(n api.Node) string { return n.Name + " " + n.ID }
		query, args := listQuery, []any{req.After, req.Joined, req.PageLimit() + 1}
		filtered := req.Status != "" || req.Search != "" || req.Label != "" || req.Presence != "" || req.Kind != ""
		if filtered {
			ids, err := s.search(tx, req)
			if err != nil || len(ids) == 0 {
				page.Items = []api.Node{}
				return err
			}
			args = nil
			query = selectNodes + `WHERE TRUE` + store.AndIn(&args, "id", ids)
		}
		rows, err := tx.Query(query, args...)
		if err != nil {
			return fmt.Errorf("list nodes: %w", err)
		}
		nodes, err := store.Collect(rows, s.scanSummary(tx.Now))
		if err != nil {
			return err
		}
		if filtered { // use the same order as s.search, regardless of the database's collation
			slices.SortFunc(nodes, func(a, b api.Node) int { return cmp.Compare(sortKey(a), sortKey(b)) })
		}
		page, err = store.Paginate(nodes, req.PageLimit(), sortKey)
		return err
	})
	return page, err
}

// Get implements [api.GetNode].
func (s *Service) Get(ctx context.Context, req api.NodeRequest) (n api.Node, err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		n, err = s.Load(tx, req.Node)
		return err
	})
	return n, err
}

// Load is like [Find] but returns the complete node, including its online
// status, health and conditions.
func (s *Service) Load(tx *store.Tx, ref string) (api.Node, error) {
	row, err := Find(tx, ref)
	if err != nil {
		return api.Node{}, err
	}
	return s.scan(tx.Now)(tx.QueryRow(selectNodes+`WHERE id = $1`, row.ID))
}

// scan returns a function that reads one row of selectNodes.
func (s *Service) scan(now time.Time) func(store.Scanner) (api.Node, error) {
	return func(row store.Scanner) (n api.Node, err error) {
		var (
			online                                  bool
			seen, created, joined, revoked, expires int64
			duplicate                               Duplicate
			attempts                                int
			settings                                layeredSettings
			upgrade                                 api.NodeUpgrade
			upgraded                                int64
		)
		err = row.Scan(&n.ID, &n.Name, &n.Kind, &n.Status, store.JSON(&n.Labels), &n.Availability, &n.Hostname,
			&n.OS, &n.Arch, &n.AgentVersion, &n.Tier, &n.CPUCores, &n.MemBytes, &n.DiskBytes, &online,
			&seen, &created, &joined, &revoked, &expires, &attempts,
			store.JSON(&duplicate), &duplicate.LastSeenMillis, &n.AllowSigned, &n.Ingress, &n.Mesh,
			store.JSON(&settings.node), store.JSON(&settings.global), &settings.maxClusterTier,
			&upgrade.DesiredVersion, &upgrade.State, &upgrade.Message, &upgrade.RolloutID, &upgraded)
		if err != nil {
			return n, err
		}
		if upgrade.State != "" {
			upgrade.UpdatedAt, n.Upgrade = time.UnixMilli(upgraded).UTC(), &upgrade
		}
		n.LastSeenAt, n.CreatedAt, n.JoinedAt = store.Time(seen), *store.Time(created), store.Time(joined)
		n.RevokedAt, n.CertificateExpiresAt = store.Time(revoked), store.Time(expires)
		n.DuplicateAgent = duplicate.toAPI()
		n.AllowSigned = n.AllowSigned || s.allowSigned
		n.Settings = settings.node
		if n.Status == api.StatusAwaitingApproval {
			n.ApprovalAttemptsLeft = new(api.MaxApprovalAttempts - attempts)
		}
		config, err := settings.config()
		if n.Status == api.StatusActive {
			n.Config = &config
		}
		s.presence.Annotate(&n, online, now)
		return n, err
	}
}

// scanSummary is like scan but omits per-instance metrics to keep lists small.
func (s *Service) scanSummary(now time.Time) func(store.Scanner) (api.Node, error) {
	return func(row store.Scanner) (api.Node, error) {
		n, err := s.scan(now)(row)
		if n.Metrics != nil {
			n.Metrics.Instances = nil
		}
		return n, err
	}
}

func (s *Service) query(tx *store.Tx, where string, args ...any) ([]api.Node, error) {
	rows, err := tx.Query(selectNodes+where, args...)
	if err != nil {
		return nil, fmt.Errorf("read nodes: %w", err)
	}
	return store.Collect(rows, s.scan(tx.Now))
}

// ListNotRemoved returns the nodes that are pending, awaiting approval or active,
// sorted by name.
func (s *Service) ListNotRemoved(tx *store.Tx) ([]api.Node, error) {
	return s.query(tx, `WHERE status IN ('pending', 'awaiting_approval', 'active') ORDER BY name`)
}

// NotUsingCA returns the joined nodes whose last presented certificate was not
// issued by the given CA, sorted by name. It omits nodes whose certificate is too
// old to renew, since they cannot reconnect in any case.
func (s *Service) NotUsingCA(tx *store.Tx, pin seal.Pin) ([]api.Node, error) {
	return s.query(tx, `
		WHERE status IN ('active', 'awaiting_approval') AND ca_sha256 <> $1 AND certificate_expires_at > $2
		ORDER BY name`, pin, tx.Now.Add(-api.RenewGrace).UnixMilli())
}

// DescribePresence loads a node and calls [FormatPresence].
func (s *Service) DescribePresence(tx *store.Tx, id string) (string, error) {
	n, err := s.Load(tx, id)
	if err != nil {
		return "", err
	}
	return FormatPresence(n), nil
}

// FormatPresence returns a summary for display, such as "node web-1, online".
func FormatPresence(n api.Node) string {
	switch {
	case n.Presence == api.Online:
		return "node " + n.Name + ", online"
	case n.LastSeenAt == nil:
		return "node " + n.Name + ", not seen yet"
	}
	return fmt.Sprintf("node %s, %s, last seen %s", n.Name, n.Presence, n.LastSeenAt.Format(time.RFC3339))
}
