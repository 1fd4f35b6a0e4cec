package server

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"runtime"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Listeners are where the server is reached.
type Listeners struct {
	Agents       net.Listener
	Operators    net.Listener // may be that of agents, who are then told apart by the name in AgentURL
	OperatorsTLS bool         // with the cluster's certificate, which BECKON_CA_SHA256 pins
}

// grace is how long requests that are under way may take at the end. Connections
// on which nothing was ever asked would hold net/http for five seconds.
const grace = 3 * time.Second

// maxInitialJobDelay bounds the wait before a job's first run, so that history
// is pruned even on a server that restarts often.
const maxInitialJobDelay = 30 * time.Second

// Run answers agents and operators until ctx ends, and waits for all it began.
// Waiting calls are answered at once with what they have.
func (s *Server) Run(ctx context.Context, on Listeners) error {
	defer s.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	failed := make(chan error, 3) // two listeners and the lock
	surfaces := s.surfaces(on)
	for _, one := range surfaces {
		wg.Go(func() {
			if one.TLSConfig == nil {
				failed <- one.Serve(one.on)
				return
			}
			failed <- one.ServeTLS(one.on, "", "")
		})
	}
	wg.Go(func() { failed <- s.lock.Maintain(ctx, s.cfg.Log) })
	wg.Go(func() { s.svc.Hub.Streams.Run(ctx) })
	s.jobs(ctx, &wg)

	var err error
	select {
	case <-ctx.Done():
	case err = <-failed:
	}
	cancel()
	close(s.stopping)
	s.svc.Hub.Close()
	closing, done := context.WithTimeout(context.WithoutCancel(ctx), grace)
	defer done()
	for _, one := range surfaces {
		err = errors.Join(err, stop(closing, one.Server))
	}
	wg.Wait()
	if flushErr := errors.Join(s.svc.Presence.Flush(closing), s.svc.Logs.Sweep(closing), s.svc.Audit.Flush(closing), s.svc.Operators.Flush(closing)); flushErr != nil {
		s.cfg.Log.Warn("last heartbeats, log leases, refusals and uses of tokens not stored", "err", flushErr)
	}
	return err
}

// surface is a web server and where it listens.
type surface struct {
	*http.Server
	on net.Listener
}

func (s *Server) surfaces(on Listeners) []surface {
	agents, operators := s.cfg.AgentMiddleware(s.api.AgentHandler()), s.api.OperatorHandler()
	if on.Operators == on.Agents {
		return []surface{{s.http(s.routeBySNI(agents, operators), s.sharedTLSConfig()), s.withProxyProtocol(on.Agents)}}
	}
	var forOperators *tls.Config
	if on.OperatorsTLS {
		forOperators = s.tls(tls.NoClientCert)
	}
	return []surface{
		{s.http(agents, s.tls(tls.RequestClientCert)), s.withProxyProtocol(on.Agents)}, // judged in identify
		{s.http(operators, forOperators), s.withProxyProtocol(on.Operators)},
	}
}

// stop ends a web server: politely, then not.
func stop(ctx context.Context, w *http.Server) error {
	err := w.Shutdown(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		err = w.Close()
	}
	return err
}

// jobs are what is done from time to time. Each is idempotent; a failure is
// logged and tried again.
func (s *Server) jobs(ctx context.Context, wg *sync.WaitGroup) {
	for _, job := range []struct {
		name string
		pace time.Duration
		do   func(context.Context) error
	}{
		{"flush heartbeats", s.cfg.Intervals.Flush, s.svc.Presence.Flush},
		{"mark nodes offline", s.cfg.Intervals.Sweep, s.svc.Presence.Sweep},
		{"expire duplicate agents", s.cfg.Intervals.Sweep, s.svc.Heartbeats.Sweep},
		{"delete unused pending nodes", s.cfg.Intervals.Sweep, s.svc.Enroll.Sweep},
		{"expire commands", s.cfg.Intervals.Sweep, s.svc.Commands.Expire},
		{"advance batches", s.cfg.Intervals.Sweep, s.svc.Commands.Advance},
		{"sweep log leases", s.cfg.Intervals.Sweep, s.svc.Logs.Sweep},
		{"mark the audit", time.Second, s.svc.Audit.Checkpoint},
		{"count refusals", time.Minute, s.svc.Audit.Flush},
		{"store the use of operator tokens", time.Minute, s.svc.Operators.Flush},
		{"forget idempotency keys", time.Hour, s.svc.Idempotency.Sweep},
		{"sweep files", time.Hour, s.svc.Files.Sweep},
		{"forget reads of secrets", time.Hour, s.svc.Secrets.Sweep},
		{"forget grants", time.Hour, s.svc.Access.Sweep},
		{"forget nodes", time.Hour, s.svc.Enroll.Purge},
		{"forget history", time.Hour, s.forget},
	} {
		wg.Go(func() {
			tick := time.NewTicker(min(job.pace, maxInitialJobDelay))
			defer tick.Stop()
			for {
				select {
				case <-ctx.Done():
					return
				case <-tick.C:
				}
				tick.Reset(job.pace)
				if err := job.do(ctx); err != nil && ctx.Err() == nil {
					s.cfg.Log.Error("job failed; it is tried again", "job", job.name, "err", err)
				}
			}
		})
	}
}

// forget deletes what was over long ago. Commands come first: a deployment shows the
// one that made it.
func (s *Server) forget(ctx context.Context) error {
	h := store.Retention{Age: time.Duration(s.cfg.RetentionDays) * 24 * time.Hour, Rows: s.cfg.RetentionRows}
	return errors.Join(s.svc.Commands.Prune(ctx, h), s.svc.Apps.Forget(ctx, h), s.svc.Events.Prune(ctx, h))
}

func (s *Server) http(h http.Handler, config *tls.Config) *http.Server {
	w := &http.Server{
		Handler:           s.realIP(h),
		TLSConfig:         config,
		ReadHeaderTimeout: 10 * time.Second, // the rest has a deadline for each body and answer, in rest
		IdleTimeout:       120 * time.Second,
		MaxHeaderBytes:    32 << 10,
		ConnContext:       func(ctx context.Context, _ net.Conn) context.Context { return auth.WithCertificateCache(ctx) },
		HTTP2:             &http.HTTP2Config{SendPingTimeout: 30 * time.Second, PingTimeout: 15 * time.Second},
		ErrorLog:          slog.NewLogLogger(s.cfg.Log.Handler(), slog.LevelDebug),
	}
	if !http2Safe(runtime.Version()) {
		w.TLSNextProto = map[string]func(*http.Server, *tls.Conn, http.Handler){}
		w.Protocols = new(http.Protocols)
		w.Protocols.SetHTTP1(true)
		s.cfg.Log.Warn("HTTP/2 is off: this binary was built with a Go whose HTTP/2 server can be crashed from outside", "go", runtime.Version())
	}
	return w
}

func (s *Server) tls(client tls.ClientAuthType) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		ClientAuth: client,
		Time:       s.cfg.Clock,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			return s.authority.ServerCertificate()
		},
	}
}
