package api

import "net/http"

// Limits of an inventory. See PROTOCOL.md, "Inventory".
const (
	MaxInventoryBatch     = 500       // resources in a chunk, or changes in a delta
	MaxInventoryResources = 200_000   // resources per cluster
	MaxInventoryBytes     = 256 << 20 // JSON size of a cluster's resources
)

// maxCollectorStatuses limits the collector statuses in a request. It exceeds the
// number of known collectors because newer agents may have more.
const maxCollectorStatuses = 32

// BeginSnapshot starts the upload of a snapshot (a cluster's complete inventory) and
// discards any unfinished upload. The previous snapshot stays visible until
// [CommitSnapshot]. The request fails with scope_changed if the agent's inventory
// scope differs from the server's, or if the fleet is paused after a server restore.
// See PROTOCOL.md, "Inventory".
var BeginSnapshot = Endpoint[BeginSnapshotRequest, BeginSnapshotResponse]{
	Method: http.MethodPost, Path: "/agent/v1/inventory/snapshots", Status: http.StatusCreated, Callers: ClustersOnly,
	Errors: []Code{ScopeChanged},
}

// BeginSnapshotRequest describes a new snapshot.
type BeginSnapshotRequest struct {
	// The scope that the agent has applied.
	Scope InventoryScope `json:"scope"`
}

// BeginSnapshotResponse identifies a new snapshot.
type BeginSnapshotResponse struct {
	// Random ID, which is never reused, even after a server restore.
	ID string `json:"id"`
}

// PutSnapshotChunk adds resources to an unfinished snapshot. Chunks are sent in
// order, and repeating the last one has no effect. It fails with snapshot_required
// if the snapshot was discarded or a chunk is missing, and with too_large if the
// inventory would exceed its limits.
var PutSnapshotChunk = Endpoint[SnapshotChunk, InventoryAck]{
	Method: http.MethodPut, Path: "/agent/v1/inventory/snapshots/{id}/chunks", Callers: ClustersOnly,
	Errors: []Code{SnapshotRequired},
}

// SnapshotChunk is a part of a snapshot.
type SnapshotChunk struct {
	SnapshotID string `path:"id" json:"-"`
	// Position of the chunk, starting at 1.
	Seq       int64          `json:"seq" limit:"1.."`
	Resources []KubeResource `json:"resources" limit:"1..500"`
}

// Validate checks the position and length of the chunk.
func (c SnapshotChunk) Validate() error {
	switch {
	case c.Seq < 1:
		return Errorf(Invalid, "seq must be positive")
	case len(c.Resources) < 1 || len(c.Resources) > MaxInventoryBatch:
		return Errorf(Invalid, "a chunk must have 1 to %d resources", MaxInventoryBatch)
	}
	return nil
}

// InventoryAck is the empty response to an accepted chunk, commit or delta.
type InventoryAck struct{}

// CommitSnapshot atomically replaces the visible inventory with the snapshot. It is
// idempotent. It fails with snapshot_required if the snapshot was discarded or the
// server holds a different number of resources for it.
var CommitSnapshot = Endpoint[CommitSnapshotRequest, InventoryAck]{
	Method: http.MethodPost, Path: "/agent/v1/inventory/snapshots/{id}/commit", Callers: ClustersOnly,
	Errors: []Code{SnapshotRequired},
}

// CommitSnapshotRequest completes a snapshot.
type CommitSnapshotRequest struct {
	SnapshotID string `path:"id" json:"-"`
	// Number of resources in all chunks.
	Resources int `json:"resources" limit:"0..200000"`
	// State of the collectors when the snapshot was taken.
	Collectors []CollectorStatus `json:"collectors,omitempty" limit:"..32"`
}

// Validate checks the numbers of resources and collectors.
func (r CommitSnapshotRequest) Validate() error {
	if r.Resources < 0 || r.Resources > MaxInventoryResources {
		return Errorf(Invalid, "resources must be 0 to %d", MaxInventoryResources)
	}
	return validateCollectorStatuses(r.Collectors)
}

// PostInventoryDelta atomically applies changes to the visible snapshot. Repeating
// the last delta has no effect. It fails with snapshot_required if a delta is
// missing, the snapshot is not the visible one or the scope has changed, and with
// too_large if the inventory would exceed its limits.
var PostInventoryDelta = Endpoint[InventoryDelta, InventoryAck]{
	Method: http.MethodPost, Path: "/agent/v1/inventory/snapshots/{id}/deltas", Callers: ClustersOnly,
	Errors: []Code{SnapshotRequired},
}

// InventoryDelta holds up to 500 changes. A resource appears in it at most once.
type InventoryDelta struct {
	SnapshotID string `path:"id" json:"-"`
	// Position of the delta, starting at 1 for each snapshot.
	Seq int64 `json:"seq" limit:"1.."`
	// Resources that were created or changed.
	Updated []KubeResource    `json:"updated,omitempty" limit:"..500"`
	Deleted []KubeResourceKey `json:"deleted,omitempty" limit:"..500"`
}

// Validate checks the position and length of the delta.
func (d InventoryDelta) Validate() error {
	switch {
	case d.Seq < 1:
		return Errorf(Invalid, "seq must be positive")
	case len(d.Updated)+len(d.Deleted) > MaxInventoryBatch:
		return Errorf(Invalid, "a delta must have at most %d changes", MaxInventoryBatch)
	}
	return nil
}

// PutInventoryStatus reports the state of a cluster's collectors. The agent sends it
// when that state changes, when its configuration changes and once a minute.
var PutInventoryStatus = Endpoint[InventoryStatus, InventoryStatusResponse]{
	Method: http.MethodPut, Path: "/agent/v1/inventory/status", Callers: ClustersOnly,
}

// InventoryStatus is the state of inventory synchronization, as reported by
// the agent.
type InventoryStatus struct {
	// Last snapshot that this agent process committed. Omitted if there is none.
	SnapshotID string `json:"snapshot_id,omitempty" limit:"..64"`
	// Seq of the last delta that the server confirmed for that snapshot.
	Seq int64 `json:"seq,omitempty" limit:"0.."`
	// One entry for each collector in the scope.
	Collectors []CollectorStatus `json:"collectors,omitempty" limit:"..32"`
	// Why the inventory cannot be synchronized, such as its size.
	Error string `json:"error,omitempty" limit:"..1024"`
}

// Validate returns an [Invalid] error for the first field that exceeds its limit.
func (s InventoryStatus) Validate() error {
	switch {
	case len(s.SnapshotID) > 64:
		return Errorf(Invalid, "snapshot_id must be at most 64 bytes")
	case s.Seq < 0:
		return Errorf(Invalid, "seq must not be negative")
	case len(s.Error) > 1024:
		return Errorf(Invalid, "error must be at most 1024 bytes")
	}
	return validateCollectorStatuses(s.Collectors)
}

func validateCollectorStatuses(statuses []CollectorStatus) error {
	if len(statuses) > maxCollectorStatuses {
		return Errorf(Invalid, "collectors must have at most %d entries", maxCollectorStatuses)
	}
	for _, s := range statuses {
		switch s.State {
		case CollectorStarting, CollectorRunning, CollectorFailing:
		default:
			return Errorf(Invalid, "the state of a collector must be starting, running or failing")
		}
	}
	return nil
}

// InventoryStatusResponse tells the agent whether it must send a new snapshot.
type InventoryStatusResponse struct {
	// The server does not hold the reported snapshot and deltas, for example after a
	// restore, or the scope has changed. The agent must send a new snapshot.
	SnapshotRequired bool `json:"snapshot_required,omitempty"`
}

// CollectorStatus is the state of one collector.
type CollectorStatus struct {
	Name  Collector      `json:"name"`
	State CollectorState `json:"state"`
	// Why the collector is failing. Truncated to 512 bytes.
	Error string `json:"error,omitempty"`
}

// CollectorState indicates whether a collector's resources are up to date.
type CollectorState string

// Collector states. Agents report only the first three.
const (
	// The collector is listing its resources for the first time.
	CollectorStarting CollectorState = "starting"
	// The collector has listed its resources and is watching them.
	CollectorRunning CollectorState = "running"
	// The Kubernetes API is unreachable or rejects the collector's requests.
	CollectorFailing CollectorState = "failing"
	// An operator has paused the collector.
	CollectorPaused CollectorState = "paused"
	// The collector requires a higher access tier.
	CollectorDisabled CollectorState = "disabled"
)
