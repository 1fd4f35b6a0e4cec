package membership

import (
	"context"
	"fmt"
	"sync"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// A term is one period in which this server is the leader.
type term struct {
	cancel context.CancelFunc
	done   chan struct{} // closed once the leader's jobs have stopped
}

func (s *Service) startTerm(lead func(context.Context)) *term {
	ctx, cancel := context.WithCancel(s.active)
	t := &term{cancel: cancel, done: make(chan struct{})}
	s.setLeader(true)
	go func() {
		defer close(t.done)
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() { lead(ctx) })
		if s.multiServer() {
			s.cfg.Log.Info("became the leader")
			s.watchServers(ctx)
			s.cfg.Log.Info("no longer the leader")
		}
		<-ctx.Done()
		s.setLeader(false)
	}()
	return t
}

func (t *term) stop() {
	t.cancel()
	<-t.done
}

// elector holds the state of [Service.Run] on PostgreSQL.
type elector struct {
	*Service
	lead func(context.Context)

	session *store.Session // nil while disconnected
	locked  bool           // session holds the leader lock
	term    *term          // nil unless the leader's jobs are running or stopping
}

// termDone returns a channel that is closed when the current term, if any, has ended.
func (e *elector) termDone() <-chan struct{} {
	if e.term == nil {
		return nil
	}
	return e.term.done
}

// step updates this server's row in the servers table, and acquires or releases the
// leader lock.
func (e *elector) step() error {
	select {
	case <-e.termDone():
		e.term = nil
	default:
	}
	state := api.ServerOnline
	if e.Draining() {
		state = api.ServerDraining
	}
	newest, err := e.register(state)
	if err == nil {
		err = e.campaign(newest && state == api.ServerOnline)
	}
	if err != nil {
		e.disconnect()
	}
	e.recordContact(err)
	return err
}

// campaign takes the leader lock if the server is eligible. Otherwise it stops the
// leader's jobs, and releases the lock once they have stopped.
func (e *elector) campaign(eligible bool) (err error) {
	switch {
	case e.term != nil:
		if !eligible {
			e.term.cancel()
		}
	case e.locked:
		e.locked, err = false, e.session.UnlockLeader()
	case eligible:
		if e.locked, err = e.session.TryLockLeader(); e.locked {
			e.term = e.startTerm(e.lead)
		}
	}
	return err
}

// register updates this server's row. It reports whether this server's schema is the
// newest among the online, connected servers. A server with a newer schema must be the
// leader, because only it has all the jobs that the schema needs, and only it can back
// up all tables.
func (e *elector) register(state api.ServerState) (newest bool, err error) {
	st := e.cfg.Store
	if e.session == nil {
		if e.session, err = st.OpenSession(); err != nil {
			return false, err
		}
	}
	if err := e.session.Check(); err != nil {
		return false, err
	}
	err = e.session.QueryRow(`
		INSERT INTO servers (id, name, version, schema_version, settings, state, notifications_connected,
			clock_offset_ms, application_name, session_pid, started_at, seen_at)
		VALUES ($1, $2, $3, $4, $5, $6, $7,
			$8 - `+nowSQL+`, current_setting('application_name'), pg_backend_pid(), `+nowSQL+`, `+nowSQL+`)
		ON CONFLICT (id) DO UPDATE SET state = excluded.state, seen_at = excluded.seen_at,
			notifications_connected = excluded.notifications_connected,
			clock_offset_ms = excluded.clock_offset_ms, session_pid = excluded.session_pid
		RETURNING NOT EXISTS (
			SELECT 1 FROM servers
			WHERE id <> $1 AND schema_version > $4 AND state = 'online' AND NOT `+timedOutSQL+`
				AND session_pid IN (SELECT pid FROM pg_stat_activity))`,
		st.Bus().ServerID(), e.cfg.Name, e.cfg.Version, store.SchemaVersion(), store.JSON(e.cfg.Settings),
		string(state), st.Bus().Connected(), st.Now().UnixMilli()).Scan(&newest)
	if err != nil {
		return false, fmt.Errorf("register server: %w", err)
	}
	return newest, nil
}

// disconnect stops the leader's jobs, without waiting, and closes the session.
func (e *elector) disconnect() {
	if e.term != nil {
		e.term.cancel()
	}
	if e.session != nil {
		e.session.Close()
	}
	e.session, e.locked = nil, false
}

// stop waits for the leader's jobs, and records that the server has shut down.
func (e *elector) stop() {
	if e.term != nil {
		e.term.stop()
	}
	if e.session != nil {
		if _, err := e.register(api.ServerStopped); err != nil {
			e.cfg.Log.Warn("failed to record the shutdown; this server will be listed as offline", "err", err)
		}
	}
	e.disconnect()
}
