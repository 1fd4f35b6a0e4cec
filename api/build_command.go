package api

import (
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"strconv"
	"time"
)

// BuildImage builds one image in containers and pushes it to the built-in registry.
// A build that a crash interrupts is not repeated, because it may have caused the
// crash. See PROTOCOL.md, "Builds".
var BuildImage = Kind[BuildPayload, BuildResult]{
	name:       "build",
	tier:       TierDeploy,
	timeout:    MaxBuildTimeout + 5*time.Minute,
	recovery:   RecoveryNone,
	lane:       func(p BuildPayload) string { return "build:" + strconv.Itoa(p.Slot) },
	serverOnly: true,
	requires:   func(BuildPayload) Requirements { return Requirements{Capabilities: []string{CapabilityBuilds}} },
}

// BuildPayload is the payload of a build command.
type BuildPayload struct {
	TaskID string `json:"task_id"`
	// App name.
	App     string `json:"app"`
	Service string `json:"service"`
	// Platform to build for, such as linux/amd64.
	Platform string `json:"platform"`
	// Encrypted archive of the source directory. Its decryption key is in
	// [CommandSecrets.FileKeys].
	Context Archive `json:"context"`
	// SHA-256 of the build field of [CommandSecrets], in lowercase hex.
	InputSHA256 string `json:"input_sha256"`
	// Builds with the same slot run one at a time.
	Slot int `json:"slot" limit:"0..15"`
	// Seconds allowed for building and pushing the image.
	TimeoutS int `json:"timeout_s" limit:"1..14400"`
	// Memory limit of the build's containers. Zero means unlimited.
	MemBytes int64 `json:"mem_bytes,omitempty"`
}

// BuildInput is the confidential input of a build command.
type BuildInput struct {
	// Random salt, so that the secret values in this input cannot be guessed from
	// `input_sha256`.
	Salt     string        `json:"salt"`
	Settings BuildSettings `json:"settings"`
	// The service's variables that have a public prefix, such as VITE_. Only the
	// build of a static site uses them.
	PublicEnv map[string]string `json:"public_env,omitempty"`
	// Content of each build secret in settings.secrets, by ID.
	Secrets map[string][]byte `json:"secrets,omitempty"`
	// Port on which a static site or buildpacks app must listen.
	Port int `json:"port" limit:"1..65535"`
	// Whether the app has host access, such as a privileged container. If so, the
	// build must not share a cache with the app's other builds, because a token
	// without the admin scope can start those builds and poison their cache.
	HostAccess bool `json:"host_access,omitempty"`
}

// BuildResult is the output of a successful build command.
type BuildResult struct {
	// Digest that [PutBuildManifest] returned.
	Digest   string        `json:"digest"`
	Strategy BuildStrategy `json:"strategy"`
	// Notices, such as a memory limit that the node cannot enforce.
	Warnings []string `json:"warnings,omitempty"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (p BuildPayload) Validate() (err error) {
	v := validator{err: &err}
	v.id("task_id", p.TaskID)
	v.check(ValidName(p.App), "app", "must be a valid app name")
	v.check(ValidServiceName(p.Service), "service", "must be a valid service name")
	v.buildPlatform("platform", p.Platform)
	p.Context.validate(v.at("context"))
	v.check(p.Context.SHA256 != "" && p.Context.SizeBytes > 0, "context", "needs sha256 and size_bytes")
	v.check(sha256Pattern.MatchString(p.InputSHA256), "input_sha256", "must be 64 lowercase hex digits")
	v.inRange("slot", p.Slot, 0, MaxConcurrentBuilds-1)
	v.inRange("timeout_s", p.TimeoutS, 1, int(MaxBuildTimeout/time.Second))
	v.check(p.MemBytes >= 0, "mem_bytes", "must not be negative")
	return err
}

// OpenInput decodes the build's input from secrets.Build. The input must match
// p.InputSHA256, contain no unknown fields and be valid. Errors have the code
// [Invalid].
func (p BuildPayload) OpenInput(secrets CommandSecrets) (in BuildInput, err error) {
	if sum := sha256.Sum256(secrets.Build); hex.EncodeToString(sum[:]) != p.InputSHA256 {
		return in, Errorf(Invalid, "the build input does not match input_sha256 in the signed command")
	}
	if err := UnmarshalStrict(secrets.Build, &in); err != nil {
		return in, Errorf(Invalid, "cannot decode the build input: %s; upgrade the agent", jsonError(err).Detail)
	}
	v := validator{err: &err}
	in.Settings.validate(v.at("build"))
	v.env("public_env", in.PublicEnv)
	for name := range sortedMap(in.PublicEnv) {
		v.check(IsPublicVariable(name), "public_env", "%s does not have a public prefix", name)
	}
	v.inRange("port", in.Port, 1, 65535)
	return in, err
}

// BuildLogInterval is the longest time between two [PostBuildLog] requests of a
// running build.
const BuildLogInterval = 3 * time.Second

// PostBuildLog appends to the log of a task that the calling node runs. The agent
// calls it at least every 3 seconds, with or without lines, to check for a
// cancellation. It fails with not_found if the server has no record of the
// task, and the agent must then stop the build. See PROTOCOL.md, "Builds".
var PostBuildLog = Endpoint[PostBuildLogRequest, PostBuildLogResponse]{
	Method: http.MethodPost, Path: "/agent/v1/builds/{task}/log", Errors: []Code{NotFound},
}

// PostBuildLogRequest carries lines of a build's output.
type PostBuildLogRequest struct {
	// Task ID.
	Task string `path:"task" json:"-"`
	// Number of lines sent before these. The server skips lines that it has
	// already stored.
	Offset int64 `json:"offset" limit:"0.."`
	// Lines of at most 2000 bytes, with secrets masked.
	Lines []string `json:"lines,omitempty" limit:"..500"`
	// Build strategy. Omitted until the agent has chosen it.
	Strategy BuildStrategy `json:"strategy,omitempty"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r PostBuildLogRequest) Validate() (err error) {
	v := validator{err: &err}
	v.check(r.Offset >= 0, "offset", "must not be negative")
	v.check(len(r.Lines) <= MaxLogLines, "lines", "at most %d are allowed", MaxLogLines)
	for _, line := range r.Lines {
		v.check(len(line) <= MaxLogLineBytes, "lines",
			"a line is longer than %d bytes and must be truncated", MaxLogLineBytes)
	}
	v.oneOf("strategy", string(r.Strategy), "dockerfile", "static", "buildpacks")
	return err
}

// PostBuildLogResponse tells the agent whether to continue.
type PostBuildLogResponse struct {
	// The task has ended on the server, and the agent must stop the build.
	Cancel bool `json:"cancel,omitempty"`
}

// ResolveBaseImage resolves a reference to the built-in registry for a running
// task, and lets the calling node read that image until the task ends. It fails
// with not_found if the image does not exist or the operator who started the build
// may not read it.
var ResolveBaseImage = Endpoint[ResolveBaseImageRequest, ManifestDigest]{
	Method: http.MethodPost, Path: "/agent/v1/builds/{task}/base-images", Errors: []Code{NotFound},
}

// ResolveBaseImageRequest names an image that a build needs.
type ResolveBaseImageRequest struct {
	// Task ID.
	Task string `path:"task" json:"-"`
	// Reference that starts with "beckon.internal/".
	Image string `json:"image" limit:"1..255"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r ResolveBaseImageRequest) Validate() error {
	if r.Image == "" || len(r.Image) > 255 {
		return Errorf(Invalid, "image must be a reference of 1 to 255 bytes")
	}
	return nil
}

// ManifestDigest identifies a manifest or index.
type ManifestDigest struct {
	// Digest, as sha256:HEX.
	Digest string `json:"digest"`
}

// GetBuildBlob returns the upload progress of a blob for a running task of
// the calling node. The blob is complete if an earlier build of the app
// pushed it, and has size 0 if its upload has not begun.
var GetBuildBlob = Endpoint[BuildBlobRequest, Transfer]{
	Method: http.MethodGet, Path: "/agent/v1/builds/{task}/blobs/{digest}", Errors: []Code{NotFound},
}

// BuildBlobRequest identifies a layer or configuration of a task's image.
type BuildBlobRequest struct {
	// Task ID.
	Task string `path:"task" json:"-"`
	// Digest, as sha256:HEX.
	Digest string `path:"digest" json:"-"`
}

// PutBuildBlob appends one chunk to a blob of a running task of the calling node.
// If the complete blob does not match its digest, the server discards it and fails
// with invalid.
var PutBuildBlob = RawEndpoint{
	Method: http.MethodPut, Path: "/agent/v1/builds/{task}/blobs/{digest}",
	RequestContentType: "application/octet-stream", ContentType: "application/json",
	Params: PutBuildBlobRequest{}, Response: Transfer{}, Errors: []Code{NotFound, Conflict, TooLarge},
}

// PutBuildBlobRequest specifies the position of a chunk within a blob.
type PutBuildBlobRequest struct {
	BuildBlobRequest
	// Position of the chunk in bytes. The request fails with conflict unless it
	// equals the blob's size_bytes.
	Offset int64 `query:"offset" json:"-"`
	// Whether this is the last chunk, which may be empty.
	Complete bool `query:"complete" json:"-"`
}

// PutBuildManifest stores the image manifest of a running task of the calling node.
// It fails with invalid if a blob is missing or the image is for another platform.
var PutBuildManifest = Endpoint[PutBuildManifestRequest, ManifestDigest]{
	Method: http.MethodPut, Path: "/agent/v1/builds/{task}/manifest", Errors: []Code{NotFound},
}

// PutBuildManifestRequest carries a Docker or OCI image manifest.
type PutBuildManifestRequest struct {
	// Task ID.
	Task      string `path:"task" json:"-"`
	MediaType string `json:"media_type"`
	// The exact bytes of the manifest.
	Content []byte `json:"content"`
}
