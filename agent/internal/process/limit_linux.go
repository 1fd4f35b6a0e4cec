package process

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/beckon-fleet/beckon/agent/internal/cgroup"
	"github.com/beckon-fleet/beckon/api"
)

// parentCgroup contains the cgroups of all instances. Like the cgroups of
// container runtimes, it is directly below the root.
const parentCgroup = "beckon"

// cpuPeriod is the CPU quota period in microseconds.
const cpuPeriod = 100_000

// limiter manages the cgroup of one instance.
type limiter struct {
	path       string // empty if the instance has no cgroup
	dir        *os.File
	oomKills   uint64 // OOM kill count at the last check
	memLimited bool   // the memory limit was set
}

// newLimiter creates a cgroup for an instance that has limits. It returns a
// warning for each limit that cannot be enforced.
func newLimiter(id string, limits Limits) (*limiter, []string) {
	return newLimiterAt(cgroup2Mount("/proc/self/mountinfo"), id, limits)
}

// cgroup2Mount returns the cgroup v2 mount point in a mountinfo file, or "".
func cgroup2Mount(mounts string) string {
	file, err := os.Open(mounts)
	if err != nil {
		return ""
	}
	defer file.Close()
	for lines := bufio.NewScanner(file); lines.Scan(); {
		mount, kind, _ := strings.Cut(lines.Text(), " - ")
		if fields := strings.Fields(mount); strings.HasPrefix(kind, "cgroup2 ") && len(fields) > 4 {
			return fields[4]
		}
	}
	return ""
}

func newLimiterAt(root, id string, limits Limits) (l *limiter, warnings []string) {
	l = &limiter{}
	if !limits.requested() && limits.Pids < 0 {
		return l, nil
	}
	path := filepath.Join(root, parentCgroup, id)
	setupErr := errors.New("cgroup v2 is unavailable")
	if root != "" {
		setupErr = os.MkdirAll(path, 0o755)
	}
	enforced := false
	set := func(name, controller, file, value string) {
		err := setupErr
		if err == nil {
			err = enableController(root, controller)
		}
		if err == nil {
			err = os.WriteFile(filepath.Join(path, file), []byte(value), 0o644)
		}
		if isDefault := name == "pids" && limits.Pids == 0; err != nil && !isDefault {
			warnings = append(warnings, fmt.Sprintf("%s limit is not enforced: %v", name, err))
		}
		enforced = enforced || err == nil
	}
	if limits.MemBytes != 0 {
		set("memory", "memory", "memory.max", strconv.FormatInt(limits.MemBytes, 10))
		l.memLimited = enforced
		for file, value := range map[string]string{"memory.swap.max": "0", "memory.oom.group": "1"} {
			_ = cgroup.Write(path, file, value) // not supported by all kernels
		}
	}
	if limits.CPUCores != 0 {
		set("cpu", "cpu", "cpu.max", fmt.Sprintf("%d %d", max(1000, int64(limits.CPUCores*cpuPeriod)), cpuPeriod))
	}
	if limits.Pids >= 0 {
		set("pids", "pids", "pids.max", strconv.FormatInt(cmp.Or(limits.Pids, api.DefaultPidsLimit), 10))
	}
	switch {
	case enforced:
		l.open(path)
	case setupErr == nil:
		_ = os.Remove(path) // the cgroup enforces nothing
	}
	return l, warnings
}

// enableController makes a controller available to instance cgroups.
func enableController(root, controller string) error {
	for _, dir := range []string{root, filepath.Join(root, parentCgroup)} {
		available, err := os.ReadFile(filepath.Join(dir, "cgroup.controllers"))
		if err != nil {
			return fmt.Errorf("read cgroup controllers: %w", err)
		}
		if !slices.Contains(strings.Fields(string(available)), controller) {
			return fmt.Errorf("cgroup v2 controller %s is unavailable", controller)
		}
		enabled, err := os.ReadFile(filepath.Join(dir, "cgroup.subtree_control"))
		if err == nil && slices.Contains(strings.Fields(string(enabled)), controller) {
			continue
		}
		if err := cgroup.Write(dir, "cgroup.subtree_control", "+"+controller); err != nil {
			return fmt.Errorf("enable cgroup controller %s: %w", controller, err)
		}
	}
	return nil
}

func (l *limiter) open(path string) {
	l.path = path
	if dir, err := os.Open(path); err == nil {
		l.dir = dir
	}
	l.oomKills = cgroup.OOMKills(l.path)
}

// apply configures a process to start in the cgroup. It returns false if there
// is no cgroup.
func (l *limiter) apply(a *syscall.SysProcAttr) bool {
	if l.dir == nil {
		return false
	}
	a.UseCgroupFD, a.CgroupFD = true, int(l.dir.Fd())
	return true
}

// release undoes apply.
func (l *limiter) release(a *syscall.SysProcAttr) { a.UseCgroupFD = false }

// oomKilled reports whether an OOM kill has occurred since the last call.
func (l *limiter) oomKilled() bool {
	if l.path == "" {
		return false
	}
	before := l.oomKills
	l.oomKills = cgroup.OOMKills(l.path)
	return l.oomKills > before
}

// close removes the cgroup.
func (l *limiter) close() error {
	if l.path == "" {
		return nil
	}
	var err error
	if l.dir != nil {
		err = l.dir.Close()
	}
	if removeErr := os.Remove(l.path); removeErr != nil && !errors.Is(removeErr, fs.ErrNotExist) {
		err = errors.Join(err, fmt.Errorf("remove cgroup: %w", removeErr))
	}
	return err
}
