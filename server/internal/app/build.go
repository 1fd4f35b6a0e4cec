package app

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/build"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/registry"
	"github.com/beckon-fleet/beckon/server/internal/scheduler"
	"github.com/beckon-fleet/beckon/server/internal/source"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/trace"
)

// webhookOperator is the name under which a webhook deploys.
const webhookOperator = "webhook"

// WebhookSecretID returns the vault ID of the secret of an app's webhook, which is
// deleted with the app.
func WebhookSecretID(appID string) string { return "webhook/" + appID }

// A BuildRequest is a deploy that waits for a build. It is stored with the build,
// encrypted, and executed with the permissions of the operator who sent it.
type BuildRequest struct {
	App        string        `json:"app"` // name
	Operator   auth.Operator `json:"operator"`
	Trace      trace.Context `json:"trace,omitzero"`
	Definition definition    `json:"definition"`
	NoCache    bool          `json:"no_cache,omitempty"`
	// ChangesApp is true if the request supplies a spec, placement or mirror setting,
	// instead of only rebuilding the stored app.
	ChangesApp bool `json:"changes_app,omitempty"`
	// WebhookAccess is the request's access to the built-in registry. It is set only
	// if a webhook sent the request.
	WebhookAccess *registry.Access `json:"webhook_access,omitempty"`
}

// access returns the request's access to the built-in registry.
func (r BuildRequest) access() registry.Access {
	if r.WebhookAccess != nil {
		return *r.WebhookAccess
	}
	return registry.Access{Apps: r.Operator.Apps}
}

// Project returns the Compose project that the request deploys, or nil if its spec
// does not come from a repository.
func (r BuildRequest) Project() *api.ComposeSource { return r.Definition.Git }

// SetProject adds the fetched Compose project to the request. See
// [BuildRequest.Project].
func (r *BuildRequest) SetProject(project source.Result) error {
	return r.Definition.setProject(r.App, project)
}

func (def *definition) setProject(appName string, project source.Result) error {
	def.Spec = &project.Spec
	def.setDefaults(project.Placement, project.Rollout, project.Mirror)
	return def.normalize(appName)
}

// deployWithBuild validates a deploy as far as is possible before building, starts
// its build, and waits up to opts.Wait for the build and then for the rollout.
func (s *Service) deployWithBuild(
	ctx context.Context, opts api.WriteOptions, req BuildRequest,
) (res api.DeployAppResponse, err error) {
	if req.Project() == nil {
		targets, err := s.PlanBuild(ctx, req)
		if err == nil {
			err = s.checkBuilders(ctx, targets)
		}
		if err != nil {
			return res, err
		}
	}
	var id string
	err = s.cfg.Store.Mutate(ctx, func(tx *store.Tx) error {
		d, err := s.draftBuild(tx, req)
		if err == nil {
			id, err = s.createBuild(tx, req, d)
		}
		if err != nil || !idempotency.HasKey(tx) {
			return err
		}
		b, err := s.cfg.Builds.Load(tx, id)
		if err != nil {
			return err
		}
		return idempotency.StoreResponse(tx, buildResponse(b, opts))
	})
	if err != nil {
		return res, err
	}
	fault.CrashPoint("stored")
	deadline := time.Now().Add(opts.Wait.Duration())
	b, err := s.cfg.Builds.Await(ctx, id, opts.Wait.Duration())
	if errors.Is(err, api.NotFound) { // builds are deleted with their app
		b, err = api.Build{ID: id, App: req.App, State: api.BuildCanceled, Message: "the app was removed"}, nil
	}
	res = buildResponse(b, opts)
	if err == nil && b.State == api.BuildSucceeded {
		err = s.awaitRollout(ctx, &res, deadline)
	}
	return res, err
}

// buildResponse returns the response to a deploy that started build b. In the
// response's Rollout field, only the ID is set.
func buildResponse(b api.Build, opts api.WriteOptions) api.DeployAppResponse {
	return api.DeployAppResponse{
		Build: &b, Revision: b.Revision, Rollout: api.Rollout{ID: b.RolloutID}, Items: []api.Deployment{},
		Warnings: b.Warnings, WaitApplied: opts.Wait > 0,
	}
}

// draftBuild authorizes a request and returns a draft of the revision to create. If
// the Compose file is in a git repository, the draft has no spec, because the
// repository is fetched later.
func (s *Service) draftBuild(tx *store.Tx, req BuildRequest) (d draft, err error) {
	def := req.Definition
	if def.Git == nil {
		return s.draftDefinition(tx, req.App, def)
	}
	if d.app, err = findForChange(tx, req.App, !def.Reload); err != nil {
		return d, err
	}
	if !def.Placement.IsEmpty() {
		_, err = choosePlacement(tx, def.Placement, api.Placement{})
	}
	return d, cmp.Or(checkExpectedRevision(d.app, def.ExpectedRevision), err)
}

// createBuild replaces the app's unfinished build with one for req.
func (s *Service) createBuild(tx *store.Tx, req BuildRequest, d draft) (id string, err error) {
	encoded, err := json.Marshal(req)
	if err != nil {
		return "", fmt.Errorf("encode build request: %w", err)
	}
	canceled, err := s.cancelBuilds(tx, req.App, "superseded by a later deploy")
	if err != nil {
		return "", err
	}
	params := build.Params{
		App: req.App, CreatedBy: req.Operator.DisplayName(), Access: req.access(),
		Request: encoded, Warnings: slices.Concat(req.Definition.warnings, canceled),
	}
	for _, archive := range d.Spec.Archives() {
		params.Files = append(params.Files, archive.FileID)
	}
	if id, err = s.cfg.Builds.Create(tx, params); err != nil {
		return "", err
	}
	subject := fmt.Sprintf("build %s of %s", id, req.App)
	if project := req.Project(); project != nil {
		subject += " from " + project.GitSource.String()
	}
	auditSpec(tx, subject, d.Spec, nil)
	return id, nil
}

// LoadBuildRequest returns the request of an unfinished build.
func (s *Service) LoadBuildRequest(tx *store.Tx, buildID string) (req BuildRequest, err error) {
	encoded, err := s.cfg.Builds.Request(tx, buildID)
	if err == nil {
		err = json.Unmarshal(encoded, &req)
	}
	return req, err
}

// BuildTargets describes the images that a deploy needs.
type BuildTargets struct {
	Spec api.AppSpec // complete and authorized
	// Platforms lists the platforms of each service that is built or mirrored.
	Platforms map[string][]string
	// PlacementNode is the ID of the node that the placement names, if any. That node may
	// build the app without being enabled as a builder.
	PlacementNode string
}

// PlanBuild checks in a dry run that a request could be deployed once its images
// exist, and returns the images that it needs. If the request has a project, call
// [BuildRequest.SetProject] first.
func (s *Service) PlanBuild(ctx context.Context, req BuildRequest) (BuildTargets, error) {
	ctx = auth.WithOperator(ctx, req.Operator)
	spec, err := s.requestSpec(ctx, req)
	if err != nil {
		return BuildTargets{}, err
	}
	images, err := s.resolveInternalImages(ctx, spec, nil, req.access())
	if err != nil {
		return BuildTargets{}, err
	}
	rel, err := s.dryRun(ctx, s.buildDrafter(req, images), false)
	return rel.buildTargets(), err
}

func (rel release) buildTargets() BuildTargets {
	t := BuildTargets{Spec: rel.draft.Spec, Platforms: map[string][]string{}}
	if rel.draft.app.Placement.Node != "" && len(rel.selection.Nodes) == 1 {
		t.PlacementNode = rel.selection.Nodes[0].ID
	}
	nodePlatforms := rel.selection.Platforms()
	for name, service := range t.Spec.Services {
		if !t.Spec.ProducesImage(name) {
			continue
		}
		platforms := slices.Clone(nodePlatforms)
		if p := scheduler.NormalizePlatform(service.Platform); p != "" {
			platforms = []string{p}
		}
		if service.Build != nil {
			for _, p := range service.Build.Platforms {
				platforms = append(platforms, scheduler.NormalizePlatform(p))
			}
		}
		slices.Sort(platforms)
		t.Platforms[name] = slices.Compact(platforms)
	}
	return t
}

// Tasks returns the tasks that build or mirror the images. In each task, the Context
// field (the build context) is unset, and Input holds only the build settings.
func (t BuildTargets) Tasks() (tasks []build.Task, err error) {
	for _, name := range t.Spec.ServiceNames() {
		service, platforms := t.Spec.Services[name], t.Platforms[name]
		switch {
		case !t.Spec.ProducesImage(name):
		case len(platforms) == 0:
			return nil, api.Errorf(api.InvalidState, "the selected nodes have not reported their architecture; "+
				"wait for them to connect, or set the platform of service %s", name)
		case service.Build == nil:
			tasks = append(tasks, build.Task{Service: name, MirrorOf: service.Image, Platforms: platforms})
		default:
			for _, platform := range platforms {
				tasks = append(tasks, build.Task{
					Service: name, Platform: platform, Timeout: service.Build.Timeout(), PlacementNode: t.PlacementNode,
					Input: api.BuildInput{Settings: service.Build.BuildSettings},
				})
			}
		}
	}
	return tasks, nil
}

// checkBuilders returns an error if there is an image that no node could build.
func (s *Service) checkBuilders(ctx context.Context, targets BuildTargets) error {
	tasks, err := targets.Tasks()
	if err != nil || len(tasks) == 0 {
		return err
	}
	return s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		for _, task := range tasks {
			if err := s.cfg.Builds.Check(tx, task); err != nil {
				return err
			}
		}
		return nil
	})
}

// CompleteBuild creates the revision of a build whose tasks have succeeded, begins its
// rollout and marks the build as succeeded, all in one call to [store.Store.Mutate].
// images holds the built or mirrored image of each service. It returns
// [build.ErrEnded] if the build has been canceled.
func (s *Service) CompleteBuild(
	ctx context.Context, b build.Record, req BuildRequest, images map[string]string,
) error {
	ctx = trace.NewContext(auth.WithOperator(ctx, req.Operator), req.Trace)
	spec, err := s.requestSpec(ctx, req)
	if err != nil {
		return err
	}
	resolved, err := s.resolveImages(ctx, spec, images, req.access())
	if err != nil {
		return err
	}
	if err := s.recordBaseImageTrust(ctx, &resolved, b.ID); err != nil {
		return err
	}
	prepare := s.buildDrafter(req, resolved)
	_, err = s.commitRelease(ctx, api.WriteOptions{}, func(tx *store.Tx) (draft, error) {
		d, err := prepare(tx)
		if err != nil {
			return d, err
		}
		tx.AddAuditNote("build " + b.ID)
		d.buildID, d.commits, d.completesBuild = b.ID, b.Commits, true
		d.builtOn, err = build.NonBuilderNode(tx, b.ID)
		return d, err
	})
	return err
}

// recordBaseImageTrust adds a build's untrusted base images to images.untrusted.
func (s *Service) recordBaseImageTrust(ctx context.Context, images *resolvedImages, buildID string) error {
	var bases []build.BaseImage
	err := s.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		bases, err = build.ResolvedBaseImages(tx, buildID)
		return err
	})
	for i := 0; err == nil && i < len(bases); i++ {
		err = s.recordTrust(ctx, images, bases[i].Reference, bases[i].Image)
	}
	return err
}

// requestSpec returns the spec that a request deploys. If the request has no spec,
// it returns the app's stored spec, in which confidential values are redacted.
func (s *Service) requestSpec(ctx context.Context, req BuildRequest) (spec api.AppSpec, err error) {
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		a, err := findForChange(tx, req.App, req.Definition.Spec != nil)
		spec = req.Definition.redactedSpec(a)
		return err
	})
	return spec, err
}

// buildDrafter returns the function that prepares the revision for a request. That
// function checks that the operator may still deploy, because it can run long after
// the request was authenticated.
func (s *Service) buildDrafter(req BuildRequest, images resolvedImages) drafter {
	prepare := s.definitionDrafter(req.App, req.Definition, images)
	return func(tx *store.Tx) (draft, error) {
		if err := req.Operator.CheckActive(tx); err != nil {
			return draft{}, err
		}
		return prepare(tx)
	}
}

// cancelBuilds cancels an app's unfinished builds and returns a warning for each.
func (s *Service) cancelBuilds(tx *store.Tx, appName, reason string) (warnings []string, err error) {
	builds, err := unfinishedBuilds(tx, appName)
	if err != nil || len(builds) == 0 {
		return nil, err
	}
	for _, b := range builds {
		warnings = append(warnings, fmt.Sprintf("canceled unfinished build %s, which %s started", b.ID, b.CreatedBy))
	}
	_, err = s.cfg.Builds.CancelUnfinished(tx, appName, reason)
	return warnings, err
}

func unfinishedBuilds(tx *store.Tx, appName string) ([]build.Record, error) {
	builds, err := build.Unfinished(tx)
	return slices.DeleteFunc(builds, func(b build.Record) bool { return b.App != appName }), err
}

// Redeploy starts a build of the stored app on behalf of its webhook and returns the
// build's ID. The deploy has the permissions of a token that is limited to the app,
// with the admin scope if allowHostAccess is set and otherwise the deploy scope. It may
// also read the repositories in the built-in registry that the app already uses.
//
// It returns [api.NotFound], [api.InsufficientScope] or [api.InvalidState] without
// starting a build. Other problems make the build fail later.
func (s *Service) Redeploy(tx *store.Tx, appID string, allowHostAccess bool) (buildID string, err error) {
	a, err := findApp(tx, appID)
	if err != nil {
		return "", err
	}
	spec, err := s.StoredSpec(tx, a.ID)
	if err != nil {
		return "", err
	}
	pausedAt, err := fleetpause.Since(tx)
	switch {
	case err != nil:
		return "", err
	case !pausedAt.IsZero():
		return "", api.Errorf(api.InvalidState,
			"the fleet is paused after a server restore; run `beckon fleet resume`, then deploy or push again")
	case a.removing:
		return "", api.Errorf(api.InvalidState, "app %s is being removed", a.Name)
	case a.stopped:
		return "", api.Errorf(api.InvalidState,
			"app %s is stopped; run `beckon deploy %[1]s` to deploy the push and start it", a.Name)
	case spec.Source == nil && !spec.NeedsBuild():
		return "", api.Errorf(api.InvalidState, "app %s has nothing to fetch or build", a.Name)
	case a.HostAccess && !allowHostAccess:
		return "", api.Errorf(api.InsufficientScope,
			"app %s has host access; run `beckon app webhook set %[1]s --allow-host-access` as an admin", a.Name)
	}
	if err := s.checkNoPendingChange(tx, a.Name); err != nil {
		return "", err
	}
	access, err := webhookAccess(tx, a)
	if err != nil {
		return "", err
	}
	req := BuildRequest{
		App: a.Name, Operator: auth.Operator{Name: webhookOperator, Scope: api.ScopeDeploy, Apps: []string{a.Name}},
		Definition: definition{Git: spec.Source, Reload: spec.Source != nil}, WebhookAccess: &access,
	}
	if allowHostAccess {
		req.Operator.Scope = api.ScopeAdmin
	}
	return s.createBuild(tx, req, draft{})
}

// checkNoPendingChange returns [api.InvalidState] if an unfinished build is about to
// change the app, and adds a warning to that build. The change is stored only when the
// build succeeds, so a redeploy would discard it and deploy the older spec.
func (s *Service) checkNoPendingChange(tx *store.Tx, appName string) error {
	builds, err := unfinishedBuilds(tx, appName)
	if err != nil || len(builds) == 0 {
		return err
	}
	b := builds[0]
	if req, err := s.LoadBuildRequest(tx, b.ID); err != nil || !req.ChangesApp {
		return err
	}
	err = s.cfg.Builds.AddWarnings(tx, b.ID, fmt.Sprintf(
		"a push arrived during this build and may not be included; run `beckon deploy %s` to deploy it", appName))
	if err != nil {
		return err
	}
	return api.Errorf(api.InvalidState, "build %s, which %s started, is changing the app; "+
		"when it has ended, run `beckon deploy %s` or push again", b.ID, b.CreatedBy, appName)
}

// CancelRedeploys cancels an app's unfinished build if [Service.Redeploy] started it.
// Call it when the webhook is deleted or loses a permission.
func (s *Service) CancelRedeploys(tx *store.Tx, appID string) error {
	name, err := Name(tx, appID)
	if err != nil {
		return err
	}
	builds, err := unfinishedBuilds(tx, name)
	if err != nil || len(builds) == 0 {
		return err
	}
	req, err := s.LoadBuildRequest(tx, builds[0].ID)
	if err == nil && req.Operator.ID == "" { // a webhook has no operator ID
		_, err = s.cancelBuilds(tx, name, "the webhook was changed or removed")
	}
	return err
}
