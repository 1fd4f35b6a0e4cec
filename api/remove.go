package api

import "time"

// Remove takes all instances of an app off a node, or one. What is not there is
// removed already. Containers without our label are never touched.
var Remove = Kind[RemovePayload, RemoveResult]{
	name:       "remove",
	tier:       TierDeploy,
	deadline:   5 * time.Minute,
	afterCrash: RecoveryRerun,
	lane:       func(p RemovePayload) string { return laneOf(p.AppID) },
}

// RemovePayload names the app, and may name one deployment of it.
type RemovePayload struct {
	AppID        string `json:"app_id"`
	App          string `json:"app"`
	DeploymentID string `json:"deployment_id,omitempty"` // whose instance alone is meant
}

// RemoveResult names the deployments whose instances are gone.
type RemoveResult struct {
	DeploymentIDs []string `json:"deployment_ids"`
}

// Validate wants both names of the app.
func (p RemovePayload) Validate() error { return validateApp(p.AppID, p.App) }
