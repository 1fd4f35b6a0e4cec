package registry

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// gracePeriod is how long unreferenced content is retained after it was stored,
// checked for or resolved. It covers the time between the first layer of a push
// and its tag, and between [Service.Resolve] and [Retain].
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
	// Delete first, because a full disk cannot take the audit entry.
	res, err := s.collect(ctx, req.All)
	if err != nil {
		return res, err
	}
	return res, s.cfg.Store.Mutate(context.WithoutCancel(ctx), func(tx *store.Tx) error { return recordPruned(tx, res) })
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

	// The sets hold the digests of all repositories.
	referenced contents        // reachable from a tag or an owner
	recent     contents        // reachable from recently used content
	unlinked   map[string]bool // manifests that were removed from a repository
	result     api.PruneImagesResponse
}

// collect removes the links that each repository does not need, and then the
// blobs that no repository links to. In that order, an interruption leaves only
// garbage for the next run.
func (s *Service) collect(ctx context.Context, ignoreGrace bool) (api.PruneImagesResponse, error) {
	s.gcMu.Lock()
	defer s.gcMu.Unlock()
	defer s.changes.Add(1)
	s.manifests.clear()
	defer s.manifests.clear()
	c := &collector{
		Service: s, ignoreGrace: ignoreGrace, cutoff: s.cfg.Clock().Add(-gracePeriod),
		referenced: contents{}, recent: contents{}, unlinked: map[string]bool{},
	}
	var owners retained
	err := s.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		owners, err = loadRetained(tx)
		return err
	})
	if err != nil {
		return c.result, err
	}
	repos, err := s.dir.repositories()
	for _, repo := range repos {
		if err == nil {
			err = c.sweepRepository(ctx, repo, slices.Collect(maps.Keys(owners[repo])))
		}
	}
	if err == nil {
		err = c.sweepBlobs(ctx)
	}
	if err != nil {
		return c.result, storageError(fmt.Errorf("collect registry garbage: %w", err))
	}
	return c.result, nil
}

// sweepRepository removes a repository's unneeded links and stale uploads. owned
// lists its manifests that have an owner.
func (c *collector) sweepRepository(ctx context.Context, repo string, owned []string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	referenced, recent, err := c.mark(ctx, repo, owned)
	if err != nil {
		return err
	}
	maps.Copy(c.referenced, referenced)
	maps.Copy(c.recent, recent)
	needed := maps.Clone(referenced)
	maps.Copy(needed, recent)

	manifests, err := unlink(c.dir.manifestLinks(repo), needed)
	if err != nil {
		return err
	}
	for _, digest := range manifests {
		c.unlinked[digest] = true
	}
	c.result.Manifests += len(manifests)
	if _, err := unlink(c.dir.blobLinks(repo), needed); err != nil {
		return err
	}
	uploads, err := c.sweepUploads(repo)
	if err != nil || uploads > 0 || len(needed) > 0 {
		return err
	}
	// The directory may also hold other repositories, such as shop/web in shop.
	dir := c.dir.repository(repo)
	for _, name := range []string{"_manifests", "_layers", "_uploads"} {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	_ = os.Remove(dir) // fails unless it is empty
	return nil
}

// mark returns the content of a repository that is reachable from a tag or an
// owner, and the content that is in its grace period.
func (c *collector) mark(ctx context.Context, repo string, owned []string) (referenced, recent contents, err error) {
	r, err := c.repository(ctx, repo)
	if err != nil {
		return nil, nil, err
	}
	tags, err := r.tagsByDigest()
	if err != nil {
		return nil, nil, err
	}
	if referenced, err = c.reachable(repo, slices.AppendSeq(owned, maps.Keys(tags))...); err != nil {
		return nil, nil, err
	}
	manifests, err := c.recentLinks(c.dir.manifestLinks(repo))
	if err != nil {
		return nil, nil, err
	}
	if recent, err = c.reachable(repo, manifests...); err != nil {
		return nil, nil, err
	}
	blobs, err := c.recentLinks(c.dir.blobLinks(repo))
	for _, digest := range blobs {
		recent[digest] = 0 // the size is not used
	}
	return referenced, recent, err
}

func (c *collector) recentLinks(links linkDir) (recent []string, err error) {
	digests, err := links.digests()
	if err != nil {
		return nil, err
	}
	for _, digest := range digests {
		ok, err := c.isRecent(links.link(digest))
		if err != nil {
			return nil, err
		}
		if ok {
			recent = append(recent, digest)
		}
	}
	return recent, nil
}

func (c *collector) isRecent(path string) (bool, error) {
	info, err := os.Stat(path)
	return err == nil && !c.ignoreGrace && info.ModTime().After(c.cutoff), ignoreNotExist(err)
}

// unlink removes the links that are not needed and returns their digests.
func unlink(links linkDir, needed contents) ([]string, error) {
	digests, err := links.digests()
	if err != nil {
		return nil, err
	}
	digests = slices.DeleteFunc(digests, needed.has)
	for _, digest := range digests {
		if err := os.RemoveAll(links.entry(digest)); err != nil {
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
func (c *collector) sweepUploads(repo string) (remaining int, err error) {
	entries, err := os.ReadDir(c.dir.uploads(repo))
	if err != nil {
		return 0, ignoreNotExist(err)
	}
	for _, entry := range entries {
		deleted, err := c.sweepUpload(repo, entry.Name())
		if err != nil {
			return 0, err
		}
		if !deleted {
			remaining++
		}
	}
	return remaining, nil
}

func (c *collector) sweepUpload(repo, id string) (deleted bool, err error) {
	unlock, _ := c.uploads.tryLock(repo, id)
	if unlock == nil {
		return false, nil // a request is writing to it
	}
	defer unlock()
	var size int64
	if info, err := os.Stat(c.dir.uploadData(repo, id)); err == nil {
		size = info.Size()
	}
	if recent, err := c.isRecent(c.dir.upload(repo, id)); recent || err != nil {
		c.result.RecentBytes += size
		return false, err
	}
	c.result.FreedBytes += size
	return true, os.RemoveAll(c.dir.upload(repo, id))
}

// sweepBlobs deletes the blobs that no repository needs.
func (c *collector) sweepBlobs(ctx context.Context) error {
	sizes, err := c.dir.blobSizes()
	if err != nil {
		return err
	}
	for digest, size := range sizes {
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case c.referenced.has(digest):
		case c.recent.has(digest):
			c.result.RecentBytes += size
		default:
			if err := os.RemoveAll(c.dir.blobDir(digest)); err != nil {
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
