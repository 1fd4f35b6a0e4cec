package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	urfave "github.com/urfave/cli/v2"
)

func nodeCommand() *urfave.Command {
	nodes := list[api.ListNodesRequest, api.Node]{
		usage:    "List nodes",
		flags:    []urfave.Flag{&urfave.StringFlag{Name: "status", Usage: "Filter by `STATUS`: pending, awaiting_approval, active, left or revoked"}},
		endpoint: api.ListNodes,
		request: func(op *operator, at api.PageRequest) api.ListNodesRequest {
			return api.ListNodesRequest{PageRequest: at, Status: api.NodeStatus(op.String("status"))}
		},
		head: "NODE | STATUS | PRESENCE | LAST SEEN | CPU | MEMORY | DISK | AGENT | PLATFORM | LABELS",
		row: func(op *operator, n api.Node) []string {
			cpu, memory, disk := load(n)
			return []string{
				cmp.Or(n.Name, n.ID), string(n.Status), presence(n), op.ago(n.LastSeenAt), cpu, memory, disk,
				n.AgentVersion, platform(n), pairs(n.Labels, ", "),
			}
		},
		none: "no nodes; add one with: beckon token create --name NODE",
	}
	return &urfave.Command{
		Name:  "node",
		Usage: "Manage nodes",
		Subcommands: []*urfave.Command{
			nodes.command(),
			{Name: "show", Usage: "Show details of a node", ArgsUsage: "NODE", Action: verb(showNode)},
			doctorCommand(),
			{
				Name:  "approve",
				Usage: "Approve a node so that it can receive commands",
				Description: `Get the approval code from the machine: it appears in the join output, the agent log
and "beckon-agent status". The code proves that this machine, and not someone who
obtained the join token, is the one that joined.`,
				ArgsUsage: "NODE",
				Flags:     []urfave.Flag{&urfave.StringFlag{Name: "code", Required: true, Usage: "Approval `CODE`, such as K7QF-2M9X"}},
				Action:    verb(approveNode),
			},
			setNodeCommand(),
			{
				Name:  "allow-signed",
				Usage: "Allow a node to connect through a TLS-intercepting proxy",
				Description: `Client certificates cannot pass through such a proxy, so the node signs its requests
instead. The agent must also trust the proxy: "beckon-agent run --proxy-ca FILE".`,
				ArgsUsage: "NODE",
				Flags:     []urfave.Flag{&urfave.BoolFlag{Name: "disable", Usage: "Require a client certificate again"}},
				Action:    verb(allowSigned),
			},
			{
				Name:        "revoke",
				Usage:       "Permanently revoke a node's access",
				Description: "Revocation is immediate and does not ask for confirmation. The machine can join\nagain only as a new node, with a new join token.",
				ArgsUsage:   "NODE",
				Action:      verb(revokeNode),
			},
		},
	}
}

func showNode(ctx context.Context, op *operator) error {
	name, err := op.subject()
	if err != nil {
		return err
	}
	res, err := call(ctx, op, api.GetNode, api.NodeRequest{Node: name})
	if err != nil {
		return err
	}
	return op.print(res, func() error {
		n := res.Value
		return errors.Join(op.fields(nodeFields(op, n)...), conditions(op, n.Conditions), instances(op, n.Metrics))
	})
}

func approveNode(ctx context.Context, op *operator) error {
	name, err := op.subject()
	if err != nil {
		return err
	}
	res, err := call(ctx, op, api.ApproveNode, api.ApproveNodeRequest{WriteOptions: write(0), Node: name, Code: op.String("code")})
	if err != nil {
		return err
	}
	return op.print(res, func() error {
		also := ""
		if len(res.Value.Labels) > 0 { // the node may have requested some of these itself
			also = " with labels " + pairs(res.Value.Labels, ", ")
		}
		return op.say("node %s approved%s", named(res.Value.Name, res.Value.ID), also)
	})
}

func allowSigned(ctx context.Context, op *operator) error {
	name, err := op.subject()
	if err != nil {
		return err
	}
	res, err := call(ctx, op, api.AllowSigned, api.AllowSignedRequest{WriteOptions: write(0), Node: name, Allow: !op.Bool("disable")})
	if err != nil {
		return err
	}
	return op.print(res, func() error {
		if !res.Value.AllowSigned {
			return op.say("node %s must use its client certificate", named(res.Value.Name, res.Value.ID))
		}
		return op.say("node %s may use signed requests", named(res.Value.Name, res.Value.ID))
	})
}

func revokeNode(ctx context.Context, op *operator) error {
	name, err := op.subject()
	if err != nil {
		return err
	}
	res, err := call(ctx, op, api.RevokeNode, api.RevokeNodeRequest{WriteOptions: write(0), Node: name})
	if err != nil {
		return err
	}
	return op.print(res, func() error {
		return op.say("node %s revoked; unacknowledged commands are canceled and acknowledged commands are marked lost",
			named(res.Value.Name, res.Value.ID))
	})
}

func nodeFields(op *operator, n api.Node) []field {
	all := []field{
		{"name", n.Name},
		{"id", n.ID},
		{"status", nodeStatus(n)},
		{"presence", presence(n)},
		{"last seen", op.moment(n.LastSeenAt)},
		{"labels", pairs(n.Labels, ", ")},
		{"hostname", n.Hostname},
		{"platform", platform(n)},
		{"cpu cores", number(n.CPUCores) + busy(n.Metrics)},
		{"memory", size(n.MemBytes) + inUse(n.Metrics, func(m *api.NodeMetrics) *int64 { return m.MemUsed })},
		{"disk", size(n.DiskBytes) + inUse(n.Metrics, func(m *api.NodeMetrics) *int64 { return m.DiskUsed })},
		{"metrics collected", measured(op, n.Metrics)},
		{"agent", n.AgentVersion},
		{"protocol", number(n.Protocol)},
		{"tier", tier(n.Tier)},
		{"settings", settings(n)},
		{"transport", wake(n)},
		{"runtimes", runtimes(n)},
		{"capabilities", capabilities(n)},
		{"certificate expires", op.moment(n.CertificateExpiresAt)},
		{"created", op.moment(&n.CreatedAt)},
		{"joined", op.moment(n.JoinedAt)},
	}
	switch {
	case n.Proxy != nil:
		all = append(all, field{"TLS intercepted by", cmp.Or(n.Proxy.Issuer, "an unknown proxy") + "; requests are signed"})
	case n.AllowSigned:
		all = append(all, field{"signed requests", "allowed"})
	}
	if n.DuplicateAgent != nil {
		all = append(all, field{"duplicate identity", op.moment(&n.DuplicateAgent.Since) + ", another machine is using this identity from " +
			cmp.Or(n.DuplicateAgent.Address, "an unknown address")})
	}
	if n.RevokedAt != nil {
		all = append(all, field{"revoked", op.moment(n.RevokedAt)})
	}
	return all
}

// nodeStatus formats the status, with the next step for a node awaiting
// approval.
func nodeStatus(n api.Node) string {
	switch {
	case n.Status != api.StatusAwaiting || n.ApprovalAttemptsLeft == nil:
		return string(n.Status)
	case *n.ApprovalAttemptsLeft == 0:
		return fmt.Sprintf("%s, locked after too many incorrect codes; revoke the node and join again with a new token", n.Status)
	}
	return fmt.Sprintf("%s; read the code on the machine, then run: beckon node approve %s --code CODE", n.Status, cmp.Or(n.Name, n.ID))
}

// formatPresence returns the node's presence, which applies only to joined
// nodes.
func presence(n api.Node) string {
	if !n.Status.Joined() {
		return nothing
	}
	return string(n.Presence)
}

func platform(n api.Node) string {
	if n.OS == "" || n.Arch == "" {
		return n.OS + n.Arch
	}
	return n.OS + "/" + n.Arch
}

func tier(t *int) string {
	if t == nil {
		return nothing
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

// effectiveSettings formats the node's merged cluster and per-node settings.
func settings(n api.Node) string {
	if n.Config == nil {
		return nothing
	}
	return inWords(n.Config.Settings)
}

func wake(n api.Node) string {
	if n.Wake == nil {
		return nothing
	}
	return strings.ReplaceAll(n.Wake.Transport, "_", " ")
}

func runtimes(n api.Node) string {
	if n.Hello == nil {
		return nothing
	}
	return pairs(n.Hello.Runtimes, ", ")
}

func capabilities(n api.Node) string {
	if n.Hello == nil {
		return nothing
	}
	return strings.Join(n.Hello.Capabilities, ", ")
}
