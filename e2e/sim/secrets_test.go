package sim

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
)

// expectSecretsOnDisk searches the agent's state directory for secret values.
func expectSecretsOnDisk(t *testing.T, label string, cfg agent.Config, present, absent []string) {
	t.Helper()
	var all strings.Builder
	files, err := filepath.Glob(filepath.Join(cfg.StateDir, "*"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range files {
		data, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		all.Write(data)
	}
	for _, secret := range present {
		if !strings.Contains(all.String(), secret) {
			t.Errorf("%s: value %s is missing from the state directory", label, secret)
		}
	}
	for _, secret := range absent {
		if strings.Contains(all.String(), secret) {
			t.Errorf("%s: value %s is still in the state directory", label, secret)
		}
	}
}

// A node applies secret changes within a second, retains its secrets while the
// server is down, and erases them when it is revoked or leaves.
func TestSecretChangesReachNodes(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{})
		other, _ := sim.Join("web-2", agent.Config{})
		running := sim.StartAgent(cfg)
		sim.StartAgent(other)
		time.Sleep(time.Minute)
		set := func(name, value string, nodes ...string) func() {
			return func() { sim.SetSecret(name, value, nodes...) }
		}
		deleteMail := func() { simfleet.Must(sim, api.DeleteSecret, api.DeleteSecretRequest{Secret: "mail"}) }
		for _, step := range []struct {
			label           string
			do              func()
			present, absent []string
		}{
			{"first set created", set("db", "first", "web-1"), []string{"first"}, nil},
			{"second set created", set("mail", "second", "web-1", "web-2"), []string{"first", "second"}, nil},
			{"rotated", set("db", "third", "web-1"), []string{"second", "third"}, []string{"first"}},
			{"unassigned", set("db", "fourth", "web-2"), []string{"second"}, []string{"third", "fourth"}},
			{"deleted", deleteMail, nil, []string{"second"}},
			{"reassigned", set("db", "fifth", "web-1", "web-2"), []string{"fifth"}, []string{"fourth"}},
		} {
			time.Sleep(2 * time.Second) // the agent rate-limits its requests for secrets
			step.do()
			time.Sleep(time.Second)
			expectSecretsOnDisk(t, step.label, cfg, step.present, step.absent)
		}

		sim.StopServer()
		time.Sleep(time.Hour)
		running.Stop()
		sim.StartAgent(cfg)
		expectSecretsOnDisk(t, "without a server", cfg, []string{"fifth"}, nil)
		sim.StartServer()
		time.Sleep(time.Minute)
		simfleet.Must(sim, api.RevokeNode, api.RevokeNodeRequest{Node: "web-1"})
		time.Sleep(time.Minute)
		expectSecretsOnDisk(t, "revoked", cfg, nil, []string{"fifth"})
		expectSecretsOnDisk(t, "another node", other, []string{"fifth"}, nil)
		if _, err := agent.Leave(t.Context(), other, false); err != nil { // while the agent is running
			t.Fatal(err)
		}
		expectSecretsOnDisk(t, "after leaving", other, nil, []string{"fifth"})
		time.Sleep(time.Minute)
		expectSecretsOnDisk(t, "a minute later", other, nil, []string{"fifth"})
	})
}

// An attacker on the network path cannot restore an old secret value.
func TestReplayedSecretsAreRejected(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{})
		tamperer := &envelopeTamperer{path: api.GetSecrets.Path}
		cfg.WrapTransport = func(next http.RoundTripper) http.RoundTripper {
			return tamperer.wrap(sim.Contract.Wrap(next))
		}
		sim.SetSecret("db", "withdrawn", "web-1")
		running := sim.StartAgent(cfg)
		time.Sleep(time.Minute)
		old := tamperer.last()
		expectSecretsOnDisk(t, "initially", cfg, []string{"withdrawn"}, nil)
		sim.SetSecret("db", "newer", "web-1")
		time.Sleep(time.Minute)
		for label, forge := range map[string]func(api.Envelope) api.Envelope{
			"replayed": func(api.Envelope) api.Envelope { return old },
			"replayed with current seq": func(e api.Envelope) api.Envelope {
				forged := old
				forged.Seq = e.Seq
				return forged
			},
		} {
			tamperer.setForge(forge)
			running.Stop()
			time.Sleep(time.Minute)
			running = sim.StartAgent(cfg) // fetches the secrets at startup
			time.Sleep(time.Minute)
			expectSecretsOnDisk(t, label, cfg, []string{"newer"}, []string{"withdrawn"})
		}
		if reported := sim.CountEvents("agent_secrets_refused"); reported != 2 {
			t.Errorf("got %d rejection events, want 2", reported)
		}
	})
}

// The agent erases a deleted secret even if it cannot write a new secrets file.
// It restores the remaining secrets once space is available.
func TestDeletedSecretIsErasedOnFullDisk(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	disk := durabletest.SmallDisk(t, 2<<20)
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{StateDir: filepath.Join(disk, "agent")})
		sim.SetSecret("db", "withdrawn", "web-1")
		sim.SetSecret("mail", "stays", "web-1")
		sim.StartAgent(cfg)
		time.Sleep(time.Minute)
		expectSecretsOnDisk(t, "initially", cfg, []string{"withdrawn", "stays"}, nil)
		filler := durabletest.Fill(t, disk)
		simfleet.Must(sim, api.DeleteSecret, api.DeleteSecretRequest{Secret: "db"})
		time.Sleep(time.Minute)
		expectSecretsOnDisk(t, "on a full disk", cfg, nil, []string{"withdrawn"})
		if err := os.Remove(filler); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Minute)
		expectSecretsOnDisk(t, "after freeing space", cfg, []string{"stays"}, []string{"withdrawn"})
	})
}

// A bad response neither adds nor removes secrets.
func TestBadSecretsResponses(t *testing.T) {
	testBadResponses(t, api.GetSecrets, agent.Config{}, func(fx *faultFixture) faultHooks {
		n := 0
		has := func(n int) bool {
			data, err := os.ReadFile(filepath.Join(fx.cfg.StateDir, "secrets.json"))
			return err == nil && strings.Contains(string(data), fmt.Sprintf("value-%d.", n))
		}
		return faultHooks{
			trigger: func() {
				n++
				fx.SetSecret("db", fmt.Sprintf("value-%d.", n), "web-1")
			},
			during: func(t *testing.T, bad faultnet.BadResponse) {
				if has(n) || n > 1 && !has(n-1) {
					t.Errorf("%s: stored secrets changed", bad.Name)
				}
			},
			recovered: func() error {
				if !has(n) {
					return errors.New("new value is not stored")
				}
				return nil
			},
		}
	})
}
