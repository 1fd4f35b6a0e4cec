package registry

import (
	"context"
	"errors"
	"io"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Resolve returns the manifest that a reference such as
// beckon.internal/shop/web:1.4 names, and protects the image from garbage
// collection for [gracePeriod]. Do not call it in a transaction.
//
// It returns [api.InsufficientScope] unless access allows the repository, and
// [api.NotFound] if any part of the image is missing.
func (s *Service) Resolve(ctx context.Context, reference string, access Access) (Manifest, error) {
	name, err := parseName(reference)
	if err != nil {
		return Manifest{}, err
	}
	if err := access.check(name.repository); err != nil {
		return Manifest{}, err
	}
	var m Manifest
	err = s.withoutGC(ctx, func(ctx context.Context) error {
		m, err = s.resolve(ctx, name)
		return err
	})
	return m, err
}

func (s *Service) resolve(ctx context.Context, name imageName) (Manifest, error) {
	m, err := s.findManifest(ctx, name)
	if err != nil {
		return Manifest{}, err
	}
	if err := s.checkComplete(ctx, name, m.Digest.String()); err != nil {
		return Manifest{}, err
	}
	if err := s.touch(ctx, manifestLinks(name.repository).link(m.Digest.String())); err != nil {
		return Manifest{}, err
	}
	return s.describe(ctx, name.repository, m)
}

// findManifest returns the manifest with the given name, or [api.NotFound].
func (s *Service) findManifest(ctx context.Context, name imageName) (*manifest, error) {
	digest := name.digest
	if digest == "" {
		var err error
		if digest, err = s.tagDigest(ctx, name.repository, name.tag); err != nil {
			return nil, err
		}
	}
	if digest == "" {
		return nil, notFound(name)
	}
	m, err := s.loadManifest(ctx, name.repository, digest)
	if errors.Is(err, errMissing) {
		return nil, notFound(name)
	}
	return m, storageError(err)
}

func notFound(name imageName) error {
	return api.Errorf(api.NotFound, "image %s is not in the built-in registry; %s", name,
		missingImageHint(name.repository))
}

// missingImageHint describes how to replace a missing image of a repository.
func missingImageHint(repo string) string {
	if checkWritable(repo) != nil {
		return "deploy the app again to build or mirror it (server backups do not include images)"
	}
	return "push it with `beckon image push` or `docker push`"
}

// checkComplete returns [api.NotFound] unless all content of an image is stored.
func (s *Service) checkComplete(ctx context.Context, name imageName, root string) error {
	all, err := s.reachable(ctx, name.repository, root)
	if err != nil {
		return err
	}
	for digest, size := range all {
		o, err := s.cfg.Storage.Stat(ctx, blobData(digest))
		if ignoreMissing(err) != nil {
			return storageError(err)
		}
		if err != nil || o.Size != size {
			// Delete a corrupt blob, or a push meant to repair the image would skip it.
			if err := s.removeIfCorrupt(ctx, digest); err != nil {
				return err
			}
			return api.Errorf(api.NotFound, "image %s is incomplete: %s is missing or corrupt on the server; %s",
				name, digest, missingImageHint(name.repository))
		}
	}
	return nil
}

// A Consumer is a part of the server that assigns images to nodes. A node may read
// only the images that are assigned to it.
type Consumer interface {
	// NodeImages returns the images that are assigned to a node. References to
	// other registries and references without a digest are ignored.
	NodeImages(tx *store.Tx, nodeID string) ([]string, error)
}

// OpenForNode opens a manifest, configuration or layer and returns its size in
// bytes. The caller must close content. It returns [api.NotFound] if the digest
// is not part of an image that a [Consumer] assigns to the node, or is missing.
func (s *Service) OpenForNode(
	ctx context.Context, nodeID, digest string,
) (content io.ReadSeekCloser, size int64, err error) {
	if err := validateDigest(digest); err != nil {
		return nil, 0, err
	}
	images, err := s.nodeImages(ctx, nodeID)
	if err != nil {
		return nil, 0, err
	}
	err = api.Errorf(api.NotFound, "%s is not part of an image that is assigned to this node", digest)
	for name := range images {
		all, walkErr := s.reachable(ctx, name.repository, name.digest)
		if walkErr != nil {
			return nil, 0, walkErr
		}
		size, ok := all[digest]
		if !ok {
			continue
		}
		if content, err = s.openBlob(ctx, digest, size); !errors.Is(err, errMissing) {
			return content, size, storageError(err)
		}
		err = api.Errorf(api.NotFound, "image %s is missing or incomplete on the server; %s", name, missingImageHint(name.repository))
	}
	return nil, 0, err
}

func (s *Service) nodeImages(ctx context.Context, nodeID string) (names map[imageName]bool, err error) {
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		names = map[imageName]bool{}
		for _, consumer := range s.cfg.Consumers {
			images, err := consumer.NodeImages(tx, nodeID)
			if err != nil {
				return err
			}
			for _, image := range images {
				if !api.IsInternalImage(image) || !strings.Contains(image, "@") {
					continue
				}
				if name, err := parseName(image); err == nil {
					names[name] = true
				}
			}
		}
		return nil
	})
	return names, err
}

// Describe handles [api.GetRegistry].
func (s *Service) Describe(ctx context.Context, _ api.RegistryRequest) (api.Registry, error) {
	if err := s.cfg.Storage.Check(ctx); err != nil {
		return api.Registry{}, api.Errorf(api.Unavailable,
			"the server cannot read the registry's storage; see the server log").WithCause(err)
	}
	return api.Registry{Host: api.RegistryHost, ChunkBytes: ChunkBytes}, nil
}
