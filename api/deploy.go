package api

import "time"

// Deploy runs a revision of an app on a node. It succeeds once the new instance
// has stayed up for min_ready_s. On failure, the previous instance is left
// running or restored. Rerunning it with the same deployment ID adopts the
// existing instance. See PROTOCOL.md, "Command kinds".
var Deploy = Kind[DeployPayload, DeployResult]{
	name:       "deploy",
	tier:       TierDeploy,
	timeout:    2 * time.Hour,
	recovery:   RecoveryRerun,
	lane:       func(p DeployPayload) string { return appLane(p.App) },
	supersedes: true,
}

// DeployPayload is the payload of a deploy command.
type DeployPayload struct {
	DeploymentID string `json:"deployment_id"`
	AppID        string `json:"app_id"`
	// App name.
	App      string `json:"app"`
	Revision int64  `json:"revision"`
	// Redacted spec if revision_sha256 is set, and otherwise the complete spec.
	Spec AppSpec `json:"spec"`
	// SHA-256 of the revision field of [CommandSecrets], in lowercase hex.
	RevisionSHA256 string `json:"revision_sha256,omitempty"`
	// Whether the complete spec needs host access, and therefore tier 3.
	HostAccess bool `json:"host_access,omitempty"`
	// Resolved images, by service name. The node resolves the others itself. If
	// an entry has an ID, the node must use exactly that image.
	Images map[string]NodeImage `json:"images,omitempty"`
	// Forbids falling back to a cached image for the services in images.
	ExactImages bool `json:"exact_images,omitempty"`
	// Default: a conflict fails the deploy.
	FileConflicts ConflictPolicy `json:"file_conflicts,omitempty"`
}

// CommandSecrets is the confidential input of a deploy command. It is delivered
// in the response to an ack. See PROTOCOL.md, "Acknowledgement".
type CommandSecrets struct {
	// JSON-encoded [RevisionContent], bound to the command by revision_sha256.
	Revision []byte `json:"revision,omitempty"`
	// Secret sets, at the versions that the revision pins.
	Sets []SecretSet `json:"sets,omitempty"`
	// Current credentials for the registries that the spec refers to.
	Registries []RegistryCredential `json:"registries,omitempty"`
	// The age identity that decrypts each encrypted upload, by file ID.
	FileKeys map[string]string `json:"file_keys,omitempty"`
	// Copy of the revision that only the server can decrypt. The agent returns it
	// in an [UnexpectedDeployment], so that a restored server can adopt the app.
	RecoveryData []byte `json:"recovery_data,omitempty"`
}

// RevisionContent is the complete spec of a revision.
type RevisionContent struct {
	// Random text that prevents guessing values from the digest.
	Salt string  `json:"salt"`
	Spec AppSpec `json:"spec"`
}

// DeployResult is the output of a successful deploy command.
type DeployResult struct {
	Instances []Instance `json:"instances"`
	// Image used for each service, by service name.
	Images map[string]NodeImage `json:"images,omitempty"`
	// Notices, such as the use of a cached image.
	Warnings []string `json:"warnings,omitempty"`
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
	return nil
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
