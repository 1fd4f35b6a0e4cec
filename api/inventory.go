package api

import "net/http"

// Limits of an inventory. See PROTOCOL.md, "Inventory".
const (
	MaxInventoryBatch     = 500       // resources in a chunk, or changes in a delta
	MaxInventoryResources = 200_000   // resources per cluster
	MaxInventoryBytes     = 256 << 20 // JSON size of a cluster's resources
)

// BeginSnapshot starts the upload of a cluster's complete inventory and discards
// any unfinished one. The previous snapshot stays visible until [CommitSnapshot].
// It fails with scope_changed unless the scope equals the server's. See
// PROTOCOL.md, "Inventory".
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
// if the snapshot was discarded or a chunk is missing.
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

// InventoryAck is empty.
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

// PostInventoryDelta atomically applies changes to the visible snapshot. Repeating
// the last delta has no effect. It fails with snapshot_required if a delta is
// missing, the snapshot is not the visible one or the scope has changed.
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

// PutInventoryStatus reports the state of a cluster's collectors. The agent sends it
// when that state changes, when its configuration changes and once a minute.
var PutInventoryStatus = Endpoint[InventoryStatus, InventoryStatusResponse]{
	Method: http.MethodPut, Path: "/agent/v1/inventory/status", Callers: ClustersOnly,
}

// InventoryStatus is the agent's view of the synchronization.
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

// InventoryStatusResponse tells the agent whether the server's inventory matches.
type InventoryStatusResponse struct {
	// The server does not hold the reported snapshot and deltas, for example after a
	// restore, or the scope has changed. The agent must send a new snapshot.
	SnapshotRequired bool `json:"snapshot_required,omitempty"`
}

// CollectorStatus is the state of one collector.
type CollectorStatus struct {
	Name  Collector      `json:"name"`
	State CollectorState `json:"state"`
	// Why the collector is failing. At most 512 bytes.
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
