// Package mount stores the uploaded files, configs and secrets that containers
// mount, and merges uploads into the data of writable mounts. See
// docs/volumes.md.
//
// Each app has a directory that only the agent's user can enter. The container
// engine mounts paths inside it directly, so those paths can be open to any
// container user without being exposed to other users on the host:
//
//	content/ID/       an extracted upload, config or secret; immutable
//	data/PATH         writable data, by project-relative path
//	replaced/ID/PATH  backups of the files in data/ that a merge overwrote
//	restore/          staging for a volume restore that is in progress
//	sources.json      the paths in data/ that have been mounted
//	base.json         the last uploaded version of each path in data/
//
// Containers control everything in data/ and replaced/, so those directories are
// accessed only through a [tree]. When the node is revoked or leaves, the state
// package deletes content/.
package mount

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/beckon-fleet/beckon/agent/internal/disk"
	"github.com/beckon-fleet/beckon/agent/internal/file"
	"github.com/beckon-fleet/beckon/api"
)

// Entries of an app's directory.
const (
	contentDir  = "content"
	dataDir     = "data"
	replacedDir = "replaced"
	restoreDir  = "restore"
	sourcesFile = "sources.json"
	baseFile    = "base.json"
)

// A Store holds the mounted files of all apps. It never contacts the server and
// is safe for concurrent use.
type Store struct {
	dir   string
	cache *file.Cache

	mu    sync.Mutex
	locks map[string]*sync.Mutex // by app
	salt  []byte                 // nil until loaded
}

// New returns a Store in dir, which is created on first use. The caller must
// fetch a revision's archives into cache before preparing it.
func New(dir string, cache *file.Cache) *Store {
	if abs, err := filepath.Abs(dir); err == nil {
		dir = abs // the engine requires absolute paths
	}
	return &Store{dir: dir, cache: cache, locks: map[string]*sync.Mutex{}}
}

// Revision is the part of an app's revision that determines its mounts.
type Revision struct {
	App      string
	Spec     api.AppSpec
	FileKeys map[string]string // keys (age identities) that decrypt uploads, by file ID
}

// mounts returns the file, config and secret mounts of the named services.
func (r Revision) mounts(services ...string) (all []api.Mount) {
	for _, name := range services {
		all = append(all, r.Spec.Services[name].Mounts...)
	}
	return slices.DeleteFunc(all, func(m api.Mount) bool { return !isStoreMount(m) })
}

// isStoreMount reports whether the Store provides the files of m.
func isStoreMount(m api.Mount) bool {
	return m.Type == api.MountFile || m.Type == api.MountConfig || m.Type == api.MountSecret
}

// isWritableData reports whether m refers to writable data. That includes a read-only
// mount of a source that another mount can write to.
func (r Revision) isWritableData(m api.Mount) bool {
	key, ok := r.Spec.FileKey(m.Source)
	return m.Type == api.MountFile && ok && r.Spec.FileIsWritable(key)
}

// keepsPrivateModes reports whether files with owner-only permissions in the upload
// r.Spec.Files[key] retain those permissions. Some software requires that, such as
// Traefik for acme.json. It is true only for writable uploads, and not if a service
// that mounts the upload sets a non-root user, who could not read files owned by
// the agent's user.
func (r Revision) keepsPrivateModes(key string) bool {
	for _, service := range r.Spec.Services {
		user, _, _ := strings.Cut(service.Container.User, ":")
		mountsUpload := slices.ContainsFunc(service.Mounts, func(m api.Mount) bool {
			return m.Type == api.MountFile && api.PathContains(key, m.Source)
		})
		if mountsUpload && user != "" && user != "0" && user != "root" {
			return false
		}
	}
	return r.Spec.FileIsWritable(key)
}

// writableSources returns the paths in dataDir that the named services mount.
func (r Revision) writableSources(services ...string) (sources []string) {
	for _, m := range r.mounts(services...) {
		if r.isWritableData(m) {
			sources = append(sources, m.Source)
		}
	}
	return sortedSet(sources)
}

// lock validates an app's name and serializes changes to its directory.
func (s *Store) lock(app string) (unlock func(), err error) {
	if !api.ValidName(app) {
		return nil, fmt.Errorf("invalid app name %q", app)
	}
	s.mu.Lock()
	if s.locks[app] == nil {
		s.locks[app] = new(sync.Mutex)
	}
	l := s.locks[app]
	s.mu.Unlock()
	l.Lock()
	return l.Unlock, nil
}

// Resolve returns a service's mounts, with file, config and secret mounts
// converted to bind mounts. The host path of read-only content changes only when
// the content changes, and the host path of writable data never changes. The paths
// exist once [Store.Apply] has succeeded.
func (s *Store) Resolve(rev Revision, service string) ([]api.Mount, error) {
	mounts := slices.Clone(rev.Spec.Services[service].Mounts)
	for i, m := range mounts {
		if !isStoreMount(m) {
			continue
		}
		c, err := s.locate(rev, m)
		if err != nil {
			return nil, err
		}
		mounts[i] = api.Mount{
			Type: api.MountBind, Source: filepath.Join(c.root(), c.subpath), Target: m.Target,
			ReadOnly: true, Propagation: m.Propagation, SELinux: m.SELinux,
		}
		if rev.isWritableData(m) {
			mounts[i].Source = filepath.Join(s.dir, rev.App, dataDir, m.Source)
			mounts[i].ReadOnly = m.ReadOnly
		}
	}
	return mounts, nil
}

// Prepare extracts a revision's content and checks that it can be applied,
// without changing anything that a container uses. If policy is empty, it
// returns a [*ConflictError] for files that changed both in the upload and on
// the node. The warnings describe what applying the revision would do. Prepare is
// idempotent.
func (s *Store) Prepare(ctx context.Context, rev Revision, policy api.ConflictPolicy) (warnings []string, err error) {
	err = s.withMerge(ctx, rev, rev.Spec.ServiceNames(), func(m *merge) error {
		steps, err := m.plan(ctx, policy)
		warnings = stepWarnings(steps)
		return err
	})
	return warnings, err
}

// Apply merges a revision's uploads into the writable data that a service
// mounts, and checks that no source is a symlink or special file. Call it
// before creating or starting each container. It reports conflicts as
// [Store.Prepare] does, is idempotent, and completes a merge that was interrupted.
//
// Until the next [Store.Prune], applying the previous revision undoes the
// merge. Undoing never causes a conflict.
func (s *Store) Apply(ctx context.Context, rev Revision, service string, policy api.ConflictPolicy) error {
	return s.withMerge(ctx, rev, []string{service}, func(m *merge) error {
		steps, err := m.plan(ctx, policy)
		if err != nil {
			return err
		}
		return m.apply(ctx, steps)
	})
}

// withMerge stages the content that the services mount. If they mount writable
// data, it then calls fn with the app locked.
func (s *Store) withMerge(ctx context.Context, rev Revision, services []string, fn func(*merge) error) error {
	unlock, err := s.lock(rev.App)
	if err != nil {
		return err
	}
	defer unlock()
	uploads := map[string]content{}
	for _, m := range rev.mounts(services...) {
		c, err := s.locate(rev, m)
		if err != nil {
			return err
		}
		if err := s.ensureContent(ctx, rev, m, c); err != nil {
			return fmt.Errorf("prepare %s mount %s: %w", m.Type, m.Source, err)
		}
		if rev.isWritableData(m) {
			uploads[c.key] = c
		}
	}
	if len(uploads) == 0 {
		return nil
	}
	m, err := openMerge(filepath.Join(s.dir, rev.App), rev, services, uploads)
	if err != nil {
		return fmt.Errorf("open writable mounts: %w", err)
	}
	defer m.close()
	return explainPermission(fn(m))
}

// explainPermission adds a remedy for files that a container has made
// inaccessible to an unprivileged agent.
func explainPermission(err error) error {
	if errors.Is(err, fs.ErrPermission) && os.Geteuid() != 0 {
		return fmt.Errorf("%w: change the file's owner on the node, or run the agent as root", err)
	}
	return err
}

// Prune deletes an app's read-only content, except what the revisions in keep
// use, and makes earlier merges final. It never deletes writable data. Call it
// once a deploy has succeeded or has been undone.
func (s *Store) Prune(app string, keep ...Revision) error {
	unlock, err := s.lock(app)
	if err != nil {
		return err
	}
	defer unlock()
	ids := map[string]bool{}
	for _, rev := range keep {
		for _, m := range rev.mounts(rev.Spec.ServiceNames()...) {
			c, err := s.locate(rev, m)
			if err != nil {
				return err
			}
			ids[filepath.Base(c.dir)] = true
		}
	}
	dir := filepath.Join(s.dir, app)
	if err := errors.Join(pruneContent(filepath.Join(dir, contentDir), ids), discardUndoRecords(dir)); err != nil {
		return fmt.Errorf("prune mounted files: %w", err)
	}
	removeIfEmpty(dir)
	return nil
}

// pruneContent deletes the content whose ID is not in keep. It renames each
// directory first, so that partly deleted content is never taken as complete.
func pruneContent(dir string, keep map[string]bool) error {
	entries, _ := os.ReadDir(dir) // disk.Prune reports the error
	for _, e := range entries {
		if path := filepath.Join(dir, e.Name()); !keep[e.Name()] {
			_ = os.Rename(path, path+".deleted") // if this fails (full disk), disk.Prune deletes it in place
		}
	}
	return disk.Prune(dir, keep)
}
