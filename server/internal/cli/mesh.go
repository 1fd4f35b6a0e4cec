package cli

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	urfave "github.com/urfave/cli/v2"
)

// maxMeshRows limits each table of "mesh status" unless --all is set.
const maxMeshRows = 20

const noGatewayHint = "the mesh has no gateway; choose a node that has a public address and run: " +
	"beckon node set NODE --mesh-gateway"

func meshCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "mesh",
		Usage: "Inspect and configure the WireGuard mesh",
		Description: `The mesh lets a gateway (a node with a public address) forward HTTP requests to
apps on nodes behind NAT:

  beckon node set vps --mesh-gateway
  beckon node set home --mesh`,
		Subcommands: []*urfave.Command{
			{
				Name:  "status",
				Usage: "Show the nodes and tunnels of the mesh, or those of one node",
				Description: fmt.Sprintf(`Each table lists problems first and has at most %d rows, unless you pass
--all. JSON output is always complete.`, maxMeshRows),
				ArgsUsage: "[NODE]",
				Flags:     []urfave.Flag{&urfave.BoolFlag{Name: "all", Usage: "Show every node and tunnel"}},
				Action:    apiAction(showMeshStatus),
			},
			{
				Name:  "set",
				Usage: "Change the address range of the mesh",
				Description: `Every mesh node gets a new address, which interrupts traffic over the mesh. Choose a
range that none of the nodes' networks use.`,
				Flags: []urfave.Flag{
					&urfave.StringFlag{
						Name: "cidr", Required: true,
						Usage: "Private IPv4 network in `CIDR` notation, such as 10.240.0.0/20",
					},
					&urfave.BoolFlag{Name: "yes", Usage: "Do not ask for confirmation"},
				},
				Action: apiAction(setMesh),
			},
		},
	}
}

// meshStatus is the JSON output of "mesh status".
type meshStatus struct {
	Mesh    withRawJSON[api.Mesh]         `json:"mesh"`
	Nodes   []withRawJSON[api.NodeMesh]   `json:"nodes"`
	Tunnels []withRawJSON[api.MeshTunnel] `json:"tunnels"`
}

func showMeshStatus(ctx context.Context, inv *invocation) (err error) {
	var name string
	if inv.Args().Present() {
		if name, err = inv.nameArg(); err != nil {
			return err
		}
	}
	var s meshStatus
	if s.Mesh, err = call(ctx, inv, api.GetMesh, api.MeshRequest{}); err != nil {
		return err
	}
	if s.Nodes, err = inv.meshNodes(ctx, name); err != nil {
		return err
	}
	// A gateway with a label selector serves only matching nodes, so a node may have no
	// gateway. Detecting that requires the full list of tunnels.
	hasSelector := slices.ContainsFunc(values(s.Nodes), func(n api.NodeMesh) bool {
		return len(n.Settings.GatewayLabels) > 0
	})
	allTunnels := name != "" || inv.json || inv.Bool("all") || hasSelector
	if allTunnels {
		s.Tunnels, err = inv.meshTunnels(ctx, name, "", math.MaxInt)
	} else {
		s.Tunnels, err = inv.worstTunnels(ctx)
	}
	if err != nil {
		return err
	}
	return inv.print(s, func() error {
		mesh, nodes, tunnels := s.Mesh.Value, values(s.Nodes), values(s.Tunnels)
		defer inv.printMeshHints(mesh)
		if allTunnels && mesh.Gateways > 0 {
			defer inv.warnAboutUnservedMembers(nodes, tunnels)
		}
		if name != "" {
			return cmp.Or(inv.printFields(nodeMeshStatusFields(mesh, nodes[0], tunnels)...),
				inv.printTunnels(tunnels, len(tunnels)))
		}
		return cmp.Or(inv.printFields(meshSummaryFields(mesh, nodes)...),
			inv.printMeshNodes(nodes), inv.printTunnels(tunnels, mesh.Tunnels))
	})
}

// meshNodes returns the named node, or every mesh node if name is empty.
func (inv *invocation) meshNodes(ctx context.Context, name string) ([]withRawJSON[api.NodeMesh], error) {
	if name != "" {
		res, err := call(ctx, inv, api.GetNodeMesh, api.NodeRequest{Node: name})
		return []withRawJSON[api.NodeMesh]{res}, err
	}
	page, err := collect(ctx, inv, api.ListMeshNodes, func(pageReq api.PageRequest) api.ListMeshNodesRequest {
		return api.ListMeshNodesRequest{PageRequest: pageReq}
	}, "", math.MaxInt)
	return page.Items, err
}

// meshTunnels returns up to limit tunnels. An empty name or state matches all.
func (inv *invocation) meshTunnels(
	ctx context.Context, name string, state api.PeerState, limit int,
) ([]withRawJSON[api.MeshTunnel], error) {
	page, err := collect(ctx, inv, api.ListMeshTunnels, func(pageReq api.PageRequest) api.ListMeshTunnelsRequest {
		return api.ListMeshTunnelsRequest{PageRequest: pageReq, Node: name, State: state}
	}, "", limit)
	return page.Items, err
}

// worstTunnels returns up to maxMeshRows tunnels, unreachable ones first,
// without fetching the whole list.
func (inv *invocation) worstTunnels(ctx context.Context) (worst []withRawJSON[api.MeshTunnel], _ error) {
	for _, state := range []api.PeerState{api.PeerUnreachable, api.PeerConnecting, api.PeerConnected} {
		tunnels, err := inv.meshTunnels(ctx, "", state, maxMeshRows-len(worst))
		if err != nil {
			return nil, err
		}
		worst = append(worst, tunnels...)
	}
	return worst, nil
}

func meshSummaryFields(mesh api.Mesh, nodes []api.NodeMesh) []field {
	var gateways, pending []string
	for _, n := range nodes {
		if n.Settings.Gateway {
			gateways = append(gateways, n.Node)
		}
		if !n.Applied {
			pending = append(pending, n.Node)
		}
	}
	fields := []field{
		{"range", mesh.CIDR},
		{"nodes", fmt.Sprintf("%d of %d ready", mesh.ReadyNodes, mesh.Nodes)},
		{"gateways", cmp.Or(formatNodes(gateways, len(gateways)), "none")},
		{"tunnels", formatCounts(map[api.PeerState]int{
			api.PeerConnected: mesh.ConnectedTunnels, api.PeerUnreachable: mesh.UnreachableTunnels,
			api.PeerConnecting: mesh.Tunnels - mesh.ConnectedTunnels - mesh.UnreachableTunnels,
		})},
	}
	if len(pending) > 0 {
		fields = append(fields, field{"changes not applied on", formatNodes(pending, len(pending))})
	}
	return fields
}

func nodeMeshStatusFields(mesh api.Mesh, n api.NodeMesh, tunnels []api.MeshTunnel) []field {
	fields := slices.Concat(
		[]field{{"node", n.Node}, {"presence", string(n.Presence)}, {"range", mesh.CIDR}},
		meshFields(n),
		[]field{{"message", meshProblem(n)}, {"tunnels", formatTunnelCounts(tunnels)}},
	)
	return omitEmpty(fields)
}

// meshProblem returns the node's explanation of why its mesh is not ready, if any.
func meshProblem(n api.NodeMesh) string {
	if n.Health == nil || n.Health.Ready {
		return ""
	}
	return n.Health.Message
}

// tunnelState returns text such as "unreachable (NoHandshake)".
func tunnelState(t api.MeshTunnel) string {
	if t.Reason == "" {
		return string(t.State)
	}
	return fmt.Sprintf("%s (%s)", t.State, t.Reason)
}

func formatTunnelCounts(tunnels []api.MeshTunnel) string {
	counts := map[string]int{}
	for _, t := range tunnels {
		counts[tunnelState(t)]++
	}
	return formatCounts(counts)
}

// printMeshNodes lists nodes that are not ready, then those that are pending or
// unknown, then the other gateways, and then the rest.
func (inv *invocation) printMeshNodes(nodes []api.NodeMesh) error {
	rank := func(n api.NodeMesh) int {
		switch {
		case n.Health != nil && !n.Health.Ready:
			return 0
		case !n.Applied || n.Health == nil:
			return 1
		case n.Settings.Gateway:
			return 2
		}
		return 3
	}
	slices.SortStableFunc(nodes, func(a, b api.NodeMesh) int { return rank(a) - rank(b) })
	var rows [][]string
	for _, n := range nodes {
		var peers string
		if h := n.Health; h != nil {
			peers = formatFraction(h.Connected, h.Peers)
		}
		rows = append(rows, []string{
			n.Node, meshRole(n.Settings), n.Address, n.Endpoint, string(n.Presence),
			meshState(n), peers, meshProblem(n),
		})
	}
	const header = "NODE | ROLE | ADDRESS | ENDPOINT | PRESENCE | STATUS | PEERS | MESSAGE"
	return inv.printMeshTable("node", header, rows, len(rows))
}

// sortTunnels moves unreachable tunnels to the front and connected ones to the back.
func sortTunnels(tunnels []api.MeshTunnel) {
	rank := map[api.PeerState]int{api.PeerUnreachable: -1, api.PeerConnected: 1}
	slices.SortStableFunc(tunnels, func(a, b api.MeshTunnel) int { return rank[a.State] - rank[b.State] })
}

func (inv *invocation) printTunnels(tunnels []api.MeshTunnel, total int) error {
	sortTunnels(tunnels)
	var rows [][]string
	for _, t := range tunnels {
		rows = append(rows, []string{
			t.Gateway, t.Node, tunnelState(t), inv.relativeTime(t.Since), t.Endpoint, t.Message,
		})
	}
	return inv.printMeshTable("tunnel", "GATEWAY | NODE | STATE | SINCE | NODE ENDPOINT | MESSAGE", rows, total)
}

// printMeshTable prints at most maxMeshRows out of total rows, unless --all is set.
func (inv *invocation) printMeshTable(noun, header string, rows [][]string, total int) error {
	if total > maxMeshRows && !inv.Bool("all") {
		rows = rows[:min(len(rows), maxMeshRows)]
		defer inv.infof("%s omitted; add --all to show them", pluralize(total-len(rows), noun))
	}
	return printSection(inv, header, rows)
}

// warnAboutUnservedMembers warns about mesh nodes, other than gateways, that have no
// tunnel to a gateway. tunnels must include every tunnel of the given nodes.
func (inv *invocation) warnAboutUnservedMembers(nodes []api.NodeMesh, tunnels []api.MeshTunnel) {
	served := map[string]bool{}
	for _, t := range tunnels {
		served[t.Node] = true
	}
	var names []string
	for _, n := range nodes {
		if n.Settings.Enabled && !n.Settings.Gateway && !served[n.Node] {
			names = append(names, n.Node)
		}
	}
	if len(names) > 0 {
		inv.warn("no gateway serves " + formatNodes(names, len(names)) +
			"; compare the node labels with each gateway's --mesh-gateway-label")
	}
}

func (inv *invocation) printMeshHints(mesh api.Mesh) {
	if mesh.Paused {
		inv.warn("mesh changes are paused after a restore, except for the removal of revoked nodes; " +
			"allow them with: beckon fleet resume")
	}
	if mesh.Gateways == 0 {
		inv.infof("%s", noGatewayHint)
	}
}

func setMesh(ctx context.Context, inv *invocation) error {
	cidr, err := api.ParseMeshCIDR(inv.String("cidr"))
	if err != nil {
		return err
	}
	previous, err := call(ctx, inv, api.GetMesh, api.MeshRequest{})
	if err != nil {
		return err
	}
	renumbers := previous.Value.Nodes > 0 && previous.Value.CIDR != cidr.String()
	if renumbers && !inv.Bool("yes") {
		err := inv.confirm(ctx, fmt.Sprintf("this would move %s from %s to %s and interrupt traffic over the mesh",
			pluralize(previous.Value.Nodes, "node"), previous.Value.CIDR, cidr))
		if err != nil {
			return err
		}
	}
	res, err := call(ctx, inv, api.PutMesh, api.PutMeshRequest{WriteOptions: writeOptions(0), CIDR: cidr.String()})
	if err != nil {
		return err
	}
	if renumbers && res.Value.Paused {
		inv.warn("the range is saved, but changes are paused after a restore; allow them with: beckon fleet resume")
	} else if renumbers {
		defer inv.infof("nodes change their addresses in the background; check with: beckon mesh status")
	}
	return inv.print(res, func() error { return inv.printf("mesh range set to %s", res.Value.CIDR) })
}
