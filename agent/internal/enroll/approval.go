package enroll

import (
	"context"
	"log/slog"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/state"
)

// reminderInterval is how often the approval code is logged again, in case the
// log has been rotated.
const reminderInterval = time.Hour

// ApproveCommand returns the command that an operator runs to approve a node.
func ApproveCommand(node, code string) string {
	return "beckon node approve " + node + " --code " + code
}

// ApprovalReminder logs the approval code while the node awaits approval. The code
// exists only on this node, so knowing it proves access to the node. See
// PROTOCOL.md, "Approval".
type ApprovalReminder struct {
	node *state.Node
	log  *slog.Logger
}

// NewApprovalReminder returns an ApprovalReminder for node.
func NewApprovalReminder(node *state.Node, log *slog.Logger) *ApprovalReminder {
	return &ApprovalReminder{node: node, log: log}
}

// Run returns nil when the node is approved or ctx is done.
func (r *ApprovalReminder) Run(ctx context.Context) error {
	for id := r.node.Identity(); id.ApprovalCode != ""; id = r.node.Identity() {
		r.log.Warn("waiting for an operator to approve this node",
			"run", ApproveCommand(id.Name, string(id.ApprovalCode)))
		select {
		case <-ctx.Done():
			return nil
		case <-r.node.Approved():
		case <-time.After(reminderInterval):
		}
	}
	return nil
}
