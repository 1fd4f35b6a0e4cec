package api

import "time"

// Remove deletes an app's instances from a node. It succeeds if there are none,
// and never touches containers that the agent did not create.
var Remove = Kind[RemovePayload, RemoveResult]{
	name:     "remove",
	tier:     TierDeploy,
	timeout:  time.Hour,
	recovery: RecoveryRerun,
	lane:     func(p RemovePayload) string { return appLane(p.App) },
	requires: RemovePayload.requirements,
	preempts: func(p RemovePayload) bool { return p.DeploymentID == "" },
}

// RemovePayload is the payload of a remove command.
type RemovePayload struct {
	AppID string `json:"app_id"`
	App   string `json:"app"`
	// Remove the app only if this is its current deployment.
	DeploymentID string `json:"deployment_id,omitempty"`
	// Also delete the volumes that the agent created for the app.
	Volumes bool `json:"volumes,omitempty"`
}

// RemoveResult lists the deployments whose instances were removed.
type RemoveResult struct {
	DeploymentIDs []string `json:"deployment_ids"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (p RemovePayload) Validate() error { return validateApp(p.AppID, p.App) }

func (p RemovePayload) requirements() (r Requirements) {
	if p.Volumes {
		r.Capabilities = []string{CapabilityAppVolumes}
	}
	return r
}
