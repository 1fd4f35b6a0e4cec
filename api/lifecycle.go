package api

import (
	"cmp"
	"time"
)

// Start starts the selected services if they are not running, and waits until
// they are ready.
var Start = Kind[ServicesPayload, DeploymentReport]{
	name:     "start",
	tier:     TierOperate,
	timeout:  time.Hour,
	recovery: RecoveryRerun,
	lane:     func(p ServicesPayload) string { return appLane(p.App) },
	requires: ServicesPayload.requirements,
}

// Stop stops the selected services until they are started, restarted or
// deployed. If the node does not have the app, it succeeds with an empty result.
var Stop = Kind[ServicesPayload, DeploymentReport]{
	name:     "stop",
	tier:     TierOperate,
	timeout:  time.Hour,
	recovery: RecoveryRerun,
	lane:     func(p ServicesPayload) string { return appLane(p.App) },
	requires: ServicesPayload.requirements,
	preempts: func(p ServicesPayload) bool { return len(p.Services) == 0 },
}

// Restart restarts the selected services, or starts them if they are stopped.
// After an agent crash, no instance is restarted a second time.
var Restart = Kind[ServicesPayload, DeploymentReport]{
	name:     "restart",
	tier:     TierOperate,
	timeout:  time.Hour,
	recovery: RecoveryProbe,
	lane:     func(p ServicesPayload) string { return appLane(p.App) },
	requires: ServicesPayload.requirements,
}

// ServicesPayload is the payload of a start, stop or restart command.
type ServicesPayload struct {
	AppID string `json:"app_id"`
	// App name.
	App string `json:"app"`
	// Service names. Default: all services, except completed jobs.
	Services []string `json:"services,omitempty"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (p ServicesPayload) Validate() error {
	return cmp.Or(validateApp(p.AppID, p.App), validateServiceNames("services", p.Services))
}

func (p ServicesPayload) requirements() (r Requirements) {
	if len(p.Services) > 0 {
		r.Capabilities = []string{CapabilityAppServices}
	}
	return r
}
