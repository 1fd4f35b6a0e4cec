package sim

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
)

const testSSHKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJfSxAbPzjHcBD7sWqMhrlYlgLYcZzzXQMJ5oCkBQbmx"

// grantAccess grants SSH access as user on every node.
func grantAccess(sim *simfleet.Fleet, user string, ttl time.Duration) {
	sim.T.Helper()
	simfleet.Must(sim, api.CreateGrant, api.CreateGrantRequest{
		User: user, Key: testSSHKey, ExpiresInS: int(ttl.Seconds()), NodeSelector: api.NodeSelector{AllNodes: true},
	})
}

// authorizedUsers returns the users for whom the node has an authorized key.
func authorizedUsers(t *testing.T, cfg agent.Config, users ...string) []string {
	t.Helper()
	return slices.DeleteFunc(users, func(user string) bool {
		lines, _ := agent.AuthorizedKeys(t.Context(), cfg, user, "")
		return len(lines) == 0
	})
}

// An offline node serves its cached SSH grants until they expire, and none once
// the access document (the signed list of grants) is a week old. Setting the
// clock back does not revive an expired grant.
func TestGrantsExpireWhileOffline(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{Clock: sim.Now})
		running := sim.StartAgent(cfg)
		grantAccess(sim, "hour", time.Hour)
		grantAccess(sim, "month", 30*24*time.Hour)
		time.Sleep(time.Minute)
		expectUsers := func(when string, want ...string) {
			t.Helper()
			if got := authorizedUsers(t, cfg, "hour", "month", "root"); !slices.Equal(got, want) {
				t.Errorf("%s: authorized users = %v, want %v", when, got, want)
			}
		}
		expectUsers("initially", "hour", "month")
		sim.StopServer()
		time.Sleep(50 * time.Minute)
		expectUsers("after 50 minutes", "hour", "month")
		time.Sleep(10 * time.Minute)
		expectUsers("after an hour", "month")
		running.Stop()
		time.Sleep(api.AccessDocumentTTL - time.Hour - 2*time.Minute)
		expectUsers("after nearly a week without an agent", "month")
		time.Sleep(2 * time.Minute)
		expectUsers("after a week")
		running = sim.StartAgent(cfg)
		time.Sleep(time.Minute)
		expectUsers("after a week, with an agent")

		sim.StartServer()
		time.Sleep(5 * time.Minute)
		expectUsers("once the server is back", "month")
		sim.ClockOffset.Add(-int64(10 * 24 * time.Hour))
		expectUsers("after setting the clock back", "month")
		running.Stop()
	})
}

// An attacker on the network path cannot restore a revoked grant.
func TestForgedAccessDocumentIsRejected(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{})
		tamperer := &envelopeTamperer{path: api.GetAccess.Path}
		cfg.WrapTransport = func(next http.RoundTripper) http.RoundTripper {
			return tamperer.wrap(sim.Contract.Wrap(next))
		}
		running := sim.StartAgent(cfg)
		grantAccess(sim, "old", time.Hour)
		time.Sleep(time.Minute)
		stale := tamperer.last()
		simfleet.Must(sim, api.RevokeGrant, api.RevokeGrantRequest{Grant: "old"})
		grantAccess(sim, "new", time.Hour)
		time.Sleep(time.Minute)
		for name, forge := range map[string]func(api.Envelope) api.Envelope{
			"replayed": func(api.Envelope) api.Envelope { return stale },
			"replayed with current seq": func(e api.Envelope) api.Envelope {
				forged := stale
				forged.Seq = e.Seq
				return forged
			},
			"modified user": func(e api.Envelope) api.Envelope {
				e.Data = strings.ReplaceAll(e.Data, `"new"`, `"old"`)
				return e
			},
			"empty": func(api.Envelope) api.Envelope { return api.Envelope{} },
		} {
			before := sim.CountEvents("agent_access_refused")
			tamperer.setForge(forge)
			running.Stop()
			running = sim.StartAgent(cfg) // fetches the document at startup
			time.Sleep(time.Minute)
			if got := authorizedUsers(t, cfg, "old", "new"); !slices.Equal(got, []string{"new"}) {
				t.Errorf("%s: authorized users = %v, want [new]", name, got)
			}
			if reported := sim.CountEvents("agent_access_refused") - before; reported != 1 {
				t.Errorf("%s: got %d rejection events, want 1", name, reported)
			}
		}
	})
}

// After the server is restored from a backup, a node accepts its older list of
// grants. A node that has left the fleet authorizes no one.
func TestAccessFollowsRestoreAndLeave(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{})
		departing, _ := sim.Join("web-2", agent.Config{})
		grantAccess(sim, "kept", 24*time.Hour)
		sim.StopServer()
		backup := durabletest.Copy(t, sim.DataDir)
		sim.StartServer()
		sim.StartAgent(cfg)
		sim.StartAgent(departing)
		grantAccess(sim, "lost", 24*time.Hour)
		time.Sleep(time.Minute)
		if got := authorizedUsers(t, cfg, "kept", "lost"); len(got) != 2 {
			t.Errorf("authorized users = %v, want [kept lost]", got)
		}
		if _, err := agent.Leave(t.Context(), departing, false); err != nil {
			t.Fatal(err)
		}
		if got := authorizedUsers(t, departing, "kept", "lost"); len(got) > 0 {
			t.Errorf("authorized users after leaving = %v, want none", got)
		}
		sim.StopServer()
		sim.DataDir = backup
		sim.StartServer()
		time.Sleep(time.Minute)
		if got := authorizedUsers(t, cfg, "kept", "lost"); !slices.Equal(got, []string{"kept"}) {
			t.Errorf("authorized users after the restore = %v, want [kept]", got)
		}
	})
}
