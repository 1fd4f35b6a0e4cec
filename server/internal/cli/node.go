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
		usage:    "list the nodes by name",
		flags:    []urfave.Flag{&urfave.StringFlag{Name: "status", Usage: "only those that are `STATUS`: pending, awaiting_approval, active, left or revoked"}},
		endpoint: api.ListNodes,
		request: func(op *operator, at api.PageRequest) api.ListNodesRequest {
			return api.ListNodesRequest{PageRequest: at, Status: api.NodeStatus(op.String("status"))}
		},
		head: "NODE | STATUS | PRESENCE | SEEN | CPU | MEMORY | DISK | AGENT | PLATFORM | LABELS",
		row: func(op *operator, n api.Node) []string {
			cpu, memory, disk := load(n)
			return []string{
				cmp.Or(n.Name, n.ID), string(n.Status), presence(n), op.ago(n.LastSeenAt), cpu, memory, disk,
				n.AgentVersion, platform(n), pairs(n.Labels, ", "),
			}
		},
		none: "there are no nodes; connect a machine with: beckon token create --name NODE",
	}
	return &urfave.Command{
		Name:  "node",
		Usage: "nodes: machines with an agent",
		Subcommands: []*urfave.Command{
			nodes.command(),
			{Name: "show", Usage: "show all that is known of a node", ArgsUsage: "NODE", Action: verb(showNode)},
			doctorCommand(),
			{
				Name:  "approve",
				Usage: "let a node that has joined have work",
				Description: "The code is shown on the machine itself: when it joins, in its agent's log, and by\n" +
					"`beckon-agent status`. It proves that the node is that machine, and nobody else with its token.",
				ArgsUsage: "NODE",
				Flags:     []urfave.Flag{&urfave.StringFlag{Name: "code", Required: true, Usage: "the approval `CODE`, like K7QF-2M9X"}},
				Action:    verb(approveNode),
			},
			setNodeCommand(),
			{
				Name:  "allow-signed",
				Usage: "let a node be behind a proxy that opens TLS",
				Description: "No certificate gets through there, so the node signs its requests. Its agent must trust the\n" +
					"proxy, too: `beckon-agent run --proxy-ca FILE`.",
				ArgsUsage: "NODE",
				Flags:     []urfave.Flag{&urfave.BoolFlag{Name: "disable", Usage: "take it back: the node must show its certificate"}},
				Action:    verb(allowSigned),
			},
			{
				Name:        "revoke",
				Usage:       "shut a node out, at once and for good",
				Description: "It asks nothing. The machine needs a new join token to come back, as another node.",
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
		if len(res.Value.Labels) > 0 { // some may be the machine's own words
			also = ", and all that is for " + pairs(res.Value.Labels, ", ")
		}
		return op.say("node %s is approved: it gets work from now on%s", named(res.Value.Name, res.Value.ID), also)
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
			return op.say("node %s must show its certificate", named(res.Value.Name, res.Value.ID))
		}
		return op.say("node %s may be behind a proxy that opens TLS", named(res.Value.Name, res.Value.ID))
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
		return op.say("node %s is revoked: its calls are refused, commands it had not acked are canceled, acked ones are lost",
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
		{"measured", measured(op, n.Metrics)},
		{"agent", n.AgentVersion},
		{"protocol", number(n.Protocol)},
		{"tier", tier(n.Tier)},
		{"settings", settings(n)},
		{"wake", wake(n)},
		{"runtimes", runtimes(n)},
		{"capabilities", capabilities(n)},
		{"certificate until", op.moment(n.CertificateExpiresAt)},
		{"created", op.moment(&n.CreatedAt)},
		{"joined", op.moment(n.JoinedAt)},
	}
	switch {
	case n.Proxy != nil:
		all = append(all, field{"TLS opened by", cmp.Or(n.Proxy.Issuer, "an unknown proxy") + "; its requests are signed"})
	case n.AllowSigned:
		all = append(all, field{"signed requests", "allowed"})
	}
	if n.DuplicateAgent != nil {
		all = append(all, field{"forked", op.moment(&n.DuplicateAgent.Since) + ", a second machine speaks as this node from " +
			cmp.Or(n.DuplicateAgent.Address, "an unknown address")})
	}
	if n.RevokedAt != nil {
		all = append(all, field{"revoked", op.moment(n.RevokedAt)})
	}
	return all
}

// nodeStatus is the status, and what an operator can do about it.
func nodeStatus(n api.Node) string {
	switch {
	case n.Status != api.StatusAwaiting || n.ApprovalAttemptsLeft == nil:
		return string(n.Status)
	case *n.ApprovalAttemptsLeft == 0:
		return fmt.Sprintf("%s, and locked after too many wrong codes; revoke it, and join the machine with a new token", n.Status)
	}
	return fmt.Sprintf("%s; read the code on the machine, then run: beckon node approve %s --code CODE", n.Status, cmp.Or(n.Name, n.ID))
}

// presence is of nodes that have joined; the others are not expected.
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

// settings is how operators have the agent work.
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
