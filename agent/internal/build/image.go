package build

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/api"
)

const (
	// temporaryTag is the prefix of an image's tag while it is built and pushed.
	temporaryTag = "tmp-"
	// resolveRetryDelay is the delay between requests while the server is unreachable.
	resolveRetryDelay = 2 * time.Second
)

// Ensure makes an image available for the build's platform and returns its local
// name. Package buildpacks calls it for its builder and run images.
func (t *task) Ensure(ctx context.Context, reference string) (local string, err error) {
	return t.ensureImage(ctx, reference, t.payload.Platform)
}

func (t *task) ensureImage(ctx context.Context, reference, platform string) (local string, err error) {
	if api.IsInternalImage(reference) {
		return t.ensureInternalImage(ctx, reference, platform)
	}
	if err := checkReference(reference); err != nil {
		return "", err
	}
	req := docker.ImageRequest{Reference: reference, Platform: platform, Credentials: t.secrets.Registries}
	if t.input.Settings.Pull {
		req.Policy = api.PullAlways
	}
	t.log.printf("Preparing base image %s", reference)
	id, err := t.cfg.Engine.PullBaseImage(ctx, req)
	if err != nil {
		return "", err
	}
	local = t.retainImageName("base", id)
	return local, t.cfg.Engine.Tag(ctx, id, local)
}

// ensureInternalImage asks the server for the image even if the node has it,
// because the server decides whether the build may read it.
func (t *task) ensureInternalImage(ctx context.Context, reference, platform string) (local string, err error) {
	digest, err := t.resolve(ctx, reference)
	if err != nil {
		return "", err
	}
	t.log.printf("Base image %s is %s", reference, digest)
	local = t.retainImageName("base", digest+" "+platform)
	if _, err := t.cfg.Engine.TaggedAt(ctx, local); !errors.Is(err, docker.NotFound) {
		return local, err
	}
	repository, _, _ := strings.Cut(strings.TrimPrefix(reference, api.RegistryHost+"/"), "@")
	repository, _, _ = strings.Cut(repository, ":")
	return local, t.cfg.Registry.PullAs(ctx, api.InternalImage(repository, digest), platform, local, t.log)
}

// resolve returns the digest of an image in the built-in registry. It retries until
// the server responds or ctx is done.
func (t *task) resolve(ctx context.Context, reference string) (digest string, err error) {
	req := api.ResolveBaseImageRequest{Task: t.payload.TaskID, Image: reference}
	for attempt := 1; ; attempt++ {
		res, err := t.cfg.Server.ResolveBaseImage(ctx, req)
		switch e, _ := errors.AsType[*api.Error](err); {
		case err == nil:
			return res.Digest, nil
		case e != nil && e.Code == api.NotFound: // the detail explains how to fix it
			return "", fmt.Errorf("base image %s: %s", reference, e.Detail)
		case retry.IsRejected(err) || ctx.Err() != nil:
			return "", fmt.Errorf("resolve base image %s: %w", reference, err)
		case attempt == 1:
			t.log.printf("Failed to resolve base image %s; retrying: %v", reference, err)
		}
		retry.Sleep(ctx, resolveRetryDelay)
	}
}

// checkReference returns an error unless the reference names an image in an external
// registry.
func checkReference(reference string) error {
	if docker.IsLocalReference(reference) {
		return fmt.Errorf("cannot build from %s: image IDs and references to images stored on the builder, "+
			"such as localhost/NAME, are not allowed; use an image in a registry", reference)
	}
	return nil
}

// retainImageName returns the name (repository:tag) to give an image in the service's
// local repository, and protects that name from removal until a later build succeeds
// without using it. The tag is role followed by a hash of the image's digest, so it is
// stable and a Dockerfile of another app cannot guess it.
func (t *task) retainImageName(role, digest string) (name string) {
	sum := sha256.Sum256([]byte(digest))
	name = fmt.Sprintf("%s:%s-%x", t.repository, role, sum[:12])
	t.retained = append(t.retained, name)
	return name
}

// removeSupersededImages removes the image tags that only earlier builds of the
// service needed.
func (t *task) removeSupersededImages(ctx context.Context) error {
	names, err := t.cfg.Engine.BuildTags(ctx)
	for _, name := range names {
		repository, tag, _ := strings.Cut(name, ":")
		if repository == t.repository && !strings.HasPrefix(tag, temporaryTag) && !slices.Contains(t.retained, name) {
			err = errors.Join(err, t.cfg.Engine.Untag(ctx, name))
		}
	}
	return err
}
