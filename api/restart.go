package api

import "time"

// Restart restarts an app's instance, or starts it if it is stopped. After an
// agent crash, the command counts as successful if the instance has started
// since the command began.
var Restart = Kind[RestartPayload, RestartResult]{
	name:     "restart",
	tier:     TierOperate,
	timeout:  5 * time.Minute,
	recovery: RecoveryProbe,
	lane:     func(p RestartPayload) string { return appLane(p.AppID) },
}

// RestartPayload is the payload of a restart command.
type RestartPayload struct {
	AppID string `json:"app_id"`
	App   string `json:"app"`
}

// RestartResult describes the restarted instance.
type RestartResult struct {
	DeploymentID string          `json:"deployment_id"`
	Instance     RunningInstance `json:"instance"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (p RestartPayload) Validate() error { return validateApp(p.AppID, p.App) }
