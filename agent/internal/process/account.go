package process

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// Owner identifies a local user and group.
type Owner struct {
	UID int `json:"uid"`
	GID int `json:"gid"`
}

// idRange is a range of user and group IDs.
type idRange struct{ first, count int64 }

func (r idRange) contains(id int64) bool { return id >= r.first && id < r.first+r.count }

// Apps get their user and group IDs from ranges that https://systemd.io/UIDS-GIDS
// lists as unused. largeIDRange is also above the default ranges of SSSD and
// /etc/subuid, and is so large that agents sharing a host can pick IDs at random
// without coordinating. smallIDRange is for an agent that runs in a container whose
// user namespace has only 65,536 IDs.
var (
	largeIDRange = idRange{2_100_000_000, 47_000_000}
	smallIDRange = idRange{60_706, 478}
)

func isAppUID(id int) bool {
	return largeIDRange.contains(int64(id)) || smallIDRange.contains(int64(id))
}

// allocateUID returns a number that is unused both as a user and as a group ID.
func (d *Driver) allocateUID() (int, error) {
	pool := largeIDRange
	if uidMap, err := os.ReadFile("/proc/self/uid_map"); err == nil && !isMapped(string(uidMap), pool) {
		pool = smallIDRange
	}
	var taken []idRange
	for _, path := range []string{"/etc/subuid", "/etc/subgid"} {
		data, _ := os.ReadFile(path) // both files are optional
		taken = append(taken, parseSubIDs(string(data))...)
	}
	// Skip the IDs that own data directories or running processes, which include
	// the apps of other agents.
	for _, dir := range []string{filepath.Join(d.dir, volumesDir), "/proc"} {
		names, _ := subdirNames(dir) // not every system has /proc
		for _, name := range names {
			o := ownerOf(filepath.Join(dir, name))
			taken = append(taken, idRange{int64(o.UID), 1}, idRange{int64(o.GID), 1})
		}
	}
	return pickID(pool, taken)
}

// pickID returns a random ID from pool that is not taken and has no account.
func pickID(pool idRange, taken []idRange) (int, error) {
	offset := rand.Int64N(pool.count)
	for i := range pool.count {
		id := pool.first + (offset+i)%pool.count
		if slices.ContainsFunc(taken, func(r idRange) bool { return r.contains(id) }) {
			continue
		}
		_, userErr := user.LookupId(strconv.FormatInt(id, 10))
		_, groupErr := user.LookupGroupId(strconv.FormatInt(id, 10))
		if userErr != nil && groupErr != nil {
			return int(id), nil
		}
	}
	return 0, fmt.Errorf("no user ID from %d to %d is free: remove unused process volumes, "+
		"or exclude this range from /etc/subuid and /etc/subgid", pool.first, pool.first+pool.count-1)
}

// isMapped reports whether the text of a uid_map file covers all of pool.
func isMapped(uidMap string, pool idRange) bool {
	for line := range strings.Lines(uidMap) {
		var r idRange
		var outside int64
		_, err := fmt.Sscan(line, &r.first, &outside, &r.count)
		if err == nil && r.contains(pool.first) && r.contains(pool.first+pool.count-1) {
			return true
		}
	}
	return false
}

// parseSubIDs parses lines of the form NAME:FIRST:COUNT.
func parseSubIDs(text string) (ranges []idRange) {
	for line := range strings.Lines(text) {
		var r idRange
		_, numbers, _ := strings.Cut(line, ":")
		if _, err := fmt.Sscanf(numbers, "%d:%d", &r.first, &r.count); err == nil {
			ranges = append(ranges, r)
		}
	}
	return ranges
}

// ownerOf returns the owner of a file, or root if it is unknown.
func ownerOf(path string) Owner {
	if info, err := os.Lstat(path); err == nil {
		if stat, ok := info.Sys().(*syscall.Stat_t); ok {
			return Owner{int(stat.Uid), int(stat.Gid)}
		}
	}
	return Owner{}
}

// mkdirTraversable creates a directory that apps can traverse but not list.
func mkdirTraversable(path string) error {
	mode := fs.FileMode(0o700)
	if os.Geteuid() == 0 {
		mode = 0o711
	}
	if err := os.MkdirAll(path, mode); err != nil {
		return err
	}
	return os.Chmod(path, mode) // override the umask
}

// restrictToApp lets only one app traverse a directory. The agent still owns the
// directory, so the app cannot expose the files inside by changing their modes.
func restrictToApp(dir string, owner Owner) error {
	return errors.Join(os.Chown(dir, -1, owner.GID), os.Chmod(dir, 0o710))
}

// accountWarnings returns user-facing warnings about running an app as owner.
func (d *Driver) accountWarnings(owner *Owner) []string {
	if owner == nil {
		return []string{"running as the agent's user, with access to the agent's files and to other " +
			"apps: run the agent as root to give each app its own user"}
	}
	for dir := d.dir; ; dir = filepath.Dir(dir) {
		if info, err := os.Stat(dir); err == nil && info.Mode()&0o001 == 0 {
			return []string{fmt.Sprintf("the app's user cannot traverse %s, so it cannot use $%s or "+
				"absolute paths to its files (fix: chmod o+x %[1]s)", dir, dataEnv)}
		}
		if dir == filepath.Dir(dir) {
			return nil
		}
	}
}
