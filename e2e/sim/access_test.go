package sim

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/simcluster"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
)

const someKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJfSxAbPzjHcBD7sWqMhrlYlgLYcZzzXQMJ5oCkBQbmx"

// grantAccess lets somebody log in to every node as a user, for so long.
func grantAccess(w *simcluster.Cluster, user string, life time.Duration) {
	w.T.Helper()
	simcluster.Must(w, api.CreateGrant, api.CreateGrantRequest{
		User: user, Key: someKey, ExpiresInS: int(life.Seconds()), NodeSelector: api.NodeSelector{AllNodes: true},
	})
}

// letsIn is which of the users a node lets in.
func letsIn(t *testing.T, cfg agent.Config, users ...string) []string {
	t.Helper()
	return slices.DeleteFunc(users, func(user string) bool {
		lines, _ := agent.AuthorizedKeys(t.Context(), cfg, user, "")
		return len(lines) == 0
	})
}

// A node that hears nothing goes on with what it knows, and ends what is to end: each
// grant, and after a week all of them. A clock that is set back brings none of it back.
func TestAccessOffline(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
		cfg, _ := w.Join("web-1", agent.Config{Clock: w.Now})
		p := w.StartAgent(cfg)
		grantAccess(w, "hour", time.Hour)
		grantAccess(w, "month", 30*24*time.Hour)
		time.Sleep(time.Minute)
		is := func(when string, want ...string) {
			t.Helper()
			if got := letsIn(t, cfg, "hour", "month", "root"); !slices.Equal(got, want) {
				t.Errorf("%s it lets in %v, want %v", when, got, want)
			}
		}
		is("at first", "hour", "month")
		w.StopServer()
		time.Sleep(50 * time.Minute)
		is("after 50 minutes", "hour", "month")
		time.Sleep(10 * time.Minute)
		is("after an hour", "month")
		p.Stop()
		time.Sleep(api.AccessDocumentTTL - time.Hour - 2*time.Minute)
		is("after nearly a week without an agent", "month")
		time.Sleep(2 * time.Minute)
		is("after a week")
		p = w.StartAgent(cfg)
		time.Sleep(time.Minute)
		is("after a week, with an agent")

		w.StartServer()
		time.Sleep(5 * time.Minute)
		is("once the server is back", "month")
		w.ClockOffset.Add(-int64(10 * 24 * time.Hour))
		is("with a clock that was set back", "month")
		p.Stop()
	})
}

// Whoever sits between the two can bring nobody in whom operators have shut out.
func TestForgedAccess(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
		cfg, _ := w.Join("web-1", agent.Config{})
		between := &meddler{of: api.GetAccess.Path}
		cfg.WrapTransport = func(next http.RoundTripper) http.RoundTripper { return between.wrap(w.Contract.Wrap(next)) }
		p := w.StartAgent(cfg)
		grantAccess(w, "old", time.Hour)
		time.Sleep(time.Minute)
		earlier := between.last()
		simcluster.Must(w, api.RevokeGrant, api.RevokeGrantRequest{Grant: "old"})
		grantAccess(w, "new", time.Hour)
		time.Sleep(time.Minute)
		for what, answer := range map[string]func(api.Envelope) api.Envelope{
			"an older one": func(api.Envelope) api.Envelope { return earlier },
			"an older one with a new number": func(e api.Envelope) api.Envelope {
				again := earlier
				again.Seq = e.Seq
				return again
			},
			"one with another user": func(e api.Envelope) api.Envelope {
				e.Data = strings.ReplaceAll(e.Data, `"new"`, `"old"`)
				return e
			},
			"nothing": func(api.Envelope) api.Envelope { return api.Envelope{} },
		} {
			before := strings.Count(strings.Join(w.Events(""), " "), "agent_access_refused")
			between.does(answer)
			p.Stop()
			p = w.StartAgent(cfg) // which asks at its start
			time.Sleep(time.Minute)
			if got := letsIn(t, cfg, "old", "new"); !slices.Equal(got, []string{"new"}) {
				t.Errorf("%s: it lets in %v", what, got)
			}
			if told := strings.Count(strings.Join(w.Events(""), " "), "agent_access_refused") - before; told != 1 {
				t.Errorf("%s: operators were told %d times", what, told)
			}
		}
	})
}

// A server that was set back to yesterday's backup is believed; and a node that is out
// lets nobody in.
func TestAccessOfYesterdaysServer(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
		cfg, _ := w.Join("web-1", agent.Config{})
		gone, _ := w.Join("web-2", agent.Config{})
		grantAccess(w, "kept", 24*time.Hour)
		w.StopServer()
		yesterday := durabletest.Copy(t, w.DataDir)
		w.StartServer()
		w.StartAgent(cfg)
		w.StartAgent(gone)
		grantAccess(w, "lost", 24*time.Hour)
		time.Sleep(time.Minute)
		if got := letsIn(t, cfg, "kept", "lost"); len(got) != 2 {
			t.Errorf("it lets in %v", got)
		}
		if _, err := agent.Leave(t.Context(), gone, false); err != nil {
			t.Fatal(err)
		}
		if got := letsIn(t, gone, "kept", "lost"); len(got) > 0 {
			t.Errorf("once it has left, it lets in %v", got)
		}
		w.StopServer()
		w.DataDir = yesterday
		w.StartServer()
		time.Sleep(time.Minute)
		if got := letsIn(t, cfg, "kept", "lost"); !slices.Equal(got, []string{"kept"}) {
			t.Errorf("with yesterday's server it lets in %v", got)
		}
	})
}
