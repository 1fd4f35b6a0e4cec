package api

import "time"

// Stop stops an app's instances without removing them, so that [Restart] can
// start them again. It succeeds if none are running.
var Stop = Kind[StopPayload, StopResult]{
	name:     "stop",
	tier:     TierOperate,
	timeout:  5 * time.Minute,
	recovery: RecoveryRerun,
	lane:     func(p StopPayload) string { return appLane(p.AppID) },
}

// StopPayload is the payload of a stop command.
type StopPayload struct {
	AppID string `json:"app_id"`
	App   string `json:"app"`
}

// StopResult lists the deployments whose instances are stopped.
type StopResult struct {
	DeploymentIDs []string `json:"deployment_ids"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (p StopPayload) Validate() error { return validateApp(p.AppID, p.App) }
