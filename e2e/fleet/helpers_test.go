package fleet

import (
	"fmt"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// project is a Compose file whose web service responds with its version and the
// name of its node. The version "broken" exits at startup. Every test node
// joins with the label machine=this.
const project = `
name: shop
x-beckon:
  placement: {labels: {machine: this}}
  rollout: {min_healthy: 0s}
services:
  web:
    image: ` + testbed.BusyBox + `
    command:
      - sh
      - -c
      - test $$VERSION != broken || exit 3; echo $$VERSION $$NODE >/tmp/index.html; trap exit TERM; httpd -f -h /tmp & wait
    environment: {VERSION: $VERSION}
    ports: ["${PORT:-8080}:80"]
    volumes: ["data:/data"]
    x-beckon: {node_env: {NODE: name}}
volumes: {data: {}}
`

// newFleet starts a server and its first node for a parallel test.
func newFleet(t *testing.T) *testbed.Testbed {
	t.Helper()
	t.Parallel()
	b := testbed.New(t, suite.BinDir(t), engine.Docker)
	b.Write("compose.yaml", project)
	setVersion(b, "v1")
	return b
}

func setVersion(b *testbed.Testbed, version string) { b.Write(".env", "VERSION="+version) }

func waitForVersion(version string, nodes ...*testbed.Testbed) {
	for _, n := range nodes {
		n.WaitForResponse(8080, version+" "+n.Node.Name)
	}
}

func waitForRemoval(t *testing.T, n *testbed.Testbed) {
	t.Helper()
	wait.For(t, "the app to leave "+n.Node.Name, func() error {
		if ids := n.Containers("shop", "web"); len(ids) > 0 {
			return fmt.Errorf("containers are %v", ids)
		}
		return nil
	})
}

func latestRollout(b *testbed.Testbed) api.Rollout {
	return testfleet.Must(b.Server, api.GetRollout, api.RolloutRequest{Rollout: "shop"})
}

func waitForRolloutToComplete(t *testing.T, b *testbed.Testbed) {
	t.Helper()
	wait.For(t, "the rollout to complete", func() error {
		if r := latestRollout(b); r.State != api.RolloutCompleted {
			return fmt.Errorf("rollout is %+v", r)
		}
		return nil
	})
}

// countDeployments returns how many times a revision was sent to any node.
func countDeployments(b *testbed.Testbed, revision int64) (n int) {
	for _, d := range testfleet.Must(b.Server, api.ListDeployments, api.ListDeploymentsRequest{App: "shop"}).Items {
		if d.Revision == revision {
			n++
		}
	}
	return n
}
