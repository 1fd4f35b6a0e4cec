// Package registry implements the built-in OCI registry.
//
// Blobs, manifests and tags are kept in a [blob.Bucket], which several servers can
// share, in the layout of CNCF Distribution. The database records only which
// revisions and builds retain an image. Operators use the OCI distribution API (see
// [Handler]), and nodes download content by digest (see [Service.OpenForNode]).
//
// In this package, an image is a reference of the form
// beckon.internal/REPOSITORY@DIGEST. Methods return [api.StorageFull] if the
// disk is full. See docs/registry.md.
package registry

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Config configures a [Service]. All fields are required.
type Config struct {
	Store     *store.Store
	Storage   blob.Bucket
	Consumers []Consumer
	Clock     func() time.Time
	Log       *slog.Logger
}

// Service stores images. It is safe for concurrent use and starts no goroutines.
type Service struct {
	cfg Config

	manifests manifestCache // cleared by garbage collection
	changes   atomic.Int64  // incremented when this server adds or deletes blobs
	usage     atomic.Pointer[Usage]
}

// New returns a Service. It does no I/O.
func New(cfg Config) *Service { return &Service{cfg: cfg} }

// gcLock is held exclusively by garbage collection. Locks must be acquired in this
// order: an upload's lock, gcLock, a repository's tag lock.
const gcLock = "registry garbage collection"

// withoutGC runs fn while garbage collection is blocked on all servers, so that fn can
// safely add content or mark content as used. fn must not wait for a client.
func (s *Service) withoutGC(ctx context.Context, fn func(context.Context) error) error {
	return s.cfg.Store.WithLock(ctx, gcLock, store.LockShared, fn)
}

// withTagLock is like withoutGC, and also serializes changes to a repository's tags.
// fn is not canceled if the client disconnects, because its outcome would be unknown.
func (s *Service) withTagLock(ctx context.Context, repo string, fn func(context.Context) error) error {
	return s.withoutGC(ctx, func(ctx context.Context) error {
		return s.cfg.Store.WithLock(ctx, "registry tags "+repo, store.LockExclusive|store.LockNoCancel, fn)
	})
}

// storageError converts a failure of the disk to an API error. It returns other
// errors, including nil, unchanged.
func storageError(err error) error {
	switch {
	case store.IsDiskFull(err):
		return api.Errorf(api.StorageFull, "the server's disk is almost full (uploads leave %d MiB free); "+
			"free some space, for example with `beckon image prune`, and retry", blob.MinFreeBytes>>20).WithCause(err)
	case store.IsIOError(err):
		return api.Errorf(api.Unavailable,
			"the disk of the server's registry is read-only or failing; see the server log").WithCause(err)
	}
	return err
}
