package caddy

import (
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
)

func TestRequestSurvivesRestartOfAdminServer(t *testing.T) {
	root, err := os.MkdirTemp("", "caddy") // t.TempDir can be too long for a socket path
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(root)
	dir := RuntimeDir(root)
	if err := os.MkdirAll(filepath.Dir(dir.path(adminSocket)), 0o700); err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("unix", dir.path(adminSocket))
	if err != nil {
		t.Fatal(err)
	}
	var requests atomic.Int32
	server := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		if requests.Add(1) == 1 {
			panic(http.ErrAbortHandler) // closes the connection
		}
	})}
	go server.Serve(listener)
	defer server.Close()

	if err := NewAdmin(dir).Ping(t.Context()); err != nil {
		t.Errorf("Ping() = %v, want nil", err)
	}
}
