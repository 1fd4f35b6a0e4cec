package journal_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/journal"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
)

// snapshot is a copy of a journal file taken just after it was opened.
type snapshot struct {
	epoch    string
	file     []byte
	commands int
}

func newSnapshot(t *testing.T, commands int) snapshot {
	t.Helper()
	f := newFixture(t)
	for i := range commands {
		id := fmt.Sprintf("cmd_%03d", i)
		payload := `{"env":"` + strings.Repeat("x", i*500) + `"}`
		_, err := f.Receive(id, int64(i+1), strings.Replace(command(id, testTime), "{}", payload, 1))
		f.must(err)
		if i%2 == 0 {
			f.must(f.Finish(id, api.Result{Status: api.OutcomeSucceeded}))
		}
	}
	f.reopen()
	f.reopen()
	file, err := os.ReadFile(f.path)
	f.must(err)
	return snapshot{f.Session().Epoch, file, commands}
}

// corruptions returns corrupted variants of the file, by name.
func (s snapshot) corruptions() map[string][]byte {
	noise := make([]byte, len(s.file))
	rand.NewChaCha8([32]byte{}).Read(noise)
	cases := map[string][]byte{
		"one byte":  s.file[:1],
		"truncated": s.file[:len(s.file)/2],
		"NULs":      make([]byte, len(s.file)),
		"noise":     noise,
		"text":      []byte("{}\n"),
		"half NULs": append(bytes.Clone(s.file[:len(s.file)/2]), make([]byte, len(s.file)/2)...),
	}
	const page = 4096
	for n := range len(s.file) / page {
		hole := func(from, to int) []byte {
			data := bytes.Clone(s.file)
			clear(data[n*page+from : n*page+to])
			return data
		}
		cases[fmt.Sprintf("truncated before page %d", n)] = s.file[:max(n*page, 1)]
		cases[fmt.Sprintf("truncated within page %d", n)] = s.file[:n*page+100]
		cases[fmt.Sprintf("page %d zeroed", n)] = hole(0, page)
		cases[fmt.Sprintf("page %d half zeroed", n)] = hole(page/2, page)
		cases[fmt.Sprintf("page %d zeroed except header", n)] = hole(16, page)
	}
	return cases
}

// After any corruption, the journal either opens with all its entries or is
// quarantined and replaced by one with a new epoch.
func TestCorruptJournalIsQuarantined(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	for _, s := range []snapshot{newSnapshot(t, 0), newSnapshot(t, 12)} {
		survived, cases := 0, s.corruptions()
		for name, data := range cases {
			path := filepath.Join(t.TempDir(), "journal.db")
			if err := os.WriteFile(path, data, 0o600); err != nil {
				t.Fatal(err)
			}
			if opensIntact(t, name, path, s) {
				survived++
			}
		}
		if survived < 2 || survived > len(cases)*2/3 { // corrupting an unused page is harmless
			t.Errorf("%d of %d journals survived, want at least 2 and at most two-thirds", survived, len(cases))
		}
	}
}

func TestOpenHandlesWrongFileTypeAndMode(t *testing.T) {
	s := newSnapshot(t, 3)
	path := filepath.Join(t.TempDir(), "journal.db")
	if err := os.MkdirAll(filepath.Join(path, "not", "empty"), 0o700); err != nil {
		t.Fatal(err)
	}
	if opensIntact(t, "directory", path, s) {
		t.Error("a directory was accepted as a journal")
	}
	path = filepath.Join(t.TempDir(), "journal.db")
	if err := errors.Join(os.WriteFile(path, s.file, 0o600), os.Chmod(path, 0o644)); err != nil {
		t.Fatal(err)
	}
	if !opensIntact(t, "world-readable", path, s) {
		t.Error("a world-readable journal was treated as corrupt")
	}
}

// opensIntact opens the journal and reports whether it still has all its
// entries. If not, it checks that the journal is empty and reports corruption.
func opensIntact(t *testing.T, name, path string, s snapshot) bool {
	t.Helper()
	j, err := journal.Open(path, func() time.Time { return testTime })
	if err != nil {
		t.Errorf("%s: %v", name, err)
		return false
	}
	all, err := j.List(journal.Received, journal.Finished)
	corruption, session := j.Corruption(), j.Session()
	if err := errors.Join(err, j.Close()); err != nil {
		t.Errorf("%s: %v", name, err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%s: Stat() = %v, %v; want mode 0600", name, info, err)
	}
	quarantined, err := filepath.Glob(path + ".corrupt-*")
	if err != nil {
		t.Fatal(err)
	}
	if corruption == nil {
		if session.Epoch != s.epoch || len(all) != s.commands || len(quarantined) != 0 {
			t.Errorf("%s: unreported data loss: %d commands, epoch %s, quarantined %v",
				name, len(all), session.Epoch, quarantined)
		}
		return true
	}
	if session.Epoch == s.epoch || session.Starts != 1 || len(all) != 0 ||
		len(quarantined) != 1 || !strings.Contains(corruption.Error(), quarantined[0]) {
		t.Errorf("%s: want a new journal after %v; got %d commands, epoch %s, quarantined %v",
			name, corruption, len(all), session.Epoch, quarantined)
	}
	j, err = journal.Open(path, time.Now)
	if err != nil || j.Corruption() != nil || j.Session().Starts != 2 || j.Session().Epoch != session.Epoch {
		t.Errorf("%s: replacement journal did not reopen cleanly: %v", name, err)
	}
	if err == nil {
		err = j.Close()
	}
	if err != nil {
		t.Errorf("%s: %v", name, err)
	}
	return false
}

// An empty file results from data loss or a power failure during the first
// start. Either way it starts a new epoch, with nothing to quarantine.
func TestEmptyJournalIsANewEpoch(t *testing.T) {
	f := newFixture(t)
	f.receive("cmd_1", 7)
	epoch := f.Session().Epoch
	f.must(f.Close())
	f.must(os.Truncate(f.path, 0))
	f.Journal = nil
	f.reopen()
	seq, err := f.HighestSeq()
	session := f.Session()
	if session.Epoch == epoch || session.Starts != 1 ||
		seq != 0 || err != nil || f.entry("cmd_1") != nil || f.Corruption() != nil {
		t.Errorf("want an empty journal replacing epoch %s; got %s, seq %d, %v, %v",
			epoch, session, seq, err, f.Corruption())
	}
}

// When several agents open the same corrupt journal, it is quarantined once,
// one agent gets the replacement, and one reports the corruption.
func TestConcurrentOpenQuarantinesOnce(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	path := filepath.Join(t.TempDir(), "journal.db")
	if err := os.WriteFile(path, make([]byte, 32<<10), 0o600); err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	var opened, reported atomic.Int32
	for range 4 {
		wg.Go(func() {
			j, err := journal.Open(path, time.Now)
			if err == nil {
				opened.Add(1)
				t.Cleanup(func() { j.Close() })
				err = j.Corruption()
			} else if !strings.Contains(err.Error(), "another agent is using") {
				t.Errorf("Open() = %v, want success or a lock error", err)
			}
			if err != nil && strings.Contains(err.Error(), ".corrupt-") {
				reported.Add(1)
			}
		})
	}
	wg.Wait()
	quarantined, err := filepath.Glob(path + ".corrupt-*")
	if opened.Load() != 1 || reported.Load() != 1 || len(quarantined) != 1 || err != nil {
		t.Errorf("opened = %d, reported = %d, quarantined = %v, %v; want one of each",
			opened.Load(), reported.Load(), quarantined, err)
	}
}

func TestReadOnlyDiskIsNotCorruption(t *testing.T) {
	dir := durabletest.SmallDisk(t, 4<<20)
	path := filepath.Join(dir, "journal.db")
	j, err := journal.Open(path, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
	durabletest.ReadOnly(t, dir)
	if _, err := journal.Open(path, time.Now); err == nil || !strings.Contains(err.Error(), "read-only") {
		t.Errorf("Open() = %v, want a read-only file system error", err)
	}
	if names, err := filepath.Glob(filepath.Join(dir, "*")); err != nil || len(names) != 1 {
		t.Errorf("files = %v, %v; want only the journal", names, err)
	}
}

// On a full disk writes fail without losing entries, and succeed again once
// space is available.
func TestFullDisk(t *testing.T) {
	dir := durabletest.SmallDisk(t, 1<<20)
	f := &fixture{t: t, path: filepath.Join(dir, "journal.db"), now: testTime}
	f.reopen()
	defer func() { f.must(f.Close()) }()
	f.receive("cmd_1", 1)
	filler := filepath.Join(dir, "filler")
	file, err := os.Create(filler)
	f.must(err)
	defer file.Close()
	for err == nil {
		_, err = file.Write(make([]byte, 4096))
	}
	received := 0
	for i := range 100 {
		id := fmt.Sprintf("cmd_big_%d", i)
		_, err = f.Receive(id, int64(i+2), command(id, testTime)+strings.Repeat(" ", 10<<10))
		if err != nil {
			break
		}
		received++
	}
	if err == nil || !strings.Contains(err.Error(), "no space") {
		t.Fatalf("after %d large commands: error = %v, want ENOSPC", received, err)
	}
	if e := f.entry("cmd_1"); e == nil || len(strings.Fields(f.ids(journal.Received))) != received+1 {
		t.Errorf("want %d entries, got %s", received+1, f.ids(journal.Received))
	}
	f.must(os.Remove(filler))
	f.must(file.Close())
	f.receive("cmd_last", 200)
	f.reopen()
	if f.Corruption() != nil || f.entry("cmd_last") == nil || f.entry("cmd_1") == nil {
		t.Errorf("after freeing space: corruption = %v, entries = %s; want an intact journal",
			f.Corruption(), f.ids(journal.Received))
	}
}
