package compat

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
)

func TestMixedVersions(t *testing.T) {
	old, current := releases(t)
	for _, tc := range []struct {
		name          string
		server, agent release
	}{
		{"baseline agent", current, old},
		{"baseline server", old, current},
	} {
		t.Run(tc.name, func(t *testing.T) {
			f := newFixture(t, tc.server, tc.agent, testbed.DatabaseConfig{})
			f.deployShop()
			f.checkShop()

			startedAt := func() string {
				return f.Engine.Docker("inspect", "--format", "{{.State.StartedAt}}", f.Container("shop", "web"))
			}
			before := startedAt()
			f.Beckon("app", "restart", "shop")
			if startedAt() == before {
				t.Error("the app did not restart")
			}
			f.checkShop()

			f.Beckon("app", "remove", "shop")
			if ids := f.Containers("shop", "web"); len(ids) != 0 {
				t.Errorf("containers after the removal = %v, want none", ids)
			}
			for line := range strings.Lines(f.Server.Logs()) {
				if strings.Contains(line, "level=ERROR") {
					t.Errorf("unexpected log entry: %s", line)
				}
			}
		})
	}
}

func TestServerUpgrade(t *testing.T) {
	old, current := releases(t)
	for _, backend := range []string{"sqlite", "postgres"} {
		t.Run(backend, func(t *testing.T) {
			var cfg testbed.DatabaseConfig
			if backend == "postgres" {
				cfg.ServerEnv = []string{"BECKON_DATABASE=" + suite.NewPostgresDatabase(t)}
			}
			f := newFixture(t, old, old, cfg)
			f.deployWorkloads(old)
			f.Write("passphrase", "correct horse battery staple")
			backupArgs := []string{"old.backup", "--data", f.Server.DataDir, "--passphrase-file", "passphrase"}
			f.Beckon(append([]string{"backup"}, backupArgs...)...)

			start := func() {
				f.Server.Start("")
				f.Beckon("check", "--data", f.Server.DataDir)
				f.waitForAgent(old)
			}
			restore := func(r release) {
				f.installServer(r)
				f.Beckon(append([]string{"restore", "--replace"}, backupArgs...)...)
				start()
				f.Beckon("fleet", "resume")
			}

			f.installServer(current)
			start()
			f.checkWorkloads("upgrading the server")

			restore(current)
			f.checkWorkloads("restoring the baseline's backup")

			restore(old)
			f.checkWorkloads("downgrading the server")
		})
	}
}

func TestAgentUpgrade(t *testing.T) {
	old, current := releases(t)
	f := newFixture(t, current, old, testbed.DatabaseConfig{Intercept: true})
	f.deployWorkloads(old)

	f.restartAgent(current)
	f.checkWorkloads("upgrading the agent")

	// Make the current agent write each kind of state before the baseline reads it.
	f.replaceEcho("2")
	f.replaceEcho("1")
	f.Beckon("db", "update", "orders", "--memory", "256m")
	f.Beckon("db", "rotate-password", "orders")
	f.Beckon("app", "restart", "shop")
	f.WaitForStatus("client", api.AppRunning, 1)
	f.initialSnapshot = f.workloadSnapshot()

	f.restartAgent(old)
	f.checkWorkloads("downgrading the agent")
	f.replaceEcho("2")
}

func TestRemoteAgentUpgrade(t *testing.T) {
	old, current := releases(t)
	f := newFixture(t, current, old, testbed.DatabaseConfig{Intercept: true})
	f.Beckon("release", "add", filepath.Join(current.dir, "beckon-agent"), "--version", current.version)

	f.deployWorkloads(old)
	f.Beckon("node", "upgrade", "--to", current.version)
	f.waitForAgent(current)
	f.checkWorkloads("a remote upgrade")

	f.Beckon("release", "add", filepath.Join(old.dir, "beckon-agent"), "--version", old.version)
	f.Beckon("node", "upgrade", "--to", old.version)
	f.waitForAgent(old)
	f.checkWorkloads("a remote downgrade")
}
