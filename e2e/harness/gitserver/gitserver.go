// Package gitserver runs a real git server for tests: git http-backend over HTTP,
// and git upload-pack over SSH. It also sends webhooks like the common git hosts.
package gitserver

import (
	"fmt"
	"net/http"
	"net/http/cgi"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// Server serves repositories on a loopback address until the test ends.
type Server struct {
	URL     string // such as http://127.0.0.1:1234
	t       testing.TB
	dir     string
	backend http.Handler

	mu        sync.Mutex
	passwords map[string]string // USER:PASSWORD by repository name
}

// Start starts a server without repositories. It skips the test if git is not
// installed.
func Start(t testing.TB) *Server {
	t.Helper()
	git, err := exec.LookPath("git")
	if err != nil {
		t.Skip("git is not installed")
	}
	s := &Server{t: t, dir: t.TempDir(), passwords: map[string]string{}}
	s.backend = &cgi.Handler{
		Path: git, Args: []string{"http-backend"}, Stderr: t.Output(),
		Env: append(gitEnv(), "GIT_PROJECT_ROOT="+s.dir, "GIT_HTTP_EXPORT_ALL=1"),
	}
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	s.URL = server.URL
	return s
}

// gitEnv isolates git from the user's configuration.
func gitEnv() []string {
	return []string{
		"PATH=" + os.Getenv("PATH"), "GIT_CONFIG_GLOBAL=" + os.DevNull, "GIT_CONFIG_NOSYSTEM=1",
		"GIT_AUTHOR_NAME=Test", "GIT_AUTHOR_EMAIL=test@example.com",
		"GIT_COMMITTER_NAME=Test", "GIT_COMMITTER_EMAIL=test@example.com",
	}
}

// ServeHTTP serves the repositories, for tests that need another listener.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	name, _, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), ".git/")
	s.mu.Lock()
	want, private := s.passwords[name]
	s.mu.Unlock()
	if user, password, _ := r.BasicAuth(); private && user+":"+password != want {
		w.Header().Set("WWW-Authenticate", `Basic realm="git"`)
		http.Error(w, "authentication required", http.StatusUnauthorized)
		return
	}
	s.backend.ServeHTTP(w, r)
}

// Repo is a repository. The server serves its commits as soon as they exist.
type Repo struct {
	Name   string // such as team/shop
	URL    string // clone URL, ending in .git
	Dir    string // working tree
	server *Server
}

// Repo creates an empty public repository whose default branch is main.
func (s *Server) Repo(name string) *Repo {
	s.t.Helper()
	r := &Repo{Name: name, URL: s.URL + "/" + name + ".git", Dir: filepath.Join(s.dir, name+".git"), server: s}
	s.check(os.MkdirAll(r.Dir, 0o755))
	r.Git("init", "--quiet", "--template=", "--initial-branch=main")
	return r
}

func (s *Server) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// RequirePassword makes the repository private over HTTP.
func (r *Repo) RequirePassword(user, password string) {
	r.server.mu.Lock()
	defer r.server.mu.Unlock()
	r.server.passwords[r.Name] = user + ":" + password
}

// Git runs git in the working tree and returns its trimmed output.
func (r *Repo) Git(args ...string) string {
	r.server.t.Helper()
	cmd := exec.Command("git", append([]string{"-c", "maintenance.auto=false"}, args...)...)
	cmd.Dir, cmd.Env = r.Dir, gitEnv()
	out, err := cmd.CombinedOutput()
	if err != nil {
		r.server.check(fmt.Errorf("git %s: %w\n%s", strings.Join(args, " "), err, out))
	}
	return strings.TrimSpace(string(out))
}

// Commit writes files, commits the whole working tree to the current branch and
// returns the commit's hash. Content that starts with "#!" makes a file executable,
// and "-> TARGET" creates a symbolic link.
func (r *Repo) Commit(message string, files map[string]string) string {
	s := r.server
	s.t.Helper()
	for name, content := range files {
		path := filepath.Join(r.Dir, name)
		s.check(os.MkdirAll(filepath.Dir(path), 0o755))
		s.check(os.RemoveAll(path))
		switch target, isLink := strings.CutPrefix(content, "-> "); {
		case isLink:
			s.check(os.Symlink(target, path))
		case strings.HasPrefix(content, "#!"):
			s.check(os.WriteFile(path, []byte(content), 0o755))
		default:
			s.check(os.WriteFile(path, []byte(content), 0o644))
		}
	}
	r.Git("add", "--all", "--force")
	r.Git("commit", "--quiet", "--allow-empty", "--message", message)
	return r.Git("rev-parse", "HEAD")
}
