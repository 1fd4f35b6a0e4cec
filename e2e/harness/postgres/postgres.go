// Package postgres runs a private PostgreSQL server that a test can restart or
// crash. Unlike the shared server that scripts/postgres.sh starts, it flushes
// commits to disk.
package postgres

import (
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// Server is a PostgreSQL server. It retains its address and data across restarts.
type Server struct {
	Addr string // 127.0.0.1:PORT
	URL  string // connects to an empty database as a superuser

	t       testing.TB
	binDir  string
	dir     string
	owner   *syscall.Credential // set if the test runs as root, because PostgreSQL refuses to run as root
	process *proc.Process
}

// New creates and starts a server, which is removed when the test ends.
func New(t testing.TB) *Server {
	t.Helper()
	password := rand.Text()
	s := &Server{Addr: proc.FreeAddr(t), t: t, binDir: findBinDir(t)}
	s.URL = fmt.Sprintf("postgres://beckon:%s@%s/postgres?sslmode=disable", password, s.Addr)

	var err error
	s.dir, err = os.MkdirTemp("/tmp", "beckon-postgres-") // the owner cannot enter t.TempDir
	s.must(err)
	t.Cleanup(func() {
		s.Crash()
		s.must(os.RemoveAll(s.dir))
	})
	if os.Geteuid() == 0 {
		s.owner = lookupOwner(t)
		s.must(os.Chown(s.dir, int(s.owner.Uid), int(s.owner.Gid)))
	}
	s.must(os.WriteFile(filepath.Join(s.dir, "password"), []byte(password), 0o644))
	initdb := s.run("initdb", "-D", "data", "-U", "beckon", "--pwfile=password",
		"--auth=scram-sha-256", "-E", "UTF8", "--locale=C.UTF-8", "--no-sync")
	if code, err := initdb.Wait(wait.Timeout); err != nil || code != 0 {
		t.Fatalf("initdb: exit code %d (error: %v)\n%s", code, err, initdb.Stderr())
	}
	s.Start()
	return s
}

func findBinDir(t testing.TB) string {
	t.Helper()
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb") // the pattern is valid
	if len(found) == 0 {
		testenv.SkipOrFailInCI(t, "PostgreSQL is not installed: run scripts/setup.sh test")
	}
	return filepath.Dir(found[len(found)-1])
}

func lookupOwner(t testing.TB) *syscall.Credential {
	t.Helper()
	u, err := user.Lookup("postgres")
	if err != nil {
		t.Fatal(err)
	}
	uid, uidErr := strconv.ParseUint(u.Uid, 10, 32)
	gid, gidErr := strconv.ParseUint(u.Gid, 10, 32)
	if uidErr != nil || gidErr != nil {
		t.Fatalf("invalid IDs of user postgres: %s:%s", u.Uid, u.Gid)
	}
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
}

// Start starts a stopped server and waits until it has recovered.
func (s *Server) Start() {
	s.t.Helper()
	host, port, err := net.SplitHostPort(s.Addr)
	s.must(err)
	s.process = s.run("postgres", "-D", "data", "-h", host, "-p", port, "-k", "")
	wait.For(s.t, "PostgreSQL", func() error {
		if !s.process.Running() {
			s.t.Fatalf("PostgreSQL exited during startup:\n%s", s.process.Stderr())
		}
		return exec.Command(filepath.Join(s.binDir, "pg_isready"), "-d", s.URL).Run()
	})
}

// Stop disconnects all clients and shuts the server down cleanly.
func (s *Server) Stop() {
	s.t.Helper()
	s.shutDown(syscall.SIGINT)
}

// Crash stops the server without a checkpoint. It loses asynchronous commits and the
// contents of unlogged tables.
func (s *Server) Crash() {
	s.t.Helper()
	s.shutDown(syscall.SIGQUIT)
}

func (s *Server) shutDown(signal os.Signal) {
	s.t.Helper()
	if s.process == nil || !s.process.Running() {
		return
	}
	s.must(s.process.Signal(signal))
	_, err := s.process.Wait(wait.Timeout)
	s.must(err)
}

func (s *Server) run(name string, args ...string) *proc.Process {
	s.t.Helper()
	p, err := proc.Start(proc.Spec{
		Name: name, LogDir: s.dir, Dir: s.dir, Path: filepath.Join(s.binDir, name), Args: args,
		Env: proc.Environ(), User: s.owner,
	})
	s.must(err)
	return p
}

func (s *Server) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}
