package build

import (
	"cmp"
	"context"
	"errors"
	"os"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/disk"
	"github.com/beckon-fleet/beckon/agent/internal/docker"
)

const (
	// maxCacheBytes limits the BuildKit cache entries that the agent's builds create.
	maxCacheBytes = 10 << 30
	// imageRetention is how long a service's images remain after its last build.
	imageRetention = 7 * 24 * time.Hour

	pruneInterval   = time.Hour
	pruneRetryDelay = time.Minute
	pruneTimeout    = 10 * time.Minute
)

// Run removes old images, excess cache and the leftovers of interrupted builds. It
// does so at startup, after each build and hourly, until ctx is done. On a node
// that has never built an image, it does nothing.
func (b *Builder) Run(ctx context.Context) error {
	for failing := false; ctx.Err() == nil; {
		var err error
		if _, statErr := os.Stat(b.cfg.Dir); statErr == nil {
			err = b.prune(ctx, time.Now())
		}
		if err != nil && !failing && ctx.Err() == nil {
			b.cfg.Log.Warn("failed to remove data of earlier builds; retrying", "err", err)
		}
		if failing = err != nil; failing {
			b.buildEnded.Wait(ctx, pruneRetryDelay)
		} else {
			b.buildEnded.Wait(ctx, pruneInterval)
		}
	}
	return nil
}

func (b *Builder) prune(ctx context.Context, now time.Time) (err error) {
	ctx, cancel := context.WithTimeout(ctx, pruneTimeout)
	defer cancel()
	if b.active.TryLock() { // otherwise, the end of the running build triggers another attempt
		err = errors.Join(disk.Prune(b.tasksDir(), nil), b.memory.removeAll(),
			b.buildpacks.Cleanup(ctx), b.pruneImages(ctx, now))
		b.active.Unlock()
	}
	return errors.Join(err, b.trimCache(ctx, maxCacheBytes))
}

// pruneImages removes temporary image tags, and all image tags of services that have
// not been built recently. It must not be called while a build is running.
func (b *Builder) pruneImages(ctx context.Context, now time.Time) error {
	names, err := b.cfg.Engine.BuildTags(ctx)
	if err != nil {
		return err
	}
	recent := map[string]bool{}
	for _, name := range names {
		taggedAt, err := b.cfg.Engine.TaggedAt(ctx, name)
		if err != nil {
			return err
		}
		if repository, _, _ := strings.Cut(name, ":"); now.Sub(taggedAt) < imageRetention {
			recent[repository] = true
		}
	}
	for _, name := range names {
		if repository, tag, _ := strings.Cut(name, ":"); !recent[repository] || strings.HasPrefix(tag, temporaryTag) {
			err = errors.Join(err, b.cfg.Engine.Untag(ctx, name))
		}
	}
	return err
}

// trimCache reduces the cache of the agent's builds to limit bytes.
func (b *Builder) trimCache(ctx context.Context, limit int64) error {
	if _, err := b.cfg.Engine.BuildKit(ctx); errors.Is(err, docker.Unsupported) {
		return nil
	}
	b.mu.Lock()
	since := b.ownershipPendingSince
	b.ownershipPendingSince = time.Time{}
	b.mu.Unlock()
	err := b.cache.Trim(ctx, cmp.Or(since, time.Now()), limit)
	if err != nil && !since.IsZero() {
		b.recordCacheUse(since)
	}
	return err
}

// recordCacheUse records that the cache entries created since start belong to the
// agent. The next call to trimCache adds them to the agent's list of entries.
func (b *Builder) recordCacheUse(start time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ownershipPendingSince.IsZero() || start.Before(b.ownershipPendingSince) {
		b.ownershipPendingSince = start
	}
}
