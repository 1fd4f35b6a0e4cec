package baseline

import (
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

func TestResolve(t *testing.T) {
	testenv.Tools(t, "git")
	t.Setenv("GIT_CONFIG_GLOBAL", "/dev/null")
	repo := t.TempDir()
	git := func(args ...string) string {
		t.Helper()
		out, err := run(repo, append([]string{"git", "-c", "user.name=t", "-c", "user.email=t@test"}, args...)...)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	commit := func(tag string) string {
		git("commit", "--allow-empty", "--message", tag)
		git("tag", tag)
		return git("rev-parse", "HEAD")
	}
	git("init")
	pinned := commit("unreleased")
	want := func(override, want string) {
		t.Helper()
		if got, err := resolve(repo, override, pinned); got != want {
			t.Errorf("resolve(%q) at %s = %q, %v, want %q", override, git("describe", "--tags"), got, err, want)
		}
	}
	first := commit("v0.9.0")
	want("", pinned)
	second := commit("v0.10.0")
	want("", first)
	commit("v0.11.0-rc.1")
	commit("later")
	want("", second)
	want("v0.9.0", first)

	if _, err := resolve(repo, "missing", pinned); err == nil {
		t.Error("resolve() accepted an unknown revision")
	}
	clone := t.TempDir()
	git("clone", "--depth=1", "file://"+repo, clone)
	if _, err := resolve(clone, "", pinned); err == nil || !strings.Contains(err.Error(), "--unshallow") {
		t.Errorf("resolve() in a shallow clone = %v, want an error that explains how to fetch", err)
	}
}
