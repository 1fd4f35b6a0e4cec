package api

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"regexp"
	"time"
)

// Deploy makes a revision the desired state of an app on a node. It succeeds once
// every service is ready and every job has completed. Unchanged services are left
// alone, and on failure the previous revision is restored. A spec with host
// access, such as a privileged container, needs the highest privilege level (tier
// 3). See PROTOCOL.md, "Command kinds".
var Deploy = Kind[DeployPayload, DeployResult]{
	name:       "deploy",
	tier:       TierDeploy,
	timeout:    2 * time.Hour,
	recovery:   RecoveryRerun,
	lane:       func(p DeployPayload) string { return appLane(p.App) },
	supersedes: true,
	waitsFor:   DeployPayload.waitsFor,
	requires:   DeployPayload.requirements,
	checkJSON:  rejectUnknownSpecFields,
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
	// Resolved images, by service name. The node resolves the images of the other
	// services itself. If an entry has an ID, the node must use exactly that image.
	Images map[string]NodeImage `json:"images,omitempty"`
	// Forbids falling back to a cached image when a pull fails, for the services
	// listed in `images`.
	ExactImages bool `json:"exact_images,omitempty"`
	// Leaves services that an operator has stopped in that state.
	KeepStopped bool `json:"keep_stopped,omitempty"`
	// Fails the deploy instead of replacing a lost volume with an empty one.
	RequireVolumes bool `json:"require_volumes,omitempty"`
	// How to resolve a mounted file that changed both in the upload and on the
	// node. Default: a conflict fails the deploy.
	FileConflicts ConflictPolicy `json:"file_conflicts,omitempty"`
	// This node's value for each source (name, id or labels.KEY) that a service's
	// node_env refers to.
	NodeValues map[string]string `json:"node_values,omitempty"`
}

// CommandSecrets is the confidential input of a command. It is delivered
// in the response to an ack. See PROTOCOL.md, "Acknowledgement".
type CommandSecrets struct {
	// JSON-encoded [RevisionContent], bound to the command by revision_sha256.
	Revision []byte `json:"revision,omitempty"`
	// JSON-encoded [BuildInput], bound to a build command by input_sha256.
	Build []byte `json:"build,omitempty"`
	// Secret sets, at the versions that the revision pins.
	Sets []SecretSet `json:"sets,omitempty"`
	// Current credentials for the registries that the spec refers to.
	Registries []RegistryCredential `json:"registries,omitempty"`
	// The private key (an age identity) that decrypts each encrypted upload, by
	// file or transfer ID.
	FileKeys map[string]string `json:"file_keys,omitempty"`
	// Current credentials of the linked databases, or of the one to provision.
	Databases []DatabaseCredential `json:"databases,omitempty"`
	// URL of the dump for a db.import command.
	ImportURL string `json:"import_url,omitempty"`
	// Copy of the revision that only the server can decrypt. The agent returns it
	// in an [UnexpectedDeployment], so that a restored server can adopt the app.
	RecoveryData []byte `json:"recovery_data,omitempty"`
}

// RevisionContent is the complete spec of a revision.
type RevisionContent struct {
	// Random salt, so that the secret values in the spec cannot be guessed from
	// `revision_sha256`.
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
	if err := cmp.Or(validateApp(p.AppID, p.App), p.FileConflicts.validate(), validateImages(p.Images)); err != nil {
		return err
	}
	switch {
	case p.RevisionSHA256 == "":
		return p.Spec.validateResolved()
	case !sha256Pattern.MatchString(p.RevisionSHA256):
		return Errorf(Invalid, "revision_sha256 must be 64 lowercase hex digits")
	case !p.Spec.Redacted:
		return Errorf(Invalid, "spec must be redacted if revision_sha256 is set")
	}
	return validateServiceNames("spec.services", p.Spec.ServiceNames())
}

func (p DeployPayload) requirements() Requirements {
	r := Requirements{Capabilities: []string{CapabilityAppServices}}
	if p.Spec.usesNodeValues() {
		r.Capabilities = append(r.Capabilities, CapabilityNodeValues)
	}
	if p.Spec.UsesIngress() {
		r.Capabilities = append(r.Capabilities, CapabilityIngress)
	}
	if len(p.Spec.Databases()) > 0 {
		r.Capabilities = append(r.Capabilities, CapabilityDatabases)
	}
	if p.Spec.UsesRegistry() {
		r.Capabilities = append(r.Capabilities, CapabilityRegistry)
	}
	if p.HostAccess || len(p.Spec.HostAccess()) > 0 {
		r.Tier = TierManage
	}
	return r
}

// waitsFor makes the deploy of an app that links to a managed database wait for
// earlier database commands. See [Kind.WaitsFor].
func (p DeployPayload) waitsFor() string {
	if len(p.Spec.Databases()) > 0 {
		return DatabaseLane
	}
	return ""
}

// OpenSpec returns the complete, valid spec of the command. If the payload has a
// digest, the spec comes from secrets: it must match the digest, contain no
// unknown fields, and need host access only if the payload declares it. In the
// result, each service's NodeEnv has been resolved and merged into its Env. Errors
// have the code [Invalid].
func (p DeployPayload) OpenSpec(secrets CommandSecrets) (AppSpec, error) {
	spec, err := p.verifiedSpec(secrets)
	if err != nil {
		return AppSpec{}, err
	}
	return spec.withNodeValues(p.NodeValues)
}

func (p DeployPayload) verifiedSpec(secrets CommandSecrets) (AppSpec, error) {
	if p.RevisionSHA256 == "" {
		return p.Spec, p.Spec.validateResolved()
	}
	if len(secrets.Revision) == 0 {
		return AppSpec{}, Errorf(Invalid, "the ack response does not include the revision")
	}
	if sum := sha256.Sum256(secrets.Revision); hex.EncodeToString(sum[:]) != p.RevisionSHA256 {
		return AppSpec{}, Errorf(Invalid, "the revision does not match revision_sha256 in the signed command")
	}
	var content RevisionContent
	if err := UnmarshalStrict(secrets.Revision, &content); err != nil {
		return AppSpec{}, Errorf(Invalid, "cannot decode the revision: %s; upgrade the agent", jsonError(err).Detail)
	}
	if err := content.Spec.validateResolved(); err != nil {
		return AppSpec{}, err
	}
	if paths := content.Spec.HostAccess(); len(paths) > 0 && !p.HostAccess {
		return AppSpec{}, Errorf(Invalid, "%s needs host access, but the command does not set host_access", paths[0])
	}
	return content.Spec, nil
}

// validateResolved is like [AppSpec.Validate], but also requires the values that
// the server fills in before it sends a spec to a node.
func (s AppSpec) validateResolved() error {
	err := s.Validate()
	v := validator{err: &err}
	v.check(!s.NeedsBuild() && s.Source == nil, "spec", "a deploy command cannot fetch, build or mirror anything")
	for _, a := range s.Archives() {
		v.check(a.SHA256 != "" && a.SizeBytes > 0, "archive", "file %s needs sha256 and size_bytes", a.FileID)
	}
	for field, file := range s.inlineFiles() {
		v.check(!file.KeepExisting, field, "a command must include the content instead of keep_existing")
	}
	return err
}

// rejectUnknownSpecFields keeps an agent from ignoring a setting in a deploy
// payload and then reporting success.
func rejectUnknownSpecFields(payload json.RawMessage) error {
	var p struct {
		Spec json.RawMessage `json:"spec"`
	}
	if err := Unmarshal(payload, &p); err != nil || p.Spec == nil {
		return err
	}
	return UnmarshalStrict(p.Spec, new(AppSpec))
}

var imageIDPattern = regexp.MustCompile(`^(\w{1,16}:)?[\w-]{0,128}$`)

func validateImages(images map[string]NodeImage) (err error) {
	v := validator{err: &err}
	v.check(len(images) <= MaxServices, "images", "at most %d are allowed", MaxServices)
	for name, image := range sortedMap(images) {
		v.check(ValidServiceName(name), "images", "invalid service name %q", Truncate(name, 70))
		v.check(image.Valid(), "images."+name, "id and digest must have the form sha256:HEX")
	}
	return err
}

// Valid reports whether the ID and digest are each empty or well-formed.
func (i NodeImage) Valid() bool {
	return imageIDPattern.MatchString(i.ID) && imageIDPattern.MatchString(i.Digest)
}

// appLane returns the name of the queue that serializes all commands for an app.
func appLane(app string) string { return "app:" + app }

// validateApp checks the app_id and app fields of a command payload.
func validateApp(id, name string) error {
	if !isIdentifier(id, 64) {
		return Errorf(Invalid, "app_id is required")
	}
	if !ValidName(name) {
		return Errorf(Invalid, "app is required and must be a valid app name")
	}
	return nil
}
