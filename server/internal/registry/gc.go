package registry

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// gracePeriod is how long unreferenced content is retained after it was last used:
// stored, resolved, or found by a client's existence check. It covers the time from
// pushing an image's first layer to tagging the image, and from [Service.Resolve] to
// [Retain].
const gracePeriod = 2 * time.Hour

// Prune handles [api.PruneImages].
func (s *Service) Prune(ctx context.Context, req api.PruneImagesRequest) (api.PruneImagesResponse, error) {
	paused, err := fleetpause.Active(ctx, s.cfg.Store)
	if err != nil {
		return api.PruneImagesResponse{}, err
	}
	if paused {
		return api.PruneImagesResponse{}, api.Errorf(api.InvalidState, "garbage collection is paused after a server "+
			"restore; review `beckon fleet diff`, then run `beckon fleet resume`")
	}
	// Delete first, because a full disk has no room for the audit entry.
	res, err := s.collect(ctx, req.All)
	if err != nil {
		return res, err
	}
	err = idempotency.Mutate(context.WithoutCancel(ctx), s.cfg.Store, &res, func(tx *store.Tx) error {
		return recordPruned(tx, res)
	})
	return res, err
}

// Sweep collects garbage, unless the fleet is paused.
func (s *Service) Sweep(ctx context.Context) error {
	if paused, err := fleetpause.Active(ctx, s.cfg.Store); paused || err != nil {
		return err
	}
	res, err := s.collect(ctx, false)
	if err != nil || res.Manifests+res.Blobs == 0 {
		return err
	}
	return s.cfg.Store.Update(ctx, func(tx *store.Tx) error { return recordPruned(tx, res) })
}

func recordPruned(tx *store.Tx, res api.PruneImagesResponse) error {
	return event.Record(tx, api.Event{
		Kind:    "images_pruned",
		Message: fmt.Sprintf("deleted %d manifests and %d blobs (%d bytes)", res.Manifests, res.Blobs, res.FreedBytes),
	})
}

// collector holds the state of one garbage collection.
type collector struct {
	*Service
	ignoreGrace bool
	cutoff      time.Time // content that was last used after this is recent
	repos       map[string]listing

	// These sets of digests span all repositories.
	referenced contents        // reachable from a tag or an [Owner] (a revision or build)
	recent     contents        // reachable from recently used content
	unlinked   map[string]bool // manifests that were removed from a repository
	result     api.PruneImagesResponse
}

// collect runs one garbage collection. Blobs are shared, and a repository refers to
// each of its blobs with a link file. collect first removes the links that each
// repository does not need, and then the blobs that no repository links to. In that
// order, an interruption leaves unreferenced blobs but never a dangling link.
func (s *Service) collect(ctx context.Context, ignoreGrace bool) (api.PruneImagesResponse, error) {
	c := &collector{
		Service: s, ignoreGrace: ignoreGrace, cutoff: s.cfg.Clock().Add(-gracePeriod),
		referenced: contents{}, recent: contents{}, unlinked: map[string]bool{},
	}
	if err := s.cfg.Store.WithLock(ctx, gcLock, store.LockExclusive, c.run); err != nil {
		return c.result, storageError(fmt.Errorf("collect registry garbage: %w", err))
	}
	return c.result, nil
}

func (c *collector) run(ctx context.Context) error {
	defer c.changes.Add(1)
	c.manifests.clear()
	defer c.manifests.clear()
	var owners retained
	err := c.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		owners, err = loadRetained(tx)
		return err
	})
	if err != nil {
		return err
	}
	if c.repos, err = c.listRepositories(ctx, ""); err != nil {
		return err
	}
	for repo := range c.repos {
		if err := c.sweepRepository(ctx, repo, slices.Collect(maps.Keys(owners[repo]))); err != nil {
			return err
		}
	}
	return c.sweepBlobs(ctx)
}

// remove deletes a directory, unless the run was canceled or has lost its lock.
func (c *collector) remove(ctx context.Context, dir string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return c.cfg.Storage.DeleteAll(ctx, dir)
}

// sweepRepository removes a repository's unneeded links and stale uploads. owned
// lists its manifests that have an owner.
func (c *collector) sweepRepository(ctx context.Context, repo string, owned []string) error {
	referenced, recent, err := c.mark(ctx, repo, owned)
	if err != nil {
		return err
	}
	maps.Copy(c.referenced, referenced)
	maps.Copy(c.recent, recent)
	needed := maps.Clone(referenced)
	maps.Copy(needed, recent)

	manifests, err := c.unlink(ctx, manifestLinks(repo), c.repos[repo].manifests, needed)
	if err != nil {
		return err
	}
	for _, digest := range manifests {
		c.unlinked[digest] = true
	}
	c.result.Manifests += len(manifests)
	if _, err := c.unlink(ctx, blobLinks(repo), c.repos[repo].blobs, needed); err != nil {
		return err
	}
	uploads, err := c.sweepUploads(ctx, repo)
	if err != nil || uploads > 0 || len(needed) > 0 {
		return err
	}
	for other := range c.repos {
		if strings.HasPrefix(other, repo+"/") { // retain nested repositories, such as shop/web in shop
			return c.remove(ctx, path.Join(repositoryDir(repo), tagsDir))
		}
	}
	return c.remove(ctx, repositoryDir(repo))
}

// mark returns the content of a repository that is reachable from a tag or an
// owner, and the content that is in its grace period.
func (c *collector) mark(ctx context.Context, repo string, owned []string) (referenced, recent contents, err error) {
	tags, err := c.tagsByDigest(ctx, repo, c.repos[repo])
	if err != nil {
		return nil, nil, err
	}
	if referenced, err = c.reachable(ctx, repo, slices.AppendSeq(owned, maps.Keys(tags))...); err != nil {
		return nil, nil, err
	}
	if recent, err = c.reachable(ctx, repo, c.recentLinks(c.repos[repo].manifests)...); err != nil {
		return nil, nil, err
	}
	for _, digest := range c.recentLinks(c.repos[repo].blobs) {
		recent[digest] = 0 // the size is not used
	}
	return referenced, recent, nil
}

func (c *collector) recentLinks(lastUsed map[string]time.Time) (recent []string) {
	for digest, at := range lastUsed {
		if c.isRecent(at) {
			recent = append(recent, digest)
		}
	}
	return recent
}

func (c *collector) isRecent(lastUsed time.Time) bool {
	return !c.ignoreGrace && lastUsed.After(c.cutoff)
}

// unlink removes the links that are not needed and returns their digests.
func (c *collector) unlink(
	ctx context.Context, dir linkDir, links map[string]time.Time, needed contents,
) ([]string, error) {
	digests := slices.DeleteFunc(slices.Collect(maps.Keys(links)), needed.has)
	for _, digest := range digests {
		if err := c.remove(ctx, dir.entry(digest)); err != nil {
			return nil, err
		}
	}
	return digests, nil
}

func (c contents) has(digest string) bool {
	_, ok := c[digest]
	return ok
}

// sweepUploads deletes a repository's stale uploads and returns how many remain.
func (c *collector) sweepUploads(ctx context.Context, repo string) (remaining int, err error) {
	for id, size := range c.repos[repo].uploads {
		err := c.withUpload(ctx, repo, id, store.LockNoWait, func(_ context.Context, u *upload) error {
			if c.isRecent(u.savedAt) {
				remaining++
				c.result.RecentBytes += size
				return nil
			}
			c.result.FreedBytes += size
			return c.remove(ctx, uploadDir(repo, id))
		})
		if errors.Is(err, store.ErrLockBusy) { // a request is writing to it
			remaining++
		} else if err != nil {
			return 0, err
		}
	}
	return remaining, nil
}

// sweepBlobs deletes the blobs that no repository needs.
func (c *collector) sweepBlobs(ctx context.Context) error {
	sizes, err := c.blobSizes(ctx)
	if err != nil {
		return err
	}
	for digest, size := range sizes {
		switch {
		case c.referenced.has(digest):
		case c.recent.has(digest):
			c.result.RecentBytes += size
		default:
			if err := c.remove(ctx, blobDir(digest)); err != nil {
				return err
			}
			c.result.FreedBytes += size
			if !c.unlinked[digest] {
				c.result.Blobs++
			}
		}
	}
	return nil
}
