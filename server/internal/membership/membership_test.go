package membership_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
	"github.com/beckon-fleet/beckon/server/internal/membership"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

// serverGroup is a set of servers that share a database. The test fails if two of them
// are the leader at once.
type serverGroup struct {
	t       *testing.T
	url     string
	leaders atomic.Int32
}

type server struct {
	*membership.Service
	t     *testing.T
	store *store.Store
	stop  func()
}

func newServerGroup(t *testing.T) *serverGroup {
	t.Parallel()
	return &serverGroup{t: t, url: storetest.MigratedPostgres(t)}
}

func (c *serverGroup) start(name string) *server {
	return c.startWith(membership.Config{Name: name}, c.url, time.Now)
}

func (c *serverGroup) startWith(cfg membership.Config, url string, clock func() time.Time) *server {
	t := c.t
	cfg.Store, cfg.Log = storetest.Open(t, url, clock), slog.New(slog.NewTextHandler(t.Output(), nil))
	s := &server{Service: membership.New(cfg), t: t, store: cfg.Store}
	ctx, cancel := context.WithCancel(t.Context())
	started := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		err := s.Run(ctx, started, func(ctx context.Context) {
			if c.leaders.Add(1) > 1 {
				t.Errorf("%s became the leader while another server was", cfg.Name)
			}
			<-ctx.Done()
			c.leaders.Add(-1)
		})
		if err != nil {
			t.Errorf("Run() = %v", err)
		}
	})
	s.stop = func() { cancel(); wg.Wait() }
	t.Cleanup(s.stop)
	<-started
	return s
}

// await waits until s lists the servers in want, such as "a=online* b=stopped", where an
// asterisk marks the leader.
func (s *server) await(want string) (servers []api.Server) {
	s.t.Helper()
	wait.For(s.t, want, func() error {
		first, firstErr := s.List(s.t.Context(), api.ListServersRequest{PageRequest: api.PageRequest{Limit: 1}})
		if servers = first.Items; first.Next != "" {
			rest, err := s.List(s.t.Context(), api.ListServersRequest{PageRequest: api.PageRequest{After: first.Next}})
			if err != nil {
				return err
			}
			servers = append(servers, rest.Items...)
		}
		var got []string
		for _, r := range servers {
			got = append(got, r.Name+"="+string(r.State)+map[bool]string{true: "*"}[r.Leader])
		}
		if strings.Join(got, " ") != want {
			return errors.Join(firstErr, fmt.Errorf("got %v", got))
		}
		return nil
	})
	return servers
}

func (s *server) awaitQuery(query string) {
	s.t.Helper()
	wait.For(s.t, query, func() error { return s.store.QueryRow(s.t.Context(), query).Scan(new(int)) })
}

func (s *server) awaitEvents(want string) {
	s.t.Helper()
	s.awaitQuery(`SELECT 1 FROM events HAVING COALESCE(string_agg(kind, ' ' ORDER BY kind), '') = '` + want + `'`)
}

func (s *server) exec(statement string) {
	s.t.Helper()
	err := s.store.Update(s.t.Context(), func(tx *store.Tx) error {
		_, err := tx.Exec(statement)
		return err
	})
	if err != nil {
		s.t.Fatal(err)
	}
}

func TestDrainingLeaderHandsOver(t *testing.T) {
	c := newServerGroup(t)
	a := c.start("a")
	a.awaitQuery(`SELECT 1 FROM servers WHERE latest_leader`)
	b := c.start("b")
	b.await("a=online* b=online")
	a.Drain()
	if errA, errB := a.Ready(), b.Ready(); !errors.Is(errA, api.Unavailable) || errB != nil {
		t.Errorf("Ready() = %v on the draining server and %v on the other, want unavailable and nil", errA, errB)
	}
	b.await("a=draining b=online*")
	b.awaitEvents("leader_changed")
	a.stop()
	b.await("a=stopped b=online*")
}

func TestRestartReplacesServerWithoutEvents(t *testing.T) {
	c := newServerGroup(t)
	first := c.start("a")
	first.awaitQuery(`SELECT 1 FROM servers WHERE latest_leader`)
	first.stop()
	second := c.start("a")
	second.await("a=online*")
	second.awaitEvents("")
}

func TestRestartAfterCrashIsListedOnce(t *testing.T) {
	c := newServerGroup(t)
	crashed := c.start("a")
	crashed.stop()
	crashed.exec(`UPDATE servers SET state = 'online', session_pid = 0`)
	restarted := c.start("a")
	page, err := restarted.List(t.Context(), api.ListServersRequest{})
	if err != nil || len(page.Items) != 1 || page.Items[0].ID != restarted.store.Bus().ServerID() {
		t.Errorf("List() = %+v, %v; want only the restarted server", page.Items, err)
	}
	if testenv.IsFull() {
		restarted.awaitQuery(`SELECT 1 FROM events WHERE kind = 'server_offline' AND message LIKE '%has since restarted'`)
	}
}

func TestWarnsAboutVersionClockAndSettingMismatches(t *testing.T) {
	c := newServerGroup(t)
	a := c.startWith(membership.Config{
		Name: "a", Version: "1.0.0", Settings: map[string]string{"agent-url": "x", "same": "1"},
	}, c.url, time.Now)
	c.startWith(membership.Config{
		Name: "b", Version: "1.1.0", Settings: map[string]string{"agent-url": "y", "same": "1", "new": "1"},
	}, c.url, func() time.Time { return time.Now().Add(-time.Hour - 30*time.Second) })
	servers := a.await("a=online* b=online")
	want := []string{"version is 1.1.0, but 1.0.0 on a", "clock is 1h0m", `--agent-url is "y", but "x" on a`}
	if len(servers[0].Warnings) > 0 || !slices.EqualFunc(servers[1].Warnings, want, strings.HasPrefix) {
		t.Errorf("warnings = %q and %q, want none and %q", servers[0].Warnings, servers[1].Warnings, want)
	}
}

func TestCrashedServerWithNewerSchemaDoesNotBlockElection(t *testing.T) {
	c := newServerGroup(t)
	crashed := c.start("crashed")
	crashed.stop()
	crashed.awaitQuery(`SELECT 1 WHERE NOT EXISTS (` + store.LeaderPIDSQL + `)`)
	crashed.exec(`UPDATE servers SET schema_version = schema_version + 1, state = 'online', session_pid = 0`)
	if !c.start("a").IsLeader() {
		t.Error("the only running server is not the leader")
	}
}

func TestLeaderYieldsToNewerSchema(t *testing.T) {
	testenv.SkipUnlessFull(t)
	c := newServerGroup(t)
	a := c.start("a")
	b := c.start("b")
	b.exec(`UPDATE servers SET schema_version = schema_version + 1 WHERE name = 'b'`)
	b.await("a=online b=online*")
	b.stop()
	a.await("a=online* b=stopped")
}

// This also covers a frozen leader, which the database cannot distinguish from a
// partitioned one.
func TestPartitionedLeaderIsReplaced(t *testing.T) {
	testenv.SkipUnlessFull(t)
	c := newServerGroup(t)
	proxy := storetest.NewProxy(t, c.url)
	a := c.startWith(membership.Config{Name: "a"}, proxy.URL, time.Now)
	a.awaitQuery(`SELECT 1 FROM servers WHERE latest_leader`)
	b := c.start("b")

	const lock = `UPDATE migrations SET name = name`
	var heal func()
	var partitionedAt time.Time
	err := a.store.Update(t.Context(), func(tx *store.Tx) error {
		_, err := tx.Exec(lock)
		heal, partitionedAt = proxy.Partition(), time.Now()
		return err
	})
	if !errors.Is(err, api.Unavailable) {
		t.Errorf("Update() during the partition = %v, want unavailable", err)
	}
	b.awaitQuery(`SELECT 1 FROM servers WHERE latest_leader AND name = 'b'`)
	if elapsed := time.Since(partitionedAt); elapsed > 10*time.Second || a.Ready() == nil || a.IsLeader() {
		t.Errorf("took over after %v; old leader: Ready() = %v, IsLeader() = %v", elapsed, a.Ready(), a.IsLeader())
	}
	b.exec(lock) // the abandoned transaction must not block it forever
	b.await("a=offline b=online*")
	b.awaitEvents("leader_changed server_offline")
	heal()
	a.await("a=online b=online*")
}
