// Package buildpacks builds images with Cloud Native Buildpacks. It is a platform
// in the sense of the Platform API specification. See docs/buildpacks.md.
//
// The user who deploys an app chooses its builder image, so the lifecycle binary in
// that image is as untrusted as the buildpacks. The lifecycle gets neither the
// engine's socket nor registry credentials: it reads the run image from an OCI layout
// and exports to another, which this package verifies and loads.
package buildpacks

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/api"
)

// Paths in the build container.
const (
	appDir      = "/workspace"
	layersDir   = "/layers"
	platformDir = "/platform"
	cacheDir    = "/cache"
	secretsDir  = "/run/secrets"
	layoutDir   = "/layout" // has a subdirectory for each image reference
)

// The name under which the lifecycle exports the image, and the resulting path.
const (
	outputImage = api.RegistryHost + "/app:latest"
	outputDir   = layoutDir + "/" + api.RegistryHost + "/app/latest"
)

// cacheLifetime bounds how long the cache of a removed app takes up space.
const cacheLifetime = 30 * 24 * time.Hour

// Images provides the builder and run images.
type Images interface {
	// Ensure pulls an image if necessary and returns its local name.
	Ensure(ctx context.Context, reference string) (local string, err error)
}

// Request describes one build.
type Request struct {
	ID       string // unique among running builds
	App      string
	Service  string
	Platform string // such as linux/amd64
	Tag      string // local name of the resulting image
	Source   *os.Root
	WorkDir  string // existing directory for temporary copies of images
	Input    api.BuildInput
	MemBytes int64 // 0 means unlimited
	Log      io.Writer
	Images   Images
}

// Builder runs builds in an engine. It is safe for concurrent use.
type Builder struct{ engine *docker.Driver }

// New returns a Builder that uses engine.
func New(engine *docker.Driver) *Builder { return &Builder{engine} }

// Cleanup removes the containers that a crash left behind. It must not be called
// while a build is running.
func (b *Builder) Cleanup(ctx context.Context) error {
	return errors.Join(b.engine.RemoveJobs(ctx), b.pruneCaches(ctx))
}

func (b *Builder) pruneCaches(ctx context.Context) error {
	return b.engine.PruneJobCaches(ctx, time.Now().Add(-cacheLifetime))
}

// Build builds req.Source and leaves the image in the engine as req.Tag. Apart from
// the image and the cache volume, it leaves nothing behind, even if ctx is canceled.
func (b *Builder) Build(ctx context.Context, req Request) error {
	if err := checkInput(req.Input); err != nil {
		return err
	}
	builder, err := b.inspectBuilder(ctx, req)
	if err != nil {
		return err
	}
	fmt.Fprintf(req.Log, "Using builder image %s with run image %s (Platform API %s)\n",
		builder.reference, builder.runImage, builder.platformAPI)
	if err := b.pruneCaches(ctx); err != nil {
		fmt.Fprintf(req.Log, "Warning: cannot delete expired caches: %v\n", err)
	}

	dir, err := os.MkdirTemp(req.WorkDir, "buildpacks-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	runLayout, appLayout := filepath.Join(dir, "run"), filepath.Join(dir, "app")
	if err := b.saveRunImage(ctx, req, builder.runImage.String(), runLayout); err != nil {
		return fmt.Errorf("run image %s: %w", builder.runImage, err)
	}
	if err := b.runCreator(ctx, req, builder, runLayout, appLayout); err != nil {
		return err
	}
	if err := b.loadImage(ctx, req, appLayout); err != nil {
		return fmt.Errorf("load the image that the lifecycle exported: %w", err)
	}
	return nil
}

func (b *Builder) inspectBuilder(ctx context.Context, req Request) (builderImage, error) {
	reference := cmp.Or(req.Input.Settings.BuilderImage, api.DefaultBuilderImage)
	local, err := req.Images.Ensure(ctx, reference)
	if err != nil {
		return builderImage{}, err
	}
	labels, env, err := b.engine.ImageConfig(ctx, local, req.Platform)
	if err != nil {
		return builderImage{}, err
	}
	builder, err := parseBuilder(labels, env)
	if err != nil {
		return builder, fmt.Errorf("cannot use %s as a buildpacks builder: %w; set builder_image to another image",
			reference, err)
	}
	builder.reference, builder.local = reference, local
	return builder, nil
}

// runCreator runs all phases of the lifecycle in one container and copies the
// exported image to appLayout.
func (b *Builder) runCreator(
	ctx context.Context, req Request, builder builderImage, runLayout, appLayout string,
) error {
	job := creatorJob(req, builder)
	err := pipe(
		func(w io.Writer) error { return writeInput(w, req, builder, os.DirFS(runLayout)) },
		func(input io.Reader) error {
			job.Input = input
			return b.engine.RunJob(ctx, job, func(r io.Reader) error { return extractLayout(r, appLayout) })
		})
	if failure, ok := errors.AsType[*docker.JobError](err); ok {
		return describeFailure(failure, builder.reference)
	}
	return err
}

func creatorJob(req Request, builder builderImage) docker.Job {
	settings := req.Input.Settings
	command := []string{
		"/cnb/lifecycle/creator", "-no-color", "-app=" + appDir, "-layers=" + layersDir, "-platform=" + platformDir,
		"-cache-dir=" + cacheDir, "-layout", "-layout-dir=" + layoutDir, "-run-image=" + builder.runImage.String(),
	}
	if settings.NoCache {
		command = append(command, "-skip-restore")
	}
	key := sha256.Sum256(fmt.Appendln(nil, req.Platform, builder.reference, builder.uid))
	return docker.Job{
		ID: req.ID, Image: builder.local, Platform: req.Platform, User: fmt.Sprintf("%d:%d", builder.uid, builder.gid),
		Command: append(command, outputImage),
		// The specification considers exporting to a layout experimental.
		Env:      []string{"CNB_PLATFORM_API=" + builder.platformAPI, "CNB_EXPERIMENTAL_MODE=silent"},
		MemBytes: req.MemBytes, NoNetwork: settings.Network == "none", ExtraHosts: settings.ExtraHosts,
		CacheKey: fmt.Sprintf("%s.%s.%x", req.App, req.Service, key[:6]), CacheDir: cacheDir,
		Log: req.Log, OutputDir: outputDir,
	}
}

// describeFailure explains the exit codes that the Platform API defines.
func describeFailure(e *docker.JobError, builder string) error {
	switch {
	case e.OOMKilled:
		return errors.New("the build ran out of memory: raise the limit with " +
			"'beckon node builder enable NODE --memory SIZE'")
	case e.ExitCode == 20, e.ExitCode == 21:
		return fmt.Errorf("no buildpack in %s recognized the source: add a Dockerfile, "+
			"or set the strategy or builder_image", builder)
	case e.ExitCode == 51:
		return errors.New("a buildpack failed: see the build log")
	}
	return fmt.Errorf("the buildpacks lifecycle failed with %w: see the build log", e)
}

// pipe runs write and read concurrently, connected by a pipe.
func pipe(write func(io.Writer) error, read func(io.Reader) error) error {
	r, w := io.Pipe()
	done := make(chan error)
	go func() {
		err := write(w)
		w.CloseWithError(err)
		done <- err
	}()
	readErr := read(r)
	r.Close()
	if err := <-done; err != nil && !errors.Is(err, io.ErrClosedPipe) {
		return err
	}
	return readErr
}
