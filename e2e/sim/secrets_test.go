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
	"github.com/beckon-fleet/beckon/e2e/harness/simcluster"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
)

// onDisk wants the state folder of an agent to hold the secrets there are, and none
// that are not.
func onDisk(t *testing.T, what string, cfg agent.Config, there, not []string) {
	t.Helper()
	var all strings.Builder
	files, err := filepath.Glob(filepath.Join(cfg.StateDir, "*"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range files {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		all.Write(text)
	}
	for _, secret := range there {
		if !strings.Contains(all.String(), secret) {
			t.Errorf("%s: the node does not have %s", what, secret)
		}
	}
	for _, secret := range not {
		if strings.Contains(all.String(), secret) {
			t.Errorf("%s: %s is on the node's disk", what, secret)
		}
	}
}

// A secret set, rotated or withdrawn: the node has it so within a nudge, keeps it
// without a server, and has none once it is out.
func TestSecretsReachTheirNodes(t *testing.T) {
	simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
		cfg, _ := w.Join("web-1", agent.Config{})
		other, _ := w.Join("web-2", agent.Config{})
		p := w.StartAgent(cfg)
		w.StartAgent(other)
		time.Sleep(time.Minute)
		for _, step := range []struct {
			what       string
			do         func()
			there, not []string
		}{
			{"set", func() { w.SetSecret("db", "first", "web-1") }, []string{"first"}, nil},
			{"another one", func() { w.SetSecret("mail", "second", "web-1", "web-2") }, []string{"first", "second"}, nil},
			{"rotated", func() { w.SetSecret("db", "third", "web-1") }, []string{"second", "third"}, []string{"first"}},
			{"taken from the node", func() { w.SetSecret("db", "fourth", "web-2") }, []string{"second"}, []string{"third", "fourth"}},
			{"deleted", func() { simcluster.Must(w, api.DeleteSecret, api.DeleteSecretRequest{Secret: "mail"}) }, nil, []string{"second"}},
			{"given again", func() { w.SetSecret("db", "fifth", "web-1", "web-2") }, []string{"fifth"}, []string{"fourth"}},
		} {
			time.Sleep(2 * time.Second) // so often is a document fetched at most
			step.do()
			time.Sleep(time.Second)
			onDisk(t, step.what, cfg, step.there, step.not)
		}

		w.StopServer()
		time.Sleep(time.Hour)
		p.Stop()
		w.StartAgent(cfg)
		onDisk(t, "without a server", cfg, []string{"fifth"}, nil)
		w.StartServer()
		time.Sleep(time.Minute)
		simcluster.Must(w, api.RevokeNode, api.RevokeNodeRequest{Node: "web-1"})
		time.Sleep(time.Minute)
		onDisk(t, "revoked", cfg, nil, []string{"fifth"})
		onDisk(t, "another node", other, []string{"fifth"}, nil)
		if _, err := agent.Leave(t.Context(), other, false); err != nil { // beside the agent, which runs
			t.Fatal(err)
		}
		onDisk(t, "it has left", other, nil, []string{"fifth"})
		time.Sleep(time.Minute)
		onDisk(t, "a minute later", other, nil, []string{"fifth"})
	})
}

// Who sits between the two cannot bring back what was withdrawn.
func TestOldSecretsAreRefused(t *testing.T) {
	simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
		cfg, _ := w.Join("web-1", agent.Config{})
		between := &meddler{of: api.GetSecrets.Path}
		cfg.WrapTransport = func(next http.RoundTripper) http.RoundTripper { return between.wrap(w.Contract.Wrap(next)) }
		w.SetSecret("db", "withdrawn", "web-1")
		p := w.StartAgent(cfg)
		time.Sleep(time.Minute)
		old := between.last()
		onDisk(t, "at first", cfg, []string{"withdrawn"}, nil)
		w.SetSecret("db", "newer", "web-1")
		time.Sleep(time.Minute)
		for what, answer := range map[string]func(api.Envelope) api.Envelope{
			"an old one": func(api.Envelope) api.Envelope { return old },
			"an old one with a new number": func(e api.Envelope) api.Envelope {
				again := old
				again.Seq = e.Seq
				return again
			},
		} {
			between.does(answer)
			p.Stop()
			time.Sleep(time.Minute)
			p = w.StartAgent(cfg) // which asks at its start
			time.Sleep(time.Minute)
			onDisk(t, what, cfg, []string{"newer"}, []string{"withdrawn"})
		}
		if told := strings.Count(strings.Join(w.Events(""), " "), "agent_secrets_refused"); told != 2 {
			t.Errorf("operators were told %d times", told)
		}
	})
}

// On a full disk nothing can be put in the place of what was withdrawn. It goes all
// the same, and the rest comes back once there is room.
func TestSecretsOnAFullDisk(t *testing.T) {
	disk := durabletest.SmallDisk(t, 2<<20)
	simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
		cfg, _ := w.Join("web-1", agent.Config{StateDir: filepath.Join(disk, "agent")})
		w.SetSecret("db", "withdrawn", "web-1")
		w.SetSecret("mail", "stays", "web-1")
		w.StartAgent(cfg)
		time.Sleep(time.Minute)
		onDisk(t, "at first", cfg, []string{"withdrawn", "stays"}, nil)
		ballast := durabletest.Fill(t, disk)
		simcluster.Must(w, api.DeleteSecret, api.DeleteSecretRequest{Secret: "db"})
		time.Sleep(time.Minute)
		onDisk(t, "on a full disk", cfg, nil, []string{"withdrawn"})
		if err := os.Remove(ballast); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Minute)
		onDisk(t, "with room again", cfg, []string{"stays"}, []string{"withdrawn"})
	})
}

// No weather is a secret set, or takes one away.
func TestHostileSecrets(t *testing.T) {
	through(t, api.GetSecrets, agent.Config{}, func(s *stormy) weatherHooks {
		n := 0
		has := func(n int) bool {
			text, err := os.ReadFile(filepath.Join(s.cfg.StateDir, "secrets.json"))
			return err == nil && strings.Contains(string(text), fmt.Sprintf("value-%d.", n))
		}
		return weatherHooks{
			begin: func() {
				n++
				s.SetSecret("db", fmt.Sprintf("value-%d.", n), "web-1")
			},
			during: func(t *testing.T, bad faultnet.BadResponse) {
				if has(n) || n > 1 && !has(n-1) {
					t.Errorf("%s: it has not what it had", bad.Name)
				}
			},
			after: func() error {
				if !has(n) {
					return errors.New("it does not have the new values")
				}
				return nil
			},
		}
	})
}
