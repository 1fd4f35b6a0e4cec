package status

import (
	"sync"

	"github.com/beckon-fleet/beckon/agent/internal/link"
	"github.com/beckon-fleet/beckon/api"
)

// TransportTracker holds the state of the nudge transport. It is safe for
// concurrent use.
type TransportTracker struct {
	link *link.Link

	mu        sync.Mutex
	transport api.TransportStatus
}

// NewTransportTracker returns a TransportTracker that takes the time from l.
func NewTransportTracker(l *link.Link) *TransportTracker { return &TransportTracker{link: l} }

// Transport returns how the agent is currently notified of new work.
func (t *TransportTracker) Transport() api.TransportStatus {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.transport
}

// SetTransport records the notification transport and why a better one is not in use.
func (t *TransportTracker) SetTransport(transport, reason string) {
	now := t.link.Now().UTC()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.transport.Transport != transport {
		t.transport = api.TransportStatus{Transport: transport, Since: &now}
	}
	t.transport.Reason = api.Truncate(reason, 255)
}
