package logs

import (
	"context"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// idleTimeout is how long a follow lease (a request that a node stream new log
// lines) outlives its last reader, so that a reconnecting reader can reuse it.
const idleTimeout = 30 * time.Second

// Start loads the stored follow leases. They expire unless a reader reconnects. On
// PostgreSQL it does nothing, because the stored leases belong to other servers.
func (s *Service) Start(ctx context.Context) error {
	if s.relay != nil {
		return nil
	}
	now := s.clock().UTC()
	return s.store.View(ctx, func(tx *store.Tx) error {
		rows, err := tx.Query(`SELECT id, node_id, app_id, app, services FROM log_leases`)
		if err != nil {
			return fmt.Errorf("read log leases: %w", err)
		}
		_, err = store.Collect(rows, func(row store.Scanner) (l *lease, err error) {
			l = &lease{
				LogLease:  api.LogLease{Follow: true, Since: &now},
				subs:      map[*subscription]bool{},
				idleSince: now,
				stored:    true,
			}
			if err := row.Scan(&l.ID, &l.node, &l.AppID, &l.App, store.JSON(&l.Services)); err != nil {
				return nil, err
			}
			s.leases[l.ID] = l
			s.bumpCursor(l.node)
			return l, nil
		})
		return err
	})
}

// Sweep expires idle follow leases and writes lease changes to the database. On
// SQLite, leases take effect before they are stored, so logs remain readable on a full
// disk. On PostgreSQL, every server must call Sweep every few seconds to renew its own
// leases and delete the leases of servers that have stopped.
func (s *Service) Sweep(ctx context.Context) error {
	for _, node := range s.expireIdleLeases() {
		s.leasesChanged(node)
	}
	if s.relay != nil {
		if err := s.relay.sync(ctx); err != nil {
			return err
		}
		return s.relay.expireOwners(ctx)
	}
	added, ended := s.pendingChanges()
	if len(added)+len(ended) == 0 {
		return nil
	}
	err := s.store.Update(ctx, func(tx *store.Tx) error {
		for _, l := range added {
			_, err := tx.Exec(`
				INSERT INTO log_leases (id, node_id, app_id, app, services) VALUES ($1, $2, $3, $4, $5)
				ON CONFLICT (id) DO NOTHING`, l.ID, l.node, l.AppID, l.App, store.JSON(l.Services))
			if err != nil {
				return fmt.Errorf("store log lease: %w", err)
			}
		}
		for _, id := range ended {
			if _, err := tx.Exec(`DELETE FROM log_leases WHERE id = $1`, id); err != nil {
				return fmt.Errorf("delete log lease: %w", err)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range added {
		l.stored = true
		if s.leases[l.ID] == nil { // ended during the transaction
			s.pendingDeletes = append(s.pendingDeletes, l.ID)
		}
	}
	s.pendingDeletes = s.pendingDeletes[len(ended):]
	return nil
}

// expireIdleLeases expires idle follow leases and returns the affected node IDs.
func (s *Service) expireIdleLeases() (nodes []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.leases {
		if l.Follow && len(l.subs) == 0 && s.clock().Sub(l.idleSince).Abs() >= idleTimeout {
			s.endLease(l)
			nodes = append(nodes, l.node)
		}
	}
	return nodes
}

func (s *Service) pendingChanges() (added []*lease, ended []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.leases {
		if l.Follow && !l.stored {
			added = append(added, l)
		}
	}
	return added, s.pendingDeletes[:len(s.pendingDeletes):len(s.pendingDeletes)]
}
