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
type specimen struct {
	epoch    string
	file     []byte
	commands int
}

func written(t *testing.T, commands int) specimen {
	t.Helper()
	b := open(t)
	for i := range commands {
		id := fmt.Sprintf("cmd_%03d", i)
		_, err := b.Receive(id, int64(i+1), strings.Replace(command(id, noon), "{}", `{"env":"`+strings.Repeat("x", i*500)+`"}`, 1))
		b.must(err)
		if i%2 == 0 {
			b.must(b.Finish(id, api.Result{Status: api.OutcomeSucceeded}))
		}
	}
	b.reopen()
	b.reopen()
	file, err := os.ReadFile(b.path)
	b.must(err)
	return specimen{b.Session().Epoch, file, commands}
}

// corruptions returns corrupted variants of the file, by name.
func (s specimen) damaged() map[string][]byte {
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
func TestDamagedJournalIsPutAside(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	for _, s := range []specimen{written(t, 0), written(t, 12)} {
		survived, cases := 0, s.damaged()
		for name, data := range cases {
			path := filepath.Join(t.TempDir(), "journal.db")
			if err := os.WriteFile(path, data, 0o600); err != nil {
				t.Fatal(err)
			}
			if wholeAgain(t, name, path, s) {
				survived++
			}
		}
		if survived < 2 || survived > len(cases)*2/3 { // corrupting an unused page is harmless
			t.Errorf("%d of %d journals survived, want between two and two thirds", survived, len(cases))
		}
	}
}

func TestWhatStandsInItsPlace(t *testing.T) {
	s := written(t, 3)
	path := filepath.Join(t.TempDir(), "journal.db")
	if err := os.MkdirAll(filepath.Join(path, "not", "empty"), 0o700); err != nil {
		t.Fatal(err)
	}
	if wholeAgain(t, "directory", path, s) {
		t.Error("a directory was accepted as a journal")
	}
	path = filepath.Join(t.TempDir(), "journal.db")
	if err := errors.Join(os.WriteFile(path, s.file, 0o600), os.Chmod(path, 0o644)); err != nil {
		t.Fatal(err)
	}
	if !wholeAgain(t, "world-readable", path, s) {
		t.Error("a world-readable journal was treated as corrupt")
	}
}

// opensIntact opens the journal and reports whether it still has all its
// entries. If not, it checks that the journal is empty and reports corruption.
func wholeAgain(t *testing.T, name, path string, s specimen) bool {
	t.Helper()
	j, err := journal.Open(path, func() time.Time { return noon })
	if err != nil {
		t.Errorf("%s: %v", name, err)
		return false
	}
	all, err := j.List(journal.Received, journal.Finished)
	damage, now := j.Corruption(), j.Session()
	if err := errors.Join(err, j.Close()); err != nil {
		t.Errorf("%s: %v", name, err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%s: Stat() = %v, %v; want mode 0600", name, info, err)
	}
	aside, err := filepath.Glob(path + ".corrupt-*")
	if err != nil {
		t.Fatal(err)
	}
	if damage == nil {
		if now.Epoch != s.epoch || len(all) != s.commands || len(aside) != 0 {
			t.Errorf("%s: unreported data loss: %d commands, epoch %s, quarantined %v", name, len(all), now.Epoch, aside)
		}
		return true
	}
	if now.Epoch == s.epoch || now.Starts != 1 || len(all) != 0 || len(aside) != 1 || !strings.Contains(damage.Error(), aside[0]) {
		t.Errorf("%s: want a new journal after %v; got %d commands, epoch %s, quarantined %v", name, damage, len(all), now.Epoch, aside)
	}
	if j, err = journal.Open(path, time.Now); err != nil || j.Corruption() != nil || j.Session().Starts != 2 || j.Session().Epoch != now.Epoch {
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
	b := open(t)
	b.receive("cmd_1", 7)
	epoch := b.Session().Epoch
	b.must(b.Close())
	b.must(os.Truncate(b.path, 0))
	b.Journal = nil
	b.reopen()
	seq, err := b.HighestSeq()
	if now := b.Session(); now.Epoch == epoch || now.Starts != 1 || seq != 0 || err != nil || b.entry("cmd_1") != nil || b.Corruption() != nil {
		t.Errorf("want an empty journal replacing epoch %s; got %s, seq %d, %v, %v", epoch, now, seq, err, b.Corruption())
	}
}

// When several agents open the same corrupt journal, it is quarantined once,
// one agent gets the replacement, and one reports the corruption.
func TestDamagedJournalIsPutAsideOnce(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	path := filepath.Join(t.TempDir(), "journal.db")
	if err := os.WriteFile(path, make([]byte, 32<<10), 0o600); err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	var opened, said atomic.Int32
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
				said.Add(1)
			}
		})
	}
	wg.Wait()
	aside, err := filepath.Glob(path + ".corrupt-*")
	if opened.Load() != 1 || said.Load() != 1 || len(aside) != 1 || err != nil {
		t.Errorf("opened = %d, reported = %d, quarantined = %v, %v; want one of each", opened.Load(), said.Load(), aside, err)
	}
}

func TestReadOnlyDiskIsNoDamage(t *testing.T) {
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
	b := &book{t: t, path: filepath.Join(dir, "journal.db"), now: noon}
	b.reopen()
	defer func() { b.must(b.Close()) }()
	b.receive("cmd_1", 1)
	filler := filepath.Join(dir, "filler")
	file, err := os.Create(filler)
	b.must(err)
	defer file.Close()
	for err == nil {
		_, err = file.Write(make([]byte, 4096))
	}
	received := 0
	for i := range 100 {
		id := fmt.Sprintf("cmd_big_%d", i)
		_, err = b.Receive(id, int64(i+2), command(id, noon)+strings.Repeat(" ", 10<<10))
		if err != nil {
			break
		}
		received++
	}
	if err == nil || !strings.Contains(err.Error(), "no space") {
		t.Fatalf("after %d large commands: error = %v, want ENOSPC", received, err)
	}
	if e := b.entry("cmd_1"); e == nil || len(strings.Fields(b.ids(journal.Received))) != received+1 {
		t.Errorf("want %d entries, got %s", received+1, b.ids(journal.Received))
	}
	b.must(os.Remove(filler))
	b.must(file.Close())
	b.receive("cmd_last", 200)
	b.reopen()
	if b.Corruption() != nil || b.entry("cmd_last") == nil || b.entry("cmd_1") == nil {
		t.Errorf("after freeing space: corruption = %v, entries = %s; want an intact journal", b.Corruption(), b.ids(journal.Received))
	}
}
