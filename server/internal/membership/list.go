package membership

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

const (
	// offlineAfter is how long a server may go without updating its row in the
	// servers table before it is considered offline.
	offlineAfter = 10 * time.Second
	// skewWarningThreshold is the difference between servers' clocks that causes a warning.
	skewWarningThreshold = 3 * time.Second

	nowSQL     = `(EXTRACT(EPOCH FROM statement_timestamp()) * 1000)::bigint`
	runningSQL = `(state IN ('online', 'draining'))`
)

// timedOutSQL matches the servers whose stored state is still online or draining,
// but that have not updated their row within offlineAfter.
var timedOutSQL = `(` + runningSQL + ` AND seen_at < ` + nowSQL + ` - ` +
	strconv.FormatInt(offlineAfter.Milliseconds(), 10) + `)`

// server is a row of the servers table.
type server struct {
	api.Server
	settings        map[string]string // flag values that should match on all servers, by flag name
	clockOffset     time.Duration     // the server's clock minus the database's
	applicationName string            // application_name of the server's PostgreSQL sessions
	latestLeader    bool              // the most recently recorded leader; used to detect a change
	timedOut        bool              // matches timedOutSQL
	connected       bool              // its database session exists
}

// load reads the servers table, oldest server first. It does not set Warnings and
// works only on PostgreSQL.
func load(tx *store.Tx) ([]server, error) {
	rows, err := tx.Query(`
		SELECT id, name, version, state, notifications_connected, started_at, seen_at, settings, clock_offset_ms,
			application_name, latest_leader, ` + timedOutSQL + `, session_pid IN (` + store.LeaderPIDSQL + `),
			session_pid IN (SELECT pid FROM pg_stat_activity)
		FROM servers ORDER BY started_at, id`)
	if err != nil {
		return nil, fmt.Errorf("list servers: %w", err)
	}
	return store.Collect(rows, func(row store.Scanner) (r server, err error) {
		var started, seen, offset int64
		err = row.Scan(&r.ID, &r.Name, &r.Version, &r.State, &r.NotificationsConnected, &started, &seen,
			store.JSON(&r.settings), &offset, &r.applicationName, &r.latestLeader, &r.timedOut, &r.Leader, &r.connected)
		r.StartedAt, r.LastSeenAt = time.UnixMilli(started).UTC(), time.UnixMilli(seen).UTC()
		r.clockOffset = time.Duration(offset) * time.Millisecond
		if r.timedOut {
			r.State = api.ServerOffline
		}
		if !r.State.Running() {
			r.Leader, r.NotificationsConnected = false, false
		}
		return r, err
	})
}

// Servers returns all servers, oldest first. A server that has restarted is listed once.
func (s *Service) Servers(tx *store.Tx) ([]api.Server, error) {
	if !s.multiServer() {
		return []api.Server{{
			ID: s.cfg.Store.Bus().ServerID(), Name: s.cfg.Name, Version: s.cfg.Version, State: api.ServerOnline,
			Leader: true, NotificationsConnected: true, StartedAt: s.startedAt, LastSeenAt: tx.Now,
		}}, nil
	}
	rows, err := load(tx)
	current := slices.DeleteFunc(slices.Clone(rows), func(r server) bool {
		return (!r.connected || !r.State.Running()) && r.replacedIn(rows)
	})
	return withWarnings(current), err
}

func (s *Service) servers(ctx context.Context) (servers []api.Server, err error) {
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		servers, err = s.Servers(tx)
		return err
	})
	return servers, err
}

// withWarnings converts rows to API servers. The Warnings of each running server
// list how it differs from the leader or, if there is no leader, from the oldest
// running server.
func withWarnings(rows []server) (servers []api.Server) {
	reference := slices.IndexFunc(rows, func(r server) bool { return r.Leader })
	if reference < 0 {
		reference = slices.IndexFunc(rows, func(r server) bool { return r.State.Running() })
	}
	for _, r := range rows {
		if r.State.Running() {
			r.Warnings = r.differences(rows[reference])
		}
		servers = append(servers, r.Server)
	}
	return servers
}

func (r server) differences(other server) (warnings []string) {
	if r.Version != other.Version {
		warnings = append(warnings, fmt.Sprintf("version is %s, but %s on %s", r.Version, other.Version, other.Name))
	}
	if skew := r.clockOffset - other.clockOffset; skew.Abs() > skewWarningThreshold {
		direction := "ahead of"
		if skew < 0 {
			direction = "behind"
		}
		warnings = append(warnings, fmt.Sprintf("clock is %s %s %s", skew.Abs().Round(time.Second), direction, other.Name))
	}
	for _, flag := range slices.Sorted(maps.Keys(r.settings)) {
		// The other server may run a version that does not have this flag.
		if value, ok := other.settings[flag]; ok && value != r.settings[flag] {
			warnings = append(warnings, fmt.Sprintf("--%s is %q, but %q on %s", flag, r.settings[flag], value, other.Name))
		}
	}
	return warnings
}

// List implements [api.ListServers].
func (s *Service) List(ctx context.Context, req api.ListServersRequest) (page api.Page[api.Server], err error) {
	servers, err := s.servers(ctx)
	if err != nil {
		return page, err
	}
	key := func(r api.Server) string { return r.Name + " " + r.ID }
	servers = slices.DeleteFunc(append([]api.Server{}, servers...), func(r api.Server) bool { return key(r) <= req.After })
	slices.SortFunc(servers, func(a, b api.Server) int { return cmp.Compare(key(a), key(b)) })
	return store.Paginate(servers, req.PageLimit(), key)
}

// OthersOnline reports whether another server can take over this one's requests.
func (s *Service) OthersOnline(ctx context.Context) (bool, error) {
	if !s.multiServer() {
		return false, nil
	}
	servers, err := s.servers(ctx)
	return slices.ContainsFunc(servers, func(r api.Server) bool {
		return r.State == api.ServerOnline && r.ID != s.cfg.Store.Bus().ServerID()
	}), err
}

// LogWarnings is a periodic job that logs each new difference between this server
// and the leader. Calls must not overlap.
func (s *Service) LogWarnings(ctx context.Context) error {
	if !s.multiServer() {
		return nil
	}
	servers, err := s.servers(ctx)
	for _, r := range servers {
		if r.ID != s.cfg.Store.Bus().ServerID() {
			continue
		}
		for _, warning := range r.Warnings {
			if !slices.Contains(s.loggedWarnings, warning) {
				s.cfg.Log.Warn("this server differs from another; see `beckon server list`", "difference", warning)
			}
		}
		s.loggedWarnings = r.Warnings
	}
	return err
}
