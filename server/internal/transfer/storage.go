package transfer

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/agechunk"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// A copy is the off-node copy of a database or volume backup. In backup storage, it
// consists of copies/ID.data and copies/ID.manifest. The manifest is written last and
// deleted first.
const (
	copiesDir       = "copies"
	manifestSuffix  = ".manifest"
	manifestPurpose = "transfer manifest"
	maxManifestSize = 1 << 20
)

func dataName(id string) string     { return copiesDir + "/" + id + ".data" }
func manifestName(id string) string { return copiesDir + "/" + id + manifestSuffix }

const (
	sweepInterval = 10 * time.Second
	retryDelay    = time.Minute // after backup storage fails
)

// manifest lets a restored server use a copy that its database lacks. It is
// encrypted with [vault.Vault.Encrypt], so only the same fleet can read it.
type manifest struct {
	ID               string `json:"id"`
	SizeBytes        int64  `json:"size_bytes"`
	SHA256           string `json:"sha256"`
	CiphertextSHA256 string `json:"ciphertext_sha256"`
	Key              string `json:"key"`
	Metadata         string `json:"metadata"` // base64
}

func (s *Service) storageError(err error) error {
	return api.Errorf(api.Unavailable, "backup storage %s failed: %v", s.cfg.Storage, err).WithCause(err)
}

func (s *Service) notify() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// Run calls [Service.Sweep] after changes and periodically, until ctx is done.
func (s *Service) Run(ctx context.Context) {
	tick := time.NewTicker(sweepInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-s.wake:
		}
		if err := s.Sweep(ctx); err != nil && ctx.Err() == nil {
			s.cfg.Log.Error("failed to store or delete transfers; will retry", "err", err)
		}
	}
}

// isDue is an SQL condition that matches the transfers that must be removed or moved
// to backup storage at time $1.
const isDue = `retry_at <= $1 AND (deleted OR expires_at BETWEEN 1 AND $1 OR expires_at = 0 AND NOT in_storage)`

// Sweep removes deleted and expired transfers and moves retained copies to backup
// storage. It touches only objects that the database has a record of, and skips the
// transfers that another call is working on.
func (s *Service) Sweep(ctx context.Context) error {
	var due []record
	err := s.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		due, err = list(tx, `WHERE `+isDue, tx.Now.UnixMilli())
		return err
	})
	for _, r := range due {
		failure := s.cfg.Store.WithLock(ctx, "transfer sweep "+r.ID, store.LockExclusive|store.LockNoWait,
			func(ctx context.Context) error { return s.sweep(ctx, r.ID) })
		if !errors.Is(failure, store.ErrLockBusy) {
			err = errors.Join(err, failure)
		}
	}
	return err
}

// sweep stores or removes one transfer, unless another server has just done so.
func (s *Service) sweep(ctx context.Context, id string) error {
	var due []record
	var pausedAt time.Time
	err := s.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		if pausedAt, err = fleetpause.Since(tx); err != nil {
			return err
		}
		due, err = list(tx, `WHERE id = $2 AND `+isDue, tx.Now.UnixMilli(), id)
		return err
	})
	if err != nil || len(due) == 0 {
		return err
	}
	defer s.cfg.Hub.Nudge(StoredTopic)
	switch r := due[0]; {
	case r.Retained && !r.deleted:
		err = s.moveToStorage(ctx, r)
	case !r.Retained || pausedAt.IsZero():
		err = s.remove(ctx, r)
	}
	if err != nil {
		return errors.Join(err, s.scheduleRetry(ctx, id, err))
	}
	return nil
}

func (s *Service) scheduleRetry(ctx context.Context, id string, failure error) error {
	message := failure.Error()
	if e, ok := errors.AsType[*api.Error](failure); ok {
		message = e.Detail
	}
	return s.cfg.Store.Update(ctx, func(tx *store.Tx) error {
		_, err := tx.Exec(`UPDATE transfers SET storage_error = $2, retry_at = $3 WHERE id = $1`,
			id, strings.ToValidUTF8(message, "?"), tx.Now.Add(retryDelay).UnixMilli())
		return err
	})
}

// moveToStorage stores a retained copy and its manifest, and removes its staging
// file. If that file is lost, it deletes the transfer, and package catalog then asks
// the node to upload the backup again.
func (s *Service) moveToStorage(ctx context.Context, r record) error {
	var encrypted []byte
	err := s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		key, err := s.key(tx, r)
		if err != nil {
			return err
		}
		data, err := json.Marshal(manifest{
			r.ID, r.SizeBytes, r.SHA256, r.ciphertextSHA256, key.String(), r.metadata,
		})
		if err == nil {
			encrypted, err = s.cfg.Vault.Encrypt(tx, manifestPurpose, data)
		}
		return err
	})
	if err != nil {
		return err
	}
	size := agechunk.CiphertextSize(r.SizeBytes)
	staged, err := s.cfg.Staging.GetStaged(ctx, r.ID, 0, size)
	if err == nil {
		err = s.cfg.Storage.Put(ctx, dataName(r.ID), staged, size)
		staged.Close() // read-only
	}
	if errors.Is(err, blob.ErrCorrupt) {
		s.cfg.Log.Error("discarding a backup copy whose staging file is missing or truncated", "transfer", r.ID)
		return s.cfg.Store.Update(ctx, func(tx *store.Tx) error { return s.Delete(tx, r.ID) })
	}
	if err == nil {
		err = blob.WriteObject(ctx, s.cfg.Storage, manifestName(r.ID), encrypted)
	}
	if err != nil {
		return s.storageError(err)
	}
	err = s.cfg.Store.Update(ctx, func(tx *store.Tx) error {
		_, err := tx.Exec(`UPDATE transfers SET in_storage = TRUE, storage_error = '' WHERE id = $1`, r.ID)
		return err
	})
	if err != nil {
		return err
	}
	// If the server crashes here, the staging file remains until the copy is removed.
	return s.cfg.Staging.DeleteAll(ctx, r.ID)
}

// remove removes a deleted or expired transfer, unless an export still reads its
// content.
func (s *Service) remove(ctx context.Context, r record) error {
	var removable bool
	err := s.cfg.Store.Update(ctx, func(tx *store.Tx) (err error) {
		// Check again, in case it was retained or exported just before it expired.
		removable, err = tx.ExecAffected(`
			UPDATE transfers SET deleted = TRUE
			WHERE id = $1 AND (deleted OR expires_at > 0) AND NOT EXISTS (
				SELECT 1 FROM transfers e WHERE e.content_id = $1 AND e.id <> $1 AND NOT e.deleted)`, r.ID)
		return err
	})
	if err != nil || !removable {
		return err
	}
	// Delete the staging file first, so that a storage outage cannot fill the disk.
	err = s.withFileLock(ctx, r.ID, func(ctx context.Context) error { return s.cfg.Staging.DeleteAll(ctx, r.ID) })
	if err != nil {
		return err
	}
	if r.Retained {
		for _, name := range []string{manifestName(r.ID), dataName(r.ID)} {
			if err := s.cfg.Storage.Delete(ctx, name); err != nil {
				return s.storageError(err)
			}
		}
	}
	return s.cfg.Store.Update(ctx, func(tx *store.Tx) error { return deleteRecord(tx, r.ID) })
}

// StoredCopy is a copy in backup storage that the database has no record of.
type StoredCopy struct {
	ID       string
	Metadata []byte // as passed to [Service.Retain]
	manifest manifest
}

// ErrUnreadableManifest reports that [Service.Scan] skipped a copy. The rest of its
// results are valid.
var ErrUnreadableManifest = errors.New("skipped a copy with an unreadable manifest")

// Scan compares backup storage with the database. It returns this fleet's
// unknown copies, such as those made after the backup that the server was restored
// from, and the IDs of stored copies that are missing or have the wrong size. It
// changes nothing, and returns [api.Unavailable] if backup storage fails, or
// [ErrUnreadableManifest].
func (s *Service) Scan(ctx context.Context) (unknown []StoredCopy, missing []string, err error) {
	// Read the records before and after listing, so that a copy that is stored or
	// deleted meanwhile is not reported.
	before, err := copyRecords(ctx, s.cfg.Store)
	if err != nil {
		return nil, nil, err
	}
	sizes, err := listCopies(ctx, s.cfg.Storage)
	if err != nil {
		return nil, nil, s.storageError(err)
	}
	after, err := copyRecords(ctx, s.cfg.Store)
	if err != nil {
		return nil, nil, err
	}
	missing = findMissing(before, after, sizes)
	var skipped error
	for name, size := range sizes {
		id, isManifest := strings.CutSuffix(path.Base(name), manifestSuffix)
		if !isManifest || before[id].ID != "" || after[id].ID != "" || size == 0 || size > maxManifestSize {
			continue
		}
		found, err := s.readManifest(ctx, name, size)
		switch {
		case errors.Is(err, vault.ErrDecrypt), errors.Is(err, blob.ErrCorrupt):
			// The copy belongs to another fleet or was deleted.
		case err != nil: // for example, a lifecycle rule has archived it
			skipped = fmt.Errorf("%w (%s): %w", ErrUnreadableManifest, name, err)
		case found.ID == id && sizes[dataName(id)] == agechunk.CiphertextSize(found.manifest.SizeBytes):
			unknown = append(unknown, found)
		}
	}
	slices.SortFunc(unknown, func(a, b StoredCopy) int { return strings.Compare(a.ID, b.ID) })
	return unknown, missing, skipped
}

// CountStored returns the number of copies in backup storage.
func CountStored(tx *store.Tx) (n int, err error) {
	err = tx.QueryRow(`SELECT COUNT(*) FROM transfers WHERE in_storage AND NOT deleted`).Scan(&n)
	return n, err
}

// Usage returns the number of bytes in staging files and in backup storage, before
// encryption.
func Usage(tx *store.Tx) (staged, stored int64, err error) {
	err = tx.QueryRow(`
		SELECT CAST(COALESCE(SUM(CASE WHEN in_storage THEN 0 ELSE size_bytes END), 0) AS BIGINT),
			CAST(COALESCE(SUM(CASE WHEN in_storage THEN size_bytes ELSE 0 END), 0) AS BIGINT)
		FROM transfers WHERE content_id = id AND (in_storage OR NOT deleted)`).Scan(&staged, &stored)
	return staged, stored, err
}

// CheckStorage returns the number of copies that should be in storage and the IDs
// of those that are missing or have the wrong size. It contacts storage only if
// there are any copies.
func CheckStorage(
	ctx context.Context, st *store.Store, storage blob.Bucket,
) (total int, missing []string, err error) {
	before, err := copyRecords(ctx, st)
	for _, r := range before {
		if r.Stored && !r.deleted {
			total++
		}
	}
	if err != nil || total == 0 {
		return 0, nil, err
	}
	sizes, err := listCopies(ctx, storage)
	if err != nil {
		return total, nil, err
	}
	after, err := copyRecords(ctx, st)
	return total, findMissing(before, after, sizes), err
}

func copyRecords(ctx context.Context, st *store.Store) (byID map[string]record, err error) {
	err = st.View(ctx, func(tx *store.Tx) error {
		records, err := list(tx, `WHERE purpose = $1`, Copy)
		byID = make(map[string]record, len(records))
		for _, r := range records {
			byID[r.ID] = r
		}
		return err
	})
	return byID, err
}

// listCopies returns the sizes of the objects that make up copies, by name.
func listCopies(ctx context.Context, storage blob.Bucket) (map[string]int64, error) {
	objects, err := storage.List(ctx, copiesDir)
	sizes := make(map[string]int64, len(objects))
	for _, o := range objects {
		sizes[o.Name] = o.Size
	}
	return sizes, err
}

func findMissing(before, after map[string]record, sizes map[string]int64) (missing []string) {
	for id, r := range after {
		if before[id].Stored && !r.deleted && sizes[dataName(id)] != agechunk.CiphertextSize(r.SizeBytes) {
			missing = append(missing, id)
		}
	}
	slices.Sort(missing)
	return missing
}

func (s *Service) readManifest(ctx context.Context, name string, size int64) (c StoredCopy, err error) {
	encrypted, err := blob.ReadRange(ctx, s.cfg.Storage, name, 0, size)
	if err != nil {
		return c, s.storageError(err)
	}
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		data, err := s.cfg.Vault.Decrypt(tx, manifestPurpose, encrypted)
		if err != nil {
			return err
		}
		return json.Unmarshal(data, &c.manifest)
	})
	if err != nil {
		return c, fmt.Errorf("read %s: %w", name, err)
	}
	c.ID = c.manifest.ID
	c.Metadata, err = base64.StdEncoding.DecodeString(c.manifest.Metadata)
	return c, err
}

// Adopt records a copy that [Service.Scan] found, as retained and stored. It is
// idempotent.
func (s *Service) Adopt(tx *store.Tx, c StoredCopy) error {
	m := c.manifest
	if known, err := list(tx, `WHERE id = $1`, m.ID); err != nil || len(known) > 0 {
		return err
	}
	if err := s.cfg.Vault.Put(tx, keyID(m.ID), []byte(m.Key)); err != nil {
		return err
	}
	t := api.Transfer{ID: m.ID, SizeBytes: m.SizeBytes, SHA256: m.SHA256}
	return insert(tx, record{
		Info:      Info{Transfer: t, Purpose: Copy, Retained: true, Stored: true},
		contentID: m.ID, ciphertextSHA256: m.CiphertextSHA256, metadata: m.Metadata,
	})
}
