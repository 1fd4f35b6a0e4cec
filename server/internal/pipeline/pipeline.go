// Package pipeline drives each build from its sources to a deploy. It fetches the
// sources and creates the build tasks, which package build runs. Once the tasks have
// succeeded, it calls package app to create the revision.
//
// The pipeline is level-triggered. Each stage commits its outcome in one transaction,
// so a stage that a restart interrupts simply runs again.
package pipeline

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/app"
	"github.com/beckon-fleet/beckon/server/internal/audit"
	"github.com/beckon-fleet/beckon/server/internal/build"
	"github.com/beckon-fleet/beckon/server/internal/nudge"
	"github.com/beckon-fleet/beckon/server/internal/source"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

const (
	// maxFetches limits the builds that fetch their sources at the same time.
	maxFetches = 4
	// retryDelay is the delay after a database error. It is also the polling interval if
	// there are other servers, because one of them may crash after it commits a change
	// but before it notifies this server.
	retryDelay = 5 * time.Second
)

// Config holds the dependencies of a [Pipeline].
type Config struct {
	Store   *store.Store
	Hub     *nudge.Hub
	Apps    *app.Service
	Builds  *build.Service
	Sources *source.Service
	Audit   *audit.Service
	Log     *slog.Logger
}

// Pipeline advances unfinished builds.
type Pipeline struct {
	cfg     Config
	fetches chan struct{} // semaphore
}

// New returns a Pipeline. It acts in the background only during [Pipeline.Run].
func New(cfg Config) *Pipeline {
	return &Pipeline{cfg: cfg, fetches: make(chan struct{}, maxFetches)}
}

// Run advances builds concurrently until ctx is done. It interrupts the work on a build
// that is canceled, and does nothing while no build changes.
func (p *Pipeline) Run(ctx context.Context) {
	sub := p.cfg.Hub.Subscribe(build.Topic)
	defer sub.Unsubscribe()
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	// running is keyed by build ID. done receives a build's ID when its goroutine exits.
	running, done := map[string]context.CancelFunc{}, make(chan string)
	for {
		var retry <-chan time.Time
		builds, err := p.dueBuilds(ctx)
		if err != nil {
			p.logFailure(ctx, err)
		}
		if err != nil || p.cfg.Store.Bus().MultiServer() {
			retry = time.After(retryDelay)
		}
		for id, cancel := range running {
			if err == nil && !slices.ContainsFunc(builds, func(b build.Record) bool { return b.ID == id }) {
				cancel()
			}
		}
		for _, b := range builds {
			if running[b.ID] != nil {
				continue
			}
			buildCtx, cancel := context.WithCancel(ctx)
			running[b.ID] = cancel
			wg.Go(func() {
				defer cancel()
				p.advanceOrBackOff(buildCtx, b)
				select {
				case done <- b.ID:
				case <-ctx.Done():
				}
			})
		}
		select {
		case <-ctx.Done():
			return
		case id := <-done:
			delete(running, id)
		case <-retry:
		case _, open := <-sub.C():
			if !open {
				return
			}
		}
	}
}

// Reconcile runs the current stage of each build that is not waiting for its tasks.
func (p *Pipeline) Reconcile(ctx context.Context) error {
	builds, err := p.dueBuilds(ctx)
	for _, b := range builds {
		err = errors.Join(err, p.advance(ctx, b))
	}
	return err
}

// dueBuilds returns the builds for which the pipeline has work.
func (p *Pipeline) dueBuilds(ctx context.Context) (builds []build.Record, err error) {
	err = p.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		builds, err = build.Unfinished(tx)
		return err
	})
	return slices.DeleteFunc(builds, func(b build.Record) bool { return b.Stage == build.StageTasks }), err
}

// advanceOrBackOff calls advance, and delays the next attempt if that fails.
func (p *Pipeline) advanceOrBackOff(ctx context.Context, b build.Record) {
	if err := p.advance(ctx, b); err != nil {
		p.logFailure(ctx, err)
		select {
		case <-ctx.Done():
		case <-time.After(retryDelay):
		}
	}
}

func (p *Pipeline) logFailure(ctx context.Context, err error) {
	if ctx.Err() == nil {
		p.cfg.Log.Error("background job failed; will retry", "job", "advance builds", "err", err)
	}
}

// advance runs a build's current stage, and fails the build if the stage fails. It
// returns an error only if the stage must run again.
func (p *Pipeline) advance(ctx context.Context, b build.Record) error {
	err := p.runStage(ctx, b)
	if err == nil || errors.Is(err, build.ErrEnded) {
		return nil
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if errors.Is(err, store.ErrUnavailable) {
		return err
	}
	return p.fail(ctx, b, err)
}

// runStage converts a panic to an error. The stages parse untrusted repositories, and
// a build that crashed the server would do so again after each restart.
func (p *Pipeline) runStage(ctx context.Context, b build.Record) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("panic: %v\n%s", cause, debug.Stack())
		}
	}()
	var req app.BuildRequest
	err = p.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		req, err = p.cfg.Apps.LoadBuildRequest(tx, b.ID)
		return err
	})
	switch {
	case err != nil:
		return err
	case b.Stage == build.StageFetch:
		return p.fetch(ctx, b.ID, req)
	}
	return p.deploy(ctx, b, req)
}

func (p *Pipeline) fail(ctx context.Context, b build.Record, cause error) error {
	message, detail := "internal error; see the server's log", ""
	if e, ok := errors.AsType[*api.Error](cause); ok {
		message = e.Detail
	}
	if errors.Is(cause, source.ErrInvalidProject) {
		cause = source.ErrInvalidProject
		message, detail = cause.Error(), message
	}
	if b.Stage == build.StageDeploy {
		message = "the images are ready, but cannot be deployed: " + message
	}
	err := p.cfg.Store.Update(ctx, func(tx *store.Tx) error {
		if current, err := build.Find(tx, b.ID); err == nil && current.Stage != b.Stage {
			return build.ErrEnded // another leader has completed the stage
		}
		return p.cfg.Builds.Fail(tx, b.ID, message, detail)
	})
	if errors.Is(err, build.ErrEnded) {
		return nil
	}
	p.cfg.Log.Warn("build failed", "build", b.ID, "app", b.App, "err", cause)
	return err
}

// fetch gets a build's sources and creates its tasks.
func (p *Pipeline) fetch(ctx context.Context, id string, req app.BuildRequest) error {
	var targets app.BuildTargets
	var err error
	// Unless the spec comes from a Compose project in a repository, check it before
	// fetching, so that nothing is cloned for a deploy that is bound to fail.
	if req.Project() == nil {
		if targets, err = p.cfg.Apps.PlanBuild(ctx, req); err != nil {
			return err
		}
	}
	fetched, err := p.fetchSources(ctx, id, source.Request{App: req.App, Spec: targets.Spec, Compose: req.Project()})
	if err != nil {
		return err
	}
	if req.Project() != nil {
		if err := req.SetProject(fetched); err != nil {
			return err
		}
		if targets, err = p.cfg.Apps.PlanBuild(ctx, req); err != nil {
			return err
		}
	}
	tasks, err := planTasks(targets, fetched.Contexts, req.NoCache)
	if err != nil {
		return err
	}
	for i := range tasks {
		tasks[i].Trace = req.Trace
	}
	encoded, err := json.Marshal(req)
	if err != nil {
		return fmt.Errorf("encode build request: %w", err)
	}
	return p.cfg.Store.Update(ctx, func(tx *store.Tx) error {
		if err := p.cfg.Builds.SetRequest(tx, id, encoded, fileIDs(targets.Spec, fetched.Contexts)); err != nil {
			return err
		}
		return p.cfg.Builds.AddTasks(tx, id, tasks)
	})
}

// fetchSources fetches a build's repositories, if it has any. It records the commits
// immediately, so that a build shows them even if it then fails.
func (p *Pipeline) fetchSources(ctx context.Context, id string, req source.Request) (res source.Result, err error) {
	if usesGit(req) {
		select {
		case p.fetches <- struct{}{}:
			defer func() { <-p.fetches }()
		case <-ctx.Done():
			return res, ctx.Err()
		}
		err = p.cfg.Store.Update(ctx, func(tx *store.Tx) error {
			return p.cfg.Builds.SetMessage(tx, id, "fetching the sources")
		})
		if err != nil {
			return res, err
		}
	}
	req.Log = func(line string) { p.cfg.Builds.Log(ctx, id, line) }
	res, fetchErr := p.cfg.Sources.Fetch(ctx, req)
	err = p.cfg.Store.Update(ctx, func(tx *store.Tx) error {
		if err := p.cfg.Builds.SetCommits(tx, id, res.Commits); err != nil {
			return err
		}
		return p.cfg.Builds.AddWarnings(tx, id, res.Warnings...)
	})
	return res, cmp.Or(fetchErr, err)
}

func usesGit(req source.Request) bool {
	for _, service := range req.Spec.Services {
		if service.Build != nil && service.Build.Git != nil {
			return true
		}
	}
	return req.Compose != nil
}

// deploy creates the revision of a build whose tasks have succeeded. The audit entry
// names the operator who started the build.
func (p *Pipeline) deploy(ctx context.Context, b build.Record, req app.BuildRequest) error {
	images, err := p.cfg.Builds.Images(ctx, b.ID)
	if err != nil {
		return err
	}
	ctx = p.cfg.Audit.WithAction(ctx, audit.Action{
		ActorID: req.Operator.ID, Actor: req.Operator.Name, Operation: "deploy after build", Target: b.App,
	})
	return p.cfg.Apps.CompleteBuild(ctx, b, req, images)
}
