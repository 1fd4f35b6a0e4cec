package cli

import (
	"cmp"
	"context"
	"fmt"
	"strconv"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

// meshFlags returns the "node set" flags that configure the mesh.
func meshFlags() []urfave.Flag {
	text := func(name, usage, defaultText string) urfave.Flag {
		return cmdline.AllowEmpty(&urfave.StringFlag{Name: name, Usage: usage, DefaultText: defaultText})
	}
	return []urfave.Flag{
		&urfave.BoolFlag{
			Name: "mesh",
			Usage: "Add the node to the WireGuard mesh, so that gateway nodes can forward requests " +
				"to its apps; --mesh=false removes the node",
		},
		&urfave.BoolFlag{
			Name: "mesh-gateway",
			Usage: "Make the node a gateway, which forwards requests to apps on other mesh nodes; " +
				"implies --mesh and --ingress",
		},
		cmdline.AllowEmptyItems(&urfave.StringSliceFlag{
			Name: "mesh-gateway-label",
			Usage: "Have this gateway forward only to mesh nodes that match every `KEY=VALUE` label; " +
				"\"\" selects all mesh nodes",
		}),
		text("mesh-endpoint", "`HOST[:PORT]` at which peers reach the node over UDP", "detected for a gateway"),
		text("mesh-port", "UDP `PORT` to listen on",
			fmt.Sprintf("%d for a gateway or with an endpoint, otherwise any free port", api.DefaultMeshListenPort)),
		text("mesh-mtu", "Set the mesh interface's MTU to `BYTES`", "1280, or less if the network requires it"),
	}
}

// applyMeshFlags overwrites the fields of s whose flags are set, and validates the
// result. A node that leaves the mesh stops being a gateway, and a node that is not a
// gateway loses its gateway labels.
func (inv *invocation) applyMeshFlags(s *api.MeshSettings) (err error) {
	if inv.IsSet("mesh") {
		s.Enabled = inv.Bool("mesh")
		s.Gateway = s.Gateway && s.Enabled
	}
	if inv.IsSet("mesh-gateway") {
		s.Gateway = inv.Bool("mesh-gateway")
		s.Enabled = s.Enabled || s.Gateway
	}
	for _, flag := range []string{"mesh", "ingress"} {
		if s.Gateway && inv.IsSet(flag) && !inv.Bool(flag) {
			return cmdline.Usagef("node set: a gateway cannot have --%s=false; use it with --mesh-gateway=false", flag)
		}
	}
	if !s.Gateway {
		s.GatewayLabels = nil
	}
	if flag := "mesh-gateway-label"; inv.IsSet(flag) {
		if s.GatewayLabels, err = parseKeyValues(flag, inv.nonemptyItems(flag)); err != nil {
			return err
		}
		if len(s.GatewayLabels) > 0 && !s.Gateway {
			return cmdline.Usagef("node set: --%s applies only to a gateway; add --mesh-gateway", flag)
		}
	}
	if inv.IsSet("mesh-endpoint") {
		s.Endpoint = inv.String("mesh-endpoint")
	}
	for flag, value := range map[string]*int{"mesh-port": &s.ListenPort, "mesh-mtu": &s.MTU} {
		if !inv.IsSet(flag) {
			continue
		}
		if *value, err = strconv.Atoi(cmp.Or(inv.String(flag), "0")); err != nil {
			return cmdline.Usagef("--%s: invalid number %q", flag, inv.String(flag))
		}
	}
	return s.Validate()
}

// setNodeMesh runs "node set" with mesh flags, and possibly ingress flags.
func setNodeMesh(ctx context.Context, inv *invocation, name string) error {
	mesh, err := newMeshUpdate(ctx, inv, name)
	if err != nil {
		return err
	}
	if !inv.Bool("mesh-gateway") && !inv.anySet(ingressFlags()) {
		return inv.updateComponents(ctx, name, mesh, mesh)
	}
	ingress, err := newIngressUpdate(ctx, inv, name)
	if err != nil {
		return err
	}
	// A node must have ingress enabled for as long as it is a gateway, so the order of
	// the two updates matters. In each call, the first mesh is the primary argument,
	// which only selects the JSON output.
	if mesh.settings.Gateway {
		ingress.settings.Enabled = true
		return inv.updateComponents(ctx, name, mesh, ingress, mesh)
	}
	return inv.updateComponents(ctx, name, mesh, mesh, ingress)
}

// meshUpdate is the [componentUpdate] for a node's mesh interface.
type meshUpdate struct {
	inv      *invocation
	settings api.MeshSettings
	previous api.MeshSettings
	latest   withRawJSON[api.NodeMesh]
}

// newMeshUpdate applies the flags to the node's current settings. It changes
// nothing on the server.
func newMeshUpdate(ctx context.Context, inv *invocation, name string) (*meshUpdate, error) {
	u := &meshUpdate{inv: inv}
	if err := u.refresh(ctx, name); err != nil {
		return nil, err
	}
	u.previous, u.settings = u.latest.Value.Settings, u.latest.Value.Settings
	if err := inv.applyMeshFlags(&u.settings); err != nil {
		return nil, err
	}
	if u.settings.Gateway && !u.previous.Gateway && !inv.IsSet("mesh-gateway-label") {
		return u, inv.checkNoGatewayHasLabels(ctx)
	}
	return u, nil
}

// checkNoGatewayHasLabels returns an error if any gateway is limited by labels.
// This prevents a forgotten --mesh-gateway-label from giving a new gateway the
// routes and certificate keys of every mesh node.
func (inv *invocation) checkNoGatewayHasLabels(ctx context.Context) error {
	nodes, err := inv.meshNodes(ctx, "")
	for _, n := range values(nodes) {
		if len(n.Settings.GatewayLabels) > 0 {
			return cmdline.WithHint(
				cmdline.Usagef("gateway %s is limited by labels, but this one would serve every mesh node", n.Node),
				"add --mesh-gateway-label KEY=VALUE, or --mesh-gateway-label '' to serve all nodes")
		}
	}
	return err
}

func (u *meshUpdate) save(ctx context.Context, nodeID string) (err error) {
	u.latest, err = call(ctx, u.inv, api.PutNodeMesh, api.PutNodeMeshRequest{
		WriteOptions: writeOptions(0), Node: nodeID, MeshSettings: u.settings,
	})
	return err
}

func (u *meshUpdate) refresh(ctx context.Context, nodeID string) error {
	res, err := call(ctx, u.inv, api.GetNodeMesh, api.NodeRequest{Node: nodeID})
	if err == nil {
		u.latest = res
	}
	return err
}

func (u *meshUpdate) status() componentStatus {
	m := u.latest.Value
	s := componentStatus{
		name: "the mesh", capability: api.CapabilityMesh,
		enabled: m.Settings.Enabled, settled: m.Applied && !m.Settings.Enabled,
	}
	if h := m.Health; h != nil { // a disabled mesh reports health only if its removal failed
		s.settled = !s.enabled || m.Applied && h.Reason != api.MeshStarting
		s.failed, s.message = s.settled && !h.Ready, h.Message
	}
	return s
}

func (u *meshUpdate) result() (any, []field) { return u.latest, meshFields(u.latest.Value) }

// printHints ignores errors, because the update has succeeded.
func (u *meshUpdate) printHints(ctx context.Context) {
	inv, name := u.inv, u.inv.Args().First()
	if labels := u.previous.GatewayLabels; len(labels) > 0 && !u.settings.Gateway {
		inv.warn("the gateway labels (" + formatPairs(labels, ", ") + ") were cleared; " +
			"pass them again if the node becomes a gateway")
	}
	if !u.settings.Enabled {
		if !inv.IsSet("mesh") {
			inv.infof("the mesh is disabled; enable it with: beckon node set %s --mesh", name)
		}
		return
	}
	if port := u.settings.EffectiveListenPort(); u.settings.Gateway || u.settings.Endpoint != "" {
		inv.infof("open UDP port %d in the firewall in front of %s, so that its peers can connect", port, name)
	}
	if !u.settings.Gateway {
		if mesh, err := call(ctx, inv, api.GetMesh, api.MeshRequest{}); err == nil && mesh.Value.Gateways == 0 {
			inv.infof("%s", noGatewayHint)
			return
		}
	}
	inv.infof("check the tunnels with: beckon mesh status %s", name)
}

// nodeMeshFields describes a node's mesh interface. It returns nothing if the mesh
// is disabled.
func (inv *invocation) nodeMeshFields(ctx context.Context, n api.Node) ([]field, error) {
	if !n.Mesh {
		return nil, nil
	}
	res, err := call(ctx, inv, api.GetNodeMesh, api.NodeRequest{Node: n.ID})
	if err != nil {
		return nil, err
	}
	return meshFields(res.Value), nil
}

func meshFields(m api.NodeMesh) []field {
	s, state := m.Settings, meshState(m)
	if s.Enabled {
		state = "enabled, " + state
	}
	return omitEmpty([]field{
		{"mesh", state},
		{"mesh role", meshRole(s)},
		{"mesh address", m.Address},
		{"mesh endpoint", cmp.Or(m.Endpoint, s.Endpoint)},
		{"mesh port", formatNonzero(s.EffectiveListenPort())},
		{"mesh mtu", formatNonzero(cmp.Or(m.MTU, s.MTU))},
		{"mesh driver", m.Driver},
		{"mesh public key", m.PublicKey},
		{"mesh peers", formatPeers(m.Health)},
	})
}

func meshState(m api.NodeMesh) string {
	switch h := m.Health; {
	case !m.Settings.Enabled && h != nil:
		return "disabled, removal failed"
	case !m.Settings.Enabled && m.Applied:
		return "disabled"
	case !m.Settings.Enabled:
		return "disabled, not applied yet"
	case h != nil && !h.Ready:
		return fmt.Sprintf("not ready (%s)", h.Reason)
	case !m.Applied:
		return "not applied yet"
	case h == nil:
		return "status unknown"
	}
	return "ready"
}

func meshRole(s api.MeshSettings) string {
	switch {
	case !s.Enabled:
		return ""
	case !s.Gateway:
		return "member"
	case len(s.GatewayLabels) == 0:
		return "gateway"
	}
	return "gateway for " + formatPairs(s.GatewayLabels, ", ")
}

func formatPeers(h *api.MeshHealth) string {
	if h == nil {
		return ""
	}
	return fmt.Sprintf("%d of %d connected", h.Connected, h.Peers)
}
