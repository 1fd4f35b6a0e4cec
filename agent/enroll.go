package agent

import (
	"context"

	"github.com/beckon-fleet/beckon/agent/internal/enroll"
	"github.com/beckon-fleet/beckon/agent/internal/machine"
)

// JoinOptions holds the server URL, join token, CA pin (the fingerprint of the
// server's CA) and labels for [Join].
type JoinOptions = machine.JoinOptions

// JoinResult describes the node after [Join].
type JoinResult = machine.JoinResult

// Join registers the machine as a node. If it has already joined and Rejoin is
// not set, Join neither contacts the server nor uses the token.
//
// It returns an *api.Error if the server rejects the join and a *client.PinError if
// the server's CA does not match the pin. Transient errors are retried until ctx is
// done. See PROTOCOL.md, "Join".
func Join(ctx context.Context, cfg Config, opts JoinOptions) (JoinResult, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return JoinResult{}, err
	}
	return machine.Join(ctx, cfg.enrollConfig(), opts)
}

// ApproveCommand returns the command that an operator runs to approve a node.
func ApproveCommand(node, code string) string { return enroll.ApproveCommand(node, code) }

// Leave removes the node from the fleet, deletes its credentials and returns its
// name. A running agent stops at its next request.
//
// Unless force is set, Leave returns api.WorkloadsRunning while any app's containers
// or processes are running. Nothing is deleted if the server is unreachable. See
// PROTOCOL.md, "Leave".
func Leave(ctx context.Context, cfg Config, force bool) (name string, err error) {
	if cfg, err = cfg.withDefaults(); err != nil {
		return "", err
	}
	if name, err = machine.Leave(ctx, cfg.enrollConfig(), force); err != nil {
		return name, err
	}
	return name, uninstallNetworking(ctx, cfg)
}
