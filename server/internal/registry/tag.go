package registry

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/distribution/distribution/v3"
	godigest "github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"
)

// tagDigest returns the digest that a tag points to, or "" if there is no such
// tag or its file is corrupt.
func (r *repository) tagDigest(tag string) (string, error) {
	descriptor, err := r.tags.Get(r.ctx, tag)
	_, unknown := errors.AsType[distribution.ErrTagUnknown](err)
	corrupt := errors.Is(err, godigest.ErrDigestInvalidFormat) || errors.Is(err, godigest.ErrDigestInvalidLength) ||
		errors.Is(err, godigest.ErrDigestUnsupported)
	if err != nil && !unknown && !corrupt {
		return "", storageError(fmt.Errorf("read tag: %w", err))
	}
	if !api.ValidDigest(descriptor.Digest.String()) {
		return "", nil
	}
	return descriptor.Digest.String(), nil
}

// tagsByDigest returns the sorted tags of each tagged manifest.
func (r *repository) tagsByDigest() (map[string][]string, error) {
	tags, err := r.tags.All(r.ctx)
	if _, empty := errors.AsType[distribution.ErrRepositoryUnknown](err); err != nil && !empty {
		return nil, storageError(fmt.Errorf("list tags: %w", err))
	}
	byDigest := map[string][]string{}
	for _, tag := range tags {
		if !tagPattern.MatchString(tag) {
			continue
		}
		digest, err := r.tagDigest(tag)
		if err != nil {
			return nil, err
		}
		if digest != "" {
			byDigest[digest] = append(byDigest[digest], tag)
		}
	}
	return byDigest, nil
}

// listTags returns the sorted tags of a repository, or [api.NotFound].
func (s *Service) listTags(ctx context.Context, repo string) ([]string, error) {
	r, err := s.repository(ctx, repo)
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(string(s.dir.manifestLinks(repo))); errors.Is(err, fs.ErrNotExist) {
		return nil, api.Errorf(api.NotFound, "repository %s not found", repo)
	}
	byDigest, err := r.tagsByDigest()
	tags := slices.Concat(slices.Collect(maps.Values(byDigest))...)
	slices.Sort(tags)
	return tags, err
}

// setTag points a tag at digest, or removes it if digest is empty.
func (r *repository) setTag(tag, digest string) error {
	if digest == "" {
		return storageError(r.tags.Untag(r.ctx, tag))
	}
	return storageError(r.tags.Tag(r.ctx, tag, v1.Descriptor{Digest: godigest.Digest(digest)}))
}

// moveTags points tags at digest, or removes them if digest is empty, and
// commits e with the request's audit entry. On failure it restores the tags. The
// caller must hold gcMu and tagMu.
func (s *Service) moveTags(ctx context.Context, r *repository, tags []string, digest string, e api.Event) (err error) {
	previous := map[string]string{}
	defer func() {
		if err == nil {
			return
		}
		for tag, old := range previous {
			if err := r.setTag(tag, old); err != nil {
				s.cfg.Log.Error("failed to restore a tag", "repository", r.name, "tag", tag, "err", err)
			}
		}
	}()
	for _, tag := range tags {
		old, err := r.tagDigest(tag)
		if err != nil {
			return err
		}
		if err := r.setTag(tag, digest); err != nil {
			return err
		}
		previous[tag] = old
	}
	if app := api.RepositoryApp(r.name); api.ValidName(app) {
		e.App = app
	}
	// A client that disconnects must not leave the outcome of the commit unknown.
	return s.cfg.Store.Mutate(context.WithoutCancel(ctx), func(tx *store.Tx) error { return event.Record(tx, e) })
}

// push stores a manifest for an operator, and tags it if name has a tag.
func (s *Service) push(ctx context.Context, name imageName, mediaType string, content []byte) (Manifest, error) {
	if name.digest != "" && name.digest != godigest.FromBytes(content).String() {
		return Manifest{}, api.Errorf(api.Invalid, "the manifest does not match %s", name.digest)
	}
	r, err := s.repository(ctx, name.repository)
	if err != nil {
		return Manifest{}, err
	}
	s.gcMu.RLock()
	defer s.gcMu.RUnlock()
	m, err := s.putManifest(r, mediaType, content)
	if err != nil {
		return Manifest{}, err
	}
	var tags []string
	message := name.String()
	if name.tag != "" {
		tags = []string{name.tag}
		message += "@" + m.Digest
	}
	s.tagMu.Lock()
	defer s.tagMu.Unlock()
	return m, s.moveTags(ctx, r, tags, m.Digest, api.Event{Kind: "image_pushed", Subject: r.name, Message: message})
}
