package node

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

const selectNodes = `
	SELECT id, name, status, labels, hostname, os, arch, agent_version, tier, cpu_cores, mem_bytes, disk_bytes,
		online, seen_at, created_at, joined_at, revoked_at, certificate_expires_at, approval_tries, fork, fork_at, allow_signed, settings, ` + ofAll + ` FROM nodes `

// List is api.ListNodes.
func (s *Service) List(ctx context.Context, req api.ListNodesRequest) (page api.Page[api.Node], err error) {
	err = s.Store.View(ctx, func(tx *store.Tx) error {
		// The id keeps pages apart where a revoked node had the same name.
		rows, err := tx.Query(selectNodes+`
			WHERE ($1 = '' OR name || ' ' || id > $1) AND ($2 = '' OR status = $2)
			ORDER BY name || ' ' || id LIMIT $3`, req.After, req.Status, req.PageLimit()+1)
		if err != nil {
			return fmt.Errorf("list nodes: %w", err)
		}
		page, err = store.Page(rows, req.PageLimit(), s.scanShort(tx.Now), func(n api.Node) string { return n.Name + " " + n.ID })
		return err
	})
	return page, err
}

// scanShort leaves out what is long and of use for one node only.
func (s *Service) scanShort(now time.Time) func(store.Scanner) (api.Node, error) {
	return func(row store.Scanner) (api.Node, error) {
		n, err := s.scan(now)(row)
		if n.Metrics != nil {
			n.Metrics.Instances = nil
		}
		return n, err
	}
}

// Get is api.GetNode.
func (s *Service) Get(ctx context.Context, req api.NodeRequest) (n api.Node, err error) {
	err = s.Store.View(ctx, func(tx *store.Tx) error {
		n, err = s.get(tx, req.Node)
		return err
	})
	return n, err
}

func (s *Service) get(tx *store.Tx, ref string) (n api.Node, err error) {
	row, err := Find(tx, ref)
	if err != nil {
		return n, err
	}
	return s.scan(tx.Now)(tx.QueryRow(selectNodes+`WHERE id = $1`, row.ID))
}

func (s *Service) scan(now time.Time) func(store.Scanner) (api.Node, error) {
	return func(row store.Scanner) (n api.Node, err error) {
		var online bool
		var seen, created, joined, revoked, expires int64
		var f fork
		var tries int
		var t told
		err = row.Scan(&n.ID, &n.Name, &n.Status, store.JSON(&n.Labels), &n.Hostname, &n.OS, &n.Arch, &n.AgentVersion, &n.Tier, &n.CPUCores,
			&n.MemBytes, &n.DiskBytes, &online, &seen, &created, &joined, &revoked, &expires, &tries, store.JSON(&f), &f.seen, &n.AllowSigned,
			store.JSON(&t.own), store.JSON(&t.all))
		if err != nil {
			return n, err
		}
		n.LastSeenAt, n.CreatedAt, n.JoinedAt = store.Time(seen), *store.Time(created), store.Time(joined)
		n.RevokedAt, n.CertificateExpiresAt = store.Time(revoked), store.Time(expires)
		n.DuplicateAgent, n.AllowSigned = f.shown(), n.AllowSigned || s.AllSigned
		if n.Status == api.StatusAwaiting {
			left := api.MaxApprovalAttempts - tries
			n.ApprovalAttemptsLeft = &left
		}
		config, err := t.config()
		if n.Settings = t.own; n.Status == api.StatusActive {
			n.Config = &config
		}
		s.overlay(&n, now)
		n.Presence = s.presence(n, online, now)
		if n.Status.Joined() {
			n.Conditions = s.judge(n, now)
		}
		return n, err
	}
}

// overlay adds what is only in memory, and is newer than the last flush.
func (s *Service) overlay(n *api.Node, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.lives[n.ID]
	if l == nil || !n.Status.Joined() {
		return
	}
	s.vitalsOf(n.ID).show(n, s.Pace, now)
	seen := l.seen.UTC()
	n.LastSeenAt, n.Protocol, n.AgentVersion = &seen, l.caller.Protocol, l.caller.Version
	n.CPUCores, n.MemBytes, n.DiskBytes = l.capacity.CPUCores, l.capacity.MemBytes, l.capacity.DiskBytes
	n.Hello, n.Process, n.Wake, n.Proxy = l.hello, l.self, l.wake, l.proxy
}

// presence is judged by the server's clock alone. It is unknown where nothing
// was heard yet and silence proves nothing: before the first heartbeat, and
// for one window after a start of the server.
func (s *Service) presence(n api.Node, online bool, now time.Time) api.Presence {
	window := api.OfflineAfter(s.Pace)
	switch {
	case !n.Status.Joined() || n.LastSeenAt == nil:
		return api.PresenceUnknown
	case now.Sub(*n.LastSeenAt).Abs() < window:
		return api.Online
	case online && s.justBegan(now):
		return api.PresenceUnknown
	}
	return api.Offline
}

// Count counts the active nodes by presence, and those online by how they are woken.
func (s *Service) Count(tx *store.Tx) (presences map[api.Presence]int, woken map[string]int, err error) {
	nodes, err := s.all(tx, `WHERE status = 'active'`)
	presences, woken = map[api.Presence]int{api.Online: 0, api.Offline: 0, api.PresenceUnknown: 0}, map[string]int{}
	for _, n := range nodes {
		presences[n.Presence]++
		if n.Presence == api.Online && n.Wake != nil {
			woken[n.Wake.Transport]++
		}
	}
	return presences, woken, err
}

// Members are the nodes that are not out, those included that have yet to join.
func (s *Service) Members(tx *store.Tx) ([]api.Node, error) {
	return s.all(tx, `WHERE status IN ('pending', 'awaiting_approval', 'active') ORDER BY name`)
}

func (s *Service) all(tx *store.Tx, where string) ([]api.Node, error) {
	rows, err := tx.Query(selectNodes + where)
	if err != nil {
		return nil, fmt.Errorf("read nodes: %w", err)
	}
	return store.Collect(rows, s.scan(tx.Now))
}

// CountAwaiting counts the nodes that wait for an operator to approve them.
func CountAwaiting(tx *store.Tx) (n int, err error) {
	err = tx.QueryRow(`SELECT COUNT(*) FROM nodes WHERE status = 'awaiting_approval'`).Scan(&n)
	return n, err
}

// DescribePresence says for a person whom a command for the node waits on.
func (s *Service) DescribePresence(tx *store.Tx, id string) (string, error) {
	n, err := s.get(tx, id)
	if err != nil {
		return "", err
	}
	switch {
	case n.Presence == api.Online:
		return "node " + n.Name + ", online", nil
	case n.LastSeenAt == nil:
		return "node " + n.Name + ", not seen yet", nil
	}
	return fmt.Sprintf("node %s, %s, last seen %s", n.Name, n.Presence, n.LastSeenAt.Format(time.RFC3339)), nil
}

// Revoke is api.RevokeNode. Waiting calls of the node are woken once that is
// durable, and learn it.
func (s *Service) Revoke(ctx context.Context, req api.RevokeNodeRequest) (n api.Node, err error) {
	err = s.Store.Mutate(ctx, func(tx *store.Tx) error {
		row, err := Find(tx, req.Node)
		if err != nil {
			return err
		}
		if err := s.revoke(tx, row.ID, "node_revoked"); err != nil {
			return err
		}
		n, err = s.get(tx, row.ID)
		return err
	})
	return n, err
}

// revoke shuts a node out. One that is out already stays as it is.
func (s *Service) revoke(tx *store.Tx, id, reason string) error {
	return s.shutOut(tx, id, api.StatusRevoked, reason)
}

// shutOut makes a node revoked or left, and ends what it had to do.
func (s *Service) shutOut(tx *store.Tx, id string, to api.NodeStatus, reason string) error {
	var name string
	err := tx.QueryRow(`
		UPDATE nodes SET status = $2, revoked_at = $3, online = FALSE, fork = '', fork_at = 0 WHERE id = $1 AND status NOT IN ('revoked', 'left') RETURNING name`,
		id, to, tx.Now.UnixMilli()).Scan(&name)
	if errors.Is(err, sql.ErrNoRows) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("shut node out: %w", err)
	}
	if _, err := tx.Exec(`UPDATE join_tokens SET revoked_at = $2 WHERE node_id = $1 AND used_at = 0 AND revoked_at = 0`, id, tx.Now.UnixMilli()); err != nil {
		return fmt.Errorf("revoke the node's token: %w", err)
	}
	tx.After(func() {
		s.forget(id)
		s.Hub.Revoke(id)
	})
	if err := s.Left(tx, id, reason); err != nil {
		return err
	}
	return event.Record(tx, api.Event{Kind: "node_" + string(to), NodeID: id, Message: name + ": " + reason})
}

func (s *Service) forget(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.lives, id)
	delete(s.vitals, id)
}

func recordPresence(tx *store.Tx, node, kind, message string) error {
	return event.Record(tx, api.Event{Kind: kind, NodeID: node, Message: message})
}
