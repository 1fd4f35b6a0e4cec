package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	urfave "github.com/urfave/cli/v2"
)

func listNodesCommand() *urfave.Command {
	nodes := list[api.ListNodesRequest, api.Node]{
		usage: "List nodes",
		flags: []urfave.Flag{
			&urfave.StringFlag{
				Name: "status",
				Usage: "Filter by `STATUS`: pending (not joined yet), awaiting_approval, active," +
					" left (removed itself from the fleet) or revoked",
			},
			&urfave.StringFlag{Name: "search", Usage: "Filter by `TEXT` in the name or hostname, ignoring case"},
			labelFlag("Show only nodes that match every `KEY=VALUE` label"),
			&urfave.StringFlag{Name: "presence", Usage: "Filter by `PRESENCE`: online, offline or unknown"},
			&urfave.StringFlag{Name: "kind", Usage: "Filter by `KIND`: machine or kubernetes"},
			&urfave.BoolFlag{Name: "joined", Usage: "Show only nodes that are active or awaiting approval"},
		},
		endpoint: api.ListNodes,
		request: func(inv *invocation, pageReq api.PageRequest) api.ListNodesRequest {
			return api.ListNodesRequest{
				PageRequest: pageReq,
				Status:      api.NodeStatus(inv.String("status")),
				Search:      inv.String("search"),
				Label:       strings.Join(inv.StringSlice("label"), ","),
				Presence:    api.Presence(inv.String("presence")),
				Joined:      inv.Bool("joined"),
				Kind:        api.NodeKind(inv.String("kind")),
			}
		},
		header: "NODE | STATUS | PRESENCE | KIND | LAST SEEN | CPU | MEMORY | DISK | AGENT | PLATFORM | LABELS",
		row: func(inv *invocation, n api.Node) []string {
			cpu, memory, disk := utilization(n)
			return []string{
				cmp.Or(n.Name, n.ID), statusWithAvailability(n), formatPresence(n), string(n.Kind),
				inv.relativeTime(n.LastSeenAt), cpu, memory, disk, formatAgentVersion(n), platform(n),
				formatPairs(n.Labels, ", "),
			}
		},
		emptyMessage: "no nodes; add one with: beckon token create --name NODE",
	}
	return nodes.command()
}

func nodeCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "node",
		Usage: "Manage nodes (machines and Kubernetes clusters that run an agent)",
		Subcommands: []*urfave.Command{
			listNodesCommand(),
			{
				Name:      "show",
				Usage:     "Show details of a node",
				ArgsUsage: "NODE",
				Action:    apiAction(showNode),
			},
			doctorCommand(),
			nodeMetricsCommand(),
			{
				Name:  "approve",
				Usage: "Approve a node so that it can receive commands",
				Description: `Get the approval code from the machine: it appears in the join output, the agent log
and "beckon-agent status". The code proves that you are approving your own machine,
and not one that joined with a stolen token.

For a Kubernetes cluster, the code is in the log of the agent's pod. "beckon cluster
show" prints the kubectl command that reads it.`,
				ArgsUsage: "NODE",
				Flags: []urfave.Flag{&urfave.StringFlag{
					Name:     "code",
					Required: true,
					Usage:    "Approval `CODE`, such as K7QF-2M9X",
				}},
				Action: apiAction(approveNode),
			},
			setNodeCommand(),
			labelNodeCommand(),
			renameNodeCommand(),
			availabilityCommand("cordon", "Stop placing new apps on a node; its apps still get updates", api.Cordoned),
			availabilityCommand("uncordon", "Let a cordoned or drained node receive apps again", api.Schedulable),
			drainNodeCommand(),
			upgradeNodesCommand(),
			builderCommand(),
			removeNodeCommand(),
			{
				Name:  "allow-signed",
				Usage: "Allow signed requests from a node whose proxy blocks mutual TLS",
				Description: `Use this for a node behind a TLS-intercepting proxy. Client certificates cannot pass
through such a proxy, so the node authenticates with signed requests instead. The agent
must also trust the proxy's CA: "beckon-agent run --proxy-ca FILE".`,
				ArgsUsage: "NODE",
				Flags: []urfave.Flag{&urfave.BoolFlag{
					Name: "disable",
					Usage: "Reject signed requests and require a client certificate again, unless " +
						"the server runs with --allow-signed",
				}},
				Action: apiAction(allowSigned),
			},
			{
				Name:  "revoke",
				Usage: "Permanently revoke a node's access",
				Description: "Revocation is immediate and does not ask for confirmation. The machine can join\n" +
					"again only as a new node, with a new join token.",
				ArgsUsage: "NODE",
				Action:    apiAction(revokeNode),
			},
		},
	}
}

func showNode(ctx context.Context, inv *invocation) error {
	name, err := inv.nameArg()
	if err != nil {
		return err
	}
	res, err := call(ctx, inv, api.GetNode, api.NodeRequest{Node: name})
	if err != nil {
		return err
	}
	return inv.print(res, func() error {
		n := res.Value
		if n.Kind == api.NodeKindKubernetes {
			defer inv.infof("for its access tier and inventory, run: beckon cluster show %s", name)
			return errors.Join(inv.printFields(clusterNodeFields(inv, n)...), printConditions(inv, n.Conditions))
		}
		ingress, err := inv.nodeIngressFields(ctx, n)
		mesh, meshErr := inv.nodeMeshFields(ctx, n)
		builder, builderErr := inv.nodeBuilderFields(ctx, n)
		return errors.Join(err, meshErr, builderErr,
			inv.printFields(slices.Concat(nodeFields(inv, n), builder, ingress, mesh)...),
			printConditions(inv, n.Conditions), printInstanceUsage(inv, n.Metrics))
	})
}

func approveNode(ctx context.Context, inv *invocation) error {
	name, err := inv.nameArg()
	if err != nil {
		return err
	}
	res, err := call(ctx, inv, api.ApproveNode, api.ApproveNodeRequest{
		WriteOptions: writeOptions(0), Node: name, Code: inv.String("code"),
	})
	if err != nil {
		return err
	}
	return inv.print(res, func() error {
		suffix := ""
		if len(res.Value.Labels) > 0 { // the node may have requested some of these itself
			suffix = " with labels " + formatPairs(res.Value.Labels, ", ")
		}
		return inv.printf("node %s approved%s", nameWithID(res.Value.Name, res.Value.ID), suffix)
	})
}

func allowSigned(ctx context.Context, inv *invocation) error {
	name, err := inv.nameArg()
	if err != nil {
		return err
	}
	res, err := call(ctx, inv, api.AllowSigned, api.AllowSignedRequest{
		WriteOptions: writeOptions(0), Node: name, Allow: !inv.Bool("disable"),
	})
	if err != nil {
		return err
	}
	return inv.print(res, func() error {
		if !res.Value.AllowSigned {
			return inv.printf("node %s must use its client certificate", nameWithID(res.Value.Name, res.Value.ID))
		}
		return inv.printf("node %s may use signed requests", nameWithID(res.Value.Name, res.Value.ID))
	})
}

func revokeNode(ctx context.Context, inv *invocation) error {
	name, err := inv.nameArg()
	if err != nil {
		return err
	}
	res, err := call(ctx, inv, api.RevokeNode, api.RevokeNodeRequest{WriteOptions: writeOptions(0), Node: name})
	if err != nil {
		return err
	}
	if n := res.Value; n.Kind == api.NodeKindKubernetes {
		defer inv.infof("to connect it again, run: beckon token create --kubernetes --replaces %s", n.Name)
		defer inv.infof("the agent is still installed; remove it with helm uninstall")
		return inv.print(res, func() error { return inv.printf("cluster %s revoked", nameWithID(n.Name, n.ID)) })
	}
	defer reportLostDatabases(ctx, inv, res.Value)
	return inv.print(res, func() error {
		return inv.printf("node %s revoked; commands that it had not acknowledged are canceled, and its "+
			"other unfinished commands are marked lost (outcome unknown)",
			nameWithID(res.Value.Name, res.Value.ID))
	})
}

// reportLostDatabases warns that the databases of a revoked node are now in the state
// "lost": their data is still on the machine, but the server cannot manage them. The
// revocation has already succeeded, so a failure to list them is only a warning.
func reportLostDatabases(ctx context.Context, inv *invocation, n api.Node) {
	res, err := call(ctx, inv, api.ListDatabases, api.ListDatabasesRequest{
		PageRequest: api.PageRequest{Limit: api.MaxNodeDatabases}, Node: n.ID,
	})
	if err != nil {
		inv.infof("warning: could not list the node's databases: %v", err)
		return
	}
	var names []string
	for _, db := range res.Value.Items {
		names = append(names, db.Name)
	}
	if len(names) > 0 {
		inv.infof("warning: the server can no longer manage these databases: %s", strings.Join(names, ", "))
		inv.infof("their data is still on the machine; to manage them again, rejoin it with: "+
			"beckon token create --replaces %s", n.Name)
	}
}

func nodeFields(inv *invocation, n api.Node) []field {
	memoryUsed := bytesUsedSuffix(n.Metrics, func(m *api.NodeMetrics) *int64 { return m.MemUsed })
	diskUsed := bytesUsedSuffix(n.Metrics, func(m *api.NodeMetrics) *int64 { return m.DiskUsed })
	fields := []field{
		{"name", n.Name},
		{"id", n.ID},
		{"kind", string(n.Kind)},
		{"status", nodeStatus(n)},
		{"availability", string(n.Availability)},
		{"presence", formatPresence(n)},
		{"last seen", inv.timestamp(n.LastSeenAt)},
		{"labels", formatPairs(n.Labels, ", ")},
		{"hostname", n.Hostname},
		{"platform", platform(n)},
		{"cpu cores", formatNonzero(n.CPUCores) + cpuUsageSuffix(n.Metrics)},
		{"memory", formatSize(n.MemBytes) + memoryUsed},
		{"disk", formatSize(n.DiskBytes) + diskUsed},
		{"metrics collected", formatSampleTime(inv, n.Metrics)},
		{"agent", n.AgentVersion},
		{"protocol", formatNonzero(n.Protocol)},
		{"tier", formatTier(n.Tier)},
		{"settings", effectiveSettings(n)},
		{"transport", formatTransport(n)},
		{"runtimes", formatRuntimes(n)},
		{"capabilities", formatCapabilities(n)},
		{"certificate expires", inv.timestamp(n.CertificateExpiresAt)},
		{"created", inv.timestamp(&n.CreatedAt)},
		{"joined", inv.timestamp(n.JoinedAt)},
	}
	switch h := n.Health; {
	case h != nil && slices.Contains(h.Features, api.FeatureManagedDatabases):
		fields = append(fields, field{"managed databases", "available"})
	case h != nil && h.IsolationError != "":
		fields = append(fields, field{"managed databases", "unavailable: " + h.IsolationError})
	}
	return slices.Concat(fields, upgradeFields(inv, n), identityFields(inv, n))
}

// clusterNodeFields is like nodeFields, for a Kubernetes cluster.
func clusterNodeFields(inv *invocation, n api.Node) []field {
	return append([]field{
		{"name", n.Name},
		{"id", n.ID},
		{"kind", string(n.Kind)},
		{"status", nodeStatus(n)},
		{"presence", formatPresence(n)},
		{"last seen", inv.timestamp(n.LastSeenAt)},
		{"labels", formatPairs(n.Labels, ", ")},
		{"agent", n.AgentVersion},
		{"protocol", formatNonzero(n.Protocol)},
		{"settings", effectiveSettings(n)},
		{"transport", formatTransport(n)},
		{"capabilities", formatCapabilities(n)},
		{"certificate expires", inv.timestamp(n.CertificateExpiresAt)},
		{"created", inv.timestamp(&n.CreatedAt)},
		{"joined", inv.timestamp(n.JoinedAt)},
	}, identityFields(inv, n)...)
}

// identityFields describes anything unusual about how the node authenticates.
func identityFields(inv *invocation, n api.Node) (fields []field) {
	switch {
	case n.Proxy != nil:
		fields = append(fields, field{
			"TLS intercepted by", cmp.Or(n.Proxy.Issuer, "an unknown proxy") + "; requests are signed",
		})
	case n.AllowSigned:
		fields = append(fields, field{"signed requests", "allowed"})
	}
	if n.DuplicateAgent != nil {
		fields = append(fields,
			field{
				"duplicate identity",
				inv.timestamp(&n.DuplicateAgent.Since) + ", another agent is using this identity from " +
					cmp.Or(n.DuplicateAgent.Address, "an unknown address"),
			})
	}
	if n.RevokedAt != nil {
		fields = append(fields, field{"revoked", inv.timestamp(n.RevokedAt)})
	}
	return fields
}

// nodeStatus formats the status, with the next step for a node awaiting
// approval.
func nodeStatus(n api.Node) string {
	switch {
	case n.Status != api.StatusAwaitingApproval || n.ApprovalAttemptsLeft == nil:
		return string(n.Status)
	case *n.ApprovalAttemptsLeft == 0:
		return fmt.Sprintf("%s, locked after too many incorrect codes; "+
			"revoke the node and join again with a new token", n.Status)
	}
	where := "on the machine"
	if n.Kind == api.NodeKindKubernetes {
		where = "in the log of the agent's pod"
	}
	return fmt.Sprintf("%s; read the code %s, then run: beckon node approve %s --code CODE",
		n.Status, where, cmp.Or(n.Name, n.ID))
}

// statusWithAvailability returns text such as "active" or "active,cordoned".
func statusWithAvailability(n api.Node) string {
	if n.Status == api.StatusActive && (n.Availability == api.Cordoned || n.Availability == api.Draining) {
		return string(n.Status) + "," + string(n.Availability)
	}
	return string(n.Status)
}

// formatPresence returns whether the node is online, offline or unknown. It returns
// the placeholder unless the node is active or awaiting approval.
func formatPresence(n api.Node) string {
	if !n.Status.Joined() {
		return placeholder
	}
	return string(n.Presence)
}

func platform(n api.Node) string {
	if n.OS == "" || n.Arch == "" {
		return n.OS + n.Arch
	}
	return n.OS + "/" + n.Arch
}

func formatTier(t *int) string {
	if t == nil {
		return "not restricted at join time"
	}
	switch api.Tier(*t) {
	case api.TierObserve:
		return "0, observe"
	case api.TierOperate:
		return "1, operate"
	case api.TierDeploy:
		return "2, deploy"
	case api.TierManage:
		return "3, manage"
	}
	return fmt.Sprint(*t)
}

// effectiveSettings formats the node's merged fleet and per-node settings.
func effectiveSettings(n api.Node) string {
	if n.Config == nil {
		return placeholder
	}
	return formatSettings(n.Config.Settings)
}

func formatTransport(n api.Node) string {
	if n.TransportStatus == nil {
		return placeholder
	}
	return strings.ReplaceAll(n.TransportStatus.Transport, "_", " ")
}

func formatRuntimes(n api.Node) string {
	if n.Hello == nil {
		return placeholder
	}
	return formatPairs(n.Hello.Runtimes, ", ")
}

func formatCapabilities(n api.Node) string {
	if n.Hello == nil {
		return placeholder
	}
	return strings.Join(n.Hello.Capabilities, ", ")
}
