package cli

import (
	"context"
	"fmt"
	"math"

	"github.com/beckon-fleet/beckon/api"
)

// checkMesh returns the server's view of a node's mesh, which includes what its
// peers report. It returns nothing if the mesh is disabled.
func (inv *invocation) checkMesh(ctx context.Context, name string) []api.Finding {
	findings, err := inv.meshFindings(ctx, name)
	if err != nil {
		message := "cannot get the status from the server: " + err.Error()
		return []api.Finding{{Check: "mesh status", Status: api.FindingWarning, Message: message}}
	}
	return findings
}

func (inv *invocation) meshFindings(ctx context.Context, name string) ([]api.Finding, error) {
	node, err := call(ctx, inv, api.GetNode, api.NodeRequest{Node: name})
	if err != nil || !node.Value.Mesh {
		return nil, err
	}
	mesh, err := call(ctx, inv, api.GetNodeMesh, api.NodeRequest{Node: node.Value.ID})
	if err != nil {
		return nil, err
	}
	tunnels, err := inv.meshTunnels(ctx, node.Value.ID, "", math.MaxInt)
	if err != nil {
		return nil, err
	}
	return []api.Finding{meshSettingsFinding(mesh.Value), tunnelsFinding(mesh.Value, values(tunnels))}, nil
}

// meshSettingsFinding checks that the node has applied its mesh settings. It
// ignores the node's health, which the agent's own checks cover.
func meshSettingsFinding(n api.NodeMesh) api.Finding {
	f := api.Finding{
		Check: "mesh settings", Status: api.FindingOK, Message: "the node has confirmed its settings and peers",
	}
	if !n.Applied {
		f.Status, f.Message = api.FindingWarning, "the node has not confirmed its latest settings and peers"
		if n.Paused {
			f.Advice = "changes are paused after a restore; allow them with: beckon fleet resume"
		}
	}
	return f
}

// tunnelsFinding returns a failure if every tunnel is unreachable. If only some
// are, it returns a warning, because the cause is then probably the peer rather
// than this node.
func tunnelsFinding(n api.NodeMesh, tunnels []api.MeshTunnel) api.Finding {
	f := api.Finding{Check: "mesh tunnels", Status: api.FindingWarning, Message: formatTunnelCounts(tunnels)}
	sortTunnels(tunnels)
	switch {
	case len(tunnels) == 0 && n.Settings.Gateway:
		f.Message = "the gateway serves no other node"
		f.Advice = "run \"beckon node set NODE --mesh\" for a node that has the gateway's labels"
	case len(tunnels) == 0:
		f.Message = "no gateway serves this node"
		f.Advice = "add one with \"beckon node set NODE --mesh-gateway\", or give this node a gateway's labels"
	case tunnels[0].State == api.PeerConnected:
		f.Status = api.FindingOK
	default:
		worst := tunnels[0]
		f.Message += fmt.Sprintf("; %s to %s%s", worst.Gateway, worst.Node, reasonSuffix(worst.Message))
		f.Advice = "see: beckon mesh status " + n.Node
		if tunnels[len(tunnels)-1].State == api.PeerUnreachable {
			f.Status = api.FindingFailure
		}
	}
	return f
}
