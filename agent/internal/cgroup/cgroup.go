// Package cgroup reads and writes the files of control groups, and creates the
// groups that limit the memory of builds.
package cgroup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Root is the standard mount point of the cgroup file systems.
const Root = "/sys/fs/cgroup"

// Group is a v1 or v2 cgroup with the memory controller. It is not safe for
// concurrent use.
//
// It is created directly below the root cgroup. That works with both of Docker's
// cgroup drivers, because BuildKit always manages its cgroups through the file system.
type Group struct {
	dir string
	oom *oomCounter // cgroup v1 only
}

// Create creates the group with the given name below root, or opens it if it
// exists. It requires root privileges. The caller must close the group.
func Create(root, name string) (*Group, error) {
	if _, err := os.Stat(filepath.Join(root, "cgroup.controllers")); err == nil {
		if err := Write(root, "cgroup.subtree_control", "+memory"); err != nil {
			return nil, fmt.Errorf("enable the memory controller: %w", err)
		}
		g := &Group{dir: filepath.Join(root, name)}
		return g, mkdir(g.dir)
	}
	g := &Group{dir: filepath.Join(root, "memory", name)}
	err := mkdir(g.dir)
	if err == nil {
		_ = Write(g.dir, "memory.use_hierarchy", "1") // always on since Linux 5.11
		g.oom, err = newOOMCounter(g.dir)
	}
	return g, err
}

// SetLimit limits the memory of all processes in and below the group, and
// prevents them from exceeding the limit with swap if the kernel accounts for it.
func (g *Group) SetLimit(bytes int64) error {
	limit := strconv.FormatInt(bytes, 10)
	if g.oom == nil {
		_ = Write(g.dir, "memory.swap.max", "0")
		return Write(g.dir, "memory.max", limit)
	}
	// The limit including swap may never be lower than the memory limit.
	_ = Write(g.dir, "memory.memsw.limit_in_bytes", "-1")
	err := Write(g.dir, "memory.limit_in_bytes", limit)
	_ = Write(g.dir, "memory.memsw.limit_in_bytes", limit)
	return err
}

// OOMCount returns a number that increases when the kernel kills a process in
// or below the group for lack of memory.
func (g *Group) OOMCount() uint64 {
	if g.oom != nil {
		return g.oom.count()
	}
	return OOMKills(g.dir)
}

// OOMKills returns the number of processes that the kernel has killed for lack of
// memory in or below the v2 cgroup at dir. It returns 0 if that is unknown.
func OOMKills(dir string) (count uint64) {
	events, _ := os.ReadFile(filepath.Join(dir, "memory.events"))
	if _, rest, ok := strings.Cut(string(events), "oom_kill "); ok {
		_, _ = fmt.Sscan(rest, &count)
	}
	return count
}

// Used reports whether a container runtime has created a cgroup below the group.
func (g *Group) Used() bool {
	entries, _ := os.ReadDir(g.dir)
	return slices.ContainsFunc(entries, fs.DirEntry.IsDir)
}

// Close releases the group's file descriptors. It does not remove the group.
func (g *Group) Close() error {
	if g.oom == nil {
		return nil
	}
	return g.oom.close()
}

// Remove removes the groups whose names match a [filepath.Match] pattern, along
// with their descendants, from every hierarchy. It fails if a group still has processes.
func Remove(root, pattern string) (err error) {
	v2, _ := filepath.Glob(filepath.Join(root, pattern))
	v1, _ := filepath.Glob(filepath.Join(root, "*", pattern))
	for _, dir := range slices.Concat(v2, v1) {
		err = errors.Join(err, removeTree(dir))
	}
	return err
}

// removeTree removes directories only. The kernel removes their files.
func removeTree(dir string) (err error) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if e.IsDir() {
			err = errors.Join(err, removeTree(filepath.Join(dir, e.Name())))
		}
	}
	if removeErr := os.Remove(dir); err == nil && !errors.Is(removeErr, fs.ErrNotExist) {
		return removeErr
	}
	return err
}

func mkdir(dir string) error {
	if err := os.Mkdir(dir, 0o755); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// Write writes to a control file of the cgroup at dir without creating it.
func Write(dir, name, value string) error {
	file, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY|os.O_TRUNC, 0)
	if err != nil {
		return err
	}
	_, err = file.WriteString(value)
	return errors.Join(err, file.Close())
}
