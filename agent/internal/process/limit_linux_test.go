package process

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// fakeCgroupRoot creates a directory that resembles a cgroup v2 mount.
func fakeCgroupRoot(t *testing.T, controllers string) string {
	t.Helper()
	root := t.TempDir()
	for _, dir := range []string{root, filepath.Join(root, parentCgroup)} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		for name, text := range map[string]string{"cgroup.controllers": controllers, "cgroup.subtree_control": ""} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	return root
}

func TestLimiterWritesCgroupFilesAndDetectsOOMKills(t *testing.T) {
	root := fakeCgroupRoot(t, "cpuset cpu io memory pids\n")
	l, warnings := newLimiterAt(root, "dep_1", Limits{CPUCores: 0.5, MemBytes: 32 << 20})
	if len(warnings) != 0 {
		t.Errorf("warnings = %q, want none", warnings)
	}
	for file, want := range map[string]string{
		"beckon/dep_1/memory.max": "33554432", "beckon/dep_1/cpu.max": "50000 100000",
		"beckon/dep_1/pids.max": "4096",
		// Unlike cgroupfs, a regular file shows only the last write.
		"cgroup.subtree_control": "+pids", "beckon/cgroup.subtree_control": "+pids",
	} {
		got, err := os.ReadFile(filepath.Join(root, file))
		if err != nil || !strings.HasPrefix(string(got), want) {
			t.Errorf("%s = %q, %v; want %q", file, got, err, want)
		}
	}
	events := filepath.Join(l.path, "memory.events")
	for _, c := range []struct {
		text string
		want bool
	}{{"low 0\noom 1\noom_kill 0\n", false}, {"oom_kill 1\n", true}, {"oom_kill 1\n", false}, {"oom_kill 3\n", true}} {
		if err := os.WriteFile(events, []byte(c.text), 0o644); err != nil {
			t.Fatal(err)
		}
		if got := l.oomKilled(); got != c.want {
			t.Errorf("oomKilled() with events %q = %t, want %t", c.text, got, c.want)
		}
	}
}

func TestUnenforceableLimitsWarn(t *testing.T) {
	limits := Limits{CPUCores: 1, MemBytes: 32 << 20}
	for name, c := range map[string]struct {
		root     string
		warnings []string
	}{
		"no cgroup v2": {"", []string{
			"memory limit is not enforced: cgroup v2 is unavailable",
			"cpu limit is not enforced: cgroup v2 is unavailable",
		}},
		"no controllers": {fakeCgroupRoot(t, "hugetlb"), []string{
			"memory limit is not enforced: cgroup v2 controller memory is unavailable",
			"cpu limit is not enforced: cgroup v2 controller cpu is unavailable",
		}},
		"memory controller only": {fakeCgroupRoot(t, "memory"), []string{
			"cpu limit is not enforced: cgroup v2 controller cpu is unavailable",
		}},
	} {
		if _, warnings := newLimiterAt(c.root, "dep_1", limits); !slices.Equal(warnings, c.warnings) {
			t.Errorf("%s: warnings = %q, want %q", name, warnings, c.warnings)
		}
	}
	if l, warnings := newLimiterAt("", "dep_1", Limits{}); len(warnings) != 0 || l.oomKilled() || l.close() != nil {
		t.Errorf("limiter without limits is not a no-op; warnings = %q", warnings)
	}
}

func TestCgroup2Mount(t *testing.T) {
	path := filepath.Join(t.TempDir(), "mountinfo")
	text := "25 30 0:23 / /proc rw - proc proc rw\n35 25 0:30 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n" +
		"42 32 0:28 / /sys/fs/cgroup/unified rw,relatime shared:9 - cgroup2 cgroup2 rw\n"
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := cgroup2Mount(path); got != "/sys/fs/cgroup/unified" {
		t.Errorf("cgroup2Mount() = %q, want /sys/fs/cgroup/unified", got)
	}
	if got := cgroup2Mount(path + "x"); got != "" {
		t.Errorf("cgroup2Mount(missing file) = %q, want empty", got)
	}
}
