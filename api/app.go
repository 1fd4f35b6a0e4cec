package api

import (
	"cmp"
	"net/http"
	"time"
)

// App is a set of services and the nodes that run them.
type App struct {
	ID   string `json:"id"`
	Name string `json:"name"`
	// Redacted spec. [ExportApp] returns it unredacted.
	Spec      AppSpec       `json:"spec"`
	Placement Placement     `json:"placement"`
	Rollout   RolloutPolicy `json:"rollout,omitzero"`
	// Latest deployed revision, or 0 if the app has never been deployed.
	Revision int64 `json:"revision"`
	// Whether changing the app requires the admin scope because its spec, or a
	// revision that may still be running, has host access, such as a privileged
	// container or a bind mount.
	HostAccess bool      `json:"host_access,omitempty"`
	Status     AppStatus `json:"status"`
	CreatedAt  time.Time `json:"created_at"`
	UpdatedAt  time.Time `json:"updated_at"`
}

// AppStatus summarizes an app's deployments.
type AppStatus struct {
	State AppState `json:"state"`
	// Ready instances on online nodes.
	Ready int `json:"ready"`
	// Expected instances on all nodes, excluding those that have completed.
	Desired int `json:"desired"`
	// Number of nodes that have the app.
	Nodes int `json:"nodes"`
	// Newest revision that is still on the nodes. Set only if the latest revision
	// failed and is not deployed on any node, or was rolled back automatically.
	FallbackRevision int64 `json:"fallback_revision,omitempty"`
	// The most important problem, such as an unhealthy service or a failed deploy.
	Message string `json:"message,omitempty"`
}

// AppState is the overall state of an app.
type AppState string

// App states.
const (
	AppNotDeployed AppState = "not_deployed" // no node has the app
	AppDeploying   AppState = "deploying"    // a deploy is in progress
	AppRunning     AppState = "running"      // every instance is ready, completed or stopped on request
	AppCompleted   AppState = "completed"    // nothing runs: every service has completed or has no replicas
	AppDegraded    AppState = "degraded"     // some instances are not ready, or their node is offline
	AppStopped     AppState = "stopped"      // an operator stopped the app
	AppFailed      AppState = "failed"       // the deploy failed on every node, and no earlier revision runs
	AppRemoving    AppState = "removing"     // removal is in progress
	AppUnknown     AppState = "unknown"      // none of the app's nodes reports its state
)

// Placement selects the nodes that run an app. At most one of node and labels
// may be set. The server keeps enforcing the placement after a rollout has completed.
type Placement struct {
	// Node ID or name.
	Node string `json:"node,omitempty"`
	// Selects every active node that has all of these labels.
	Labels Labels `json:"labels,omitempty"`
	// Number of nodes to run the app on. The server chooses them by their capacity
	// and the spread setting. Without labels, it chooses among all nodes.
	Count int `json:"count,omitempty" limit:"0.."`
	// Label key, such as zone. The chosen nodes are spread across the values of
	// this label. Requires count.
	Spread string `json:"spread,omitempty"`
}

// AppDefinition is an app as an operator supplies it: a typed spec, a Compose
// document, a git repository, or the fields of a single service. The
// placement defaults to that of the Compose document, or else to the app's
// current placement. If neither is set and only one node is active, that node
// is used.
type AppDefinition struct {
	Spec *AppSpec `json:"spec,omitempty"`
	// Contents of a Compose file. It cannot refer to other files.
	Compose string `json:"compose,omitempty"`
	// Variables to interpolate into the Compose document.
	Variables map[string]string `json:"variables,omitempty"`
	// Compose project in a git repository, which the server fetches. Only a deploy
	// or a plan accepts it.
	Git *ComposeSource `json:"git,omitempty"`
	// Whether to copy the app's images into the built-in registry. If set, it
	// overrides the spec. Default: true if the spec or the stored app enables it.
	Mirror *bool `json:"mirror,omitempty"`
	// Rollout policy. Fields that are set override those in the Compose document.
	// Default: the app's current policy.
	Rollout RolloutPolicy `json:"rollout,omitzero"`
	// If set, the request fails with conflict unless this equals the app's latest
	// revision. Use 0 for an app that has never been deployed.
	ExpectedRevision *int64 `json:"expected_revision,omitempty"`
	SingleService
	Placement
}

// SingleService is shorthand for a spec with one service, named after the app.
// Unless noted, its fields are those of [Service].
type SingleService struct {
	Image   string            `json:"image,omitempty" limit:"..255"`
	Build   *BuildSpec        `json:"build,omitempty"`
	Archive *Archive          `json:"archive,omitempty"`
	Command []string          `json:"command,omitempty"`
	Env     map[string]string `json:"env,omitempty"`
	// TCP port that the instance listens on. Default: 8080 with build and routes, and
	// otherwise none.
	Port int `json:"port,omitempty" limit:"0..65535"`
	// Node address at which to publish the port, as IP:PORT. Requires port.
	// Default: a free port on 127.0.0.1, or none if a route forwards to the port.
	Publish   string    `json:"publish,omitempty"`
	Resources Resources `json:"resources,omitzero"`
	// Default: unless-stopped.
	Restart   RestartPolicy `json:"restart,omitempty"`
	MinReadyS int           `json:"min_ready_s,omitempty" limit:"0..240"`
	Secrets   []string      `json:"secrets,omitempty"`
	// Names of the managed databases to link to.
	Databases []string `json:"databases,omitempty"`
	// Routes to the service. A route that sets no port forwards to `port`.
	Routes []Route `json:"routes,omitempty"`
}

// AppRequest identifies an app.
type AppRequest struct {
	// App ID or name.
	App string `path:"app" json:"-"`
}

// PutApp creates or replaces an app without deploying it. It returns 201 if the
// app was created. It fails with not_found if the node or file does not exist,
// and with secret_missing if a secret set does not exist.
var PutApp = Endpoint[PutAppRequest, PutAppResponse]{
	Method: http.MethodPut, Path: "/api/v1/apps/{app}", Scope: ScopeDeploy,
	AltStatuses:           []int{http.StatusCreated},
	Errors:                []Code{NotFound, WrongNodeKind, SecretMissing, SecretNotAllowed, SecretsTooLarge},
	AllowAppLimitedTokens: true,
}

// PutAppRequest is the complete desired state of an app. Omitted fields are
// reset to their defaults.
type PutAppRequest struct {
	WriteOptions
	// App name: lowercase letters, digits and "-", with no "-" at either end.
	App string `path:"app" json:"-" limit:"1..40"`
	AppDefinition
}

// Validate returns an [Invalid] error for the first invalid field.
func (r PutAppRequest) Validate() error {
	if !ValidName(r.App) {
		return invalidAppName()
	}
	if !r.HasSpec() {
		return Errorf(Invalid, "specify an image, an archive, a spec or a compose document")
	}
	if r.Git != nil {
		return Errorf(Invalid, "git: an app from a repository must be deployed; it cannot be stored without deploying")
	}
	return r.validate(r.App)
}

// PutAppResponse is the stored app.
type PutAppResponse struct {
	App
	// Compose keys that were ignored.
	Warnings []string `json:"warnings,omitempty"`
	Created  bool     `json:"-"`
}

// HTTPStatus returns 201 if the app was created and 200 otherwise.
func (r PutAppResponse) HTTPStatus() int { return putStatus(r.Created) }

// GetApp returns an app.
var GetApp = Endpoint[AppRequest, App]{
	Method: http.MethodGet, Path: "/api/v1/apps/{app}", Scope: ScopeRead,
	Errors:                []Code{NotFound},
	AllowAppLimitedTokens: true,
}

// ListApps lists apps, sorted by name.
var ListApps = Endpoint[ListAppsRequest, Page[App]]{
	Method: http.MethodGet, Path: "/api/v1/apps", Scope: ScopeRead,
	AllowAppLimitedTokens: true,
}

// ListAppsRequest holds the parameters of [ListApps].
type ListAppsRequest struct{ PageRequest }

// DeleteApp removes an app and its instances. It queues a remove command for
// each active node that may have an instance, and deletes the app once the last
// instance is gone. Volumes are retained by default. It returns 200 if all
// commands have finished and 202 otherwise.
var DeleteApp = Endpoint[DeleteAppRequest, AppCommands]{
	Method: http.MethodDelete, Path: "/api/v1/apps/{app}", Scope: ScopeDeploy,
	AltStatuses:           []int{http.StatusAccepted},
	Errors:                []Code{NotFound, TierTooLow, CapabilityMissing, Conflict},
	AllowAppLimitedTokens: true,
}

// RestartApp restarts an app's instances, including stopped ones. It returns
// 200 if all restart commands have finished and 202 otherwise.
var RestartApp = Endpoint[ChangeAppRequest, AppCommands]{
	Method: http.MethodPost, Path: "/api/v1/apps/{app}/restart", Scope: ScopeOperate,
	AltStatuses:           []int{http.StatusAccepted},
	Errors:                []Code{NotFound, TierTooLow, CapabilityMissing},
	AllowAppLimitedTokens: true,
}

// StopApp stops an app's instances without removing them. [StartApp] starts
// them again. It returns 200 if all stop commands have finished and 202
// otherwise.
var StopApp = Endpoint[ChangeAppRequest, AppCommands]{
	Method: http.MethodPost, Path: "/api/v1/apps/{app}/stop", Scope: ScopeOperate,
	AltStatuses:           []int{http.StatusAccepted},
	Errors:                []Code{NotFound, TierTooLow, CapabilityMissing},
	AllowAppLimitedTokens: true,
}

// StartApp starts an app's instances that are not running. HTTP statuses are the
// same as for [StopApp].
var StartApp = Endpoint[ChangeAppRequest, AppCommands]{
	Method: http.MethodPost, Path: "/api/v1/apps/{app}/start", Scope: ScopeOperate,
	AltStatuses:           []int{http.StatusAccepted},
	Errors:                []Code{NotFound, TierTooLow, CapabilityMissing},
	AllowAppLimitedTokens: true,
}

// ChangeAppRequest selects the instances to start, stop or restart.
type ChangeAppRequest struct {
	WriteOptions
	// App ID or name.
	App string `path:"app" json:"-"`
	// Service names. Default: all services, except completed jobs.
	Services []string `json:"services,omitempty"`
	// Node ID or name. Default: all of the app's nodes.
	Node string `json:"node,omitempty"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r ChangeAppRequest) Validate() error {
	return validateServiceNames("services", r.Services)
}

// DeleteAppRequest identifies the app to remove.
type DeleteAppRequest struct {
	WriteOptions
	// App ID or name.
	App string `path:"app" json:"-"`
	// Also delete the app's volumes and their data.
	Volumes bool `query:"volumes" json:"-"`
}

// DeployAppRequest describes a deploy. If it includes a spec or a placement,
// the app is created or updated in the same transaction.
type DeployAppRequest struct {
	WriteOptions
	// App name, or the ID of an existing app.
	App string `path:"app" json:"-"`
	AppDefinition
	// How to resolve a mounted file that changed both in the upload and on the
	// node. Default: a conflict fails the deploy.
	FileConflicts ConflictPolicy `json:"file_conflicts,omitempty"`
	// Build every image again without cached layers, for this deploy only.
	NoCache bool `json:"no_cache,omitempty"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r DeployAppRequest) Validate() error {
	return cmp.Or(r.validate(r.App), r.FileConflicts.validate())
}

// ConflictPolicy resolves a file in a writable mount that has changed both in
// the upload and on the node.
type ConflictPolicy string

// Conflict policies.
const (
	PreferLocal ConflictPolicy = "local" // overwrite the node's file with the upload
	PreferNode  ConflictPolicy = "node"  // keep the node's file
)

// AppCommands is the progress of an app operation, which queues one command per
// node.
type AppCommands struct {
	// Progress on all nodes. Omitted if the operation needs at most one command.
	Batch *Batch `json:"batch,omitempty"`
	// Up to 50 of the commands, failures first. [ListCommands] lists all commands
	// of the batch.
	Items []CommandStatus `json:"items"`
	// Notices, such as a build that a removal canceled.
	Warnings    []string `json:"warnings,omitempty"`
	WaitApplied bool     `json:"-"`
}

// HTTPStatus returns 202 if any command is unfinished and 200 otherwise.
func (a AppCommands) HTTPStatus() int {
	if a.Batch != nil && !a.Batch.State.Terminal() {
		return http.StatusAccepted
	}
	for _, c := range a.Items {
		if !c.State.Terminal() {
			return http.StatusAccepted
		}
	}
	return http.StatusOK
}

// Waited reports whether the server honored "Prefer: wait".
func (a AppCommands) Waited() bool { return a.WaitApplied }

// DeployApp deploys an app's current spec as a new revision. It atomically
// creates the revision and its rollout, and returns 201. With "Prefer: wait=N",
// it returns 200 once the rollout has ended or paused, or 202 after N seconds. If
// there is anything to fetch, build or mirror, it starts a [Build] instead, which
// creates the revision when it succeeds.
var DeployApp = Endpoint[DeployAppRequest, DeployAppResponse]{
	Method: http.MethodPost, Path: "/api/v1/apps/{app}/deployments", Scope: ScopeDeploy, Status: http.StatusCreated,
	AltStatuses: []int{http.StatusOK, http.StatusAccepted},
	Errors: []Code{
		NotFound, FileMissing, NoNodeMatches, NoEligibleNode, NodeInactive, WrongNodeKind,
		TierTooLow, SecretMissing, SecretNotAllowed, SecretsTooLarge, NoEncryptionKey,
		CapabilityMissing, RouteConflict,
	},
	AllowAppLimitedTokens: true,
}

// RollbackApp redeploys an earlier revision with its exact images, files and
// secret versions. Volume data is not restored. The revision's spec replaces the
// app's and is deployed as a new revision with the current placement, so a
// second rollback undoes the first. HTTP statuses are the same as for
// [DeployApp]. It fails with no_earlier_revision if the revision never ran.
var RollbackApp = Endpoint[RollbackAppRequest, DeployAppResponse]{
	Method: http.MethodPost, Path: "/api/v1/apps/{app}/rollback", Scope: ScopeDeploy, Status: http.StatusCreated,
	AltStatuses: []int{http.StatusOK, http.StatusAccepted},
	Errors: []Code{
		NotFound, NoEarlierRevision, FileMissing, NoNodeMatches, NoEligibleNode, NodeInactive, WrongNodeKind,
		TierTooLow, SecretMissing, SecretNotAllowed, SecretsTooLarge, NoEncryptionKey,
		CapabilityMissing, RouteConflict,
	},
	AllowAppLimitedTokens: true,
}

// RollbackAppRequest selects the revision to roll back to.
type RollbackAppRequest struct {
	WriteOptions
	// App ID or name.
	App string `path:"app" json:"-"`
	// Revision to restore. Default: the most recent earlier revision whose
	// rollout completed.
	Revision int64 `json:"revision,omitempty" limit:"0.."`
	// How to resolve a mounted file that changed both in the upload and on the
	// node. Default: a conflict fails the rollback.
	FileConflicts ConflictPolicy `json:"file_conflicts,omitempty"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r RollbackAppRequest) Validate() error {
	if r.Revision < 0 {
		return Errorf(Invalid, "revision must be positive, or omitted for the previous revision")
	}
	return r.FileConflicts.validate()
}

// DeployAppResponse is the new revision and its rollout.
type DeployAppResponse struct {
	// The build that precedes the revision, if the deploy fetches, builds or mirrors
	// anything. Until it succeeds, rollout and revision are omitted.
	Build    *Build  `json:"build,omitempty"`
	Rollout  Rollout `json:"rollout,omitzero"`
	Revision int64   `json:"revision,omitempty"`
	// Up to 50 of the deployments created so far, failures first.
	Items []Deployment `json:"items"`
	// Revision that a rollback restored.
	RestoredRevision int64 `json:"restored_revision,omitempty"`
	// Ignored Compose keys and other notices.
	Warnings    []string `json:"warnings,omitempty"`
	WaitApplied bool     `json:"-"`
}

// HTTPStatus returns 201 if the caller did not wait. Otherwise it returns 200
// if the deploy is done and 202 if not.
func (r DeployAppResponse) HTTPStatus() int { return waitStatus(r.WaitApplied, r.Done()) }

// Done reports whether the rollout has ended or paused and, if it has only one
// node, whether that node's deployment has succeeded or failed. A deploy whose build
// has failed or was canceled is also done.
func (r DeployAppResponse) Done() bool {
	if r.Build != nil && r.Build.State != BuildSucceeded {
		return r.Build.State.Terminal()
	}
	done := r.Rollout.State != RolloutRunning
	for _, d := range r.Items {
		done = done && (r.Rollout.Nodes > 1 || d.State.Settled())
	}
	return done
}

// Waited reports whether the server honored "Prefer: wait".
func (r DeployAppResponse) Waited() bool { return r.WaitApplied }

func putStatus(created bool) int {
	if created {
		return http.StatusCreated
	}
	return http.StatusOK
}

// waitStatus returns the HTTP status for a request that starts asynchronous work
// and may have waited for it with "Prefer: wait".
func waitStatus(waited, done bool) int {
	switch {
	case !waited:
		return http.StatusCreated
	case done:
		return http.StatusOK
	}
	return http.StatusAccepted
}
