package api

import (
	"net/http"
	"time"
)

// A Build prepares the images of one deploy: it fetches the sources, builds or
// mirrors each image, and then creates the revision. Until it succeeds, the app is
// unchanged, or does not exist yet. A later deploy of the app cancels it.
type Build struct {
	ID string `json:"id"`
	// App name.
	App   string     `json:"app"`
	State BuildState `json:"state"`
	// What an unfinished build is waiting for, or why the build failed or was
	// canceled.
	Message string `json:"message,omitempty"`
	// Commits that were fetched.
	Commits []GitCommit `json:"commits,omitempty"`
	Tasks   []BuildTask `json:"tasks,omitempty"`
	// Revision that a successful build created.
	Revision int64 `json:"revision,omitempty"`
	// Rollout of that revision.
	RolloutID string `json:"rollout_id,omitempty"`
	// Ignored Compose keys and other notices.
	Warnings []string `json:"warnings,omitempty"`
	// Name of the operator, or "webhook".
	CreatedBy string     `json:"created_by,omitempty"`
	CreatedAt time.Time  `json:"created_at"`
	EndedAt   *time.Time `json:"ended_at,omitempty"`
}

// BuildState is the progress of a [Build] or [BuildTask].
type BuildState string

// Build states.
const (
	BuildQueued    BuildState = "queued"    // waiting to start
	BuildRunning   BuildState = "running"   // in progress
	BuildSucceeded BuildState = "succeeded" // the task produced its image, or the build created its revision
	BuildFailed    BuildState = "failed"    // ended with an error, timed out or was interrupted
	BuildCanceled  BuildState = "canceled"  // ended by an operator, a later deploy or another task's failure
)

// Terminal reports whether the build or task has ended.
func (s BuildState) Terminal() bool { return s != BuildQueued && s != BuildRunning }

// GitCommit is the commit that a [GitSource] referred to when it was fetched.
type GitCommit struct {
	URL string `json:"url"`
	// Full name of the branch or tag, such as refs/heads/main. Omitted if the source
	// names a commit.
	Ref  string `json:"ref,omitempty"`
	Hash string `json:"hash"`
	// First line of the commit message.
	Subject string `json:"subject,omitempty"`
}

// A BuildTask produces one image. It either builds a service for one platform on a
// node, or mirrors a service's image (copies it into the built-in registry).
type BuildTask struct {
	ID      string     `json:"id"`
	Service string     `json:"service"`
	State   BuildState `json:"state"`
	// Platform to build for. Omitted if the task copies an existing image.
	Platform string `json:"platform,omitempty"`
	// Reference of the image to mirror. Omitted when building.
	MirrorOf string `json:"mirror_of,omitempty"`
	// Build strategy. Omitted until the builder has detected it.
	Strategy BuildStrategy `json:"strategy,omitempty"`
	// ID of the node that runs the task.
	NodeID string `json:"node_id,omitempty"`
	// Name of that node.
	Node string `json:"node,omitempty"`
	// Resulting image, as beckon.internal/REPOSITORY@DIGEST.
	Image string `json:"image,omitempty"`
	// Whether the image comes from an earlier build with the same input.
	Reused bool `json:"reused,omitempty"`
	// What the task is waiting for, or why it failed.
	Message string `json:"message,omitempty"`
	// Up to 30 of the last log lines of a failed task. Omitted for tokens that
	// cannot read build logs.
	FailureLog []string   `json:"failure_log,omitempty"`
	StartedAt  *time.Time `json:"started_at,omitempty"`
	EndedAt    *time.Time `json:"ended_at,omitempty"`
}

// ListBuilds lists the retained builds, newest first.
var ListBuilds = Endpoint[ListBuildsRequest, Page[Build]]{
	Method: http.MethodGet, Path: "/api/v1/builds", Scope: ScopeRead, AllowAppLimitedTokens: true,
}

// ListBuildsRequest holds the parameters of [ListBuilds].
type ListBuildsRequest struct {
	PageRequest
	// App name. Default: all apps.
	App string `query:"app" json:"-"`
}

// GetBuild returns a build.
var GetBuild = Endpoint[BuildRequest, Build]{
	Method: http.MethodGet, Path: "/api/v1/builds/{id}", Scope: ScopeRead, AllowAppLimitedTokens: true,
	Errors: []Code{NotFound},
}

// BuildRequest identifies a build.
type BuildRequest struct {
	ID string `path:"id" json:"-"`
	// Seconds to wait for the build to end, in the form wait=30 (RFC 7240).
	Wait Wait `header:"Prefer" json:"-"`
}

// CancelBuild ends a build without deploying anything. Its builders stop within
// seconds. It fails with invalid_state if the build has succeeded or failed.
var CancelBuild = Endpoint[CancelBuildRequest, Build]{
	Method: http.MethodPost, Path: "/api/v1/builds/{id}/cancel", Scope: ScopeDeploy, AllowAppLimitedTokens: true,
	Errors: []Code{NotFound, InvalidState},
}

// CancelBuildRequest identifies the build to cancel.
type CancelBuildRequest struct {
	WriteOptions
	ID string `path:"id" json:"-"`
}

// GetBuildLog returns up to 1000 lines of a build's log. To follow the log, repeat
// the request with "Prefer: wait=30" and with `after` set to the previous response's
// `next`, until `complete` is true. This endpoint requires the deploy scope because a
// log can contain build arguments.
var GetBuildLog = Endpoint[BuildLogRequest, BuildLog]{
	Method: http.MethodGet, Path: "/api/v1/builds/{id}/log", Scope: ScopeDeploy, AllowAppLimitedTokens: true,
	Errors: []Code{NotFound},
}

// BuildLogRequest selects lines of a build's log.
type BuildLogRequest struct {
	ID string `path:"id" json:"-"`
	// Return only lines with a higher number. Default: 0.
	After int64 `query:"after" json:"-"`
	// Start this many lines before the current end. Default: at the beginning.
	Tail int `query:"tail" json:"-"`
	// Seconds to wait for a line if there is none, in the form wait=30 (RFC 7240).
	Wait Wait `header:"Prefer" json:"-"`
}

// BuildLog is a part of a build's log.
type BuildLog struct {
	Lines []BuildLogLine `json:"lines"`
	// Value of the `after` parameter for the next request.
	Next int64 `json:"next"`
	// Whether the build has ended and no lines follow.
	Complete bool `json:"complete"`
}

// BuildLogLine is one line of a build's log.
type BuildLogLine struct {
	// Position in the log, starting at 1.
	Number int64 `json:"number"`
	// Time at which the server received the line.
	At time.Time `json:"at"`
	// The task that wrote the line. Omitted for messages about the whole build.
	TaskID string `json:"task_id,omitempty"`
	// Service of that task.
	Service string `json:"service,omitempty"`
	// Platform of that task.
	Platform string `json:"platform,omitempty"`
	Line     string `json:"line"`
}

// MaxConcurrentBuilds is the highest value of [BuilderSettings.MaxConcurrent].
const MaxConcurrentBuilds = 16

// BuilderSettings determines which builds a node runs, and their limits.
type BuilderSettings struct {
	// Whether the node builds images for other nodes. Those nodes run whatever it
	// produces, so it must be trusted. Even if this is false, the node can build
	// an app that runs only on that node.
	Enabled bool `json:"enabled"`
	// Number of images to build at a time. Default: 1.
	MaxConcurrent int `json:"max_concurrent,omitempty" limit:"0..16"`
	// Memory limit of each build, at least 64 MiB. Default: half of the node's
	// memory, divided by max_concurrent.
	MemBytes int64 `json:"mem_bytes,omitempty"`
	// Platforms that the node can build for by emulation, in addition to its own.
	Platforms []string `json:"platforms,omitempty" limit:"..8"`
}

// Builder is a node's builder settings and current load.
type Builder struct {
	NodeID string `json:"node_id"`
	// Node name.
	Node string `json:"node"`
	BuilderSettings
	// Number of images that the node is building.
	Running int `json:"running"`
}

// GetNodeBuilder returns a node's builder settings.
var GetNodeBuilder = Endpoint[NodeRequest, Builder]{
	Method: http.MethodGet, Path: "/api/v1/nodes/{node}/builder", Scope: ScopeRead, Errors: []Code{NotFound},
}

// PutNodeBuilder replaces a node's builder settings. Running builds are unaffected.
var PutNodeBuilder = Endpoint[PutNodeBuilderRequest, Builder]{
	Method: http.MethodPut, Path: "/api/v1/nodes/{node}/builder", Scope: ScopeAdmin,
	Errors: []Code{NotFound, NodeInactive, WrongNodeKind, TierTooLow, CapabilityMissing},
}

// PutNodeBuilderRequest holds a node's new builder settings.
type PutNodeBuilderRequest struct {
	WriteOptions
	// Node ID or name.
	Node string `path:"node" json:"-"`
	BuilderSettings
}

// Validate returns an [Invalid] error for the first invalid field.
func (r PutNodeBuilderRequest) Validate() (err error) {
	v := validator{err: &err}
	v.inRange("max_concurrent", r.MaxConcurrent, 0, MaxConcurrentBuilds)
	v.check(r.MemBytes == 0 || r.MemBytes >= 64<<20, "mem_bytes", "must be at least 64 MiB")
	v.check(len(r.Platforms) <= 8, "platforms", "at most 8 are allowed")
	for _, platform := range r.Platforms {
		v.buildPlatform("platforms", platform)
	}
	return err
}

// ListBuilders lists the nodes that are enabled as builders, sorted by name.
var ListBuilders = Endpoint[ListBuildersRequest, Page[Builder]]{
	Method: http.MethodGet, Path: "/api/v1/builders", Scope: ScopeRead,
}

// ListBuildersRequest holds the parameters of [ListBuilders].
type ListBuildersRequest struct{ PageRequest }
