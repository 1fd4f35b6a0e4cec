package sim

import (
	"bytes"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/simcluster"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
	"github.com/beckon-fleet/beckon/server"
)

// Field case: after a restore agents took all that the server said for old, and
// nothing could be sealed to keys that they had made since. Here they take what the
// backup says, and what comes after it, and work goes on at once.
func TestAgentResyncsAfterServerRestore(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		cfg, _ := sc.Join("web-1", agent.Config{})
		cfg.Level = new(slog.LevelVar)
		p := sc.StartAgent(cfg)
		sc.SetSecret("db", "of the backup", "web-1")
		grantAccess(sc, "monday", 30*24*time.Hour)
		simcluster.Must(sc, api.PutApp, api.PutAppRequest{App: "web", AppSpec: api.AppSpec{Image: "web:1", Secrets: []string{"db"}}, Placement: api.Placement{Node: "web-1"}})
		deploy := api.ChangeAppRequest{WriteOptions: api.WriteOptions{Wait: 30}, App: "web"}
		backup := sc.Backup()
		sc.SetSettings("web-1", api.Settings{LogLevel: api.LogDebug})
		sc.SetSecret("db", "of the lost day", "web-1")
		grantAccess(sc, "tuesday", 30*24*time.Hour)
		simcluster.Must(sc, api.DeployApp, deploy)
		p.Stop()
		sc.StopServer()
		time.Sleep(13 * time.Hour)
		sc.StartServer()
		sc.StartAgent(cfg)
		time.Sleep(15 * time.Second) // now it has another key
		expectSecretsOnDisk(t, "before the restore", cfg, []string{"of the lost day"}, nil)
		sc.Restore(backup)
		time.Sleep(time.Minute)
		expectSecretsOnDisk(t, "after the restore", cfg, []string{"of the backup"}, []string{"of the lost day"})
		expectUsers := func(want ...string) {
			t.Helper()
			if got := authorizedUsers(t, cfg, "monday", "tuesday", "today"); !slices.Equal(got, want) {
				t.Errorf("it lets in %v, want %v", got, want)
			}
		}
		expectUsers("monday")
		if level := cfg.Level.Level(); level != slog.LevelInfo {
			t.Errorf("it does not work as the backup says: it logs from %v on", level)
		}
		sc.ExpectConfigApplied("web-1")
		sc.SetSettings("web-1", api.Settings{LogLevel: api.LogWarn})
		sc.SetSecret("db", "of today", "web-1")
		grantAccess(sc, "today", time.Hour)
		d := simcluster.Must(sc, api.DeployApp, deploy).Items[0]
		if c := simcluster.Must(sc, api.GetCommand, api.CommandRequest{ID: d.CommandID}); c.State != api.Failed || !strings.Contains(c.Result.Error, "Docker") {
			t.Errorf("a deploy with secrets is %s (%s): %+v", c.State, c.Reason, c.Result) // there is no engine, and that is all
		}
		if level := cfg.Level.Level(); level != slog.LevelWarn {
			t.Errorf("what came after the restore counts for nothing: it logs from %v on", level)
		}
		time.Sleep(2 * time.Second)
		expectSecretsOnDisk(t, "what came after the restore", cfg, []string{"of today"}, []string{"of the backup"})
		expectUsers("monday", "today")
		for _, kind := range sc.Events("") {
			if strings.Contains(kind, "refused") || strings.Contains(kind, "verified") || strings.Contains(kind, "conflict") {
				t.Errorf("an agent took something for false: %s", kind)
			}
		}
	})
}

// Keys that were changed after the backup stay: a server with the older ones would be
// a stranger to each node.
func TestRestoreKeepsNewerKeys(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		cfg, _ := sc.Join("web-1", agent.Config{})
		sc.StartAgent(cfg)
		time.Sleep(time.Minute)
		backup, before := sc.Backup(), sc.Server.Pin()
		simcluster.Must(sc, api.StageCA, api.StageCARequest{})
		time.Sleep(time.Minute)
		simcluster.Must(sc, api.FinishCA, api.FinishCARequest{})
		time.Sleep(time.Minute)
		after := sc.Server.Pin()
		sc.StopServer()
		damaged := durabletest.Copy(t, sc.DataDir)
		durabletest.Corruptions["half"](t, filepath.Join(damaged, "keys.json"))
		for dir, want := range map[string]string{sc.DataDir: "kept", damaged: "lost"} {
			res, err := server.Restore(t.Context(), server.Config{DataDir: dir, Clock: sc.Now, Log: sc.Log}, bytes.NewReader(backup), server.RestoreOptions{Replace: true})
			if string(res.Keys) != want || err != nil {
				t.Errorf("the newer keys are %s, want %s, %v", res.Keys, want, err)
			}
		}
		sc.StartServer()
		if got := sc.Server.Pin(); got != after || got == before {
			t.Errorf("the CA was %s, then %s, and is %s", before, after, got)
		}
		time.Sleep(time.Minute)
		stop := api.SendCommandRequest{WriteOptions: api.WriteOptions{Wait: 10}, Node: "web-1", Kind: "stop", Payload: []byte(`{"app_id": "app_1", "app": "web"}`)}
		if c := simcluster.Must(sc, api.SendCommand, stop); c.State != api.Succeeded {
			t.Errorf("a command is %s", c.State)
		}
		findings, err := server.Check(t.Context(), server.Config{DataDir: sc.DataDir, Clock: sc.Now, Log: sc.Log})
		for _, f := range findings {
			if f.Status != server.CheckOK {
				t.Errorf("%+v", f)
			}
		}
		if err != nil || len(findings) < 5 {
			t.Errorf("%+v, %v", findings, err)
		}
	})
}
