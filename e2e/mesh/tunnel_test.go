package mesh

import (
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
)

// This test needs neither Caddy nor Docker. It listens on the proxy port itself.
func TestTunnelThroughNAT(t *testing.T) {
	t.Parallel()
	f := &fixture{Mesh: testbed.NewMesh(t, suite.BinDir(t)), t: t}
	vps, home := f.addMachine("vps", machine{DropInput: true}), f.addMachine("home", machine{BehindNAT: true})
	f.listen(home, api.MeshProxyPort)
	address := f.EnableTunnel(vps, home)
	f.waitForConnection(vps, address, api.MeshProxyPort)

	// Kill the agent so that only the gateway can close the tunnel. A running agent
	// would remove its own end of the tunnel once its node is revoked.
	home.Node.Process.Kill()
	f.waitForConnection(vps, address, api.MeshProxyPort)
	testfleet.Must(f.Server, api.RevokeNode, api.RevokeNodeRequest{Node: "home"})
	f.waitForPeersApplied()
	f.wantBlocked("the former gateway", vps.Host, address, api.MeshProxyPort)
}
