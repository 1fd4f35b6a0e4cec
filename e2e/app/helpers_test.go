package app

import (
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
)

// newProject marks the test as parallel, starts a testbed (a server, an agent and a
// Docker daemon) and writes its Compose file.
// The file can use the variables BUSYBOX (an image), IDLE (a shell command that
// waits for SIGTERM) and SERVE (like IDLE, but also serves /tmp on port 80).
func newProject(t *testing.T, compose string) *testbed.Testbed {
	t.Helper()
	t.Parallel()
	b := testbed.New(t, suite.BinDir(t), engine.Docker)
	b.Write("compose.yaml", compose)
	b.Write(".env", "BUSYBOX="+testbed.BusyBox+`
IDLE='trap exit TERM; sleep 86400 & wait'
SERVE='trap exit TERM; httpd -f -h /tmp & wait'
`)
	return b
}

// latestDeployment returns the most recent deployment of an app.
func latestDeployment(b *testbed.Testbed, app string) api.Deployment {
	return testfleet.Must(b.Server, api.ListDeployments, api.ListDeploymentsRequest{App: app}).Items[0]
}

func expectEqual[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s = %v, want %v", what, got, want)
	}
}

func expectOmits(t *testing.T, text string, values ...string) {
	t.Helper()
	for _, value := range values {
		if strings.Contains(text, value) {
			t.Errorf("output unexpectedly contains %q:\n%s", value, text)
		}
	}
}
