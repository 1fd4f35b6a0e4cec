package transfer_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/agechunk"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/transfer"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

const chunkSize = api.TransferChunkBytes

// content has one full chunk and a short one.
var content = bytes.Repeat([]byte("row data"), chunkSize/8+100)

func digestOf(data []byte) string { return fmt.Sprintf("%x", sha256.Sum256(data)) }

// fixture is a fleet with one node.
type fixture struct {
	*servertest.Fleet
	t    *testing.T
	node *servertest.Agent
}

func run(t *testing.T, fn func(*testing.T, fixture)) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) { fn(t, fixture{f, t, f.Join(t, "one")}) })
}

func (f fixture) check(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f fixture) update(fn func(*store.Tx) error) error { return f.Store.Update(f.t.Context(), fn) }

func (f fixture) sweep() { f.t.Helper(); f.check(f.Transfers.Sweep(f.t.Context())) }

// createUpload creates a transfer to which the node may upload data.
func (f fixture) createUpload(purpose transfer.Purpose, data []byte) (u api.Upload) {
	f.t.Helper()
	f.check(f.update(func(tx *store.Tx) (err error) {
		u, err = f.Transfers.Expect(tx, transfer.Expected{
			Purpose: purpose, NodeID: f.node.ID, SizeBytes: int64(len(data)), SHA256: digestOf(data),
		})
		return err
	}))
	return u
}

func (f fixture) put(from *servertest.Agent, u api.Upload, offset int, chunk []byte, last bool) error {
	ciphertext, err := agechunk.Encrypt(u.Recipient, chunk)
	if err == nil {
		req := api.PutTransferRequest{ID: u.TransferID, Offset: int64(offset), Complete: last}
		_, err = f.Transfers.PutChunk(from.Context(f.t.Context()), req, bytes.NewReader(ciphertext))
	}
	return err
}

// upload sends content from the node and returns the transfer's ID.
func (f fixture) upload(purpose transfer.Purpose) string {
	f.t.Helper()
	u := f.createUpload(purpose, content)
	f.check(f.put(f.node, u, 0, content[:chunkSize], false))
	f.check(f.put(f.node, u, chunkSize, content[chunkSize:], true))
	return u.TransferID
}

// retainCopy uploads a backup copy, stops it from expiring and returns its ID.
func (f fixture) retainCopy() string {
	f.t.Helper()
	id := f.upload(transfer.Copy)
	f.check(f.update(func(tx *store.Tx) error { return f.Transfers.Retain(tx, id, []byte("about "+id)) }))
	return id
}

func (f fixture) delete(id string) {
	f.t.Helper()
	f.check(f.update(func(tx *store.Tx) error { return f.Transfers.Delete(tx, id) }))
}

func (f fixture) find(id string) (info transfer.Info, err error) {
	err = f.update(func(tx *store.Tx) (err error) {
		info, err = f.Transfers.Find(tx, id)
		return err
	})
	return info, err
}

// download grants a transfer to the node, and verifies and decrypts it.
func (f fixture) download(id string, purpose transfer.Purpose) ([]byte, error) {
	var d api.Download
	var keyText string
	err := f.update(func(tx *store.Tx) (err error) {
		if d, err = f.Transfers.Download(tx, id, purpose); err == nil {
			keyText, err = f.Transfers.Grant(tx, id, f.node.ID)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	ciphertext, err := readAll(f.Transfers.OpenDownload(f.node.Context(f.t.Context()), id))
	if err != nil {
		return nil, err
	}
	if digestOf(ciphertext) != d.SHA256 || int64(len(ciphertext)) != d.SizeBytes {
		return nil, fmt.Errorf("the ciphertext does not match %+v", d)
	}
	key, err := agechunk.ParseKey(keyText)
	f.check(err)
	return io.ReadAll(key.NewReader(bytes.NewReader(ciphertext), d.SizeBytes))
}

func (f fixture) export(id string) ([]byte, error) {
	return readAll(f.Transfers.OpenExport(servertest.Admin(f.t), id))
}

func readAll(c transfer.Content, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	return io.ReadAll(c)
}

func (f fixture) wantContent(got []byte, err error) {
	f.t.Helper()
	if err != nil || !bytes.Equal(got, content) {
		f.t.Errorf("read %d bytes, %v; want the content", len(got), err)
	}
}

// wantFiles checks the number of staging files and of objects in storage, and that
// none of them contains plaintext or a key.
func (f fixture) wantFiles(staged, stored int) {
	f.t.Helper()
	for dir, want := range map[string]int{f.Config.TransferStorage.String(): staged, f.copiesDir(): stored} {
		names, _ := filepath.Glob(filepath.Join(dir, "*"))
		if len(names) != want {
			f.t.Errorf("files = %q, want %d in %s", names, want, dir)
		}
		for _, name := range names {
			data, err := os.ReadFile(name)
			if err != nil || bytes.Contains(data, []byte("row data")) || bytes.Contains(data, []byte("AGE-SECRET")) {
				f.t.Errorf("%s is not encrypted (error: %v)", name, err)
			}
		}
	}
}

func (f fixture) copiesDir() string { return filepath.Join(f.Config.BackupStorage.String(), "copies") }

func TestOperatorUploadResumesAfterCrash(t *testing.T) {
	run(t, func(t *testing.T, f fixture) {
		ctx := servertest.Admin(t)
		created, err := f.Transfers.Create(ctx, api.CreateTransferRequest{})
		f.check(err)
		req := api.PutTransferRequest{ID: created.ID, Complete: true}
		cut := io.MultiReader(bytes.NewReader(content), iotest.ErrReader(io.ErrUnexpectedEOF))
		_, err = f.Transfers.PutContent(ctx, req, cut)
		servertest.WantCode(t, "interrupted upload", err, api.Conflict)
		_, err = f.download(created.ID, transfer.Import)
		servertest.WantCode(t, "incomplete download", err, api.InvalidState)

		// The server crashes after writing a chunk but before recording it.
		f.check(os.Truncate(filepath.Join(f.Config.TransferStorage.String(), created.ID), 2*agechunk.Size))
		f.Fleet = f.Restarted()
		status, err := f.Transfers.Get(ctx, api.TransferRequest{ID: created.ID})
		if err != nil || status.SizeBytes != chunkSize || status.Complete {
			t.Fatalf("Get() = %+v, %v; want one chunk", status, err)
		}
		req.Offset = chunkSize
		status, err = f.Transfers.PutContent(ctx, req, bytes.NewReader(content[chunkSize:]))
		if err != nil || status.SHA256 != digestOf(content) {
			t.Fatalf("PutContent() = %+v, %v; want the digest of the content", status, err)
		}
		f.wantContent(f.download(created.ID, transfer.Import))
		f.wantFiles(1, 0)
	})
}

func TestUploadAcceptsOnlyTheExpectedContentOnce(t *testing.T) {
	run(t, func(t *testing.T, f fixture) {
		u, first, rest := f.createUpload(transfer.Export, content), content[:chunkSize], content[chunkSize:]
		want := func(what string, err error, code api.Code) { t.Helper(); servertest.WantCode(t, what, err, code) }
		want("gap", f.put(f.node, u, chunkSize, rest, true), api.Conflict)
		want("negative offset", f.put(f.node, u, -1, first, false), api.Conflict)
		want("short chunk", f.put(f.node, u, 0, rest, false), api.Invalid)
		want("long chunk", f.put(f.node, u, 0, content, true), api.TooLarge)
		want("empty file", f.put(f.node, u, 0, nil, true), api.Invalid)
		want("short file", f.put(f.node, u, 0, first, true), api.Invalid)
		wrongKey := api.Upload{TransferID: u.TransferID, Recipient: f.createUpload(transfer.Copy, content).Recipient}
		want("wrong key", f.put(f.node, wrongKey, 0, first, false), api.Invalid)

		var wg sync.WaitGroup
		var accepted atomic.Int32
		for range 4 {
			wg.Go(func() {
				if err := f.put(f.node, u, 0, first, false); err == nil {
					accepted.Add(1)
				} else {
					want("duplicate", err, api.Conflict)
				}
			})
		}
		if wg.Wait(); accepted.Load() != 1 {
			t.Errorf("%d copies of a chunk were accepted, want 1", accepted.Load())
		}
		want("long file", f.put(f.node, u, chunkSize, first, false), api.TooLarge)
		want("wrong digest", f.put(f.node, u, chunkSize, bytes.ToUpper(rest), true), api.Invalid)
		f.check(f.put(f.node, u, chunkSize, rest, true))
		want("overwrite", f.put(f.node, u, 0, first, false), api.Conflict)
		want("append", f.put(f.node, u, len(content), rest, true), api.InvalidState)
		f.wantContent(f.export(u.TransferID))
	})
}

func TestSizeLimit(t *testing.T) {
	run(t, func(t *testing.T, f fixture) {
		f.Reconfigure(func(c *wiring.Config) { c.MaxTransferSize = 10 })
		var u api.Upload
		expect := func(size int64) error {
			return f.update(func(tx *store.Tx) (err error) {
				u, err = f.Transfers.Expect(tx, transfer.Expected{
					Purpose: transfer.Copy, NodeID: f.node.ID, SizeBytes: size,
				})
				return err
			})
		}
		servertest.WantCode(t, "known size", expect(11), api.TooLarge)
		f.check(expect(0))
		servertest.WantCode(t, "unknown size", f.put(f.node, u, 0, content[:11], true), api.TooLarge)
		f.check(f.put(f.node, u, 0, content[:10], true))
	})
}

func TestAccessIsLimitedToNodeAndPurpose(t *testing.T) {
	run(t, func(t *testing.T, f fixture) {
		other, admin := f.Join(t, "two"), servertest.Admin(t)
		denied := func(what string) func(any, error) {
			return func(_ any, err error) { t.Helper(); servertest.WantCode(t, what, err, api.NotFound) }
		}
		u := f.createUpload(transfer.Export, content)
		pending := api.TransferRequest{ID: u.TransferID}
		denied("other node writes")(nil, f.put(other, u, 0, content[:chunkSize], false))
		denied("other node reads progress")(f.Transfers.GetUpload(other.Context(t.Context()), pending))
		denied("operator writes an export")(
			f.Transfers.PutContent(admin, api.PutTransferRequest{ID: pending.ID}, bytes.NewReader(content)))
		dump, err := f.Transfers.Create(admin, api.CreateTransferRequest{})
		f.check(err)
		denied("node writes an import")(nil,
			f.put(f.node, api.Upload{TransferID: dump.ID, Recipient: u.Recipient}, 0, content[:1], true))
		denied("operator reads an import")(f.export(dump.ID))
		denied("node reads an export")(f.download(f.upload(transfer.Export), transfer.Export))

		id := f.retainCopy()
		denied("uploader reads without a grant")(f.Transfers.OpenDownload(f.node.Context(t.Context()), id))
		denied("import of a copy")(f.download(id, transfer.Import))
		denied("operator reads a copy")(f.export(id))
		denied("operator deletes a copy")(f.Transfers.Discard(admin, api.DeleteTransferRequest{ID: id}))
		f.wantContent(f.download(id, transfer.Copy))
		denied("other node reads")(f.Transfers.OpenDownload(other.Context(t.Context()), id))
		f.Clock.Advance(api.TransferTTL)
		denied("expired grant")(f.Transfers.OpenDownload(f.node.Context(t.Context()), id))
	})
}

func TestTransfersExpireUnlessRetained(t *testing.T) {
	run(t, func(t *testing.T, f fixture) {
		export, retained := f.upload(transfer.Export), f.retainCopy()
		f.check(f.put(f.node, f.createUpload(transfer.Copy, content), 0, content[:chunkSize], false))
		f.Clock.Advance(api.TransferTTL - time.Second)
		f.sweep()
		f.wantFiles(2, 2)
		f.Clock.Advance(time.Second)
		_, err := f.export(export)
		servertest.WantCode(t, "expired export", err, api.NotFound)
		f.sweep()
		f.wantFiles(0, 2)
		f.wantContent(f.download(retained, transfer.Copy))
		if keys := f.Count(t, `FROM vault WHERE id LIKE 'transfer/%'`); keys != 1 ||
			f.Count(t, `FROM transfers`) != 1 {
			t.Errorf("%d keys remain, want only the key and the row of the retained copy", keys)
		}
	})
}

// The files of a deleted backup copy remain until its exports have expired and the
// fleet is no longer paused.
func TestCopyDeletionWaitsForExportsAndFleetResume(t *testing.T) {
	run(t, func(t *testing.T, f fixture) {
		id := f.retainCopy()
		f.sweep()
		var export api.Transfer
		f.check(f.update(func(tx *store.Tx) (err error) {
			export, err = f.Transfers.Export(tx, id, "orders.dump")
			return err
		}))
		f.delete(id)
		f.sweep()
		f.wantContent(f.export(export.ID))
		f.check(f.update(fleetpause.Set))
		f.Clock.Advance(api.TransferTTL)
		f.sweep()
		f.wantFiles(0, 2)
		if unknown, _, err := f.Transfers.Scan(t.Context()); len(unknown) > 0 || err != nil {
			t.Errorf("Scan() = %v, %v; want the deleted copy ignored", unknown, err)
		}
		f.check(f.update(fleetpause.Clear))
		f.sweep()
		f.wantFiles(0, 0)
	})
}

// faultyBucket fails every Put and Get while down is set, and every Delete.
type faultyBucket struct {
	blob.Bucket
	down bool
}

func (b *faultyBucket) Put(ctx context.Context, name string, content io.Reader, size int64) error {
	if b.down {
		return errors.New("connection refused")
	}
	return b.Bucket.Put(ctx, name, content, size)
}

func (b *faultyBucket) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	if b.down {
		return nil, errors.New("connection refused")
	}
	return b.Bucket.Get(ctx, name, offset, length)
}

func (*faultyBucket) Delete(context.Context, string) error { return errors.New("access denied") }

func TestStorageFailureIsReportedAndRetried(t *testing.T) {
	run(t, func(t *testing.T, f fixture) {
		bucket := &faultyBucket{f.Config.BackupStorage, true}
		f.Reconfigure(func(c *wiring.Config) { c.BackupStorage = bucket })
		deleted, id := f.retainCopy(), f.retainCopy()
		f.delete(deleted)
		servertest.WantCode(t, "sweep", f.Transfers.Sweep(t.Context()), api.Unavailable)
		if info, err := f.find(id); err != nil || info.Stored ||
			!strings.Contains(info.StoreError, "connection refused") {
			t.Errorf("Find() = %+v, %v; want the storage error", info, err)
		}
		f.wantFiles(1, 0)
		f.wantContent(f.download(id, transfer.Copy))

		bucket.down = false
		f.Clock.Advance(2 * api.TransferTTL)
		servertest.WantCode(t, "deletion", f.Transfers.Sweep(t.Context()), api.Unavailable)
		if info, err := f.find(id); err != nil || !info.Stored || info.StoreError != "" {
			t.Errorf("Find() = %+v, %v; want the copy stored despite the failed deletion", info, err)
		}
		bucket.down = true
		_, err := f.download(id, transfer.Copy)
		servertest.WantCode(t, "download during an outage", err, api.Unavailable)
	})
}

func TestLostOrCorruptContent(t *testing.T) {
	run(t, func(t *testing.T, f fixture) {
		staging := func(id string) string { return filepath.Join(f.Config.TransferStorage.String(), id) }
		u := f.createUpload(transfer.Copy, content)
		f.check(f.put(f.node, u, 0, content[:chunkSize], false))
		f.check(os.Remove(staging(u.TransferID)))
		servertest.WantCode(t, "append", f.put(f.node, u, chunkSize, content[chunkSize:], true), api.InvalidState)

		export := f.upload(transfer.Export)
		f.check(os.WriteFile(staging(export), make([]byte, 2*agechunk.Size), 0o600))
		_, err := f.export(export)
		servertest.WantCode(t, "corrupt export", err, api.NotFound)

		lost, truncated := f.retainCopy(), f.retainCopy()
		f.check(os.Truncate(staging(lost), 10))
		f.sweep()
		_, err = f.find(lost)
		servertest.WantCode(t, "copy that was lost before it was stored", err, api.NotFound)
		f.check(os.Truncate(filepath.Join(f.copiesDir(), truncated+".data"), 10))
		_, err = f.download(truncated, transfer.Copy)
		servertest.WantCode(t, "truncated copy", err, api.NotFound)
		if _, missing, err := f.Transfers.Scan(t.Context()); !slices.Equal(missing, []string{truncated}) {
			t.Errorf("Scan() reports %q, %v as missing, want %s", missing, err, truncated)
		}
	})
}

func TestUnknownCopiesAreAdoptedOnlyByTheirFleet(t *testing.T) {
	run(t, func(t *testing.T, f fixture) {
		id := f.retainCopy()
		f.sweep()
		f.Exec(t, `DELETE FROM transfers`)
		f.Exec(t, `DELETE FROM vault WHERE id LIKE 'transfer/%'`)
		f.check(os.WriteFile(filepath.Join(f.copiesDir(), "junk.manifest"), []byte("junk"), 0o600))

		other := servertest.New(t, servertest.SQLite(t))
		other.Reconfigure(func(c *wiring.Config) { c.BackupStorage = f.Config.BackupStorage })
		if unknown, _, err := other.Transfers.Scan(t.Context()); len(unknown) > 0 || err != nil {
			t.Errorf("Scan() by another fleet = %v, %v; want nothing", unknown, err)
		}
		f.check(other.Transfers.Sweep(t.Context()))
		f.sweep()
		f.wantFiles(0, 3)

		unknown, _, err := f.Transfers.Scan(t.Context())
		if err != nil || len(unknown) != 1 || string(unknown[0].Metadata) != "about "+id {
			t.Fatalf("Scan() = %v, %v; want the copy with its metadata", unknown, err)
		}
		for range 2 {
			f.check(f.update(func(tx *store.Tx) error { return f.Transfers.Adopt(tx, unknown[0]) }))
		}
		f.wantContent(f.download(id, transfer.Copy))
	})
}

func TestServersShareTransfers(t *testing.T) {
	fleetA, fleetB := servertest.Pair(t)
	node := fleetA.Join(t, "one")
	a, b := fixture{fleetA, t, node}, fixture{fleetB, t, node}
	onBoth := func(fn func(fixture) error) (errA, errB error) {
		var wg sync.WaitGroup
		wg.Go(func() { errA = fn(a) })
		errB = fn(b)
		wg.Wait()
		return errA, errB
	}
	// A retry reaches one server while the other is still storing the chunk.
	u := a.createUpload(transfer.Copy, content)
	errA, errB := onBoth(func(f fixture) error { return f.put(node, u, 0, content[:chunkSize], false) })
	if errA != nil && errB != nil || !errors.Is(errors.Join(errA, errB), api.Conflict) {
		t.Fatalf("the same chunk on both servers = %v and %v, want one conflict", errA, errB)
	}
	b.check(b.put(node, u, chunkSize, content[chunkSize:], true))
	a.wantContent(a.download(u.TransferID, transfer.Copy))

	a.check(a.update(func(tx *store.Tx) error { return a.Transfers.Retain(tx, u.TransferID, nil) }))
	a.check(errors.Join(onBoth(func(f fixture) error { return f.Transfers.Sweep(t.Context()) })))
	a.wantFiles(0, 2)
	b.wantContent(b.download(u.TransferID, transfer.Copy))
}
