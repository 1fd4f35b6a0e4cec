// Package source turns git repositories into what a deploy needs: a spec, uploaded
// mounts and uploaded build contexts. See docs/git.md.
package source

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/compose"
	"github.com/beckon-fleet/beckon/server/internal/file"
	"github.com/beckon-fleet/beckon/server/internal/git"
	"github.com/beckon-fleet/beckon/server/internal/pack"
)

// ErrInvalidProject is the cause of an error in a Compose project. Such an error is
// confidential, because it can quote the project's files and variables.
var ErrInvalidProject = errors.New("cannot load the Compose project")

// Service fetches the sources of apps. It is safe for concurrent use.
type Service struct {
	git   *git.Service
	files *file.Service

	dryRuns chan struct{} // semaphore
}

// maxDryRuns limits concurrent dry runs, and with them the disk space of checkouts.
// Package pipeline limits all other fetches.
const maxDryRuns = 2

// New returns a Service that stores archives in files.
func New(repositories *git.Service, files *file.Service) *Service {
	return &Service{git: repositories, files: files, dryRuns: make(chan struct{}, maxDryRuns)}
}

// Request describes what to fetch.
type Request struct {
	App     string             // app name; selects the credentials
	Spec    api.AppSpec        // ignored if Compose is set
	Compose *api.ComposeSource // project to load the spec from; may be nil
	Log     func(line string)  // receives progress; may be nil
	// DryRun stores nothing and does not fetch git build contexts. An archive whose
	// content is not stored yet has the ID file_new and no digest.
	DryRun bool
}

// Result holds the fetched sources.
type Result struct {
	// Spec is the request's spec or, if the request has a Compose project, the
	// project's spec with its Source, mounts and local build contexts filled in.
	Spec api.AppSpec
	// Settings of the Compose project, as in [compose.Project].
	Placement api.Placement
	Rollout   api.RolloutPolicy
	Mirror    *bool
	// Contexts has the archive of every service that is built, by service name.
	// The same content always yields the same file.
	Contexts map[string]api.Archive
	Commits  []api.GitCommit
	Warnings []string
}

// Fetch loads a request's Compose project, if any, and archives the build contexts
// that are in git repositories. Each ref is fetched once. It must not be called in
// a transaction.
//
// Problems with a repository or its content are [api.Invalid] errors. The caller
// must authorize the spec, because anyone who can push to the repository controls
// it.
func (s *Service) Fetch(ctx context.Context, req Request) (_ Result, err error) {
	if req.Log == nil {
		req.Log = func(string) {}
	}
	if req.DryRun {
		select {
		case s.dryRuns <- struct{}{}:
			defer func() { <-s.dryRuns }()
		case <-ctx.Done():
			return Result{}, ctx.Err()
		}
	}
	j := &job{
		Service: s, req: req, checkouts: map[api.GitSource]*git.Checkout{},
		result: Result{Spec: req.Spec, Contexts: map[string]api.Archive{}},
	}
	defer func() {
		for _, checkout := range j.checkouts {
			if closeErr := checkout.Close(); closeErr != nil {
				err = errors.Join(err, fmt.Errorf("remove checkout: %w", closeErr))
			}
		}
	}()
	if req.Compose != nil {
		if err := j.loadProject(ctx, *req.Compose); err != nil {
			return j.result, err
		}
	}
	err = j.fetchContexts(ctx)
	j.result.Warnings = slices.Compact(slices.Sorted(slices.Values(j.result.Warnings)))
	return j.result, err
}

// job holds the state of one [Service.Fetch].
type job struct {
	*Service
	req         Request
	checkouts   map[api.GitSource]*git.Checkout // by URL and ref
	storedBytes int64
	result      Result
}

// checkout fetches the repository and ref of src, unless the job already has. It
// returns the checkout and the path of src.Dir inside it.
func (j *job) checkout(ctx context.Context, src api.GitSource) (c *git.Checkout, dir string, err error) {
	const maxCheckouts = 10 // bounds the disk space in use
	key := api.GitSource{URL: src.URL, Ref: src.Ref}
	if c = j.checkouts[key]; c == nil {
		if len(j.checkouts) == maxCheckouts {
			return nil, "", api.Errorf(api.Invalid, "an app can use at most %d git repositories or refs", maxCheckouts)
		}
		if c, err = j.git.Fetch(ctx, j.req.App, src.URL, src.Ref, j.req.Log); err != nil {
			return nil, "", err
		}
		j.checkouts[key] = c
		j.result.Commits = append(j.result.Commits, c.Commit)
		j.result.Warnings = append(j.result.Warnings, c.Warnings...)
		if err := checkIgnoreFiles(c); err != nil {
			return nil, "", err
		}
	}
	dir, err = c.Subdir(src.Dir)
	return c, dir, err
}

// loadProject sets the result's spec from a Compose project.
func (j *job) loadProject(ctx context.Context, src api.ComposeSource) error {
	c, _, err := j.checkout(ctx, src.GitSource)
	if err != nil {
		return err
	}
	project, err := compose.LoadRepository(ctx, j.req.App, c.Dir, src)
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e.WithCause(ErrInvalidProject)
	}
	if err != nil {
		return err
	}
	// Without this check, anyone who can push to the repository could read the uploads
	// of other apps.
	if len(project.Spec.Archives()) > 0 {
		return api.Errorf(api.Invalid,
			"a Compose file in a repository cannot refer to uploads by file_id; commit the files instead")
	}
	if err := j.attachMounts(ctx, c, project); err != nil {
		return err
	}
	if err := j.attachContexts(ctx, c, project); err != nil {
		return err
	}
	project.Spec.Source = &src
	r := &j.result
	r.Spec, r.Placement, r.Rollout, r.Mirror = project.Spec, project.Placement, project.Rollout, project.Mirror
	r.Warnings = append(r.Warnings, project.Warnings...)
	return nil
}

// fetchContexts fills in the result's contexts.
func (j *job) fetchContexts(ctx context.Context) error {
	for _, name := range j.result.Spec.ServiceNames() {
		switch build := j.result.Spec.Services[name].Build; {
		case build == nil:
		case build.Context != nil:
			j.result.Contexts[name] = *build.Context
		case !j.req.DryRun:
			c, dir, err := j.checkout(ctx, *build.Git)
			if err != nil {
				return err
			}
			opts := pack.ContextOptions{Settings: build.BuildSettings}
			if j.result.Contexts[name], err = j.storeContext(ctx, c, name, dir, opts); err != nil {
				return err
			}
		}
	}
	return nil
}
