package status

import (
	"log/slog"
	"maps"
	"os"
	"reflect"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
)

// rewriteInterval is how often the status file is rewritten when only the
// heartbeat time has changed.
const rewriteInterval = time.Minute

// Tracker collects the health observed by the agent's loops, for heartbeats and
// the status file. It is safe for concurrent use.
type Tracker struct {
	*TransportTracker

	dir    *state.Dir
	client *serverclient.Client
	log    *slog.Logger

	mu        sync.Mutex
	runtimes  Runtimes
	isolation Isolation
	mesh      *Mesh

	writeMu                   sync.Mutex // held while writing the file
	written                   Status
	version, upgradesDisabled string
	writeErr                  error // result of the last write
}

// Runtimes describes the node's runtimes by name. The maps are nil before the
// first check and must not be modified.
type Runtimes struct {
	Versions map[string]string
	Health   map[string]api.RuntimeHealth
}

// NewTracker returns a Tracker that writes its status file to dir.
func NewTracker(dir *state.Dir, client *serverclient.Client, log *slog.Logger) *Tracker {
	return &Tracker{
		TransportTracker: NewTransportTracker(client), dir: dir, client: client, log: log,
		isolation: Isolation{Error: "the isolation self-check has not finished yet"},
	}
}

// SetAgent records the agent's version and the reason, if any, why it refuses remote
// upgrades.
func (t *Tracker) SetAgent(version, upgradesDisabled string) {
	t.writeMu.Lock()
	defer t.writeMu.Unlock()
	t.version, t.upgradesDisabled = version, upgradesDisabled
}

// Runtimes returns the result of the last runtime check.
func (t *Tracker) Runtimes() Runtimes {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.runtimes
}

// SetRuntimes records the result of a runtime check.
func (t *Tracker) SetRuntimes(r Runtimes) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.runtimes = r
}

// Isolation returns the result of the last isolation self-check.
func (t *Tracker) Isolation() Isolation {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.isolation
}

// SetIsolation records the result of an isolation self-check.
func (t *Tracker) SetIsolation(i Isolation) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.isolation = i
}

// Mesh returns the state of the mesh, or nil if it is disabled. The result must not
// be modified.
func (t *Tracker) Mesh() *Mesh {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mesh
}

// SetMesh records the state of the mesh.
func (t *Tracker) SetMesh(m *Mesh) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mesh = m
}

// RecordHeartbeat updates the status file after a successful heartbeat.
func (t *Tracker) RecordHeartbeat() { t.writeStatus(nil) }

// RecordFailure updates the status file after a loop has failed.
func (t *Tracker) RecordFailure(err error) { t.writeStatus(err) }

// WriteError returns the error from the last write of the status file, or nil. The
// file is rewritten regularly, so this shows whether the state directory is
// writable even while the agent is idle.
func (t *Tracker) WriteError() error {
	t.writeMu.Lock()
	defer t.writeMu.Unlock()
	return t.writeErr
}

func (t *Tracker) writeStatus(failure error) {
	t.writeMu.Lock()
	defer t.writeMu.Unlock()
	transport := t.Transport()
	next := Status{
		PID:              os.Getpid(),
		Version:          t.version,
		UpgradesDisabled: t.upgradesDisabled,
		LastHeartbeatAt:  new(t.client.Now().UTC()),
		Transport:        transport.Transport,
		TransportReason:  transport.Reason,
		TransportSince:   transport.Since,
		ClockSkewS:       t.client.SkewSeconds(),
		ProxyRoute:       t.client.ProxyRoute(),
		Proxy:            t.client.InterceptingProxy(),
		Runtimes:         t.Runtimes().Health,
		Isolation:        new(t.Isolation()),
		Mesh:             t.Mesh(),
	}
	if failure != nil {
		next.LastHeartbeatAt, next.LastFailure = t.written.LastHeartbeatAt, FormatError(failure)
	}
	if t.writeErr == nil && !needsRewrite(t.written, next) {
		return
	}
	t.written = next
	if t.writeErr = write(t.dir, next); t.writeErr != nil {
		t.log.Debug("failed to write the status file", "err", t.writeErr)
	}
}

func needsRewrite(prev, next Status) bool {
	switch {
	case prev.Transport != next.Transport,
		prev.TransportReason != next.TransportReason,
		prev.ProxyRoute != next.ProxyRoute,
		prev.LastFailure != next.LastFailure,
		(prev.Proxy == nil) != (next.Proxy == nil),
		prev.Isolation == nil || *prev.Isolation != *next.Isolation,
		!reflect.DeepEqual(prev.Mesh, next.Mesh),
		!maps.Equal(prev.Runtimes, next.Runtimes):
		return true
	case prev.LastHeartbeatAt == nil:
		return next.LastHeartbeatAt != nil
	}
	return next.LastHeartbeatAt.Sub(*prev.LastHeartbeatAt).Abs() >= rewriteInterval
}
