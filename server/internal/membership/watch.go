package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

const (
	// watchInterval is how often the leader checks the other servers.
	watchInterval = 2 * time.Second
	// retention is how long a server is listed after it was last seen.
	retention = 24 * time.Hour
)

// watchServers calls sweep until ctx is done.
func (s *Service) watchServers(ctx context.Context) {
	for {
		if err := s.sweep(ctx); err != nil && ctx.Err() == nil {
			s.cfg.Log.Error("background job failed; will retry", "job", "watch servers", "err", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(watchInterval):
		}
	}
}

// sweep records a change of leader, marks servers as offline and prunes old ones.
func (s *Service) sweep(ctx context.Context) error {
	st := s.cfg.Store
	var servers []server
	err := st.View(ctx, func(tx *store.Tx) (err error) {
		servers, err = load(tx)
		return err
	})
	i := slices.IndexFunc(servers, func(r server) bool { return r.ID == st.Bus().ServerID() })
	if err != nil || i < 0 {
		return err
	}
	self := servers[i]
	// Mark servers as offline first, because a frozen server may hold locks that block
	// writes. After a database outage, give the other servers time to reconnect.
	for _, r := range servers {
		if r.timedOut && s.connectedFor() >= offlineAfter {
			err = errors.Join(err, s.markOffline(ctx, r, r.replacedIn(servers)))
		}
	}
	if !self.latestLeader {
		err = errors.Join(err, st.Update(ctx, func(tx *store.Tx) error { return recordLeader(tx, self) }))
	}
	for _, r := range servers {
		if err == nil && r.obsolete(servers, self.LastSeenAt) {
			err = st.Update(ctx, func(tx *store.Tx) error {
				_, err := tx.Exec(`DELETE FROM servers WHERE id = $1 AND NOT `+runningSQL, r.ID)
				return err
			})
		}
	}
	return err
}

// markOffline terminates the PostgreSQL sessions of a server that has timed out, marks
// it as offline and records an event. If that server is still running, it reconnects.
func (s *Service) markOffline(ctx context.Context, r server, restarted bool) error {
	err := s.cfg.Store.QueryRow(ctx, `
		SELECT COUNT(pg_terminate_backend(pid)) FROM pg_stat_activity
		WHERE application_name = $1 AND usename = current_user`, r.applicationName).Scan(new(int))
	if err != nil {
		return fmt.Errorf("end the sessions of server %s: %w", r.Name, err)
	}
	return s.cfg.Store.Update(ctx, func(tx *store.Tx) error {
		marked, err := tx.ExecAffected(`UPDATE servers SET state = 'offline' WHERE id = $1 AND `+timedOutSQL, r.ID)
		if err != nil || !marked {
			return err
		}
		tx.AfterCommit(func() {
			s.cfg.Log.Warn("a server is offline", "server", r.Name, "id", r.ID, "restarted", restarted)
		})
		message := fmt.Sprintf("server %s was last seen at %s", r.Name, r.LastSeenAt.Format(time.RFC3339))
		if restarted {
			message = fmt.Sprintf("server %s failed at %s and has since restarted",
				r.Name, r.LastSeenAt.Format(time.RFC3339))
		}
		return event.Record(tx, api.Event{Kind: "server_offline", Subject: r.ID, Message: message})
	})
}

// recordLeader records that self is the leader. It records no event if self is the
// first leader, or a restart of the previous one.
func recordLeader(tx *store.Tx, self server) error {
	servers, err := load(tx)
	if err != nil {
		return err
	}
	_, err = tx.Exec(`UPDATE servers SET latest_leader = (id = $1) WHERE latest_leader OR id = $1`, self.ID)
	i := slices.IndexFunc(servers, func(r server) bool { return r.latestLeader && r.ID != self.ID })
	if err != nil || i < 0 || self.replaces(servers[i]) {
		return err
	}
	return event.Record(tx, api.Event{
		Kind: "leader_changed", Subject: self.ID,
		Message: fmt.Sprintf("server %s took over from %s", self.Name, servers[i].Name),
	})
}

// replaces reports whether r is a restart of old.
func (r server) replaces(old server) bool {
	return r.ID != old.ID && r.Name == old.Name && !r.StartedAt.Before(old.LastSeenAt)
}

// replacedIn reports whether all contains a restart of r.
func (r server) replacedIn(all []server) bool {
	return slices.ContainsFunc(all, func(other server) bool { return other.replaces(r) })
}

// obsolete reports whether r's row should be deleted.
func (r server) obsolete(all []server, now time.Time) bool {
	return !r.State.Running() && !r.timedOut && (now.Sub(r.LastSeenAt) > retention || r.replacedIn(all))
}

// DiscardAfterRestore deletes all server records from a restored database, because
// they describe the servers that were running when the backup was taken.
func DiscardAfterRestore(tx *store.Tx) error {
	if _, err := tx.Exec(`DELETE FROM servers`); err != nil {
		return fmt.Errorf("discard servers: %w", err)
	}
	return nil
}
