// Package release stores the agent binaries that nodes install and upgrade to, and
// generates install commands. Metadata is in the database and content is in blob
// storage. See PROTOCOL.md, "Agent upgrades".
package release

import (
	"context"
	"fmt"
	"log/slog"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Config holds the dependencies of a [Service].
type Config struct {
	Store     *store.Store
	Blobs     blob.Store
	Log       *slog.Logger
	Consumers []Consumer
	// Version is the server's version.
	Version string
	// BundleDirs are searched for the binaries that were installed with the server.
	// Directories that do not exist are skipped.
	BundleDirs []string
}

// A Consumer prevents the deletion of the releases that it needs.
type Consumer interface {
	// NeedsRelease reports whether a node has yet to upgrade to the version.
	NeedsRelease(tx *store.Tx, version string) (bool, error)
}

// Service stores agent releases.
type Service struct {
	cfg Config
	// bundled holds the versions that were installed with this server. It does not
	// change after Start.
	bundled []string
}

// withLock runs fn while holding the exclusive lock on releases. The lock prevents a
// blob from being deleted just before the row that refers to it is inserted.
func (s *Service) withLock(ctx context.Context, fn func(context.Context) error) error {
	return s.cfg.Store.WithLock(ctx, "releases", store.LockExclusive, fn)
}

// New returns a Service. Call [Service.Start] before serving requests.
func New(cfg Config) *Service { return &Service{cfg: cfg} }

// record is a stored release. Its Default and Nodes fields are set by describe.
type record struct {
	api.AgentRelease
	id string
}

// load returns the release with the given version, or all releases if version is
// empty, most recently added first.
func load(tx *store.Tx, version string) (records []record, err error) {
	rows, err := tx.Query(`
		SELECT r.id, r.version, r.created_at, b.os, b.arch, b.sha256, b.size_bytes, b.bundled
		FROM releases r JOIN release_binaries b ON b.release_id = r.id
		WHERE $1 = '' OR r.version = $1 ORDER BY r.id DESC, b.os, b.arch`, version)
	if err != nil {
		return nil, fmt.Errorf("list releases: %w", err)
	}
	defer rows.Close()
	for rows.Next() {
		var r record
		var b api.AgentBinary
		var created int64
		err := rows.Scan(&r.id, &r.Version, &created, &b.OS, &b.Arch, &b.SHA256, &b.SizeBytes, &r.Bundled)
		if err != nil {
			return nil, fmt.Errorf("list releases: %w", err)
		}
		if len(records) == 0 || records[len(records)-1].id != r.id {
			r.CreatedAt = *store.Time(created)
			records = append(records, r)
		}
		last := &records[len(records)-1]
		last.Binaries, last.Bundled = append(last.Binaries, b), last.Bundled && r.Bundled
	}
	return records, rows.Err()
}

// Binaries returns the binaries of a release, ordered by platform. version has no
// leading "v". It returns [api.NotFound] if there is no such release.
func Binaries(tx *store.Tx, version string) ([]api.AgentBinary, error) {
	records, err := load(tx, version)
	if err != nil {
		return nil, err
	}
	r, err := find(records, version)
	return r.Binaries, err
}

// Acquire is like [Binaries], and also prevents the deletion of the release until
// tx, which must be a write transaction, ends.
func Acquire(tx *store.Tx, version string) ([]api.AgentBinary, error) {
	if _, err := tx.Exec(`UPDATE releases SET created_at = created_at WHERE version = $1`, version); err != nil {
		return nil, fmt.Errorf("lock release: %w", err)
	}
	return Binaries(tx, version)
}

func find(records []record, version string) (record, error) {
	i := slices.IndexFunc(records, func(r record) bool { return r.Version == version })
	if i < 0 {
		return record{}, api.Errorf(api.NotFound,
			"release %s not found; see `beckon release list`, or add it with `beckon release add`", version)
	}
	return records[i], nil
}

// defaultRelease returns the release that install commands use: the one that was
// installed with the server, or else the one with the server's version, or else
// the most recently added. It reports false if there are no releases.
func (s *Service) defaultRelease(records []record) (record, bool) {
	preferred := s.cfg.Version
	if len(s.bundled) > 0 && !slices.Contains(s.bundled, preferred) {
		preferred = s.bundled[0]
	}
	if r, err := find(records, preferred); err == nil {
		return r, true
	}
	if len(records) == 0 {
		return record{}, false
	}
	return records[0], true
}

// describe returns all releases, most recently added first. Unlike load, it also sets
// their Nodes and Default fields.
func (s *Service) describe(tx *store.Tx) ([]record, error) {
	records, err := load(tx, "")
	if err != nil {
		return nil, err
	}
	rows, err := tx.Query(`
		SELECT agent_version, COUNT(*) FROM nodes WHERE status = $1 AND kind = $2 GROUP BY agent_version`,
		api.StatusActive, api.NodeKindMachine)
	if err != nil {
		return nil, fmt.Errorf("count nodes by version: %w", err)
	}
	nodes := map[string]int{}
	_, err = store.Collect(rows, func(row store.Scanner) (version string, err error) {
		var n int
		err = row.Scan(&version, &n)
		nodes[version] = n
		return version, err
	})
	def, _ := s.defaultRelease(records)
	for i, r := range records {
		records[i].Nodes, records[i].Default = nodes[r.Version], r.id == def.id
	}
	return records, err
}

func (s *Service) get(tx *store.Tx, version string) (api.AgentRelease, error) {
	records, err := s.describe(tx)
	if err != nil {
		return api.AgentRelease{}, err
	}
	r, err := find(records, version)
	return r.AgentRelease, err
}

// List implements [api.ListAgentReleases].
func (s *Service) List(
	ctx context.Context, req api.ListAgentReleasesRequest,
) (page api.Page[api.AgentRelease], err error) {
	var records []record
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		records, err = s.describe(tx)
		return err
	})
	if err != nil {
		return page, err
	}
	items, ids := []api.AgentRelease{}, map[string]string{}
	for _, r := range records {
		if req.After == "" || r.id < req.After {
			items, ids[r.Version] = append(items, r.AgentRelease), r.id
		}
	}
	return store.Paginate(items, req.PageLimit(), func(r api.AgentRelease) string { return ids[r.Version] })
}

// Delete implements [api.DeleteAgentRelease]. Install commands that were created
// for the release keep working until their tokens expire.
func (s *Service) Delete(ctx context.Context, req api.DeleteAgentReleaseRequest) (r api.AgentRelease, err error) {
	version, err := api.ParseVersion(req.Version)
	if err != nil {
		return r, err
	}
	err = s.withLock(ctx, func(ctx context.Context) error {
		r, err = s.delete(ctx, version)
		return err
	})
	return r, err
}

func (s *Service) delete(ctx context.Context, version string) (r api.AgentRelease, err error) {
	err = idempotency.Mutate(ctx, s.cfg.Store, &r, func(tx *store.Tx) error {
		needed, err := s.lockAndCheckNeeded(tx, version)
		if err != nil {
			return err
		}
		if r, err = s.get(tx, version); err != nil {
			return err
		}
		installed, err := s.isBundledWithAnyServer(tx, version)
		switch {
		case err != nil:
			return err
		case needed:
			return api.Errorf(api.InvalidState, "nodes have yet to upgrade to release %s; "+
				"wait for them, cancel the rollout, or upgrade them to another version", version)
		case r.Bundled && installed:
			return api.Errorf(api.InvalidState,
				"release %s is bundled with a server and would be added again at its next start", version)
		}
		return deleteRecord(tx, version, "")
	})
	if err == nil {
		s.discard(ctx, r.Binaries...)
	}
	return r, err
}

// lockAndCheckNeeded locks a release and reports whether a consumer needs it.
func (s *Service) lockAndCheckNeeded(tx *store.Tx, version string) (bool, error) {
	if _, err := Acquire(tx, version); err != nil {
		return false, err
	}
	for _, c := range s.cfg.Consumers {
		if needed, err := c.NeedsRelease(tx, version); err != nil || needed {
			return needed, err
		}
	}
	return false, nil
}

func deleteRecord(tx *store.Tx, version, reason string) error {
	if _, err := tx.Exec(`DELETE FROM releases WHERE version = $1`, version); err != nil {
		return fmt.Errorf("delete release: %w", err)
	}
	if _, err := tx.Exec(`DELETE FROM settings WHERE name = $1`, leaseSetting(version)); err != nil {
		return fmt.Errorf("delete release: %w", err)
	}
	return event.Record(tx, api.Event{Kind: "release_removed", Subject: version, Message: reason})
}

func descriptor(b api.AgentBinary) blob.Descriptor {
	return blob.Descriptor{SHA256: b.SHA256, Size: b.SizeBytes}
}
