package status

import (
	"sync/atomic"

	"github.com/beckon-fleet/beckon/agent/internal/loop"
)

// HeartbeatTrigger carries requests from other loops to the heartbeat loop, so
// that they need not depend on it. It is safe for concurrent use.
type HeartbeatTrigger struct {
	// Wakeup causes an immediate heartbeat when notified.
	Wakeup loop.Signal

	hello atomic.Bool
}

// NewHeartbeatTrigger returns a trigger with a hello (the heartbeat field with
// host details) pending.
func NewHeartbeatTrigger() *HeartbeatTrigger {
	t := &HeartbeatTrigger{Wakeup: loop.NewSignal()}
	t.RequestHello()
	return t
}

// RequestHello makes the next heartbeat include a hello, the full description of
// the node. The server responds to a hello with the node's name and active
// deployments. See PROTOCOL.md, "Heartbeat".
func (t *HeartbeatTrigger) RequestHello() { t.hello.Store(true) }

// HelloPending reports whether a hello has been requested but not yet sent.
func (t *HeartbeatTrigger) HelloPending() bool { return t.hello.Load() }

// TakeHello reports whether a hello is pending and clears the request.
func (t *HeartbeatTrigger) TakeHello() bool { return t.hello.Swap(false) }
