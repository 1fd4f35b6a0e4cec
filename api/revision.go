package api

import (
	"net/http"
	"time"
)

// Revision is an immutable snapshot of an app's spec, images, files and secret
// versions.
type Revision struct {
	Number int64 `json:"number"`
	// Image reference of each service, with @DIGEST if the server resolved it.
	Images map[string]string `json:"images,omitempty"`
	// The build that produced the revision's images, if any.
	BuildID string `json:"build_id,omitempty"`
	// Commits that the revision was built from.
	Commits []GitCommit `json:"commits,omitempty"`
	// Version of each secret set, by set name.
	Secrets map[string]int64 `json:"secrets,omitempty"`
	// Revision that this one restored, if it is a rollback.
	RestoredRevision int64 `json:"restored_revision,omitempty"`
	// Whether the revision was deployed successfully on any node.
	Succeeded bool `json:"succeeded"`
	// Number of deployments in each state.
	Deployments map[string]int `json:"deployments,omitempty"`
	// Name, or else ID, of the operator token that created the revision.
	CreatedBy string    `json:"created_by,omitempty"`
	CreatedAt time.Time `json:"created_at"`
}

// ListRevisions lists an app's retained revisions, newest first.
var ListRevisions = Endpoint[ListRevisionsRequest, Page[Revision]]{
	Method: http.MethodGet, Path: "/api/v1/apps/{app}/revisions", Scope: ScopeRead, Errors: []Code{NotFound},
	AllowAppLimitedTokens: true,
}

// ListRevisionsRequest holds the parameters of [ListRevisions].
type ListRevisionsRequest struct {
	PageRequest
	// App ID or name.
	App string `path:"app" json:"-"`
}

// ExportApp returns an app, including confidential values, in forms that
// [DeployApp] accepts. The content of each Compose secret is replaced by the
// placeholder keep_existing.
var ExportApp = Endpoint[ExportAppRequest, AppExport]{
	Method: http.MethodGet, Path: "/api/v1/apps/{app}/export", Scope: ScopeDeploy, Errors: []Code{NotFound},
	AllowAppLimitedTokens: true,
}

// ExportAppRequest selects the spec to export.
type ExportAppRequest struct {
	// App ID or name.
	App string `path:"app" json:"-"`
	// Default: the app's current spec.
	Revision int64 `query:"revision" json:"-"`
	// Either spec or compose. Default: spec.
	Format string `query:"format" json:"-"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r ExportAppRequest) Validate() error {
	if r.Revision < 0 {
		return Errorf(Invalid, "revision must be positive")
	}
	return oneOf("format", r.Format, "spec", "compose")
}

// AppExport holds either a spec or a Compose document. It is a valid request
// body for [PutApp] and [DeployApp].
type AppExport struct {
	Spec    *AppSpec      `json:"spec,omitempty"`
	Compose string        `json:"compose,omitempty"`
	Rollout RolloutPolicy `json:"rollout,omitzero"`
	Placement
}

// DiffApp compares two revisions. Confidential values are included only for
// tokens that may export the app.
var DiffApp = Endpoint[DiffAppRequest, AppDiff]{
	Method: http.MethodGet, Path: "/api/v1/apps/{app}/diff", Scope: ScopeRead, Errors: []Code{NotFound},
	AllowAppLimitedTokens: true,
}

// DiffAppRequest selects the revisions to compare.
type DiffAppRequest struct {
	// App ID or name.
	App string `path:"app" json:"-"`
	// Older revision. Default: the one before the newer revision.
	From int64 `query:"from" json:"-"`
	// Newer revision. Default: the latest.
	To int64 `query:"to" json:"-"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r DiffAppRequest) Validate() error {
	if r.From < 0 || r.To < 0 {
		return Errorf(Invalid, "from and to must be positive")
	}
	return nil
}

// AppDiff is the difference between two revisions.
type AppDiff struct {
	From    int64    `json:"from"`
	To      int64    `json:"to"`
	Changes []Change `json:"changes"`
}

// Change is one difference between two specs.
type Change struct {
	// Field path, such as services.web.env.LOG_LEVEL.
	Path string `json:"path"`
	// One of add, remove or change.
	Op string `json:"op"`
	// Previous value, formatted for display.
	Old string `json:"old,omitempty"`
	// New value, formatted for display.
	New string `json:"new,omitempty"`
	// True if the values are omitted because they may be confidential.
	Redacted bool `json:"redacted,omitempty"`
}

// PlanApp previews a deploy or rollback without changing anything. It fails
// with the errors that the operation itself would return.
var PlanApp = Endpoint[PlanAppRequest, Plan]{
	Method: http.MethodPost, Path: "/api/v1/apps/{app}/plan", Scope: ScopeDeploy,
	Errors:                append([]Code{Conflict}, RollbackApp.Errors...),
	AllowAppLimitedTokens: true, ReadOnly: true,
}

// PlanAppRequest describes the deploy or rollback to preview.
type PlanAppRequest struct {
	// App name, or the ID of an existing app.
	App string `path:"app" json:"-"`
	AppDefinition
	// Preview a rollback to this revision, or to the previous one if 0.
	RollbackTo *int64 `json:"rollback_to,omitempty"`
	// Include confidential values in the changes, as [DiffApp] does. They are
	// omitted by default because plans often appear in CI logs.
	ShowValues bool `json:"show_values,omitempty"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r PlanAppRequest) Validate() error {
	switch {
	case r.RollbackTo == nil:
		return r.validate(r.App)
	case *r.RollbackTo < 0:
		return Errorf(Invalid, "rollback_to must be positive, or 0 for the previous revision")
	case r.HasSpec() || r.Node != "" || len(r.Labels) > 0:
		return Errorf(Invalid, "rollback_to cannot be combined with a spec or a placement")
	case r.ExpectedRevision != nil:
		return Errorf(Invalid, "rollback_to cannot be combined with expected_revision")
	}
	return nil
}

// Plan describes the effect of a deploy, relative to what the nodes run now.
// Unless show_values is set in the request, it contains no confidential values,
// so it is safe to print in CI logs.
type Plan struct {
	// Names of up to 200 selected nodes.
	Nodes     []string `json:"nodes"`
	NodeCount int      `json:"node_count"`
	// Names of up to 200 nodes from which the app will be removed. Its volumes
	// remain.
	RemovedNodes []string `json:"removed_nodes,omitempty"`
	RemovedCount int      `json:"removed_count,omitempty"`
	// Rollout policy, with defaults filled in.
	Rollout RolloutPolicy `json:"rollout"`
	// Revision that a rollback would restore.
	RestoredRevision int64         `json:"restored_revision,omitempty"`
	Services         []ServicePlan `json:"services"`
	Changes          []Change      `json:"changes,omitempty"`
	// Paths of the settings that give access to the host, such as bind mounts.
	HostAccess []string `json:"host_access,omitempty"`
	Warnings   []string `json:"warnings,omitempty"`
}

// RemovalWarning returns the warning, included in the response to a deploy, that
// the app will be removed from p.RemovedNodes.
func (p Plan) RemovalWarning() string {
	return "once the rollout completes, the app (but not its volumes) is removed from nodes " +
		"that the placement no longer selects: " + JoinNames(p.RemovedNodes, p.RemovedCount, 5)
}

// ServicePlan describes the effect of a deploy on one service.
type ServicePlan struct {
	Name   string        `json:"name"`
	Action ServiceAction `json:"action"`
	// Image reference, with @DIGEST if the server resolved it.
	Image string `json:"image,omitempty"`
	// Each node resolves the image tag itself, and replaces the service's instances
	// if the tag now refers to a different image.
	ResolvedOnNode bool `json:"resolved_on_node,omitempty"`
	// The image is built first, and the service is replaced if the image changes.
	Build bool `json:"build,omitempty"`
	// The image is first copied into the built-in registry.
	Mirror bool `json:"mirror,omitempty"`
	Job    bool `json:"job,omitempty"`
	// Whether a running service will be briefly unavailable.
	Downtime bool `json:"downtime,omitempty"`
	// Whether the service has routes and will be briefly unavailable. The proxy
	// then makes requests wait for a new instance, for up to the node's retry
	// timeout.
	RequestsWait bool `json:"requests_wait,omitempty"`
	// The setting that forces a routed service to stop before its replacement
	// starts, such as "a writable mount".
	StopFirstReason string `json:"stop_first_reason,omitempty"`
	// Host and path of each route that the service gains on any node.
	AddedRoutes []string `json:"added_routes,omitempty"`
	// Host and path of each route that the service loses on any node.
	RemovedRoutes []string `json:"removed_routes,omitempty"`
	// Names of the managed databases that the service links to.
	Databases []string `json:"databases,omitempty"`
	// Ports published on an address other than loopback.
	PublicPorts []Port `json:"public_ports,omitempty"`
}

// ServiceAction is what a deploy does to a service.
type ServiceAction string

// Service actions.
const (
	ServiceCreate    ServiceAction = "create"    // the service is new
	ServiceReplace   ServiceAction = "replace"   // its instances are recreated
	ServiceRestart   ServiceAction = "restart"   // it restarts because a dependency is replaced
	ServiceStart     ServiceAction = "start"     // it is unchanged but not running
	ServiceScale     ServiceAction = "scale"     // only the number of replicas changes
	ServiceRemove    ServiceAction = "remove"    // its instances are removed; volumes remain
	ServiceUnchanged ServiceAction = "unchanged" // its instances are left alone
)

// UpdateAppEnv changes environment variables of one service and deploys the
// result as a new revision. Images and secret versions stay pinned, and stopped
// services stay stopped. HTTP statuses are the same as for [DeployApp].
var UpdateAppEnv = Endpoint[UpdateAppEnvRequest, DeployAppResponse]{
	Method: http.MethodPost, Path: "/api/v1/apps/{app}/env", Scope: ScopeDeploy, Status: http.StatusCreated,
	AltStatuses: DeployApp.AltStatuses, Errors: DeployApp.Errors,
	AllowAppLimitedTokens: true,
}

// UpdateAppEnvRequest lists the variables to change.
type UpdateAppEnvRequest struct {
	WriteOptions
	// App ID or name.
	App string `path:"app" json:"-"`
	// Required if the app has more than one service.
	Service string `json:"service,omitempty"`
	// Variables to add or change.
	Set map[string]string `json:"set,omitempty"`
	// Names of variables to delete.
	Unset []string `json:"unset,omitempty"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r UpdateAppEnvRequest) Validate() error {
	if len(r.Set) == 0 && len(r.Unset) == 0 {
		return Errorf(Invalid, "nothing to change: specify set or unset")
	}
	var err error
	v := validator{err: &err}
	v.check(r.Service == "" || ValidServiceName(r.Service), "service", "invalid service name")
	v.env("set", r.Set)
	for _, name := range r.Unset {
		v.env("unset", map[string]string{name: ""})
		_, alsoSet := r.Set[name]
		v.check(!alsoSet, "unset", "%s also appears in set", name)
	}
	return err
}
