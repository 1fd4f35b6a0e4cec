// Package registry lets the node's container engine pull from and push to the
// built-in registry. For the duration of one operation, it serves a minimal OCI
// distribution endpoint on a loopback port and forwards to the server over the
// agent's connection, so the engine needs no network route, proxy or certificate
// of its own. See PROTOCOL.md, "Registry".
package registry

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/api/client"
)

// retryFor is how long a transfer may make no progress before it fails.
const retryFor = 5 * time.Minute

// Tag is the only tag that an [Endpoint] serves or accepts.
const Tag = "latest"

// Errors of pulls and pushes, to be tested with errors.Is.
var (
	// ErrNotContacted means that the engine did not use the endpoint.
	ErrNotContacted = errors.New("the container engine did not connect to the agent's registry endpoint")
	// ErrDigestMismatch means that content was modified in transit or is corrupt.
	ErrDigestMismatch = client.ErrDigestMismatch
)

// Proxy runs pulls and pushes. It is safe for concurrent use, and has no open
// socket between operations.
type Proxy struct {
	dir     string
	server  Server
	options client.TransferOptions
}

// NewProxy returns a Proxy that spools pushed layers in dir, which is created on
// first use. It deletes what an earlier process left there.
func NewProxy(dir string, server Server) *Proxy {
	_ = os.RemoveAll(dir) // leftover files only waste space
	return &Proxy{dir: dir, server: server, options: client.TransferOptions{RetryFor: retryFor}}
}

// Endpoint is the address and credential of one operation. It speaks plain HTTP,
// uses Basic authentication, and ignores repository names.
type Endpoint struct {
	Host               string // 127.0.0.1:PORT
	Username, Password string
}

// An EngineFunc makes the engine pull from or push to an endpoint, and waits for it
// to finish. ctx is canceled if the operation has failed on the agent's side.
type EngineFunc func(ctx context.Context, e Endpoint) error

// A request is an authenticated request for /v2/REPOSITORY/KIND/REFERENCE.
type request struct {
	*http.Request
	kind      string // manifests, blobs or uploads
	reference string // tag, digest or upload ID
}

// A handler serves one request. If it returns an error, it must not have completed
// its response. The error ends the operation.
type handler func(http.ResponseWriter, request) error

// serve runs an endpoint until run returns. An error from handle takes precedence
// over the engine's, which is only a symptom of it.
func serve(ctx context.Context, handle handler, run EngineFunc) error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return fmt.Errorf("listen on a loopback port for the container engine: %w", err)
	}
	runCtx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	s := &session{
		endpoint: Endpoint{Host: listener.Addr().String(), Username: "beckon", Password: rand.Text()},
		handle:   handle, fail: fail,
	}
	server := &http.Server{
		Handler: s, ReadHeaderTimeout: 10 * time.Second, MaxHeaderBytes: 16 << 10,
		BaseContext: func(net.Listener) context.Context { return runCtx },
		ErrorLog:    log.New(io.Discard, "", 0),
	}
	var wg sync.WaitGroup
	wg.Go(func() { _ = server.Serve(listener) }) // the engine reports a failure to connect

	err = run(runCtx, s.endpoint)
	if runCtx.Err() != nil && ctx.Err() == nil {
		err = context.Cause(runCtx)
	}
	fail(nil)
	_ = server.Close()
	wg.Wait()
	s.close()
	if !s.contacted.Load() && ctx.Err() == nil {
		return errors.Join(ErrNotContacted, err)
	}
	return err
}

// A session authenticates and routes the requests of one operation.
type session struct {
	endpoint  Endpoint
	handle    handler
	fail      context.CancelCauseFunc
	contacted atomic.Bool // a request had the credential

	mu     sync.RWMutex // held for reading by each running handler
	closed bool
}

// close waits for running handlers and rejects later requests.
func (s *session) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
}

func (s *session) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	w.Header().Set("Docker-Distribution-API-Version", "registry/2.0")
	_, password, _ := r.BasicAuth()
	if s.closed || subtle.ConstantTimeCompare([]byte(password), []byte(s.endpoint.Password)) != 1 {
		w.Header().Set("WWW-Authenticate", `Basic realm="beckon-agent"`)
		w.Header().Set("Connection", "close")
		writeError(w, http.StatusUnauthorized, "UNAUTHORIZED", "authentication required")
		return
	}
	s.contacted.Store(true)
	if r.URL.Path == "/v2/" {
		return
	}
	rest, reference, _ := strings.CutLast(r.URL.Path, "/")
	_, kind, _ := strings.CutLast(rest, "/")
	if err := s.handle(w, request{r, kind, reference}); err != nil {
		if r.Context().Err() == nil { // otherwise the engine abandoned the request
			s.fail(err)
		}
		panic(http.ErrAbortHandler) // closes the connection, so a partial response is not accepted
	}
}

// writeError sends an error in the format of the OCI distribution specification.
func writeError(w http.ResponseWriter, status int, code, message string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(map[string]any{"errors": []map[string]string{{"code": code, "message": message}}})
}

func writeNotFound(w http.ResponseWriter, r request) {
	code := "BLOB_UNKNOWN"
	if r.kind == "manifests" {
		code = "MANIFEST_UNKNOWN"
	}
	writeError(w, http.StatusNotFound, code, "not found")
}

// setContentHeaders describes a manifest or blob.
func setContentHeaders(w http.ResponseWriter, mediaType, digest string, size int64) {
	w.Header().Set("Content-Type", mediaType)
	w.Header().Set("Content-Length", strconv.FormatInt(size, 10))
	w.Header().Set("Docker-Content-Digest", digest)
}

// shortDigest returns the abbreviation of a digest that Docker shows.
func shortDigest(digest string) string {
	return fmt.Sprintf("%.12s", strings.TrimPrefix(digest, "sha256:"))
}
