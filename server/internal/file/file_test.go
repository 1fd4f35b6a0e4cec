package file_test

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/file"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

func hash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:])
}

func put(t *testing.T, f *servertest.Fleet, text string) api.PutFileResponse {
	t.Helper()
	res, err := f.Files.Put(t.Context(), strings.NewReader(text), file.PutOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return res
}

func filesDir(f *servertest.Fleet) string {
	return filepath.Join(string(f.Config.Blobs.(blob.Dir)), string(blob.Files))
}

// listBlobs lists the files directory.
func listBlobs(t *testing.T, f *servertest.Fleet) (names []string) {
	t.Helper()
	entries, err := os.ReadDir(filesDir(f))
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

func wantError(t *testing.T, desc string, err error, code api.Code, substr string) {
	t.Helper()
	if !errors.Is(err, code) || !strings.Contains(err.Error(), substr) {
		t.Errorf("%s: error = %v, want %s containing %q", desc, err, code, substr)
	}
}

// putApp stores the app "web" with the given archive, placed on node-1.
func putApp(f *servertest.Fleet, ctx context.Context, archive api.Archive) error {
	_, err := f.Apps.Put(ctx, api.PutAppRequest{
		App: "web",
		AppDefinition: api.AppDefinition{
			SingleService: api.SingleService{Archive: &archive, Command: []string{"./run"}},
			Placement:     api.Placement{Node: "node-1"},
		},
	})
	return err
}

func deploy(t *testing.T, f *servertest.Fleet) api.Deployment {
	t.Helper()
	res, err := f.Apps.Deploy(t.Context(), api.DeployAppRequest{App: "web"})
	if err != nil {
		t.Fatal(err)
	}
	return res.Items[0]
}

func successResult() api.Result {
	const output = `{"instances": [{"id": "i1", "service": "web", "runtime": "process", "state": "running"}]}`
	return api.Result{Status: api.OutcomeSucceeded, Output: []byte(output)}
}

func TestPutDeduplicates(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		first := put(t, f, "one")
		if !first.Created || first.SHA256 != hash("one") || first.SizeBytes != 3 ||
			!strings.HasPrefix(first.ID, "file_") {
			t.Errorf("Put() = %+v, want a new 3-byte file", first)
		}
		again := put(t, f, "one")
		if again.Created || again.ID != first.ID || !again.CreatedAt.Equal(first.CreatedAt) {
			t.Errorf("second Put() = %+v, want the existing file", again)
		}
		other := put(t, f, "two")
		page, err := f.Files.List(t.Context(), api.ListFilesRequest{})
		if err != nil || len(page.Items) != 2 || page.Items[0] != other.File || page.Items[1] != first.File {
			t.Errorf("List() = %+v, %v; want both files, newest first", page, err)
		}
		if got := f.EventKinds(t, first.ID); !slices.Equal(got, []string{"file_stored"}) {
			t.Errorf("events = %v, want [file_stored]", got)
		}
	})
}

func TestRejectedUploadLeavesNoFiles(t *testing.T) { testRejectedUploads(t, false) }

func TestRejectedEncryptedUploadLeavesNoFiles(t *testing.T) { testRejectedUploads(t, true) }

func testRejectedUploads(t *testing.T, encrypt bool) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		f.Reconfigure(func(cfg *wiring.Config) { cfg.MaxFileSize = 10 })
		for name, c := range map[string]struct {
			body   io.Reader
			digest string
			code   api.Code
			substr string
		}{
			"empty":        {strings.NewReader(""), "", api.Invalid, "empty"},
			"too large":    {strings.NewReader("12345678901"), "", api.TooLarge, "larger than 10 bytes"},
			"wrong digest": {strings.NewReader("one"), hash("two"), api.Invalid, hash("one")},
			"truncated": {
				io.MultiReader(strings.NewReader("one"), iotest.ErrReader(io.ErrUnexpectedEOF)),
				"", api.Invalid, "retry the upload",
			},
		} {
			_, err := f.Files.Put(t.Context(), c.body, file.PutOptions{SHA256: c.digest, Encrypt: encrypt})
			wantError(t, name, err, c.code, c.substr)
		}
		options := file.PutOptions{SHA256: hash("1234567890"), Encrypt: encrypt}
		if _, err := f.Files.Put(t.Context(), strings.NewReader("1234567890"), options); err != nil {
			t.Errorf("Put() at the size limit: %v", err)
		}
		if got := listBlobs(t, f); len(got) != 1 || f.Count(t, `FROM files`) != 1 {
			t.Errorf("files on disk = %v, want only the valid upload", got)
		}
	})
}

func TestFullDisk(t *testing.T) {
	t.Parallel()
	f := servertest.New(t, servertest.SQLite(t))
	blobs := blob.Dir(durabletest.SmallDisk(t, 64<<10))
	must(t, blobs.Init())
	f.Reconfigure(func(cfg *wiring.Config) { cfg.Blobs = blobs })
	for _, options := range []file.PutOptions{{}, {Encrypt: true}} {
		_, err := f.Files.Put(t.Context(), strings.NewReader(strings.Repeat("x", 1<<20)), options)
		wantError(t, "a file larger than the disk", err, api.StorageFull, "disk is full")
	}
	if got := listBlobs(t, f); len(got) != 0 {
		t.Errorf("files on disk = %v, want none", got)
	}
	put(t, f, "small")
}

func TestAppArchiveIsResolved(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		f.Join(t, "node-1")
		stored := put(t, f, "one")
		wantError(t, "unknown file", putApp(f, t.Context(), api.Archive{FileID: "file_1"}), api.NotFound, `"file_1"`)
		wantError(t, "wrong digest",
			putApp(f, t.Context(), api.Archive{FileID: stored.ID, SHA256: hash("two")}), api.Invalid, hash("one"))
		wantError(t, "wrong size",
			putApp(f, t.Context(), api.Archive{FileID: stored.ID, SizeBytes: 4}), api.Invalid, "3 bytes")
		if err := putApp(f, t.Context(), api.Archive{FileID: stored.ID}); err != nil {
			t.Fatal(err)
		}
		a, err := f.Apps.Get(t.Context(), api.AppRequest{App: "web"})
		if err != nil || *a.Spec.Archives()[0] != (api.Archive{FileID: stored.ID, SHA256: hash("one"), SizeBytes: 3}) {
			t.Errorf("archive = %+v, %v; want digest and size filled in", a.Spec.Archives()[0], err)
		}
		var sent api.DeployPayload
		d := deploy(t, f)
		decodePayload(t, f, d.CommandID, &sent)
		if *sent.Spec.Archives()[0] != *a.Spec.Archives()[0] {
			t.Errorf("payload archive = %+v, want %+v", sent.Spec.Archives()[0], a.Spec.Archives()[0])
		}
	})
}

// A node can download only the files it needs. All others appear not to exist.
func TestOpenAuthorizesByNode(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a, other := f.Join(t, "node-1"), f.Join(t, "node-2")
		one, two := put(t, f, "one"), put(t, f, "two")
		checkAccess := func(desc string, node, id string, want bool) {
			t.Helper()
			_, content, err := f.Files.Open(t.Context(), node, id)
			if err == nil {
				content.Close()
			}
			if want != (err == nil) || !want && !errors.Is(err, api.NotFound) {
				t.Errorf("%s: Open() = %v, want allowed = %t", desc, err, want)
			}
		}
		checkAccess("before any deploy", a.ID, one.ID, false)
		if err := putApp(f, t.Context(), api.Archive{FileID: one.ID}); err != nil {
			t.Fatal(err)
		}
		checkAccess("in the spec but not deployed", a.ID, one.ID, false)
		first := deploy(t, f)
		checkAccess("queued", a.ID, one.ID, true)
		checkAccess("another node", other.ID, one.ID, false)
		checkAccess("another file", a.ID, two.ID, false)
		checkAccess("unknown file", a.ID, "file_1", false)
		a.Run(t, first.CommandID, successResult())
		checkAccess("running", a.ID, one.ID, true)
		if err := putApp(f, t.Context(), api.Archive{FileID: two.ID}); err != nil {
			t.Fatal(err)
		}
		a.Run(t, deploy(t, f).CommandID, successResult())
		checkAccess("replaced", a.ID, one.ID, false)
		checkAccess("replacement", a.ID, two.ID, true)
		a.Send(t, api.SendCommandRequest{
			Kind: "deploy",
			Payload: []byte(`{"deployment_id": "dep_x", "app_id": "app_x", "app": "x", "revision": 1,
			"spec": {"services": {"x": {
			"archive": {"file_id": "` + one.ID + `", "sha256": "` + one.SHA256 + `", "size_bytes": 3},
			"command": ["x"]}}}}`),
		})
		checkAccess("raw deploy command", a.ID, one.ID, true)
	})
}

func TestUploadRepairsCorruptFile(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "node-1")
		stored := put(t, f, "one")
		if err := putApp(f, t.Context(), api.Archive{FileID: stored.ID}); err != nil {
			t.Fatal(err)
		}
		deploy(t, f)
		path := filepath.Join(filesDir(f), stored.SHA256)
		for desc, corrupt := range map[string]func() error{
			"truncated": func() error { return os.Truncate(path, 1) },
			"missing":   func() error { return os.Remove(path) },
			"directory": func() error { return errors.Join(os.Remove(path), os.Mkdir(path, 0o700)) },
		} {
			if err := corrupt(); err != nil {
				t.Fatal(err)
			}
			_, _, err := f.Files.Open(t.Context(), a.ID, stored.ID)
			wantError(t, desc, err, api.NotFound, "corrupt on the server")
			put(t, f, "one")
			_, content, err := f.Files.Open(t.Context(), a.ID, stored.ID)
			if err != nil {
				t.Fatalf("%s: Open() after uploading again: %v", desc, err)
			}
			if data, err := io.ReadAll(content); string(data) != "one" || err != nil {
				t.Errorf("%s: content = %q, %v; want one", desc, data, err)
			}
			content.Close()
		}
	})
}

func TestDelete(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "node-1")
		one, two := put(t, f, "one"), put(t, f, "two")
		remove := func(id string) error {
			_, err := f.Files.Delete(t.Context(), api.DeleteFileRequest{ID: id})
			return err
		}
		wantError(t, "unknown file", remove("file_1"), api.NotFound, "file_1")
		if err := putApp(f, t.Context(), api.Archive{FileID: one.ID}); err != nil {
			t.Fatal(err)
		}
		wantError(t, "current spec", remove(one.ID), api.FileInUse, "needed by web:")
		a.Run(t, deploy(t, f).CommandID, successResult())
		if err := putApp(f, t.Context(), api.Archive{FileID: two.ID}); err != nil {
			t.Fatal(err)
		}
		for range api.RetainedRevisions {
			wantError(t, "retained revision", remove(one.ID), api.FileInUse, "web")
			a.Run(t, deploy(t, f).CommandID, successResult())
		}
		if err := remove(one.ID); err != nil {
			t.Errorf("Delete() of an old revision's file: %v", err)
		}
		wantError(t, "already deleted", remove(one.ID), api.NotFound, one.ID)
		if got := listBlobs(t, f); !slices.Equal(got, []string{two.SHA256}) {
			t.Errorf("files on disk = %v, want only the second", got)
		}
		if got := f.EventKinds(t, one.ID); !slices.Equal(got, []string{"file_stored", "file_removed"}) {
			t.Errorf("events = %v, want [file_stored file_removed]", got)
		}
	})
}

func TestSweepDeletesUnusedFiles(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		f.Join(t, "node-1")
		needed, idle := put(t, f, "needed"), put(t, f, "idle")
		if err := putApp(f, t.Context(), api.Archive{FileID: needed.ID}); err != nil {
			t.Fatal(err)
		}
		for name, text := range map[string]string{hash("orphan"): "x", "1.tmp": "x"} {
			if err := os.WriteFile(filepath.Join(filesDir(f), name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		sweep := func(want ...string) {
			t.Helper()
			if err := f.Files.Sweep(t.Context()); err != nil {
				t.Fatal(err)
			}
			slices.Sort(want)
			if got := listBlobs(t, f); !slices.Equal(got, want) {
				t.Errorf("files on disk = %v, want %v", got, want)
			}
		}
		f.Clock.Advance(api.UnusedFileTTL)
		sweep("1.tmp", needed.SHA256, idle.SHA256)
		f.Clock.Advance(time.Second)
		sweep("1.tmp", needed.SHA256)
		sweep("1.tmp", needed.SHA256)
		if f.Count(t, `FROM files`) != 1 || f.EventKinds(t, idle.ID)[1] != "file_removed" {
			t.Errorf("events = %v, want the unused file removed", f.EventKinds(t, idle.ID))
		}
		if err := f.Config.Blobs.(blob.Dir).Init(); err != nil {
			t.Fatal(err)
		}
		if _, err := f.Apps.Delete(t.Context(), api.DeleteAppRequest{App: "web"}); err != nil {
			t.Fatal(err)
		}
		sweep(needed.SHA256)
		f.Clock.Advance(api.UnusedFileTTL + time.Second)
		sweep()
	})
}

// decodePayload decodes a deploy command's payload.
func decodePayload(t *testing.T, f *servertest.Fleet, command string, into *api.DeployPayload) {
	t.Helper()
	if err := json.Unmarshal(f.CommandStatus(t, command).Payload, into); err != nil {
		t.Fatal(err)
	}
}
