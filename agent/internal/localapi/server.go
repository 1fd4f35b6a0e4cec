package localapi

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

const (
	patience = 10 * time.Second // with a caller who is slow to ask or to listen
	largest  = 64 << 10         // bytes of a request
	mostOf   = 32               // connections of one user at a time
	mostAll  = 256              // and of all
)

// Server answers the programs of this machine, one request a connection. It is not
// net/http's own, which would make the agent's program a twentieth larger.
type Server struct {
	folder PublicDir
	log    *slog.Logger
	calls  map[string]func(context.Context, []byte) (any, error) // by method and path

	mu   sync.Mutex
	open map[int]int // connections by user
	all  int
}

// NewServer makes a server that answers nothing yet.
func NewServer(folder PublicDir, log *slog.Logger) *Server {
	return &Server{folder: folder, log: log, calls: map[string]func(context.Context, []byte) (any, error){}, open: map[int]int{}}
}

// Handle answers e, whose request travels in its body, with do. Call it before Run.
func Handle[Req, Res any](s *Server, e api.Endpoint[Req, Res], do func(context.Context, Req) (Res, error)) {
	s.calls[e.Method+" "+e.Path] = func(ctx context.Context, body []byte) (any, error) {
		var req Req
		if err := json.Unmarshal(body, &req); err != nil {
			return nil, api.Errorf(api.Invalid, "the body is not the JSON that this call takes").WithCause(err)
		}
		if v, ok := any(req).(interface{ Validate() error }); ok {
			if err := v.Validate(); err != nil {
				return nil, err
			}
		}
		return do(ctx, req)
	}
}

// Run answers until ctx ends. Whoever calls it has made sure that no other agent
// has the same state folder: a socket that is there is a dead one's.
func (s *Server) Run(ctx context.Context) error {
	listener, err := s.listen()
	if err != nil {
		return err
	}
	defer listener.Close() // which removes the socket, and must not do so to the next agent's
	defer context.AfterFunc(ctx, func() { listener.SetDeadline(time.Now()) })()
	var calls sync.WaitGroup
	defer calls.Wait()
	for failures := 0; ; {
		c, err := listener.AcceptUnix()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil { // as without a free descriptor
			if failures++; failures == 1 {
				s.log.Warn("a program of this machine was not answered", "err", err)
			}
			pause(ctx)
			continue
		}
		failures = 0
		uid, err := peerUID(c)
		if err != nil || !s.enter(uid) {
			c.Close()
			continue
		}
		calls.Go(func() {
			defer s.leave(uid)
			defer c.Close()
			c.SetReadDeadline(time.Now().Add(patience))
			defer context.AfterFunc(ctx, func() { c.SetReadDeadline(time.Now()) })()
			s.answer(context.WithValue(ctx, userKey{}, uid), c)
		})
	}
}

func pause(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-time.After(time.Second):
	}
}

func (s *Server) listen() (*net.UnixListener, error) {
	if err := s.folder.Create(); err != nil {
		return nil, err
	}
	path := s.folder.path(socketName)
	if err := s.folder.Remove(socketName); err != nil {
		return nil, fmt.Errorf("remove the socket of an earlier agent: %w", err)
	}
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return nil, fmt.Errorf("listen on %s, which may have some 100 bytes and has %d: %w", path, len(path), err)
	}
	if err := os.Chmod(path, 0o666); err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	return listener, nil
}

// enter counts a connection. There are so many and no more: any user may make
// them, and the agent has work to do.
func (s *Server) enter(uid int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open[uid] >= mostOf || s.all >= mostAll {
		return false
	}
	s.open[uid]++
	s.all++
	return true
}

func (s *Server) leave(uid int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all--
	if s.open[uid]--; s.open[uid] == 0 {
		delete(s.open, uid)
	}
}

type userKey struct{}

// CallerUID is who makes the call, by the kernel's word.
func CallerUID(ctx context.Context) int { return ctx.Value(userKey{}).(int) }

func (s *Server) answer(ctx context.Context, c net.Conn) {
	r, err := http.ReadRequest(bufio.NewReader(io.LimitReader(c, largest)))
	if err != nil {
		return // it is no HTTP, or nobody has asked
	}
	res, err := s.call(ctx, r)
	c.SetWriteDeadline(time.Now().Add(patience))
	status, kind := http.StatusOK, "application/json"
	if err != nil {
		problem := api.AsError(err)
		if problem.Code == api.Internal {
			s.log.Error("a call from this machine failed", "path", r.URL.Path, "err", err)
		}
		res, status, kind = problem, problem.Code.Status(), "application/problem+json"
	}
	body, err := json.Marshal(res)
	if err != nil {
		s.log.Error("an answer was not encoded", "path", r.URL.Path, "err", err)
		return
	}
	a := http.Response{
		StatusCode: status, ProtoMajor: 1, ProtoMinor: 1, Header: http.Header{"Content-Type": {kind}}, Close: true,
		Body: io.NopCloser(bytes.NewReader(body)), ContentLength: int64(len(body)),
	}
	a.Write(c) // a caller that has gone needs no answer
}

func (s *Server) call(ctx context.Context, r *http.Request) (any, error) {
	do := s.calls[r.Method+" "+r.URL.Path]
	if do == nil {
		return nil, api.Errorf(api.NotFound, "this agent has no answer to %s %s; is it older than the program that asks?", r.Method, r.URL.Path)
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, api.Errorf(api.Invalid, "the body could not be read to its end").WithCause(err)
	}
	return do(ctx, body)
}
