package notify_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/notify"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

// fixture is a fleet and the ntfy servers that it sends to. The host "hung" never
// responds, "down" fails, and all others accept messages.
type fixture struct {
	*servertest.Fleet
	t *testing.T

	mu       sync.Mutex
	attempts map[string][]string // message bodies by host
}

func forEachBackend(t *testing.T, fn func(*testing.T, *fixture)) {
	t.Helper()
	servertest.EachDBSynctest(t, func(t *testing.T, fleet *servertest.Fleet) {
		f := &fixture{Fleet: fleet, t: t, attempts: map[string][]string{}}
		f.Reconfigure(func(c *wiring.Config) { c.NotifyTransport = f })
		var wg sync.WaitGroup
		defer wg.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		for range 2 { // concurrent senders must not duplicate messages
			wg.Go(func() { f.Notifier.Run(ctx) })
		}
		fn(t, f)
	})
}

func (f *fixture) RoundTrip(r *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(r.Body)
	f.mu.Lock()
	f.attempts[r.Host] = append(f.attempts[r.Host], string(body))
	f.mu.Unlock()
	switch r.Host {
	case "hung":
		<-r.Context().Done()
		return nil, r.Context().Err()
	case "down":
		return nil, errors.New("down")
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader("{}"))}, err
}

func (f *fixture) putChannel(name, host string) {
	f.t.Helper()
	req := api.PutAlertChannelRequest{Name: name, URL: "ntfy://" + host + "/topic"}
	if _, err := f.Notifier.Put(f.t.Context(), req); err != nil {
		f.t.Fatal(err)
	}
}

// enqueue queues the messages "1" to n.
func (f *fixture) enqueue(n int) {
	f.t.Helper()
	err := f.Store.Update(f.t.Context(), func(tx *store.Tx) (err error) {
		for i := 1; i <= n && err == nil; i++ {
			err = f.Notifier.Enqueue(tx, notify.Message{Body: fmt.Sprint(i)})
		}
		return err
	})
	if err != nil {
		f.t.Fatal(err)
	}
}

// expectSentWithin advances the clock by the given number of seconds and checks the
// delivery attempts to host since the last check, including failed attempts.
func (f *fixture) expectSentWithin(seconds int, host string, want ...string) {
	f.t.Helper()
	for range seconds {
		synctest.Wait()
		f.Clock.Advance(time.Second)
		time.Sleep(time.Second)
	}
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	if got := f.attempts[host]; !slices.Equal(got, want) {
		f.t.Fatalf("messages to %s = %q, want %q", host, got, want)
	}
	delete(f.attempts, host)
}

func (f *fixture) expectFirstChannel(pending, dropped int, lastError string) {
	f.t.Helper()
	page, err := f.Notifier.List(f.t.Context(), api.ListAlertChannelsRequest{})
	if err != nil {
		f.t.Fatal(err)
	}
	if c := page.Items[0]; c.Pending != pending || c.Dropped != dropped || c.LastError != lastError ||
		(c.LastSuccessAt != nil) != (lastError == "") {
		f.t.Fatalf("channel = %+v, want %d pending, %d dropped and error %q", c, pending, dropped, lastError)
	}
}

func TestHungChannelDoesNotDelayOthers(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.putChannel("a", "hung")
		f.putChannel("b", "up")
		f.enqueue(3)
		f.expectSentWithin(2, "up", "1", "2", "3")
		f.expectSentWithin(28, "hung", "1", "1")
		f.expectFirstChannel(3, 0, "timed out")
		f.putChannel("a", "up") // the attempt in progress must not count against the new URL
		f.expectSentWithin(15, "up", "1", "2", "3")
		f.expectFirstChannel(0, 0, "")
		res, err := f.Notifier.Test(t.Context(), api.AlertChannelRequest{Name: "a"})
		if err != nil || !res.Delivered {
			t.Errorf("Test() = %+v, %v; want delivered", res, err)
		}
		f.expectSentWithin(0, "up", "The channel a can receive alerts from Beckon.")
	})
}

func TestFailingChannelBacksOffAndIsBounded(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.putChannel("a", "down")
		f.enqueue(202)
		f.expectSentWithin(100, "down", "3", "3", "3", "3") // at 0, 10, 30 and 70 seconds
		f.expectFirstChannel(200, 2, "the connection failed")
		f.Clock.Advance(24 * time.Hour)
		f.enqueue(1)
		f.expectSentWithin(2, "down", "4")
		f.expectFirstChannel(1, 202, "the connection failed")
		if _, err := f.Notifier.Delete(t.Context(), api.AlertChannelRequest{Name: "a"}); err != nil {
			t.Fatal(err)
		}
		f.expectSentWithin(600, "down")
		if n := f.Count(t, `FROM vault WHERE id = 'alert-channel/a'`); n != 0 {
			t.Error("the URL of a deleted channel is still stored")
		}
	})
}
