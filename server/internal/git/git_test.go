package git_test

import (
	"cmp"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/gitserver"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/git"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// In these tests, all text that must not leak into an error message contains the word
// "canary". wantFetchError fails the test if an error contains that word.
const password = "canary-password"

type files = map[string]string

type fixture struct {
	*servertest.Fleet
	t    *testing.T
	host *gitserver.Server
}

func newFixture(t *testing.T) *fixture {
	t.Parallel()
	return &fixture{servertest.New(t, servertest.SQLite(t)), t, gitserver.Start(t)}
}

func (f *fixture) check(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) putCredential(req api.PutGitCredentialRequest) api.GitCredential {
	f.t.Helper()
	c, err := f.Git.PutCredential(f.t.Context(), req)
	f.check(err)
	return c
}

// fetch returns a checkout for the app "shop". It is deleted when the test ends.
func (f *fixture) fetch(url, ref string) *git.Checkout {
	f.t.Helper()
	c, err := f.Git.Fetch(f.t.Context(), "shop", url, ref, func(string) {})
	f.check(err)
	f.t.Cleanup(func() { f.check(c.Close()) })
	return c
}

// wantFetchError checks that a fetch fails with an error that contains want, without
// revealing the password or leaving files.
func (f *fixture) wantFetchError(url, ref, want string) {
	f.t.Helper()
	before, _ := os.ReadDir(f.Config.CheckoutDir)
	_, err := f.Git.Fetch(f.t.Context(), "shop", url, ref, func(string) {})
	text := fmt.Sprint(err)
	if !errors.Is(err, api.Invalid) || !strings.Contains(text, want) || strings.Contains(text, "canary") ||
		strings.Contains(text, base64.StdEncoding.EncodeToString([]byte("git:"+password))) {
		f.t.Errorf("Fetch(%s#%s) = %v, want invalid with %q", url, ref, err, want)
	}
	if after, _ := os.ReadDir(f.Config.CheckoutDir); len(after) != len(before) {
		f.t.Errorf("Fetch(%s#%s) left files behind", url, ref)
	}
}

// wantFiles compares a checkout with files in the notation of [gitserver.Repo.Commit].
func (f *fixture) wantFiles(c *git.Checkout, want files) {
	f.t.Helper()
	got := files{}
	f.check(fs.WalkDir(os.DirFS(c.Dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		if target, err := os.Readlink(filepath.Join(c.Dir, name)); err == nil {
			got[name] = "-> " + target
			return nil
		}
		content, err := os.ReadFile(filepath.Join(c.Dir, name))
		got[name] = string(content)
		if info, _ := entry.Info(); (info.Mode() == 0o755) != strings.HasPrefix(got[name], "#!") {
			f.t.Errorf("%s has mode %s", name, info.Mode())
		}
		return err
	}))
	if !maps.Equal(got, want) {
		f.t.Errorf("files = %.200q, want %.200q", got, want)
	}
}

func (f *fixture) serve(handler http.HandlerFunc) string {
	server := httptest.NewServer(handler)
	f.t.Cleanup(server.Close)
	return server.URL
}

// addSubmodule commits a submodule without cloning it.
func addSubmodule(r *gitserver.Repo, dir, url, commit string) {
	r.Git("config", "--file", ".gitmodules", "submodule."+dir+".path", dir)
	r.Git("config", "--file", ".gitmodules", "submodule."+dir+".url", url)
	r.Git("add", ".gitmodules")
	r.Git("update-index", "--add", "--cacheinfo", "160000,"+commit+","+dir)
	r.Git("commit", "--message", "Add a submodule")
}

func TestFetchDefaultBranch(t *testing.T) {
	f := newFixture(t)
	r := f.host.Repo("team/shop")
	long := strings.Repeat("a line that makes git store a delta\n", 100)
	want := files{"a/b/run": "#!/bin/sh", "link": "-> /etc", "one": long + "1", "two": long + "2", "empty": ""}
	hash := r.Commit("Add \x1bfiles\n\nDetails", want)
	c := f.fetch(r.URL, "")
	f.wantFiles(c, want)
	if want := (api.GitCommit{URL: r.URL, Ref: "refs/heads/main", Hash: hash, Subject: "Add files"}); c.Commit != want {
		t.Errorf("Commit = %+v, want %+v", c.Commit, want)
	}
	for dir, want := range map[string]string{
		"link": "not a path inside", "..": "not a path inside", "one": "no directory",
	} {
		if _, err := c.Subdir(dir); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("Subdir(%q) = %v, want %q", dir, err, want)
		}
	}
	f.check(f.Git.Start())
	if _, err := os.Stat(c.Dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("after Start, Stat(checkout) = %v, want it removed", err)
	}
}

func TestFetchRefs(t *testing.T) {
	testenv.SkipUnlessFull(t)
	f := newFixture(t)
	r := f.host.Repo("shop")
	f.wantFetchError(r.URL, "", "the repository is empty")
	old := r.Commit("old", files{"v": "old"})
	r.Commit("tagged", files{"v": "tagged"})
	r.Git("tag", "--annotate", "--message", "Release", "v1")
	r.Git("tag", "release/x")
	r.Commit("branch", files{"v": "branch"})
	r.Git("branch", "release/x")
	tip := r.Commit("tip", files{"v": "tip"})
	// At first, the host serves only commits that refs point to.
	for _, anyCommit := range []string{"false", "true"} {
		r.Git("config", "uploadpack.allowAnySHA1InWant", anyCommit)
		for ref, want := range map[string]string{
			"v1": "tagged", "release/x": "branch", "refs/tags/release/x": "tagged", old: "old", tip: "tip",
		} {
			c := f.fetch(r.URL, ref)
			f.wantFiles(c, files{"v": want})
			if subject := r.Git("show", "--no-patch", "--format=%s", c.Commit.Hash); subject != want {
				t.Errorf("Commit of %s = %+v, want %s", ref, c.Commit, want)
			}
		}
		f.wantFetchError(r.URL, strings.Repeat("1", 40), "has no commit")
	}
	f.wantFetchError(r.URL, old[:12], "has no branch or tag")
	r.Git("symbolic-ref", "HEAD", "refs/heads/gone")
	f.wantFetchError(r.URL, "", "has no default branch")
}

func TestCredentialSelection(t *testing.T) {
	f := newFixture(t)
	r := f.host.Repo("team/shop")
	r.Commit("first", files{"a": "1"})
	r.RequirePassword("git", password)
	f.putCredential(api.PutGitCredentialRequest{URL: f.host.URL + "/tea", Password: password})
	f.wantFetchError(r.URL, "", "authentication is required, or the repository does not exist; store a credential")
	f.putCredential(api.PutGitCredentialRequest{URL: r.URL, Password: password, Apps: []string{"blog"}})
	f.wantFetchError(r.URL, "", "allow this app")
	f.putCredential(api.PutGitCredentialRequest{URL: f.host.URL, Password: "canary-wrong"})
	f.wantFetchError(r.URL, "", "authentication failed")
	f.putCredential(api.PutGitCredentialRequest{URL: f.host.URL + "/Team/", Password: password, Apps: []string{"shop"}})
	f.wantFiles(f.fetch(r.URL, ""), files{"a": "1"})

	// The credential of one host does not follow a redirect to another.
	redirector := f.serve(func(w http.ResponseWriter, req *http.Request) {
		http.Redirect(w, req, f.host.URL+req.URL.RequestURI(), http.StatusFound)
	})
	f.putCredential(api.PutGitCredentialRequest{URL: redirector, Password: password})
	f.wantFetchError(redirector+"/team/shop.git", "", "authentication failed")
}

func TestCredentialStorage(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, fleet *servertest.Fleet) {
		f := &fixture{Fleet: fleet, t: t}
		secrets := f.Count(t, "FROM vault")
		f.putCredential(api.PutGitCredentialRequest{URL: "https://host/team.git", Password: "old"})
		f.putCredential(api.PutGitCredentialRequest{
			URL: "https://HOST/team", Username: "ci", Password: password, Apps: []string{"a"},
		})
		page, err := f.Git.ListCredentials(t.Context(), api.ListGitCredentialsRequest{})
		f.check(err)
		c := page.Items
		if len(c) != 1 || c[0].URL != "https://host/team" || c[0].Username != "ci" || len(c[0].Apps) != 1 {
			t.Errorf("ListCredentials() = %+v, want the second credential", c)
		}
		req := api.PutGitCredentialRequest{URL: "https://host/team", Password: password}
		if apps := f.putCredential(req).Apps; len(apps) != 1 {
			t.Errorf("Apps after PutCredential without a list = %q, want the previous list", apps)
		}
		req.Apps = []string{}
		if apps := f.putCredential(req).Apps; len(apps) != 0 {
			t.Errorf("Apps after PutCredential with an empty list = %q, want no limit", apps)
		}
		f.wantFetchError("http://169.254.169.254/a", "", "metadata addresses are not allowed")
		for _, want := range []error{nil, api.NotFound} {
			_, err := f.Git.DeleteCredential(t.Context(), api.DeleteGitCredentialRequest{URL: "https://host/team/"})
			if !errors.Is(err, want) {
				t.Errorf("DeleteCredential() = %v, want %v", err, want)
			}
		}
		if got := f.Count(t, "FROM vault"); got != secrets {
			t.Errorf("the vault has %d values, want %d", got, secrets)
		}
	})
}

func TestHostErrors(t *testing.T) {
	f := newFixture(t)
	url := f.serve(func(w http.ResponseWriter, r *http.Request) {
		name, _, _ := strings.Cut(r.URL.Path[1:], "/")
		redirects := files{"metadata": "http://169.254.169.254/info/refs", "file": "file:///a/info/refs"}
		if target := redirects[name]; target != "" {
			http.Redirect(w, r, target, http.StatusFound)
			return
		}
		w.WriteHeader(cmp.Or(map[string]int{"missing": 404, "broken": 500}[name], 200))
		fmt.Fprint(w, "0040canary ", r.Header.Get("Authorization"), strings.Repeat(" ", 64))
	})
	f.putCredential(api.PutGitCredentialRequest{URL: url, Password: password})
	f.wantFetchError(url+"/missing", "", "repository not found")
	f.wantFetchError(url+"/broken", "", "HTTP status 500")
	f.wantFetchError(url+"/page", "", "no valid response from a git server")
	f.wantFetchError(url+"/metadata", "", "metadata addresses are not allowed")
	f.wantFetchError(url+"/file", "", "redirected to a location that is not allowed")
	f.wantFetchError(strings.Replace(url, "http", "https", 1), "", "does not use TLS")
	f.wantFetchError("http://127.0.0.1:1/a", "", "127.0.0.1:1 is unreachable")
	untrusted := httptest.NewTLSServer(f.host)
	defer untrusted.Close()
	f.wantFetchError(untrusted.URL+"/a.git", "", "certificate is not trusted")
}

func TestSubmodulesAndLFS(t *testing.T) {
	testenv.SkipUnlessFull(t)
	f := newFixture(t)
	const pointer = "version https://git-lfs.github.com/spec/v1\noid sha256:0\nsize 1\n"
	lib, shop := f.host.Repo("other/lib"), f.host.Repo("team/shop")
	pinned := lib.Commit("pinned", files{"v": "pinned", "logo.png": pointer})
	lib.Commit("later", files{"v": "later"})
	addSubmodule(shop, "vendor/lib", "../../other/lib.git", pinned)
	shop.RequirePassword("git", password)
	lib.RequirePassword("git", password)
	f.putCredential(api.PutGitCredentialRequest{URL: shop.URL, Password: password})
	f.wantFetchError(shop.URL, "", `submodule "vendor/lib": cannot fetch `+lib.URL+": authentication is required")
	f.putCredential(api.PutGitCredentialRequest{URL: lib.URL, Password: password})
	c := f.fetch(shop.URL, "")
	f.wantFiles(c, files{
		".gitmodules":  shop.Git("show", "HEAD:.gitmodules") + "\n",
		"vendor/lib/v": "pinned", "vendor/lib/logo.png": pointer,
	})
	if len(c.Warnings) != 1 || !strings.Contains(c.Warnings[0], `"vendor/lib/logo.png"`) {
		t.Errorf("Warnings = %q, want one about LFS", c.Warnings)
	}
	for _, url := range []string{lib.Dir, "file://" + lib.Dir, "git://canary:canary@host/a", "ext::sh -c id"} {
		addSubmodule(shop, "vendor/lib", url, pinned)
		f.wantFetchError(shop.URL, "", "invalid repository URL")
	}
}

func TestMaliciousTrees(t *testing.T) {
	testenv.SkipUnlessFull(t)
	f := newFixture(t)
	r, outside := f.host.Repo("shop"), t.TempDir()
	r.Commit("objects", files{"dir/file": "x", "link": "-> " + outside})
	entry := func(mode, name, object string) string {
		hash, err := hex.DecodeString(r.Git("rev-parse", "main:"+object))
		f.check(err)
		return mode + " " + name + "\x00" + string(hash)
	}
	link := entry("120000", "a", "link")
	for _, tree := range []string{
		entry("40000", "..", "dir"), entry("40000", ".Git", "dir"),
		link + entry("40000", "a", "dir"), link + entry("100644", "a/file", "dir/file"),
	} {
		f.check(os.WriteFile(filepath.Join(r.Dir, "tree"), []byte(tree), 0o600))
		hash := r.Git("hash-object", "-w", "--literally", "-t", "tree", "tree")
		r.Git("update-ref", "refs/heads/bad", r.Git("commit-tree", "-m", "bad", hash))
		f.wantFetchError(r.URL, "bad", "invalid or duplicate path")
	}
	if entries, _ := os.ReadDir(outside); len(entries) > 0 {
		t.Errorf("the checkout wrote %v outside its directory", entries)
	}
}

func TestLimits(t *testing.T) {
	testenv.SkipUnlessFull(t)
	f := newFixture(t)
	r := f.host.Repo("shop")
	content := strings.Repeat("x", 1000)
	r.Commit("copies", files{"a": content, "b": content, "c": content, "d": content, "e": content})
	stalled := f.serve(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	for want, edit := range map[string]func(*git.Limits){
		"the download exceeds": func(l *git.Limits) { l.DownloadBytes = 50 },
		"a file exceeds":       func(l *git.Limits) { l.ObjectBytes = 999 },
		"its content exceeds":  func(l *git.Limits) { l.TotalBytes = 1000 },
		"its files exceed":     func(l *git.Limits) { l.TotalBytes = 4000 },
		"more than 2 objects":  func(l *git.Limits) { l.Objects = 2 },
		"more than 4 files":    func(l *git.Limits) { l.Objects = 4 },
		"took longer than":     func(l *git.Limits) { l.Timeout = time.Millisecond },
	} {
		limits := git.Limits{Timeout: time.Hour, DownloadBytes: 1e6, TotalBytes: 1e6, ObjectBytes: 1e6, Objects: 100}
		edit(&limits)
		f.Git = git.New(git.Config{Store: f.Store, Vault: f.Vault, Dir: f.Config.CheckoutDir, Limits: limits})
		url := r.URL
		if limits.Timeout < time.Hour {
			url = stalled
		}
		f.wantFetchError(url, "", want)
	}
}

func TestSSH(t *testing.T) {
	testenv.SkipUnlessFull(t)
	f := newFixture(t)
	r := f.host.Repo("team/shop")
	old := r.Commit("old", files{"v": "old"})
	r.Commit("new", files{"v": "new"})
	host := f.host.StartSSH()
	url := host.URL + "/team/shop.git"
	f.wantFetchError(url, "", "SSH requires a key")
	first := f.putCredential(api.PutGitCredentialRequest{URL: host.URL})
	f.wantFetchError(url, "", "authentication failed as user git; add the public key")
	host.Authorize(first.PublicKey)
	f.wantFiles(f.fetch(url, ""), files{"v": "new"})
	f.wantFiles(f.fetch(url, old), files{"v": "old"})
	f.wantFetchError(host.URL+"/missing.git", "", "repository not found")
	f.wantFetchError(host.URL+"/"+f.host.Repo("empty").Name+".git", "", "the repository is empty")

	// Only the known_hosts lines for this host are used, and storing the credential
	// again retains its SSH key.
	name := "[127.0.0.1]:" + host.URL[strings.LastIndex(host.URL, ":")+1:]
	other := "other.example " + host.HostKey + "\n"
	f.putCredential(api.PutGitCredentialRequest{URL: host.URL, KnownHosts: other + name + " " + first.PublicKey})
	f.wantFetchError(url, "", "the host key does not match the recorded keys")
	f.putCredential(api.PutGitCredentialRequest{URL: host.URL, KnownHosts: name + " " + host.HostKey})
	f.wantFiles(f.fetch(url, "main"), files{"v": "new"})

	for want, req := range map[string]api.PutGitCredentialRequest{
		"has no key for":                {URL: host.URL, KnownHosts: other},
		"not the .pub file":             {URL: host.URL, SSHKey: first.PublicKey},
		"cannot read the SSH host keys": {URL: "ssh://127.0.0.1:1"},
		"SSH never uses a proxy":        {URL: "ssh://127.0.0.1:1"},
	} {
		if _, err := f.Git.PutCredential(t.Context(), req); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("PutCredential() = %v, want %q", err, want)
		}
	}
}

func TestRepeatedLoginKeepsHostKeysAndUsername(t *testing.T) {
	f := newFixture(t)
	host, previousHost := f.host.StartSSH(), f.host.StartSSH()
	url := strings.Replace(host.URL, "git@", "", 1)
	name := "[127.0.0.1]:" + url[strings.LastIndex(url, ":")+1:]
	first := f.putCredential(api.PutGitCredentialRequest{
		URL: url, Username: "deploy", KnownHosts: name + " " + previousHost.HostKey,
	})

	second := f.putCredential(api.PutGitCredentialRequest{URL: url, Apps: []string{"shop"}})
	if second.Username != "deploy" || !slices.Equal(second.HostKeyFingerprints, first.HostKeyFingerprints) {
		t.Errorf("credential after the second login = %+v, want the username and host keys of %+v", second, first)
	}
	f.wantFetchError(url+"/team/shop.git", "", "the host key does not match the recorded keys")

	third := f.putCredential(api.PutGitCredentialRequest{URL: host.URL, KnownHosts: name + " " + host.HostKey})
	if third.Username != "git" || slices.Equal(third.HostKeyFingerprints, first.HostKeyFingerprints) {
		t.Errorf("credential after the third login = %+v, want the user git and new host keys", third)
	}
}
