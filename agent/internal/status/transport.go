package status

import (
	"sync"

	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/api"
)

// TransportTracker records which transport, such as a stream or long polling, notifies
// the agent of new work. It is safe for concurrent use.
type TransportTracker struct {
	client *serverclient.Client

	mu        sync.Mutex
	transport api.TransportStatus
}

// NewTransportTracker returns a TransportTracker that uses the clock of client.
func NewTransportTracker(client *serverclient.Client) *TransportTracker {
	return &TransportTracker{client: client}
}

// Transport returns how the agent is currently notified of new work.
func (t *TransportTracker) Transport() api.TransportStatus {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.transport
}

// SetTransport records the notification transport and why a better one is not in use.
func (t *TransportTracker) SetTransport(transport, reason string) {
	now := t.client.Now().UTC()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.transport.Transport != transport {
		t.transport = api.TransportStatus{Transport: transport, Since: &now}
	}
	t.transport.Reason = api.Truncate(reason, 255)
}
