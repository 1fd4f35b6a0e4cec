package sim

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
	"github.com/beckon-fleet/beckon/server"
)

// After a restore, the agent must not reject the server's config, secrets and
// grants as stale. The server must also be able to encrypt secrets to a key
// that the agent generated after the backup.
func TestAgentResyncsAfterServerRestore(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{})
		cfg.Level = new(slog.LevelVar)
		running := sim.StartAgent(cfg)
		sim.SetSecret("db", "backup-value", "web-1")
		grantAccess(sim, "alice", 30*24*time.Hour)
		simfleet.Must(sim, api.PutApp, api.PutAppRequest{App: "web", AppDefinition: api.AppDefinition{
			SingleService: api.SingleService{Image: "web:1", Secrets: []string{"db"}},
			Placement:     api.Placement{Node: "web-1"},
		}})
		deploy := api.DeployAppRequest{WriteOptions: api.WriteOptions{Wait: 30}, App: "web"}
		backup := sim.Backup()
		sim.SetSettings("web-1", api.Settings{LogLevel: api.LogDebug})
		sim.SetSecret("db", "lost-value", "web-1")
		grantAccess(sim, "bob", 30*24*time.Hour)
		simfleet.Must(sim, api.DeployApp, deploy)
		running.Stop()
		sim.StopServer()
		time.Sleep(13 * time.Hour)
		sim.StartServer()
		sim.StartAgent(cfg)
		time.Sleep(15 * time.Second) // the agent renews its certificate, which replaces its key
		expectSecretsOnDisk(t, "before the restore", cfg, []string{"lost-value"}, nil)
		sim.Restore(backup)
		time.Sleep(time.Minute)
		expectSecretsOnDisk(t, "after the restore", cfg, []string{"backup-value"}, []string{"lost-value"})
		expectUsers := func(want ...string) {
			t.Helper()
			if got := authorizedUsers(t, cfg, "alice", "bob", "carol"); !slices.Equal(got, want) {
				t.Errorf("authorized users = %v, want %v", got, want)
			}
		}
		expectUsers("alice")
		if level := cfg.Level.Level(); level != slog.LevelInfo {
			t.Errorf("log level after the restore = %v, want INFO", level)
		}
		sim.ExpectConfigApplied("web-1")
		sim.SetSettings("web-1", api.Settings{LogLevel: api.LogWarn})
		sim.SetSecret("db", "new-value", "web-1")
		grantAccess(sim, "carol", time.Hour)
		d := simfleet.Must(sim, api.DeployApp, deploy).Items[0]
		c := simfleet.Must(sim, api.GetCommand, api.CommandRequest{ID: d.CommandID})
		if c.State != api.Failed || !strings.Contains(c.Result.Error, "Docker") {
			t.Errorf("deploy is %s (%s): %+v, want it to fail only because Docker is missing",
				c.State, c.Reason, c.Result)
		}
		if level := cfg.Level.Level(); level != slog.LevelWarn {
			t.Errorf("log level = %v, want WARN", level)
		}
		time.Sleep(2 * time.Second)
		expectSecretsOnDisk(t, "updated after the restore", cfg, []string{"new-value"}, []string{"backup-value"})
		expectUsers("alice", "carol")
		for _, kind := range sim.Events("") {
			if strings.Contains(kind, "refused") || strings.Contains(kind, "verified") ||
				strings.Contains(kind, "conflict") {
				t.Errorf("unexpected event %s", kind)
			}
		}
	})
}

// A restore keeps keys rotated after the backup, because nodes no longer trust
// the old ones.
func TestRestoreKeepsNewerKeys(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{})
		sim.StartAgent(cfg)
		time.Sleep(time.Minute)
		backup, before := sim.Backup(), sim.Server.Pin()
		simfleet.Must(sim, api.StageCA, api.StageCARequest{})
		time.Sleep(time.Minute)
		simfleet.Must(sim, api.FinishCA, api.FinishCARequest{})
		time.Sleep(time.Minute)
		after := sim.Server.Pin()
		sim.StopServer()

		// The newer keys are retained even if an audit export omits the rotation.
		export, err := os.Create(filepath.Join(t.TempDir(), "audit.ndjson"))
		if err != nil {
			t.Fatal(err)
		}
		defer export.Close()
		copied := server.Config{DataDir: durabletest.Copy(t, sim.DataDir), Clock: sim.Now, Log: sim.Log}
		withExport := server.RestoreOptions{Replace: true, AuditFile: export}
		res, err := server.Restore(t.Context(), copied, bytes.NewReader(backup), withExport)
		if res.Keys != "retained" || err != nil {
			t.Errorf("Restore() with an audit export: Keys = %q, want retained (error: %v)", res.Keys, err)
		}

		corruptDir := durabletest.Copy(t, sim.DataDir)
		durabletest.Corruptions["truncated"](t, filepath.Join(corruptDir, "secret.key"))
		for dir, want := range map[string]string{sim.DataDir: "retained", corruptDir: "lost"} {
			target := server.Config{DataDir: dir, Clock: sim.Now, Log: sim.Log}
			opts := server.RestoreOptions{Replace: true}
			res, err := server.Restore(t.Context(), target, bytes.NewReader(backup), opts)
			if string(res.Keys) != want || err != nil {
				t.Errorf("Restore().Keys = %s, want %s (error: %v)", res.Keys, want, err)
			}
			if wantLen := map[string]int{"retained": 0, "lost": 2}[want]; len(res.AccessChanges) != wantLen {
				t.Errorf("keys %s: changes to reapply = %+v, want %d", want, res.AccessChanges, wantLen)
			}
		}
		sim.StartServer()
		if got := sim.Server.Pin(); got != after || got == before {
			t.Errorf("CA pin = %s, want the rotated pin %s (backup had %s)", got, after, before)
		}
		time.Sleep(time.Minute)
		stop := api.SendCommandRequest{
			WriteOptions: api.WriteOptions{Wait: 10},
			Node:         "web-1",
			Kind:         "stop",
			Payload:      []byte(`{"app_id": "app_1", "app": "web"}`),
		}
		if c := simfleet.Must(sim, api.SendCommand, stop); c.State != api.Succeeded {
			t.Errorf("command state = %s, want succeeded", c.State)
		}
		findings, err := server.Check(t.Context(), server.Config{DataDir: sim.DataDir, Clock: sim.Now, Log: sim.Log})
		for _, f := range findings {
			if f.Status != server.CheckOK {
				t.Errorf("integrity check failed: %+v", f)
			}
		}
		if err != nil || len(findings) < 5 {
			t.Errorf("Check() = %+v, %v, want at least 5 findings", findings, err)
		}
	})
}
