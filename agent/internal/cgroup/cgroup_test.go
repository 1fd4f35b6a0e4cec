package cgroup_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"github.com/beckon-fleet/beckon/agent/internal/cgroup"
)

// The tests of package build cover the cgroup version of the host. This one uses
// plain files with the layout of cgroup v2.
func TestMemoryLimitAndOOMCountOnCgroupV2(t *testing.T) {
	root := t.TempDir()
	err := os.CopyFS(root, fstest.MapFS{
		"cgroup.controllers": {}, "cgroup.subtree_control": {}, "g/memory.max": {}, "g/memory.swap.max": {},
		"g/memory.events": {Data: []byte("max 90\noom 7\noom_kill 3\noom_group_kill 0\n")},
	})
	if err != nil {
		t.Fatal(err)
	}
	g, err := cgroup.Create(root, "g")
	if err != nil {
		t.Fatal(err)
	}
	defer g.Close()
	if err := g.SetLimit(1 << 20); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{
		"cgroup.subtree_control": "+memory", "g/memory.max": "1048576", "g/memory.swap.max": "0",
	} {
		if got, _ := os.ReadFile(filepath.Join(root, name)); string(got) != want {
			t.Errorf("%s = %q, want %q", name, got, want)
		}
	}
	if g.OOMCount() != 3 || g.Used() {
		t.Errorf("OOMCount() = %d, Used() = %t; want 3, false", g.OOMCount(), g.Used())
	}
	if err := os.Mkdir(filepath.Join(root, "g", "buildkit"), 0o755); err != nil || !g.Used() {
		t.Errorf("Used() = false with a child cgroup (error: %v)", err)
	}
}

func TestCreateFailsWithoutCgroups(t *testing.T) {
	if _, err := cgroup.Create(t.TempDir(), "g"); err == nil {
		t.Error("Create succeeded in an ordinary directory")
	}
}
