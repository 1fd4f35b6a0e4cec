package registry

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/store"
	godigest "github.com/opencontainers/go-digest"
)

// tagDigest returns the digest that a tag points to, or "" if there is no such
// tag or the file that stores its digest is corrupt.
func (s *Service) tagDigest(ctx context.Context, repo, tag string) (string, error) {
	digest, err := s.readSmallObject(ctx, tagLink(repo, tag))
	if ignoreMissing(err) != nil {
		return "", storageError(fmt.Errorf("read tag: %w", err))
	}
	if !api.ValidDigest(digest) {
		return "", nil
	}
	return digest, nil
}

// IsTrusted reports whether an image is trusted, meaning that a non-admin cannot have
// substituted it by pushing to a tag. reference is the name in the app's spec, such as
// beckon.internal/shop/web:1.4, and image is the result of resolving that name (see
// [Manifest.Image]).
//
// A reference with a digest is always trusted. A reference with only a tag is trusted
// if image is the last image that an admin pushed to that tag.
func (s *Service) IsTrusted(ctx context.Context, reference, image string) (bool, error) {
	name, err := parseName(reference)
	if err != nil || name.digest != "" {
		return err == nil, err
	}
	digest, err := s.readSmallObject(ctx, adminLink(name.repository, name.tag))
	if ignoreMissing(err) != nil {
		return false, storageError(fmt.Errorf("read tag: %w", err))
	}
	return api.InternalImage(name.repository, digest) == image, nil
}

// authorizeTags returns [api.InsufficientScope] if a non-admin tries to change a
// protected tag. A tag is protected if an admin has pushed to it and an app with host
// access (root-equivalent settings) uses its repository.
//
// Such an app can deploy only trusted images (see [Service.IsTrusted]), so a non-admin
// who changed the tag would make the app's deploys fail.
func (s *Service) authorizeTags(ctx context.Context, repo string, tags []string) error {
	if len(tags) == 0 || auth.HasScope(ctx, api.ScopeAdmin) {
		return nil
	}
	var protected bool
	err := s.cfg.Store.QueryRow(ctx, `
		SELECT EXISTS (SELECT 1 FROM registry_references r JOIN apps a ON a.name = r.app
			WHERE r.repository = $1 AND a.host_access)`, repo).Scan(&protected)
	if err != nil || !protected {
		return err
	}
	for _, tag := range tags {
		digest, err := s.readSmallObject(ctx, adminLink(repo, tag))
		if ignoreMissing(err) != nil {
			return storageError(fmt.Errorf("read tag: %w", err))
		}
		if digest != "" {
			return api.Errorf(api.InsufficientScope, "an admin pushed %s:%s, and an app with host access uses that "+
				"repository; use another tag, or a token with the admin scope", repo, tag)
		}
	}
	return nil
}

// tagsByDigest returns the sorted tags of each tagged manifest.
func (s *Service) tagsByDigest(ctx context.Context, repo string, l listing) (map[string][]string, error) {
	byDigest := map[string][]string{}
	for _, tag := range slices.Sorted(maps.Keys(l.tags)) {
		digest, err := s.tagDigest(ctx, repo, tag)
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
	repos, err := s.listRepositories(ctx, repo)
	if err != nil {
		return nil, err
	}
	if len(repos[repo].manifests) == 0 {
		return nil, api.Errorf(api.NotFound, "repository %s not found", repo)
	}
	byDigest, err := s.tagsByDigest(ctx, repo, repos[repo])
	tags := slices.Concat(slices.Collect(maps.Values(byDigest))...)
	slices.Sort(tags)
	return tags, err
}

// setTag points a tag at digest, or removes it if digest is empty.
func (s *Service) setTag(ctx context.Context, repo, tag, digest string) error {
	if digest == "" {
		return storageError(s.cfg.Storage.DeleteAll(ctx, tagDir(repo, tag)))
	}
	return s.write(ctx, tagLink(repo, tag), []byte(digest))
}

// moveTags points tags at digest, or removes them if digest is empty. It then records
// the event e, the request's audit entry and the response res in one transaction.
// Call it in [Service.withTagLock].
//
// Tags are stored outside the database, so moveTags restores them itself on failure.
// The exception is a commit with an unknown outcome. If that commit succeeded, a retry
// with the same idempotency key receives the stored response res, which reports
// success. The tags must therefore keep their new values.
func (s *Service) moveTags(
	ctx context.Context, repo string, tags []string, digest string, res any, e api.Event,
) (err error) {
	if err := s.authorizeTags(ctx, repo, tags); err != nil {
		return err
	}
	previous := map[string]string{}
	var mayHaveCommitted bool
	defer func() {
		if err == nil || mayHaveCommitted {
			return
		}
		for tag, old := range previous {
			if err := s.setTag(context.WithoutCancel(ctx), repo, tag, old); err != nil {
				s.cfg.Log.Error("failed to restore a tag", "repository", repo, "tag", tag, "err", err)
			}
		}
	}()
	for _, tag := range tags {
		old, err := s.tagDigest(ctx, repo, tag)
		if err != nil {
			return err
		}
		if err := s.setTag(ctx, repo, tag, digest); err != nil {
			return err
		}
		previous[tag] = old
	}
	if app := api.RepositoryApp(repo); api.ValidName(app) {
		e.App = app
	}
	var recorded bool
	err = idempotency.Mutate(ctx, s.cfg.Store, &res, func(tx *store.Tx) error {
		err := event.Record(tx, e)
		recorded = err == nil
		return err
	})
	// Multi-server mode uses PostgreSQL, which may still commit after the connection is
	// lost or the request is canceled.
	mayHaveCommitted = recorded && s.cfg.Store.Bus().MultiServer() &&
		(errors.Is(err, api.Unavailable) || ctx.Err() != nil)
	return err
}

// push stores a manifest for an operator, and tags it if name has a tag.
func (s *Service) push(ctx context.Context, name imageName, mediaType string, content []byte) (m Manifest, err error) {
	if name.digest != "" && name.digest != godigest.FromBytes(content).String() {
		return Manifest{}, api.Errorf(api.Invalid, "the manifest does not match %s", name.digest)
	}
	repo := name.repository
	err = s.withTagLock(ctx, repo, func(ctx context.Context) error {
		if m, err = s.putManifest(ctx, repo, mediaType, content); err != nil {
			return err
		}
		var tags []string
		message := name.String()
		if name.tag != "" {
			tags = []string{name.tag}
			message += "@" + m.Digest
		}
		if name.tag != "" && auth.HasScope(ctx, api.ScopeAdmin) {
			if err := s.write(ctx, adminLink(repo, name.tag), []byte(m.Digest)); err != nil {
				return err
			}
		}
		return s.moveTags(ctx, repo, tags, m.Digest, m, api.Event{Kind: "image_pushed", Subject: repo, Message: message})
	})
	return m, err
}
