package api

import "time"

// Deploy runs a revision of an app on a node. It succeeds once the new instance
// has stayed up for min_ready_s. On failure, the previous instance is left
// running or restored. Rerunning it with the same deployment ID adopts the
// existing instance. See PROTOCOL.md, "Command kinds".
var Deploy = Kind[DeployPayload, DeployResult]{
	name:       "deploy",
	tier:       TierDeploy,
	timeout:    15 * time.Minute,
	recovery:   RecoveryRerun,
	lane:       func(p DeployPayload) string { return appLane(p.AppID) },
	supersedes: true,
}

// DeployPayload is the payload of a deploy command.
type DeployPayload struct {
	DeploymentID string `json:"deployment_id"`
	AppID        string `json:"app_id"`
	// App name.
	App      string `json:"app"`
	Revision int64  `json:"revision"`
	AppSpec
}

// DeployResult is the output of a successful deploy command.
type DeployResult struct {
	Instance RunningInstance `json:"instance"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (p DeployPayload) Validate() error {
	if !isIdentifier(p.DeploymentID, 64) {
		return Errorf(Invalid, "deployment_id is required")
	}
	if p.Revision < 1 {
		return Errorf(Invalid, "revision must be positive")
	}
	if err := validateApp(p.AppID, p.App); err != nil {
		return err
	}
	if a := p.Archive; a != nil && (!isHash(a.SHA256) || a.SizeBytes <= 0) {
		return Errorf(Invalid, "archive requires sha256 and size_bytes to verify the download")
	}
	return p.AppSpec.Validate()
}

// appLane returns the name of the queue that serializes all commands for an app.
func appLane(app string) string { return "app:" + app }

func validateApp(id, name string) error {
	if !isIdentifier(id, 64) {
		return Errorf(Invalid, "app_id is required")
	}
	if !ValidName(name) {
		return Errorf(Invalid, "app is required and must be a valid app name")
	}
	return nil
}
