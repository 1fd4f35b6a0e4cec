package event_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// record stores a copy of template for each kind.
func record(t *testing.T, f *servertest.Fleet, template api.Event, kinds ...string) {
	t.Helper()
	for _, template.Kind = range kinds {
		if err := f.Store.Update(t.Context(), func(tx *store.Tx) error { return event.Record(tx, template) }); err != nil {
			t.Fatal(err)
		}
	}
}

func kinds(list []api.Event) (kinds []string) {
	for _, e := range list {
		kinds = append(kinds, e.Kind)
	}
	return kinds
}

func TestEventsAreListedInOrder(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		start := f.Clock.Now()
		record(t, f, api.Event{NodeID: "node_1", Subject: "cmd_1"}, "a", "b")
		f.Clock.Advance(time.Minute)
		record(t, f, api.Event{AppID: "app_1", Message: "hello"}, "c", "d", "e")
		all, err := f.Events.List(t.Context(), api.ListEventsRequest{})
		if err != nil || len(all.Items) != 5 {
			t.Fatalf("List() = %+v, %v; want 5 events", all, err)
		}
		e := all.Items[2]
		if !e.At.Equal(start.Add(time.Minute)) || e.AppID != "app_1" ||
			e.Message != "hello" || !strings.HasPrefix(e.ID, "evt_") {
			t.Errorf("third event = %+v, want the recorded time, app and message", e)
		}
		third := all.Items[2].ID
		for _, c := range []struct {
			req  api.ListEventsRequest
			want []string
			more bool
		}{
			{req: api.ListEventsRequest{}, want: []string{"a", "b", "c", "d", "e"}},
			{req: api.ListEventsRequest{PageRequest: api.PageRequest{Limit: 2}}, want: []string{"a", "b"}, more: true},
			{req: api.ListEventsRequest{PageRequest: api.PageRequest{Limit: 2, After: third}}, want: []string{"d", "e"}},
			{
				req:  api.ListEventsRequest{NewestFirst: true, PageRequest: api.PageRequest{Limit: 3}},
				want: []string{"e", "d", "c"},
				more: true,
			},
			{
				req:  api.ListEventsRequest{NewestFirst: true, PageRequest: api.PageRequest{After: third}},
				want: []string{"b", "a"},
			},
			{req: api.ListEventsRequest{Node: "node_1"}, want: []string{"a", "b"}},
			{req: api.ListEventsRequest{App: "app_1"}, want: []string{"c", "d", "e"}},
			{req: api.ListEventsRequest{Subject: "cmd_1"}, want: []string{"a", "b"}},
			{req: api.ListEventsRequest{Node: "node_1", App: "app_1"}},
			{req: api.ListEventsRequest{Since: start.Add(time.Minute)}, want: []string{"c", "d", "e"}},
			{req: api.ListEventsRequest{Since: start.Add(time.Hour)}},
		} {
			page, err := f.Events.List(t.Context(), c.req)
			if err != nil || !slices.Equal(kinds(page.Items), c.want) || (page.Next != "") != c.more || page.Items == nil {
				t.Errorf("List(%+v) = %v, next %q, %v; want %v", c.req, kinds(page.Items), page.Next, err, c.want)
			}
		}
	})
}

func TestListEventsOfRevokedNode(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		old := f.Join(t, "web")
		if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: "web"}); err != nil {
			t.Fatal(err)
		}
		page, err := f.Events.List(t.Context(), api.ListEventsRequest{Node: "web"})
		want := []string{"join_token_created", "node_joined", "node_revoked"}
		if err != nil || !slices.Equal(kinds(page.Items), want) {
			t.Errorf("List() by name = %v, %v; want %v", kinds(page.Items), err, want)
		}
		f.Join(t, "web")
		page, err = f.Events.List(t.Context(), api.ListEventsRequest{Node: old.ID})
		if err != nil || len(page.Items) != 3 {
			t.Errorf("List() by ID = %v, %v; want 3 events", kinds(page.Items), err)
		}
	})
}

func TestEventRollsBackWithTransaction(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		errRollback := errors.New("rolled back")
		err := f.Store.Update(t.Context(), func(tx *store.Tx) error {
			return errors.Join(event.Record(tx, api.Event{Kind: "never"}), errRollback)
		})
		if n := f.Count(t, `FROM events`); n != 0 || !errors.Is(err, errRollback) {
			t.Errorf("got %d events and error %v, want none and the rollback error", n, err)
		}
	})
}

// openStream requests an event stream and returns a scanner over its lines.
func openStream(t *testing.T, url string, header http.Header) *bufio.Scanner {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	r, err := http.NewRequestWithContext(ctx, "GET", url, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header = header
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { resp.Body.Close() })
	if resp.StatusCode != http.StatusOK {
		t.Fatalf("status = %d, want 200", resp.StatusCode)
	}
	return bufio.NewScanner(resp.Body)
}

// serveEvents starts a server that calls handler with req, and returns its URL.
func serveEvents(
	t *testing.T, f *servertest.Fleet,
	handler func(http.ResponseWriter, *http.Request, api.ListEventsRequest) error, req *api.ListEventsRequest,
) string {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := handler(w, r, *req); err != nil {
			http.Error(w, err.Error(), api.AsError(err).Code.Status())
		}
	}))
	t.Cleanup(srv.Close)
	return srv.URL
}

func TestNDJSONWritesOneEventPerLine(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		for range 130 { // more than a page
			record(t, f, api.Event{}, "x")
		}
		var req api.ListEventsRequest
		lines := openStream(t, serveEvents(t, f, f.Events.NDJSON, &req), nil)
		n, last := 0, ""
		for lines.Scan() {
			var e api.Event
			if lines.Text() == "" {
				continue
			}
			if err := json.Unmarshal(lines.Bytes(), &e); err != nil || e.ID <= last {
				t.Errorf("line %q: want an event with an ID after %s (error: %v)", lines.Text(), last, err)
			}
			n, last = n+1, e.ID
		}
		if n != 130 || lines.Err() != nil {
			t.Errorf("got %d lines, %v; want 130", n, lines.Err())
		}
	})
}

func TestSSEResumesFromLastEventID(t *testing.T) {
	testenv.SkipIfShort(t)
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		record(t, f, api.Event{}, "old", "known", "missed")
		all, err := f.Events.List(t.Context(), api.ListEventsRequest{})
		if err != nil {
			t.Fatal(err)
		}
		stopping := make(chan struct{})
		events := event.New(f.Store, stopping, slog.New(slog.DiscardHandler))
		var req api.ListEventsRequest
		url := serveEvents(t, f, events.SSE, &req)
		lines := openStream(t, url, http.Header{"Last-Event-ID": {all.Items[1].ID}})
		next := func() (kind string) {
			for lines.Scan() {
				if name, ok := strings.CutPrefix(lines.Text(), "event: "); ok {
					return name
				}
			}
			return ""
		}
		if got := next(); got != "missed" {
			t.Errorf("next event = %q, want missed", got)
		}
		record(t, f, api.Event{}, "new")
		if got := next(); got != "new" {
			t.Errorf("next event = %q, want new", got)
		}
		close(stopping)
		if got := next(); got != "" || lines.Err() != nil {
			t.Errorf("next event after shutdown = %q, %v; want end of stream", got, lines.Err())
		}
	})
}

// The per-node limits on the number of events also count events that were recorded
// earlier in the same transaction and have not been inserted yet.
func TestLimitsApplyWithinOneTransaction(t *testing.T) {
	testenv.SkipUnlessFull(t)
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		err := f.Store.Update(t.Context(), func(tx *store.Tx) (err error) {
			for range 1010 {
				err = errors.Join(err,
					event.RecordFromAgent(tx, api.Event{Kind: "orphan_found", NodeID: "node_1"}),
					event.RecordStateChange(tx, api.Event{Kind: "deployment_degraded", NodeID: "node_2"}))
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		for node, want := range map[string]int{"node_1": 500, "node_2": 1000} {
			if n := f.Count(t, `FROM events WHERE node_id = $1`, node); n != want {
				t.Errorf("%s has %d events, want %d", node, n, want)
			}
		}
	})
}

func TestEveryAgentEventCountsTowardQuota(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		for _, kind := range append(api.EventKinds(), "agent_custom") {
			var recordErr error
			var quota int
			err := f.Store.Update(t.Context(), func(tx *store.Tx) error {
				recordErr = event.RecordFromAgent(tx, api.Event{Kind: kind, NodeID: kind})
				return nil
			})
			if err == nil {
				err = f.Store.View(t.Context(), func(tx *store.Tx) (err error) {
					quota, err = event.AgentQuota(tx, kind)
					return err
				})
			}
			if err != nil {
				t.Fatal(err)
			}
			if recordErr == nil && quota != 499 {
				t.Errorf("AgentQuota() after a %s event = %d, want 499", kind, quota)
			}
		}
	})
}
