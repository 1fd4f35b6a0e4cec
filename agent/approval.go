package agent

import (
	"cmp"
	"context"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// showAgain is how often the log shows the approval code while it is awaited:
// logs are rotated, and who looks may have come late.
const showAgain = time.Hour

// ApproveCommand is what an operator runs to let a node have work.
func ApproveCommand(node, code string) string {
	return "beckon node approve " + node + " --code " + code
}

// mayWork waits until an operator has approved the node, at most until ctx ends.
func (a *Agent) mayWork(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-a.approved:
		return nil
	}
}

// showCode tells whoever can read the log of this machine how to approve the
// node. That the code is nowhere else is what it proves.
func (a *Agent) showCode(ctx context.Context) {
	for {
		id := a.current()
		if id.ApprovalCode == "" {
			return
		}
		a.cfg.Log.Warn("this node gets no work until an operator approves it", "run", ApproveCommand(id.Name, string(id.ApprovalCode)))
		select {
		case <-ctx.Done():
			return
		case <-a.approved:
			return
		case <-time.After(showAgain):
		}
	}
}

// learn keeps what the answer to a hello says of who the node is: its name, and
// by the cursor of the commands that it is approved. Of the heartbeat loop alone,
// as all that changes the identity.
func (a *Agent) learn(res api.HeartbeatResponse) {
	next := *a.current()
	approved := next.ApprovalCode != "" && res.Cursors.Commands != nil
	name := cmp.Or(res.Name, next.Name)
	if !approved && name == next.Name {
		return
	}
	next.Name = name
	if approved {
		next.ApprovalCode = ""
	}
	if err := a.folder.SaveIdentity(&next); err != nil { // the next process learns it again
		a.cfg.Log.Warn("what the server says of this node was not kept", "err", err)
	}
	a.mu.Lock()
	a.identity, a.noticed.unsettled = &next, true
	a.mu.Unlock()
	if approved {
		a.cfg.Log.Info("an operator has approved this node", "name", name)
		close(a.approved)
		a.fetch.raise()
	}
}
