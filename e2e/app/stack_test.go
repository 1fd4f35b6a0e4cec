package app

import (
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

func TestStackKeepsItsData(t *testing.T) {
	t.Parallel()
	for _, kind := range []engine.Kind{engine.Docker, engine.Docker26, engine.Podman} {
		t.Run(string(kind), func(t *testing.T) {
			if kind != engine.Docker {
				testenv.SkipUnlessFull(t)
			}
			t.Parallel()
			s := stack{testbed.New(t, suite.BinDir(t), kind), t}
			s.InstallStack()
			s.Beckon("deploy", "-f", "compose.yaml", "--node", "node-1")
			s.Exec("shop", "redis", "redis-cli set order 42")
			s.expectServing("v1")

			s.checkUpdates()
			s.checkFailedDeploys()
			s.checkRecovery()
			if testenv.IsFull() { // TestDataIsDeletedOnlyOnRequest also covers removal
				s.checkRemoval()
			}
		})
	}
}

// stack is a testbed that runs the Compose project from
// [testbed.Testbed.InstallStack]: nginx, a web service, Redis and a migration.
type stack struct {
	*testbed.Testbed
	t *testing.T
}

func (s stack) checkUpdates() {
	s.expectRestarts(nil, func() { s.Beckon("deploy") })

	s.Edit("compose.yaml", "VERSION: v1", "VERSION: v2")
	s.expectRestarts(nil, func() { s.Beckon("deploy", "--dry-run") })
	s.expectRestarts([]string{"web"}, func() { s.Beckon("deploy") })
	s.expectServing("v2")

	s.expectRestarts([]string{"web"}, func() { s.Beckon("app", "rollback", "shop") })
	s.expectServing("v1")
	s.Edit("compose.yaml", "VERSION: v2", "VERSION: v1")
	if !testenv.IsFull() {
		return
	}

	s.Edit("nginx.conf", "access_log off;", "access_log off; server_tokens off;")
	s.expectRestarts([]string{"proxy"}, func() { s.Beckon("deploy") })

	s.Edit("compose.yaml", "restart: always", "restart: always\n    mem_limit: 128m")
	s.expectRestarts([]string{"redis"}, func() { s.Beckon("deploy") })
	s.expectServing("v1")

	s.Write("export/compose.yaml", s.Beckon("app", "export", "shop"))
	s.expectRestarts(nil, func() { s.Beckon("deploy", "-f", "export/compose.yaml") })
}

func (s stack) checkFailedDeploys() {
	// A missing image is detected before any service is stopped.
	s.Write("typo.yaml", "services: {proxy: {image: example.test/ngnix:1}, web: {environment: {VERSION: v3}}}")
	s.expectRestarts(nil, func() { s.BeckonFails("ngnix", "deploy", "-f", "compose.yaml", "-f", "typo.yaml") })

	// The proxy fails after web has been replaced, so both must be restored.
	s.Edit("compose.yaml", "VERSION: v1", "VERSION: v3")
	s.Edit("nginx.conf", "listen 80", "lisen 80")
	s.BeckonFails(`unknown directive "lisen"`, "deploy")
	s.expectServing("v1")
	s.Edit("compose.yaml", "VERSION: v3", "VERSION: v1")
	s.Edit("nginx.conf", "lisen 80", "listen 80")
}

func (s stack) checkRecovery() {
	const response = "v1 migrations=1 order=42"
	s.Server.Stop() // the agent must recover by itself

	s.Engine.Docker("rm", "--force", s.Container("shop", "redis"))
	s.WaitForResponse(8080, response)

	if testenv.IsFull() {
		s.Engine.Stop()
		s.Engine.Start()
		s.WaitForResponse(8080, response)
	}

	// Simulate a power failure.
	s.Node.Process.Kill()
	s.Engine.Kill()
	s.Node.StartNoWait()
	s.Engine.Start()
	s.WaitForResponse(8080, response)

	s.Server.Start("")
	s.expectRestarts(nil, func() {
		s.Node.Process.Kill()
		s.Node.Start("")
		s.Beckon("deploy")
	})
	s.expectServing("v1")
}

func (s stack) checkRemoval() {
	s.Beckon("app", "remove", "shop")
	if left := s.Engine.Docker("ps", "--all", "--quiet"); left != "" {
		s.t.Errorf("containers after removal: %s, want none", left)
	}
	s.Beckon("deploy")
	s.WaitForResponse(8080, "v1 migrations=2 order=42") // a new app runs its migration again

	s.Beckon("app", "remove", "shop", "--volumes")
	if left := s.Engine.Docker("volume", "ls", "--quiet"); left != "" {
		s.t.Errorf("volumes after removal with --volumes: %s, want none", left)
	}
	if left := s.Engine.Docker("network", "ls", "--quiet", "--filter", "label=beckon.app"); left != "" {
		s.t.Errorf("networks after removal: %s, want none", left)
	}
}

// expectServing checks that the stack serves a version, still has its data, and
// has run the migration exactly once.
func (s stack) expectServing(version string) {
	s.t.Helper()
	s.WaitForResponse(8080, version+" migrations=1 order=42")
	s.WaitForStatus("shop", api.AppRunning, 3)
}

// expectRestarts checks that action restarts or replaces exactly the services
// in want, which must be sorted.
func (s stack) expectRestarts(want []string, action func()) {
	s.t.Helper()
	before := s.startTimes()
	action()
	var got []string
	for service, started := range s.startTimes() {
		if before[service] != started {
			got = append(got, service)
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		s.t.Fatalf("restarted services = %v, want %v", got, want)
	}
}

// startTimes returns the start time of each service's container.
func (s stack) startTimes() map[string]string {
	s.t.Helper()
	args := []string{"inspect", "--format", `{{index .Config.Labels "beckon.service"}} {{.State.StartedAt}}`}
	ids := strings.Fields(s.Engine.Docker("ps", "--all", "--quiet"))
	times := map[string]string{}
	for line := range strings.SplitSeq(s.Engine.Docker(append(args, ids...)...), "\n") {
		service, started, _ := strings.Cut(line, " ")
		times[service] = started
	}
	if len(ids) != 4 || len(times) != 4 {
		s.t.Fatalf("want one container for each of 4 services, got:\n%s", s.Engine.Docker("ps", "--all"))
	}
	return times
}
