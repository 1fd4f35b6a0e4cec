package versions

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/beckon-fleet/beckon/internal/durable"
)

const (
	recordFile = "record.json"
	binaryFile = "beckon-agent"
	// resetFile is the empty file that [Dir.RequestReset] creates.
	resetFile = "reset"
	// reserveFile occupies space that is released to write the record on a full disk.
	reserveFile  = "reserve"
	reserveBytes = 1 << 20
)

var digestPattern = regexp.MustCompile(`^[0-9a-f]{64}$`)

// ValidDigest reports whether s is a SHA-256 in lowercase hex.
func ValidDigest(s string) bool { return digestPattern.MatchString(s) }

// Dir is the directory "versions" in the state directory. The agent writes to it
// while running, and the launcher writes to it while no agent is running.
type Dir struct{ path string }

// In returns the versions directory of a state directory. It need not exist.
func In(stateDir string) Dir { return Dir{filepath.Join(stateDir, "versions")} }

// Binary returns the path of the binary with the given digest.
func (d Dir) Binary(digest string) string { return filepath.Join(d.path, digest, binaryFile) }

// errCorrupt means that the record file is invalid, unlike an I/O error that may be
// transient.
var errCorrupt = errors.New("invalid record")

// Read returns the machine's upgrade state, or an empty [Record] if none is stored.
// Unlike [Dir.Load], it changes nothing.
func (d Dir) Read() (Record, error) {
	var r Record
	path := filepath.Join(d.path, recordFile)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err != nil && !errors.Is(err, syscall.EISDIR) {
		return r, err
	}
	if err == nil {
		err = json.Unmarshal(data, &r)
	}
	if err == nil && slices.ContainsFunc(r.digests(), func(s string) bool { return !ValidDigest(s) }) {
		err = errors.New("invalid digest")
	}
	if err != nil {
		return Record{}, fmt.Errorf("read %s: %w: %w", path, errCorrupt, err)
	}
	return r, nil
}

// Load is like Read, but quarantines a corrupt record and returns an empty one. It
// returns I/O errors, which may be transient, and leaves the file in place.
func (d Dir) Load(log *slog.Logger) (Record, error) {
	r, err := d.Read()
	if !errors.Is(err, errCorrupt) {
		return r, err
	}
	moved, moveErr := durable.Quarantine(filepath.Join(d.path, recordFile), time.Now())
	log.Error("the upgrade record is corrupt; selecting the installed binary",
		"moved_to", moved, "err", errors.Join(err, moveErr))
	return Record{}, nil
}

// RequestReset asks the launcher to return to the installed binary at the next start,
// because the downloaded versions came from a fleet that the machine has left. It
// does not touch the record, so it is safe while an agent runs.
func (d Dir) RequestReset() error {
	if _, err := os.Stat(filepath.Join(d.path, recordFile)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := os.WriteFile(filepath.Join(d.path, resetFile), nil, 0o600); err != nil {
		return fmt.Errorf("deselect the downloaded agent versions: %w", err)
	}
	return durable.SyncDir(d.path)
}

// ResetRequested reports whether a request by [Dir.RequestReset] is pending.
func (d Dir) ResetRequested() bool {
	_, err := os.Lstat(filepath.Join(d.path, resetFile))
	return err == nil
}

// ClearReset removes the request made by [Dir.RequestReset].
func (d Dir) ClearReset() error {
	return errors.Join(os.RemoveAll(filepath.Join(d.path, resetFile)), durable.SyncDir(d.path))
}

// Save atomically replaces the record. If that fails, it releases the space held by
// [Dir.Reserve] and tries again.
func (d Dir) Save(r Record) error {
	data, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	if err := d.create(); err != nil {
		return err
	}
	write := func() error { return durable.Write(filepath.Join(d.path, recordFile), append(data, '\n'), 0o600) }
	if err = write(); err != nil && os.Remove(filepath.Join(d.path, reserveFile)) == nil {
		err = write()
	}
	return err
}

func (d Dir) create() error {
	err := os.Mkdir(d.path, 0o700)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(d.path))
}

// Reserve sets aside disk space, so that a rollback can be recorded on a full disk.
func (d Dir) Reserve() error {
	data := make([]byte, reserveBytes)
	_, _ = rand.Read(data) // never fails; zeros would take no space on a compressing file system
	return durable.Write(filepath.Join(d.path, reserveFile), data, 0o600)
}

// Prune deletes partial writes and the binaries that r does not refer to. Processes
// that are running a deleted binary, such as supervisors, are not affected.
func (d Dir) Prune(r Record) error {
	entries, err := os.ReadDir(d.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	keep := r.digests()
	for _, e := range entries {
		if ValidDigest(e.Name()) && !slices.Contains(keep, e.Name()) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(d.path, e.Name())))
		}
	}
	return errors.Join(err, durable.RemoveTempFiles(d.path))
}

// ErrLocked is returned by [Dir.Lock] if another launcher is running.
var ErrLocked = errors.New("another agent is using")

// Lock creates the directory and locks it against other launchers until the result
// is closed. It waits briefly for a launcher that is exiting.
func (d Dir) Lock() (io.Closer, error) {
	if err := d.create(); err != nil {
		return nil, err
	}
	dir, err := os.Open(d.path)
	if err != nil {
		return nil, err
	}
	for range 20 {
		if err = syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err == nil {
			return dir, nil
		}
		if !errors.Is(err, syscall.EWOULDBLOCK) {
			return nil, errors.Join(fmt.Errorf("lock %s: %w", d.path, err), dir.Close())
		}
		time.Sleep(50 * time.Millisecond)
	}
	return nil, errors.Join(fmt.Errorf("%w %s; stop it first", ErrLocked, filepath.Dir(d.path)), dir.Close())
}

// Verify returns nil if the binary with the given digest is intact and safe for this
// process to execute.
func (d Dir) Verify(digest string) error {
	path := d.Binary(digest)
	if os.Geteuid() == 0 {
		if err := checkOnlyRootCanWrite(path); err != nil {
			return err
		}
	}
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	sum := sha256.New()
	if _, err := io.Copy(sum, file); err != nil {
		return err
	}
	if got := hex.EncodeToString(sum.Sum(nil)); got != digest {
		return fmt.Errorf("%s is corrupt (its sha256 is %s)", path, got)
	}
	return nil
}

// checkOnlyRootCanWrite returns an error if a user other than root could modify or
// replace the file at path, by way of any directory or symbolic link that leads to it.
func checkOnlyRootCanWrite(path string) error {
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	for ; ; path = filepath.Dir(path) {
		info, err := os.Lstat(path)
		if err != nil {
			return err
		}
		stat, mode := info.Sys().(*syscall.Stat_t), info.Mode()
		isLink := mode&fs.ModeSymlink != 0
		shared := mode&0o002 != 0 || mode&0o020 != 0 && stat.Gid != 0
		sticky := mode.IsDir() && mode&fs.ModeSticky != 0 // others cannot replace root's entries
		if stat.Uid != 0 || shared && !sticky && !isLink {
			return fmt.Errorf("%s is writable by users other than root, so root must not run binaries from it", path)
		}
		if isLink {
			if err := checkLinkTarget(path); err != nil {
				return err
			}
		}
		if path == "/" {
			return nil
		}
	}
}

func checkLinkTarget(link string) error {
	if _, err := os.Stat(link); err != nil { // rules out loops
		return err
	}
	target, err := os.Readlink(link)
	if err != nil {
		return err
	}
	if !strings.HasPrefix(target, "/") {
		parent, err := filepath.EvalSymlinks(filepath.Dir(link))
		if err != nil {
			return err
		}
		target = filepath.Join(parent, target)
	}
	return checkOnlyRootCanWrite(target)
}
