package simcluster

import (
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// ExpectAck sends a command and wants it acked in time, and then ended.
func (w *Cluster) ExpectAck(node, when string, most time.Duration) {
	w.T.Helper()
	sent := time.Now()
	c := w.SendCommand(node)
	time.Sleep(most)
	c.CommandStatus = w.Command(c.ID)
	if c.AckedAt == nil || c.AckedAt.Sub(sent) > most {
		w.T.Errorf("%s: a command is %s, acked at %v, sent at %v", when, c.State, c.AckedAt, sent)
	}
	time.Sleep(time.Second)
	if state := w.Command(c.ID).State; !state.Terminal() {
		w.T.Errorf("%s: a second later a command is %s", when, state)
	}
}

// ExpectLifecycleEvents wants a command to have gone through each step of its life, and
// through each once.
func (w *Cluster) ExpectLifecycleEvents(id string) {
	w.T.Helper()
	want := "command_queued command_delivered command_acked command_" + string(w.Command(id).State)
	if got := strings.Join(w.Events(id), " "); got != want {
		w.T.Errorf("command %s has the events %s, want %s", id, got, want)
	}
}

// ExpectTransport wants the node on a rung, for a reason that says something.
func (w *Cluster) ExpectTransport(node, when, rung, reason string) api.WakeStatus {
	w.T.Helper()
	n := w.Node(node)
	if n.Wake == nil {
		w.T.Fatalf("%s: the node does not say how it is woken", when)
	}
	if n.Wake.Transport != rung || !strings.Contains(n.Wake.Reason, reason) || reason == "" && n.Wake.Reason != "" || n.Wake.Since == nil {
		w.T.Errorf("%s: it is on rung %s since %v, because %q; want %s, because %q", when, n.Wake.Transport, n.Wake.Since, n.Wake.Reason, rung, reason)
	}
	return *n.Wake
}

// ExpectConfigApplied wants operators to see that a node works as it was told.
func (w *Cluster) ExpectConfigApplied(node string) {
	w.T.Helper()
	for _, c := range w.Node(node).Conditions {
		if c.Type == api.ConditionConfig && c.Reason != "Echoed" {
			w.T.Errorf("the config in force: %+v", c)
		}
	}
}
