package api

import (
	"net/http"
	"time"
)

// VolumeStatus describes persistent app data on a node.
type VolumeStatus struct {
	// App name. The app may have been removed.
	App string `json:"app"`
	// Unique within the app: the key of a named volume, SERVICE.REPLICA:/TARGET
	// for an anonymous one, ./PATH for a writable file mount, or `process:data`
	// for the data directory of a process app.
	Key string `json:"key"`
	// Volume name in the engine, or path on the node.
	Location string `json:"location"`
	// Omitted if not measured.
	SizeBytes *int64 `json:"size_bytes,omitempty"`
	// Whether a deployed service, running or not, mounts the volume.
	InUse bool `json:"in_use"`
}

func (s VolumeStatus) validate(v validator) {
	v.check(ValidName(s.App), "app", "invalid app name")
	v.check(isVolumeKey(s.Key), "key", "must be 1 to 2048 bytes without control characters")
	v.check(len(s.Location) <= MaxMessage, "location", "must be at most %d bytes", MaxMessage)
	v.check(s.SizeBytes == nil || *s.SizeBytes >= 0, "size_bytes", "must not be negative")
}

func isVolumeKey(s string) bool { return s != "" && len(s) <= 2048 && isSingleLine(s) }

// Volume is a volume as last reported by its node.
type Volume struct {
	ID     string `json:"id"`
	NodeID string `json:"node_id"`
	// Node name.
	Node string `json:"node"`
	VolumeStatus
	ReportedAt time.Time `json:"reported_at"`
}

// ListVolumes lists volumes, including those of removed apps.
var ListVolumes = Endpoint[ListVolumesRequest, Page[Volume]]{
	Method: http.MethodGet, Path: "/api/v1/volumes", Scope: ScopeRead, Errors: []Code{NotFound},
	AllowAppLimitedTokens: true,
}

// ListVolumesRequest holds the parameters of [ListVolumes].
type ListVolumesRequest struct {
	PageRequest
	// Filter by app name.
	App string `query:"app" json:"-"`
	// Filter by node ID or name.
	Node string `query:"node" json:"-"`
}

// DeleteVolume queues a command that deletes a volume and its data. It returns
// 200 if the command has finished and 202 otherwise.
var DeleteVolume = Endpoint[DeleteVolumeRequest, AppCommands]{
	Method: http.MethodDelete, Path: "/api/v1/volumes/{id}", Scope: ScopeDeploy,
	AltStatuses:           []int{http.StatusAccepted},
	Errors:                []Code{NotFound, NodeInactive, TierTooLow, VolumeInUse, CapabilityMissing},
	AllowAppLimitedTokens: true,
}

// DeleteVolumeRequest identifies the volume to delete.
type DeleteVolumeRequest struct {
	WriteOptions
	ID string `path:"id" json:"-"`
}

// RemoveVolume deletes a volume that the agent created. It fails if the volume
// is in use and succeeds if it does not exist.
var RemoveVolume = Kind[RemoveVolumePayload, RemoveVolumeResult]{
	name:     "remove_volume",
	tier:     TierDeploy,
	timeout:  time.Hour,
	recovery: RecoveryRerun,
	lane:     func(p RemoveVolumePayload) string { return appLane(p.App) },
	requires: func(RemoveVolumePayload) Requirements {
		return Requirements{Capabilities: []string{CapabilityAppVolumes}}
	},
}

// RemoveVolumePayload is the payload of a remove_volume command.
type RemoveVolumePayload struct {
	// App name.
	App string `json:"app"`
	// Key as in [VolumeStatus].
	Key string `json:"key"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (p RemoveVolumePayload) Validate() error {
	if !ValidName(p.App) || !isVolumeKey(p.Key) {
		return Errorf(Invalid, "a valid app name and a volume key are required")
	}
	return nil
}

// RemoveVolumeResult is empty.
type RemoveVolumeResult struct{}
