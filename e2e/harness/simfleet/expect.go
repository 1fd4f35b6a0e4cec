package simfleet

import (
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// ExpectAck sends a command and verifies that the node acks it within timeout
// and finishes it a second later. The when argument labels failure messages.
func (f *Fleet) ExpectAck(node, when string, timeout time.Duration) {
	f.T.Helper()
	sent := time.Now()
	c := f.SendCommand(node)
	time.Sleep(timeout)
	c.CommandStatus = f.Command(c.ID)
	if c.AckedAt == nil || c.AckedAt.Sub(sent) > timeout {
		f.T.Errorf("%s: command sent at %v is %s, acked at %v; want an ack within %v",
			when, sent, c.State, c.AckedAt, timeout)
	}
	time.Sleep(time.Second)
	if state := f.Command(c.ID).State; !state.Terminal() {
		f.T.Errorf("%s: command state = %s, want a terminal state", when, state)
	}
}

// ExpectLifecycleEvents verifies that a finished command passed through each
// state exactly once.
func (f *Fleet) ExpectLifecycleEvents(id string) {
	f.T.Helper()
	want := "command_queued command_delivered command_acked command_" + string(f.Command(id).State)
	if got := strings.Join(f.Events(id), " "); got != want {
		f.T.Errorf("events of command %s = %s, want %s", id, got, want)
	}
}

// ExpectTransport verifies how the agent is notified of new work, and that its
// reason for falling back to that transport contains reason. If reason is
// empty, the node must report none.
func (f *Fleet) ExpectTransport(node, when, transport, reason string) api.TransportStatus {
	f.T.Helper()
	n := f.Node(node)
	if n.TransportStatus == nil {
		f.T.Fatalf("%s: agent has not reported how it is notified of new work", when)
	}
	if n.TransportStatus.Transport != transport || !strings.Contains(n.TransportStatus.Reason, reason) ||
		reason == "" && n.TransportStatus.Reason != "" || n.TransportStatus.Since == nil {
		f.T.Errorf("%s: transport = %s (since %v, reason %q), want %s (reason %q)",
			when, n.TransportStatus.Transport, n.TransportStatus.Since, n.TransportStatus.Reason, transport, reason)
	}
	return *n.TransportStatus
}

// ExpectConfigApplied verifies that the node has confirmed its current
// configuration.
func (f *Fleet) ExpectConfigApplied(node string) {
	f.T.Helper()
	conditions := f.Node(node).Conditions
	for _, c := range conditions {
		if c.Type == api.ConditionConfig && c.Reason == "Applied" {
			return
		}
	}
	f.T.Errorf("conditions = %+v, want %s with reason Applied", conditions, api.ConditionConfig)
}
