// Package kubetest implements a Kubernetes API server for tests.
//
// The server stores the kinds in [api.KubeKinds], Secrets, ConfigMaps, service
// accounts and RBAC objects, and enforces RBAC. It follows kube-apiserver in
// paging, resource versions, watches and errors. It is complete enough for Helm to
// install and upgrade a chart, but it has no defaulting, admission or controllers,
// and it validates only Secrets.
package kubetest

import (
	"context"
	"crypto/rand"
	"encoding/pem"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"k8s.io/client-go/rest"
)

// Version is the Kubernetes version that the server reports.
const Version = "v1.37.2"

// Server is a Kubernetes API server. It starts with the namespaces default and
// kube-system, and stops when the test ends. It is safe for concurrent use.
type Server struct {
	t          testing.TB
	http       *httptest.Server
	config     rest.Config // without credentials
	adminToken string
	store      *store

	unavailable  atomic.Bool
	noWatchLists atomic.Bool

	mu          sync.Mutex
	users       map[string]user // by bearer token
	requests    []*Request
	interceptor func(Request) int
}

// New starts a server that serves HTTP/2 over TLS on a loopback port.
func New(t testing.TB) *Server {
	t.Helper()
	s := newServer(t)
	s.http.EnableHTTP2 = true
	s.http.Config.ConnState = func(conn net.Conn, state http.ConnState) {
		if state == http.StateNew && s.unavailable.Load() {
			conn.Close()
		}
	}
	s.http.StartTLS()
	s.config.Host = s.http.URL
	s.config.CAData = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.http.Certificate().Raw})
	return s
}

// NewInMemory starts a server that works in a testing/synctest bubble. Clients can
// reach it only through [Server.AdminConfig] and [ServiceAccount.Config].
func NewInMemory(t testing.TB) *Server {
	t.Helper()
	s := newServer(t)
	transport := s.http.Client().Transport.(*http.Transport)
	// To reuse the connection of a stopped watch, net/http would wait for a mutex and
	// a timer at once, which keeps synctest's fake clock from advancing.
	transport.DisableKeepAlives = true
	dial := transport.DialContext
	transport.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if s.unavailable.Load() {
			return nil, &net.OpError{Op: "dial", Net: network, Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
		}
		return dial(ctx, network, addr)
	}
	s.config.Host, s.config.Transport = s.http.URL, transport
	return s
}

func newServer(t testing.TB) *Server {
	s := &Server{t: t, adminToken: rand.Text(), store: newStore()}
	s.users = map[string]user{s.adminToken: {name: "admin", groups: []string{mastersGroup}}}
	s.http = httptest.NewTestServer(t, http.HandlerFunc(s.serveHTTP))
	s.http.Config.ErrorLog = log.New(io.Discard, "", 0) // failed handshakes during outages
	t.Cleanup(func() { s.SetUnavailable(true) })        // because closing waits for open watches
	s.Apply(Namespace("default"), Namespace("kube-system"))
	return s
}

// AdminConfig returns the configuration of a client that is exempt from RBAC.
func (s *Server) AdminConfig() *rest.Config {
	config := s.config
	config.BearerToken = s.adminToken
	return &config
}

// Apply creates or replaces objects, regardless of their resource versions and of
// whether their namespaces exist.
func (s *Server) Apply(objects ...Object) {
	s.t.Helper()
	for _, o := range objects {
		if _, err := s.store.put(s.kind(o.Kind()), o, upsert); err != nil {
			s.t.Fatalf("apply %s %s: %v", o.Kind(), o.Name(), err)
		}
	}
}

// AddPods creates n pods named pod-00000, pod-00001 and so on. They are otherwise
// identical and share their memory, so n can be large.
func (s *Server) AddPods(namespace string, n int) {
	s.t.Helper()
	if err := s.store.addCopies(s.kind("Pod"), Pod(namespace, "pod"), n); err != nil {
		s.t.Fatalf("add pods: %v", err)
	}
}

// Delete deletes objects, which must exist. It does not delete their dependents or
// the contents of a namespace.
func (s *Server) Delete(objects ...Object) {
	s.t.Helper()
	for _, o := range objects {
		if _, err := s.store.delete(s.kind(o.Kind()), o.key()); err != nil {
			s.t.Fatalf("delete %s %s: %v", o.Kind(), o.Name(), err)
		}
	}
}

// Get returns a copy of an object, or nil if it does not exist.
func (s *Server) Get(kind, namespace, name string) Object {
	s.t.Helper()
	r, err := s.store.get(s.kind(kind), key{namespace, name})
	if err != nil {
		return nil
	}
	var o Object
	r.decode(&o)
	return o
}

func (s *Server) kind(name string) *kind {
	s.t.Helper()
	k := kindNamed(name)
	if k == nil {
		s.t.Fatalf("the test API server does not support kind %q", name)
	}
	return k
}

// SetStreamingLists controls whether watches accept sendInitialEvents, as they do by
// default. If not, they fail with 422, as on a server without the WatchList feature.
func (s *Server) SetStreamingLists(enabled bool) { s.noWatchLists.Store(!enabled) }

// SetUnavailable starts or ends an outage, in which the server closes all connections.
func (s *Server) SetUnavailable(unavailable bool) {
	s.unavailable.Store(unavailable)
	if unavailable {
		s.CloseWatches()
		s.http.CloseClientConnections()
	}
}

// CloseWatches ends all open watches without an error, as their timeout would. As in
// Kubernetes, an open watch is not affected by later changes to tokens or roles.
func (s *Server) CloseWatches() { s.store.closeWatches() }

// SendBookmarks sends the current resource version to the watches that allow bookmarks.
func (s *Server) SendBookmarks() { s.store.bookmark() }

// Compact discards the history and ends all open watches. Every resource version and
// continue token issued so far then fails with 410.
func (s *Server) Compact() { s.store.compact() }

// Intercept calls f before serving each authorized request. If f returns an HTTP
// status other than zero, the request fails with it. f may block and may call the
// server's methods. A nil f removes the interceptor.
func (s *Server) Intercept(f func(Request) int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.interceptor = f
}

// Requests returns the requests that the server has received, oldest first.
func (s *Server) Requests() []Request {
	s.mu.Lock()
	defer s.mu.Unlock()
	requests := make([]Request, len(s.requests))
	for i, r := range s.requests {
		requests[i] = *r
	}
	return requests
}
