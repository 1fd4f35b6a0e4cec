// Package s3server runs an S3-compatible object store for a test. It uses
// versitygw, which scripts/setup.sh builds.
package s3server

import (
	"crypto/rand"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// Server is an object store with one bucket. It can be stopped and started
// again, and retains its address and objects.
type Server struct {
	Endpoint  string // http://127.0.0.1:PORT
	Region    string
	Bucket    string
	AccessKey string
	SecretKey string
	Dir       string // contains the bucket's objects as plain files

	t       testing.TB
	spec    proc.Spec
	addr    string
	process *proc.Process
}

// New starts a server with an empty bucket. It skips the test unless it runs
// under make test-full.
func New(t testing.TB) *Server {
	t.Helper()
	testenv.SkipUnlessFull(t)
	binary := testenv.SetupFile(t, "database", "s3server/versitygw")
	root, addr := t.TempDir(), proc.FreeAddr(t)
	s := &Server{
		Endpoint: "http://" + addr, Region: "us-east-1", Bucket: "backups",
		AccessKey: rand.Text(), SecretKey: rand.Text(), t: t, addr: addr,
	}
	s.Dir = filepath.Join(root, s.Bucket)
	if err := os.Mkdir(s.Dir, 0o755); err != nil {
		t.Fatal(err)
	}
	s.spec = proc.Spec{
		Name: "versitygw", LogDir: t.TempDir(), Path: binary, Env: proc.Environ(),
		Args: []string{
			"--access", s.AccessKey, "--secret", s.SecretKey, "--region", s.Region, "--port", addr,
			// Without --sidecar, the file system must support extended attributes.
			"posix", "--sidecar", t.TempDir(), root,
		},
	}
	t.Cleanup(s.Stop)
	s.Start()
	return s
}

// Env returns the credentials as KEY=VALUE pairs of the standard AWS variables.
func (s *Server) Env() []string {
	return []string{"AWS_ACCESS_KEY_ID=" + s.AccessKey, "AWS_SECRET_ACCESS_KEY=" + s.SecretKey}
}

// Start starts a stopped server and waits until it accepts connections.
func (s *Server) Start() {
	s.t.Helper()
	p, err := proc.Start(s.spec)
	if err != nil {
		s.t.Fatal(err)
	}
	s.process = p
	wait.For(s.t, "the S3 server", func() error {
		if !p.Running() {
			s.t.Fatalf("versitygw exited during startup:\n%s%s", p.Stdout(), p.Stderr())
		}
		conn, err := net.Dial("tcp", s.addr)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// Stop kills the server, which interrupts the requests in progress.
func (s *Server) Stop() {
	if s.process != nil {
		s.process.Kill()
	}
}
