package simcluster

import (
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// ExpectAck sends a command and wants it acked in time, and then ended.
func (sc *Cluster) ExpectAck(node, when string, timeout time.Duration) {
	sc.T.Helper()
	sent := time.Now()
	c := sc.SendCommand(node)
	time.Sleep(timeout)
	c.CommandStatus = sc.Command(c.ID)
	if c.AckedAt == nil || c.AckedAt.Sub(sent) > timeout {
		sc.T.Errorf("%s: a command is %s, acked at %v, sent at %v", when, c.State, c.AckedAt, sent)
	}
	time.Sleep(time.Second)
	if state := sc.Command(c.ID).State; !state.Terminal() {
		sc.T.Errorf("%s: a second later a command is %s", when, state)
	}
}

// ExpectLifecycleEvents wants a command to have gone through each step of its life, and
// through each once.
func (sc *Cluster) ExpectLifecycleEvents(id string) {
	sc.T.Helper()
	want := "command_queued command_delivered command_acked command_" + string(sc.Command(id).State)
	if got := strings.Join(sc.Events(id), " "); got != want {
		sc.T.Errorf("command %s has the events %s, want %s", id, got, want)
	}
}

// ExpectTransport wants the node on a rung, for a reason that says something.
func (sc *Cluster) ExpectTransport(node, when, transport, reason string) api.WakeStatus {
	sc.T.Helper()
	n := sc.Node(node)
	if n.Wake == nil {
		sc.T.Fatalf("%s: the node does not say how it is woken", when)
	}
	if n.Wake.Transport != transport || !strings.Contains(n.Wake.Reason, reason) || reason == "" && n.Wake.Reason != "" || n.Wake.Since == nil {
		sc.T.Errorf("%s: it is on rung %s since %v, because %q; want %s, because %q", when, n.Wake.Transport, n.Wake.Since, n.Wake.Reason, transport, reason)
	}
	return *n.Wake
}

// ExpectConfigApplied wants operators to see that a node works as it was told.
func (sc *Cluster) ExpectConfigApplied(node string) {
	sc.T.Helper()
	for _, c := range sc.Node(node).Conditions {
		if c.Type == api.ConditionConfig && c.Reason != "Echoed" {
			sc.T.Errorf("the config in force: %+v", c)
		}
	}
}
