// Package registry implements the built-in OCI registry.
//
// Blobs, manifests and tags are stored in the data directory by the storage
// layer of CNCF Distribution. The database records only which revisions and
// builds retain an image. Operators use the OCI distribution API (see
// [Handler]), and nodes download content by digest (see [Service.OpenForNode]).
//
// In this package, an image is a reference of the form
// beckon.internal/REPOSITORY@DIGEST. Methods return [api.StorageFull] if the
// disk is full. See docs/registry.md.
package registry

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/distribution/distribution/v3"
	"github.com/distribution/distribution/v3/registry/storage"
	"github.com/distribution/distribution/v3/registry/storage/driver"
	"github.com/distribution/distribution/v3/registry/storage/driver/filesystem"
	"github.com/distribution/reference"
	"github.com/sirupsen/logrus"
)

// DirName is the name of the registry's directory in the data directory.
const DirName = "registry"

// Config configures a [Service]. All fields are required.
type Config struct {
	Store     *store.Store
	Dir       string // created on first use
	Consumers []Consumer
	Clock     func() time.Time
	Log       *slog.Logger
}

// Service stores images. It is safe for concurrent use and starts no goroutines.
type Service struct {
	cfg    Config
	dir    layout
	driver driver.StorageDriver

	// gcMu is held for writing by garbage collection, and for reading by
	// operations that add content or mark it as used. It is never held while
	// waiting for a client.
	gcMu sync.RWMutex
	// tagMu serializes changes to tags. It is acquired after gcMu.
	tagMu   sync.Mutex
	uploads uploadLocks

	manifests manifestCache // cleared by garbage collection
	changes   atomic.Int64  // incremented when blobs are added or deleted
	usage     atomic.Pointer[Usage]
}

// New returns a Service. It does no I/O.
func New(cfg Config) *Service {
	return &Service{
		cfg: cfg,
		dir: layout(cfg.Dir),
		driver: filesystem.New(filesystem.DriverParameters{
			RootDirectory: cfg.Dir, MaxThreads: 100, WriteBufferSize: 256 << 10,
		}),
	}
}

// repository holds Distribution's services for one repository and one request.
type repository struct {
	name      string
	ctx       context.Context // must be passed to the services
	blobs     distribution.BlobStore
	manifests distribution.ManifestService
	tags      distribution.TagService
}

// repository opens a repository, which need not exist. It does no I/O.
func (s *Service) repository(ctx context.Context, name string) (*repository, error) {
	if err := validateRepository(name); err != nil {
		return nil, err
	}
	ctx = quietContext{ctx}
	named, err := reference.WithName(name)
	if err != nil {
		return nil, api.Errorf(api.Invalid, "invalid repository name %q: %v", name, err)
	}
	namespace, err := storage.NewRegistry(ctx, s.driver, storage.EnableDelete)
	if err != nil {
		return nil, fmt.Errorf("open registry: %w", err)
	}
	repo, err := namespace.Repository(ctx, named)
	if err != nil {
		return nil, fmt.Errorf("open repository %s: %w", name, err)
	}
	manifests, err := repo.Manifests(ctx)
	if err != nil {
		return nil, fmt.Errorf("open repository %s: %w", name, err)
	}
	return &repository{name: name, ctx: ctx, blobs: repo.Blobs(ctx), manifests: manifests, tags: repo.Tags(ctx)}, nil
}

// quietContext discards Distribution's log messages, which duplicate the errors
// that it returns. They would otherwise go to the global logrus logger, from
// which package compose collects warnings. The context key for the logger is in
// an internal package, so it can only be matched by name.
type quietContext struct{ context.Context }

var discardLogger = logrus.NewEntry(&logrus.Logger{Out: io.Discard, Level: logrus.PanicLevel})

func (c quietContext) Value(key any) any {
	if reflect.TypeOf(key).String() == "dcontext.loggerKey" {
		return discardLogger
	}
	return c.Context.Value(key)
}

// storageError converts a failure of the disk to an API error. It returns other
// errors, including nil, unchanged.
func storageError(err error) error {
	cause := err
	if e, ok := errors.AsType[driver.Error](err); ok { // has no Unwrap method
		cause = e.Detail
	}
	switch {
	case store.IsDiskFull(cause):
		return api.Errorf(api.StorageFull, "the server's disk is almost full (uploads leave %d MiB free); "+
			"free some space, for example with `beckon image prune`, and retry", minFreeBytes>>20).WithCause(err)
	case store.IsIOError(cause):
		return api.Errorf(api.Unavailable,
			"the disk of the server's registry is read-only or failing; see the server log").WithCause(err)
	}
	return err
}

// touch marks content or an upload as used now, which protects it from garbage
// collection for [gracePeriod].
func (s *Service) touch(path string) error {
	now := s.cfg.Clock()
	return storageError(os.Chtimes(path, now, now))
}
