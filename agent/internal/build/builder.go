// Package build runs build commands. It downloads a service's source, builds an
// image from it in containers and pushes the image to the built-in registry. See
// PROTOCOL.md, "Builds", and docs/builders.md.
package build

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/buildkit"
	"github.com/beckon-fleet/beckon/agent/internal/buildpacks"
	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/file"
	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/redact"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/api"
)

const (
	// cleanupTimeout limits the cleanup after a build and, separately, sending
	// its remaining log.
	cleanupTimeout = time.Minute
	// shutdownTimeout replaces cleanupTimeout when the agent is stopping.
	shutdownTimeout = 3 * time.Second
)

// Causes of a build's cancellation.
var (
	errCanceled = errors.New("the build was canceled")
	errTimeout  = errors.New("the build timed out")
)

// Server is the part of the server's API that builds use.
type Server interface {
	PostLog(context.Context, api.PostBuildLogRequest) (api.PostBuildLogResponse, error)
	ResolveBaseImage(context.Context, api.ResolveBaseImageRequest) (api.ManifestDigest, error)
}

// RemoteServer implements [Server] over the agent's connection.
type RemoteServer struct{ Client *serverclient.Client }

// PostLog calls [api.PostBuildLog].
func (s RemoteServer) PostLog(ctx context.Context, req api.PostBuildLogRequest) (api.PostBuildLogResponse, error) {
	return serverclient.Call(ctx, s.Client, api.PostBuildLog, req, 0)
}

// ResolveBaseImage calls [api.ResolveBaseImage].
func (s RemoteServer) ResolveBaseImage(
	ctx context.Context, req api.ResolveBaseImageRequest,
) (api.ManifestDigest, error) {
	return serverclient.Call(ctx, s.Client, api.ResolveBaseImage, req, 0)
}

// Registry transfers images between the engine and the built-in registry.
// [docker.Driver] implements it.
type Registry interface {
	CheckRegistrySupport(ctx context.Context) error
	PullAs(ctx context.Context, image, platform, tag string, progress io.Writer) error
	Push(ctx context.Context, taskID, image, platform string, progress io.Writer) (digest string, err error)
}

// Config holds the dependencies of a [Builder].
type Config struct {
	Dir       string // private directory; created by the first build
	Namespace string // distinguishes the cgroups of agents that share a machine
	Engine    *docker.Driver
	Registry  Registry
	Server    Server
	Files     file.Source
	Log       *slog.Logger
}

// Builder runs builds and removes what they leave behind. It is safe for
// concurrent use.
type Builder struct {
	cfg        Config
	buildpacks *buildpacks.Builder
	cache      *buildkit.Cache
	memory     *memoryLimits
	buildEnded loop.Signal // notified when a build ends

	// active is held for reading by each build, and for writing by cleanup steps that
	// must not run during a build.
	active sync.RWMutex

	mu sync.Mutex
	// ownershipPendingSince is the start time of the oldest build whose BuildKit
	// cache entries trimCache has not yet recorded as owned by this agent. It is zero
	// if there is none.
	ownershipPendingSince time.Time
}

// New returns a Builder. [Builder.Run] must run for as long as it is used.
func New(cfg Config) *Builder {
	return &Builder{
		cfg: cfg, buildpacks: buildpacks.New(cfg.Engine), buildEnded: loop.NewSignal(),
		cache:  buildkit.NewCache(cfg.Engine, filepath.Join(cfg.Dir, "cache-entries")),
		memory: newMemoryLimits(cfg.Namespace),
	}
}

// HasBuildKit reports whether the node's engine, when last contacted, could build
// Dockerfiles and static sites.
func (b *Builder) HasBuildKit() bool { return b.cfg.Engine.HasBuildKit() }

// tasksDir returns the parent of the working directories of builds.
func (b *Builder) tasksDir() string { return filepath.Join(b.cfg.Dir, "tasks") }

// Build handles [api.BuildImage]. It returns when the build has been cleaned up
// and the server has received its log. Errors have secrets masked.
func (b *Builder) Build(
	ctx context.Context, p api.BuildPayload, secrets api.CommandSecrets,
) (api.BuildResult, error) {
	in, err := p.OpenInput(secrets)
	if err != nil {
		return api.BuildResult{}, err
	}
	defer b.buildEnded.Notify()
	b.active.RLock()
	defer b.active.RUnlock()
	if err := os.MkdirAll(b.tasksDir(), 0o700); err != nil {
		return api.BuildResult{}, err
	}

	timeout := time.Duration(p.TimeoutS) * time.Second
	buildCtx, stopTimer := context.WithTimeoutCause(ctx, timeout, errTimeout)
	defer stopTimer()
	buildCtx, cancel := context.WithCancelCause(buildCtx)
	defer cancel(nil)
	masker := newMasker(in, secrets)
	log := startLog(ctx, b.cfg.Server, p.TaskID, masker, func() { cancel(errCanceled) })
	t := &task{
		Builder: b, payload: p, input: in, secrets: secrets, log: log,
		dir:        filepath.Join(b.tasksDir(), p.TaskID),
		repository: b.cfg.Engine.BuildRepository(p.App, p.Service, p.Platform),
	}

	result, err := t.run(buildCtx)
	cause := context.Cause(buildCtx)
	t.cleanup(ctx, err == nil)
	if err != nil && ctx.Err() != nil {
		log.printf("The build was interrupted because the agent is stopping")
	}
	log.close(gracePeriod(ctx))

	switch {
	case err == nil:
		return result, nil
	case errors.Is(cause, errTimeout):
		err = fmt.Errorf("%w after %s: raise the limit with --build-timeout or x-beckon.build.timeout", cause, timeout)
	case cause != nil:
		err = cause
	}
	return api.BuildResult{}, errors.New(maskLine(masker, err.Error()))
}

// gracePeriod returns the time allowed for a step that must run even if ctx is done.
func gracePeriod(ctx context.Context) time.Duration {
	if ctx.Err() != nil {
		return shutdownTimeout
	}
	return cleanupTimeout
}

func newMasker(in api.BuildInput, secrets api.CommandSecrets) *redact.Masker {
	var values []string
	for _, content := range in.Secrets {
		values = append(values, string(content))
	}
	for _, c := range secrets.Registries {
		values = append(values, c.Password)
	}
	return redact.New(values...)
}
