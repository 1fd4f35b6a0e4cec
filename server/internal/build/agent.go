package build

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// maxBaseImages limits the images in the built-in registry that one task may use.
const maxBaseImages = 100

func taskNotFound(id string) error {
	return api.Errorf(api.NotFound, "build task %q is not running on this node", api.Truncate(id, 64))
}

// assignedTask returns a task that is assigned to the calling node, or [api.NotFound].
func (s *Service) assignedTask(ctx context.Context, id string) (t task, err error) {
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		t, err = firstTask(tx, `WHERE t.id = $1 AND t.node_id = $2`, id, auth.CallerFrom(ctx).Node)
		return err
	})
	if err == nil && t.id == "" {
		err = taskNotFound(id)
	}
	return t, err
}

// runningTask returns a task that the calling node is running, or [api.NotFound].
func (s *Service) runningTask(ctx context.Context, id string) (task, error) {
	t, err := s.assignedTask(ctx, id)
	if err == nil && t.state != api.BuildRunning {
		err = taskNotFound(id)
	}
	return t, err
}

// updateRunning applies fn to a task that [Service.runningTask] returned, and stores
// the result. It returns [api.NotFound] if the task has ended in the meantime.
func (s *Service) updateRunning(ctx context.Context, id string, fn func(*store.Tx, *task) error) error {
	return s.cfg.Store.Update(ctx, func(tx *store.Tx) error {
		t, err := s.lockTask(tx, id)
		if errors.Is(err, ErrEnded) {
			return taskNotFound(id)
		}
		if err != nil {
			return err
		}
		if err := fn(tx, &t); err != nil {
			return err
		}
		return t.save(tx)
	})
}

// PostLog implements [api.PostBuildLog]. A request with no lines and no new strategy
// does not write to the database.
func (s *Service) PostLog(ctx context.Context, req api.PostBuildLogRequest) (res api.PostBuildLogResponse, err error) {
	t, err := s.assignedTask(ctx, req.Task)
	switch {
	case err != nil:
		return res, err
	case t.state.Terminal():
		return api.PostBuildLogResponse{Cancel: true}, nil
	case t.state != api.BuildRunning:
		return res, taskNotFound(req.Task)
	case len(req.Lines) == 0 && cmp.Or(req.Strategy, t.strategy) == t.strategy:
		return res, nil
	}
	err = s.updateRunning(ctx, t.id, func(tx *store.Tx, t *task) error {
		received := min(max(t.logOffset-req.Offset, 0), int64(len(req.Lines)))
		t.logOffset = max(t.logOffset, req.Offset+int64(len(req.Lines)))
		t.strategy = cmp.Or(req.Strategy, t.strategy)
		return appendLog(tx, t.buildID, t.id, req.Lines[received:]...)
	})
	if errors.Is(err, api.NotFound) {
		return api.PostBuildLogResponse{Cancel: true}, nil
	}
	return res, err
}

// ResolveBaseImage implements [api.ResolveBaseImage]. Within a task, a reference
// always resolves to the same image.
func (s *Service) ResolveBaseImage(
	ctx context.Context, req api.ResolveBaseImageRequest,
) (res api.ManifestDigest, err error) {
	t, err := s.runningTask(ctx, req.Task)
	if err != nil {
		return res, err
	}
	if !api.IsInternalImage(req.Image) || len(req.Image) > 255 {
		return res, api.Errorf(api.Invalid, "image must start with %s/ and have at most 255 bytes", api.RegistryHost)
	}
	image, err := s.resolveForBuild(ctx, t.buildID, req.Image)
	if err == nil {
		err = s.checkNodeMayRead(ctx, t, image)
	}
	if err != nil {
		return res, err
	}
	err = s.updateRunning(ctx, t.id, func(tx *store.Tx, t *task) error {
		if t.baseImages == nil {
			t.baseImages = map[string]string{}
		}
		t.baseImages[req.Image] = cmp.Or(t.baseImages[req.Image], image)
		if len(t.baseImages) > maxBaseImages {
			return api.Errorf(api.Invalid, "a build can use at most %d base images", maxBaseImages)
		}
		_, res.Digest, _ = strings.Cut(t.baseImages[req.Image], "@")
		return t.retainImages(tx, t.baseImages[req.Image])
	})
	return res, err
}

// checkNodeMayRead returns [api.NotFound] if a node that is not a builder asks for an
// image of another app. Such a node could otherwise read any image, because the server
// cannot verify that the Dockerfile uses it.
func (s *Service) checkNodeMayRead(ctx context.Context, t task, image string) error {
	repository, _, _ := strings.Cut(strings.TrimPrefix(image, api.RegistryHost+"/"), "@")
	owner := api.RepositoryApp(repository)
	if t.onBuilder || owner == t.app {
		return nil
	}
	return s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		var isApp bool
		err := tx.QueryRow(`SELECT EXISTS (SELECT 1 FROM apps WHERE name = $1)`, owner).Scan(&isApp)
		if err != nil || !isApp {
			return err
		}
		return api.Errorf(api.NotFound, "repository %q belongs to another app, so only a builder can use it; "+
			"enable a builder, or push the image to a repository named %s/NAME", repository, t.app)
	})
}

// resolveForBuild looks up an image in the built-in registry with the permissions
// of a build's creator. It returns [api.NotFound] if the creator may not read the
// image.
func (s *Service) resolveForBuild(ctx context.Context, buildID, reference string) (image string, err error) {
	var r Record
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		r, err = Find(tx, buildID)
		return err
	})
	if err != nil {
		return "", err
	}
	manifest, err := s.cfg.Registry.Resolve(ctx, reference, r.access)
	if e, ok := errors.AsType[*api.Error](err); ok && errors.Is(e, api.InsufficientScope) {
		return "", api.Errorf(api.NotFound, "%s", e.Detail)
	}
	return manifest.Image(), err
}

// GetBlob implements [api.GetBuildBlob].
func (s *Service) GetBlob(ctx context.Context, req api.BuildBlobRequest) (api.Transfer, error) {
	t, err := s.runningTask(ctx, req.Task)
	if err != nil {
		return api.Transfer{}, err
	}
	return s.cfg.Registry.UploadStatus(ctx, t.repository(), t.id, req.Digest)
}

// PutBlob implements [api.PutBuildBlob].
func (s *Service) PutBlob(ctx context.Context, req api.PutBuildBlobRequest, body io.Reader) (api.Transfer, error) {
	t, err := s.runningTask(ctx, req.Task)
	if err != nil {
		return api.Transfer{}, err
	}
	return s.cfg.Registry.AppendUpload(ctx, t.repository(), t.id, req.Digest, req.Offset, req.Complete, body)
}

// imageManifestTypes are the media types that a builder may push. They exclude indexes,
// which could add images for other platforms.
var imageManifestTypes = []string{
	"application/vnd.docker.distribution.manifest.v2+json", "application/vnd.oci.image.manifest.v1+json",
}

// PutManifest implements [api.PutBuildManifest]. The manifest that is pushed last
// becomes the task's image.
func (s *Service) PutManifest(
	ctx context.Context, req api.PutBuildManifestRequest,
) (res api.ManifestDigest, err error) {
	t, err := s.runningTask(ctx, req.Task)
	if err != nil {
		return res, err
	}
	if !slices.Contains(imageManifestTypes, req.MediaType) {
		return res, api.Errorf(api.Invalid, "media_type must be %s", strings.Join(imageManifestTypes, " or "))
	}
	manifest, err := s.cfg.Registry.PutManifest(ctx, t.repository(), req.MediaType, req.Content)
	if err != nil {
		return res, err
	}
	if len(manifest.Platforms) != 1 || !sameArch(manifest.Platforms[0], t.Platform) {
		return res, api.Errorf(api.Invalid, "the image is for %s, but the task is for %s; check its base image",
			cmp.Or(api.Truncate(strings.Join(manifest.Platforms, ", "), 100), "an unknown platform"), t.Platform)
	}
	return api.ManifestDigest{Digest: manifest.Digest}, s.updateRunning(ctx, t.id, func(tx *store.Tx, t *task) error {
		t.digest = manifest.Digest
		return t.retainImages(tx, t.image())
	})
}
