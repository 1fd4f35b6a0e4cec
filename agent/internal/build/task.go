package build

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/beckon-fleet/beckon/agent/internal/archive"
	"github.com/beckon-fleet/beckon/agent/internal/buildpacks"
	"github.com/beckon-fleet/beckon/agent/internal/disk"
	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/file"
	"github.com/beckon-fleet/beckon/agent/internal/staticsite"
	"github.com/beckon-fleet/beckon/api"
)

const (
	// Limits of an extracted context. They allow for the largest context that the CLI
	// or the server creates, plus its tar headers.
	maxContextBytes   = 5 << 30
	maxContextEntries = 500_000
	// minImageBytes is the image size assumed by the disk space check before a build.
	minImageBytes = 512 << 20
)

// task is one running build.
type task struct {
	*Builder
	payload    api.BuildPayload
	input      api.BuildInput
	secrets    api.CommandSecrets
	log        *taskLog
	dir        string // working directory
	repository string // local repository of the service's images

	output   string   // temporary name of the image being built
	retained []string // image names in repository that the build used or produced
	warnings []string
}

func (t *task) run(ctx context.Context) (api.BuildResult, error) {
	p := t.payload
	if err := t.preflight(ctx); err != nil {
		return api.BuildResult{}, err
	}
	t.log.printf("Downloading the build context (%s)", humanize.Bytes(uint64(p.Context.SizeBytes)))
	source, err := t.fetchSource(ctx)
	if err != nil {
		return api.BuildResult{}, fmt.Errorf("get the build context: %w", err)
	}
	defer source.Close()

	strategy, reason := chooseStrategy(source.FS(), t.input.Settings)
	t.log.setStrategy(strategy)
	t.log.printf("Building for %s with the %s strategy: %s", p.Platform, strategy, reason)
	t.output = t.repository + ":" + temporaryTag + strings.ToLower(rand.Text())
	switch strategy {
	case api.StrategyDockerfile:
		err = t.buildDockerfile(ctx, source)
	case api.StrategyStatic:
		err = t.buildStaticSite(ctx, source)
	case api.StrategyBuildpacks:
		err = t.buildpacks.Build(ctx, buildpacks.Request{
			ID: p.TaskID, App: t.cacheOwner(p.App), Service: p.Service, Platform: p.Platform, Tag: t.output,
			WorkDir: t.dir, Source: source, Input: t.input, MemBytes: p.MemBytes, Log: t.log, Images: t,
		})
		if err != nil && t.input.Settings.ExplicitStrategy() == "" {
			err = fmt.Errorf("%w%s", err, fallbackHint(source.FS()))
		}
	}
	if err != nil {
		return api.BuildResult{}, err
	}

	t.log.printf("Pushing the image")
	digest, err := t.cfg.Registry.Push(ctx, p.TaskID, t.output, p.Platform, t.log)
	if err != nil {
		return api.BuildResult{}, err
	}
	t.log.printf("Pushed %s", api.InternalImage(api.BuildRepository(p.App), digest))
	// Retain the image, so that this node can run it without downloading layers.
	if err := t.cfg.Engine.Tag(ctx, t.output, t.retainImageName("image", digest)); err != nil {
		t.cfg.Log.Warn("failed to retain a built image", "task", p.TaskID, "err", err)
	}
	return api.BuildResult{Digest: digest, Strategy: strategy, Warnings: t.warnings}, nil
}

// preflight checks that the engine can build and push an image. If it is short of
// space, preflight first deletes the cache of earlier builds.
func (t *task) preflight(ctx context.Context) error {
	if err := t.cfg.Registry.CheckRegistrySupport(ctx); err != nil {
		return err
	}
	err := t.cfg.Engine.CheckSpace(ctx, minImageBytes)
	if errors.Is(err, docker.DiskFull) {
		t.log.printf("The builder is low on disk space; deleting the build cache")
		if err := t.trimCache(ctx, 0); err != nil {
			t.log.printf("Failed to delete the build cache: %v", err)
		}
		err = t.cfg.Engine.CheckSpace(ctx, minImageBytes)
	}
	return err
}

// fetchSource downloads, verifies, decrypts and extracts the build context.
func (t *task) fetchSource(ctx context.Context) (*os.Root, error) {
	p, dir := t.payload, filepath.Join(t.dir, "context")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	downloads := file.NewCache(filepath.Join(t.dir, "download"), t.cfg.Files)
	if err := downloads.Fetch(ctx, p.App, p.Context); err != nil {
		return nil, err
	}
	content, err := downloads.Open(p.App, p.Context, t.secrets.FileKeys[p.Context.FileID])
	if err != nil {
		return nil, err
	}
	defer content.Close()
	free, err := disk.Available(dir, p.Context.SizeBytes)
	if err != nil {
		return nil, err
	}
	limits := archive.Limits{Bytes: min(maxContextBytes, free), Entries: maxContextEntries}
	if err := archive.UnpackBuildContext(ctx, content, dir, limits); err != nil {
		return nil, err
	}
	if err := downloads.Prune(p.App, nil); err != nil {
		return nil, err
	}
	return os.OpenRoot(dir)
}

// chooseStrategy returns the strategy for a source directory and the reason for it.
func chooseStrategy(source fs.FS, settings api.BuildSettings) (_ api.BuildStrategy, reason string) {
	if strategy := settings.ExplicitStrategy(); strategy != "" {
		return strategy, "selected by the build settings"
	}
	if name := defaultDockerfile(source); name != "" {
		return api.StrategyDockerfile, "found " + name
	}
	if reason, ok := staticsite.Detect(source); ok {
		return api.StrategyStatic, reason
	} else if reason != "" {
		return api.StrategyBuildpacks, "found no Dockerfile, and the source is not a static site (" + reason + ")"
	}
	return api.StrategyBuildpacks, "found neither a Dockerfile nor a static site"
}

// fallbackHint returns a suffix for the error of a build that fell back to buildpacks,
// if the source suggests that the user meant something else.
func fallbackHint(source fs.FS) string {
	const prefix = "; buildpacks were used because there is no Dockerfile: "
	if _, err := fs.Stat(source, "Containerfile"); err == nil {
		return prefix + "to build the Containerfile, set --dockerfile or build.dockerfile"
	}
	if files, _ := fs.Glob(source, "*compose.y*ml"); len(files) > 0 {
		return prefix + "to deploy " + files[0] + ", use -f or --git instead of --build"
	}
	if reason, _ := staticsite.Detect(source); reason != "" {
		return "; buildpacks were used because the source was not detected as a static site (" + reason + ")"
	}
	return ""
}

// warnf adds a warning to the log and to the result.
func (t *task) warnf(format string, args ...any) {
	warning := fmt.Sprintf(format, args...)
	t.warnings = append(t.warnings, warning)
	t.log.printf("Warning: %s", warning)
}

// cleanup removes the build's files and temporary image. After a success, it also
// removes the images of the service's earlier builds. It runs even if ctx is done.
func (t *task) cleanup(ctx context.Context, succeeded bool) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), gracePeriod(ctx))
	defer cancel()
	err := disk.RemoveAll(t.dir)
	if t.output != "" {
		err = errors.Join(err, t.cfg.Engine.Untag(ctx, t.output))
	}
	if succeeded {
		err = errors.Join(err, t.removeSupersededImages(ctx))
	}
	if err != nil {
		t.cfg.Log.Warn("failed to clean up after a build", "task", t.payload.TaskID, "err", err)
	}
}

// cacheOwner returns the name under which the task's caches are stored. Builds with
// host access use a separate name, which is not a valid app name.
func (t *task) cacheOwner(app string) string {
	if t.input.HostAccess {
		return app + "_host"
	}
	return app
}
