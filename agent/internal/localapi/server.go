package localapi

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

const (
	ioTimeout      = 10 * time.Second // for reading a request, and for writing a response
	maxHeaderBytes = 8 << 10
	maxBodyBytes   = 64 << 10
)

// Server serves the local API, one request per connection.
type Server struct {
	dir PublicDir
	log *slog.Logger
	mux *http.ServeMux
}

// NewServer returns a server with no endpoints. Add them with [Handle].
func NewServer(dir PublicDir, log *slog.Logger) *Server {
	s := &Server{dir: dir, log: log, mux: http.NewServeMux()}
	s.mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		s.respond(w, r, nil, api.Errorf(api.NotFound,
			"the running agent does not support %s %s; it may be older than this command", r.Method, r.URL.Path))
	})
	return s
}

// Handle registers handler for e. The request is decoded from the JSON body and
// validated if it has a Validate method.
func Handle[Req, Res any](s *Server, e api.Endpoint[Req, Res], handler func(context.Context, Req) (Res, error)) {
	s.mux.HandleFunc(e.Method+" "+e.Path, func(w http.ResponseWriter, r *http.Request) {
		var req Req
		if err := decode(http.MaxBytesReader(w, r.Body, maxBodyBytes), &req); err != nil {
			s.respond(w, r, nil, err)
			return
		}
		res, err := handler(r.Context(), req)
		s.respond(w, r, res, err)
	})
}

func decode(body io.Reader, req any) error {
	data, err := io.ReadAll(body)
	if err == nil {
		err = api.Unmarshal(data, req)
	}
	if err != nil {
		return api.Errorf(api.Invalid, "invalid request body").WithCause(err)
	}
	if v, ok := req.(interface{ Validate() error }); ok {
		return v.Validate()
	}
	return nil
}

func (s *Server) respond(w http.ResponseWriter, r *http.Request, res any, err error) {
	code, contentType := http.StatusOK, "application/json"
	if err != nil {
		apiErr := api.AsError(err)
		if apiErr.Code == api.Internal {
			s.log.Error("local API request failed", "path", r.URL.Path, "err", err)
		}
		res, code, contentType = apiErr, apiErr.Code.Status(), "application/problem+json"
	}
	// Unlike http.Server.WriteTimeout, this excludes the time spent in the handler.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(ioTimeout))
	w.Header().Set("Content-Type", contentType)
	w.WriteHeader(code)
	if err := json.NewEncoder(w).Encode(res); err != nil {
		s.log.Debug("failed to write local API response", "path", r.URL.Path, "err", err)
	}
}

// Run serves until ctx is done, then waits for running handlers and removes the
// socket. It replaces an existing socket, so the caller must ensure that no other
// agent is using the state directory.
func (s *Server) Run(ctx context.Context) error {
	listener, err := listen(s.dir)
	if err != nil {
		return err
	}
	server := &http.Server{
		Handler:        s.mux,
		ReadTimeout:    ioTimeout,
		MaxHeaderBytes: maxHeaderBytes,
		ErrorLog:       slog.NewLogLogger(s.log.Handler(), slog.LevelWarn),
		ConnContext: func(_ context.Context, c net.Conn) context.Context {
			return context.WithValue(ctx, uidKey{}, c.(*peerConn).uid)
		},
	}
	server.SetKeepAlivesEnabled(false)
	defer context.AfterFunc(ctx, func() { listener.Close() })()
	if err = server.Serve(listener); ctx.Err() != nil {
		err = nil
	}
	listener.interruptReads()
	return errors.Join(err, server.Shutdown(context.WithoutCancel(ctx)))
}

type uidKey struct{}

// CallerUID returns the user ID of the calling process, as reported by the kernel.
// ctx must be a handler's context.
func CallerUID(ctx context.Context) int { return ctx.Value(uidKey{}).(int) }
