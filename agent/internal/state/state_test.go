package state_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
)

const (
	identityFile1 = "identity-000001.json"
	identityFile2 = "identity-000002.json"
	corruptSuffix = ".corrupt-1796040000" // Unix time of the test clock
)

// corruptions simulates the effects of power loss, disk failure and manual
// edits on a file.
var corruptions = map[string]func(path string) error{
	"empty":     func(path string) error { return os.Truncate(path, 0) },
	"truncated": func(path string) error { return editFile(path, func(b []byte) []byte { return b[:len(b)/2] }) },
	"NULs": func(path string) error {
		return editFile(path, func(b []byte) []byte { return make([]byte, len(b)) })
	},
	"not JSON": func(path string) error { return editFile(path, func([]byte) []byte { return []byte("identity\n") }) },
	"null":     func(path string) error { return editFile(path, func([]byte) []byte { return []byte("null") }) },
	"{}":       func(path string) error { return editFile(path, func([]byte) []byte { return []byte("{}") }) },
	"directory": func(path string) error {
		return errors.Join(os.Remove(path), os.MkdirAll(filepath.Join(path, "not", "empty"), 0o700))
	},
	"symlink": func(path string) error {
		return errors.Join(os.Rename(path, path+".elsewhere"), os.Symlink(path+".elsewhere", path))
	},
}

func editFile(path string, fn func([]byte) []byte) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return os.WriteFile(path, fn(data), 0o600)
}

func TestCorruptIdentityFallsBackToOlderGeneration(t *testing.T) {
	a := newAuthority(t)
	for name, corrupt := range corruptions {
		t.Run(name, func(t *testing.T) {
			f := open(t)
			first, second := a.identity("node_1"), a.identity("node_1")
			f.must(f.SaveIdentity(first))
			f.must(f.SaveIdentity(second))
			f.wantIdentity(second)
			f.must(corrupt(f.Path(identityFile2)))
			f.reopen()
			f.wantIdentity(first)
			_, err := os.Lstat(f.Path(identityFile2 + corruptSuffix))
			if err != nil || !strings.Contains(f.log.String(), identityFile2+corruptSuffix) {
				t.Errorf("file was not quarantined and logged: %v\n%s", err, f.log)
			}
			f.wantIdentity(first) // a second read returns the same identity
			third := a.identity("node_1")
			f.must(f.SaveIdentity(third))
			f.wantIdentity(third)
		})
	}
}

// A node with a corrupt identity must not appear to have never joined.
func TestAllGenerationsCorrupt(t *testing.T) {
	a := newAuthority(t)
	for name, corrupt := range corruptions {
		t.Run(name, func(t *testing.T) {
			f := open(t)
			f.must(f.SaveIdentity(a.identity("node_1")))
			f.must(f.SaveIdentity(a.identity("node_1")))
			valid, err := os.ReadFile(f.Path(identityFile1))
			f.must(err)
			f.must(corrupt(f.Path(identityFile1)))
			f.must(corrupt(f.Path(identityFile2)))
			for range 2 {
				f.reopen()
				id, err := f.Identity()
				if id != nil || !errors.Is(err, state.ErrCorrupt) {
					t.Fatalf("Identity() = %+v, %v; want ErrCorrupt", id, err)
				}
				for _, want := range []string{
					f.Path(identityFile2 + corruptSuffix),
					"restore a valid copy under its original name",
					"beckon-agent join",
				} {
					if !strings.Contains(err.Error(), want) {
						t.Errorf("missing %q in error: %v", want, err)
					}
				}
			}
			f.must(os.WriteFile(f.Path(identityFile1), valid, 0o600)) // apply the suggested remedy
			if id, err := f.Identity(); err != nil || id == nil || id.NodeID != "node_1" {
				t.Errorf("Identity() after restore = %+v, %v", id, err)
			}
		})
	}
}

func TestIdentityIsNilBeforeJoin(t *testing.T) {
	f := open(t)
	f.must(os.WriteFile(f.Path("identity-000001.json.bak"), nil, 0o600))
	f.must(os.WriteFile(f.Path("journal.db.corrupt-1"), nil, 0o600))
	for name, dir := range map[string]*state.Dir{"read-write": f.Dir, "read-only": f.readOnly()} {
		if id, err := dir.Identity(); id != nil || err != nil {
			t.Errorf("%s: Identity() = %+v, %v; want nil, nil", name, id, err)
		}
	}
	if revoked, err := f.Revocation(); revoked != nil || err != nil {
		t.Errorf("Revocation() = %+v, %v; want nil, nil", revoked, err)
	}
}

func TestBackupCopiesAreIgnored(t *testing.T) {
	f, a := open(t), newAuthority(t)
	first, second := a.identity("node_1"), a.identity("node_1")
	f.must(f.SaveIdentity(first))
	data, err := os.ReadFile(f.Path(identityFile1))
	f.must(err)
	copies := []string{
		"identity-000009.json.bak", "identity-000009.json~", "identity-copy.json",
		"identity-.json", "identity-000001 (1).json", "identity-0.json", "identity--5.json",
	}
	for _, name := range copies {
		f.must(os.WriteFile(f.Path(name), data, 0o600))
	}
	f.must(f.SaveIdentity(second))
	f.wantIdentity(second)
	f.must(f.PruneIdentities())
	f.wantIdentity(second)
	f.wantFiles(append(copies, identityFile2)...)
}

func TestPruneIdentities(t *testing.T) {
	f, a := open(t), newAuthority(t)
	f.must(f.PruneIdentities())
	f.wantFiles()
	ids := []*state.Identity{a.identity("node_1"), a.identity("node_1"), a.identity("node_1")}
	for i, id := range ids {
		f.must(f.SaveIdentity(id))
		f.wantIdentity(id)
		if len(f.fileNames()) != i+1 {
			t.Errorf("an older generation was removed too early: %v", f.fileNames())
		}
	}
	f.must(f.PruneIdentities())
	f.wantFiles("identity-000003.json")
	f.wantIdentity(ids[2])
	f.must(f.PruneIdentities())
	f.must(f.SaveIdentity(ids[0]))
	f.wantFiles("identity-000003.json", "identity-000004.json")
	f.wantIdentity(ids[0])
	for _, name := range []string{"identity-1000000.json", "identity-999999.json"} {
		f.must(os.Rename(f.Path(f.fileNames()[0]), f.Path(name)))
	}
	if id, err := f.Identity(); err != nil || id.Certificate != ids[2].Certificate {
		t.Errorf("generation 1000000 was not treated as the newest (error: %v)", err)
	}
}

func TestFilesArePrivate(t *testing.T) {
	f, a := open(t), newAuthority(t)
	id := a.identity("node_1")
	f.must(f.SaveIdentity(id))
	_, err := f.JoinKey("bkn_join_a")
	f.must(err)
	f.must(f.Revoke("node_0"))
	for _, name := range []string{identityFile1, "pending-join.json", "revoked.json"} {
		f.wantMode(name, 0o600)
		f.must(os.Chmod(f.Path(name), 0o644))
	}
	if info, err := os.Stat(f.dir); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("Stat(directory) = %v, %v; want mode 0700", info, err)
	}
	if _, err := f.readOnly().Identity(); err != nil {
		t.Error(err)
	}
	f.wantMode(identityFile1, 0o644) // unchanged in read-only mode
	f.wantIdentity(id)
	_, err = f.JoinKey("bkn_join_a")
	f.must(err)
	_, err = f.Revocation()
	f.must(err)
	for _, name := range []string{identityFile1, "pending-join.json", "revoked.json"} {
		f.wantMode(name, 0o600)
	}
	if n := strings.Count(f.log.String(), "tightened"); n != 3 {
		t.Errorf("got %d warnings, want 3:\n%s", n, f.log)
	}
}

func (f *fixture) wantMode(name string, want os.FileMode) {
	f.t.Helper()
	if info, err := os.Stat(f.Path(name)); err != nil || info.Mode().Perm() != want {
		f.t.Errorf("Stat(%s) = %v, %v; want mode %v", name, info, err, want)
	}
}

// Another user's file is rejected, except in read-only mode, which may run as a
// different user than the agent.
func TestOtherUsersFileIsRejected(t *testing.T) {
	testenv.SkipIfShort(t)
	f, a := open(t), newAuthority(t)
	first := a.identity("node_1")
	f.must(f.SaveIdentity(first))
	f.must(f.SaveIdentity(a.identity("node_2")))
	if os.Geteuid() != 0 {
		testenv.SkipOrFailInCI(t, "chown requires root; run the tests with sudo")
	}
	f.must(os.Chown(f.Path(identityFile2), 12345, 12345))
	if id, err := f.readOnly().Identity(); err != nil || id == nil || id.NodeID != "node_2" {
		t.Errorf("read-only Identity() = %+v, %v; want node_2", id, err)
	}
	f.wantIdentity(first)
	f.wantFiles(identityFile1, identityFile2+corruptSuffix)
	if !strings.Contains(f.log.String(), "belongs to user 12345 and this agent runs as 0") {
		t.Errorf("log does not report the wrong owner:\n%s", f.log)
	}
}

func TestReadOnlyDoesNotQuarantine(t *testing.T) {
	a := newAuthority(t)
	for name, corrupt := range corruptions {
		t.Run(name, func(t *testing.T) {
			f := open(t)
			first := a.identity("node_1")
			f.must(f.SaveIdentity(first))
			f.must(f.SaveIdentity(a.identity("node_1")))
			f.must(os.WriteFile(f.Path(".tmp-1"), nil, 0o600))
			f.must(corrupt(f.Path(identityFile2)))
			before := fmt.Sprint(f.fileNames())
			if id, err := f.readOnly().Identity(); err != nil || id == nil || id.Certificate != first.Certificate {
				t.Errorf("Identity() = %+v, %v; want the older generation", id, err)
			}
			f.must(corrupt(f.Path(identityFile1)))
			_, err := f.readOnly().Identity()
			if !errors.Is(err, state.ErrCorrupt) || !strings.Contains(err.Error(), f.Path(identityFile2)) {
				t.Errorf("Identity() = %v, want ErrCorrupt naming the file", err)
			}
			before = strings.ReplaceAll(before, ".elsewhere", "")
			after := strings.ReplaceAll(fmt.Sprint(f.fileNames()), identityFile1+".elsewhere ", "")
			after = strings.ReplaceAll(after, ".elsewhere", "")
			if after != before {
				t.Errorf("files changed from %s to %s", before, after)
			}
		})
	}
	missing := state.OpenReadOnly(filepath.Join(t.TempDir(), "none"), clock, nil)
	if _, err := missing.Identity(); err == nil {
		t.Error("Identity() succeeded on a missing directory")
	}
}

func TestRemoveTempFiles(t *testing.T) {
	f, a := open(t), newAuthority(t)
	id := a.identity("node_1")
	f.must(f.SaveIdentity(id))
	for _, name := range []string{".tmp-1", ".tmp-22"} {
		f.must(os.WriteFile(f.Path(name), []byte(`{"node_id": "node_9"`), 0o600))
	}
	f.reopen()
	f.wantIdentity(id)
	f.must(f.RemoveTempFiles())
	f.wantFiles(identityFile1)
	f.wantIdentity(id)
}

// Open must fail early so that no join token is spent on an identity that
// cannot be saved.
func TestUnwritableDirectory(t *testing.T) {
	testenv.SkipIfShort(t)
	dir := durabletest.SmallDisk(t, 64<<10)
	f := &fixture{t: t, dir: dir}
	f.reopen()
	a := newAuthority(t)
	id := a.identity("node_1")
	f.must(f.SaveIdentity(id))
	filler, err := os.Create(f.Path("filler"))
	f.must(err)
	for err == nil {
		_, err = filler.Write(make([]byte, 4096))
	}
	f.must(filler.Close())
	if _, err := state.Open(dir, clock, nil); err == nil || !strings.Contains(err.Error(), "is not writable") {
		t.Errorf("Open() on a full disk = %v, want a not writable error", err)
	}
	for name, fn := range map[string]func() error{
		"save":     func() error { return f.SaveIdentity(a.identity("node_1")) },
		"join key": func() error { _, err := f.JoinKey("bkn_join_a"); return err },
		"revoke":   func() error { return f.Revoke("node_1") },
	} {
		if err := fn(); err == nil || !strings.Contains(err.Error(), "no space") {
			t.Errorf("%s on a full disk = %v, want ENOSPC", name, err)
		}
	}
	f.wantFiles(identityFile1, "filler")
	f.wantIdentity(id)
	f.must(os.Remove(f.Path("filler")))
	durabletest.ReadOnly(t, dir)
	if _, err := state.Open(dir, clock, nil); err == nil || !strings.Contains(err.Error(), "is not writable") {
		t.Errorf("Open() on a read-only disk = %v, want a not writable error", err)
	}
	if got, err := state.OpenReadOnly(dir, clock, nil).Identity(); err != nil || got.Certificate != id.Certificate {
		t.Errorf("read-only Identity() did not return the saved identity: %v", err)
	}
}

func TestOpenSSLReadsKeyAndCSR(t *testing.T) {
	testenv.SkipIfShort(t)
	key, csr := newAuthority(t).newKey()
	for args, text := range map[string]string{"pkey -noout -check": key.PEM, "req -noout -verify": csr} {
		cmd := exec.CommandContext(t.Context(), "openssl", strings.Fields(args)...)
		cmd.Stdin = strings.NewReader(text)
		out, err := cmd.CombinedOutput()
		if errors.Is(err, exec.ErrNotFound) {
			testenv.SkipOrFailInCI(t, "install openssl")
		}
		if err != nil {
			t.Errorf("openssl %s: %v: %s", args, err, out)
		}
	}
}

// A revoked agent may write its marker after the machine has joined again.
func TestRevocationAppliesTo(t *testing.T) {
	for _, c := range []struct {
		marker *state.Revocation
		id     *state.Identity
		want   bool
	}{
		{nil, &state.Identity{NodeID: "node_1"}, false},
		{&state.Revocation{NodeID: "node_1"}, &state.Identity{NodeID: "node_1"}, true},
		{&state.Revocation{NodeID: "node_1"}, &state.Identity{NodeID: "node_2"}, false},
		{&state.Revocation{NodeID: "node_1"}, nil, true},
		{&state.Revocation{}, &state.Identity{NodeID: "node_2"}, true}, // corrupt marker
	} {
		if got := c.marker.AppliesTo(c.id); got != c.want {
			t.Errorf("(%+v).AppliesTo(%+v) = %v, want %v", c.marker, c.id, got, c.want)
		}
	}
}
