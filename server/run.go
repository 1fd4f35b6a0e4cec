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

	"github.com/beckon-fleet/beckon/server/internal/admission"
	"github.com/beckon-fleet/beckon/server/internal/alert"
	"github.com/beckon-fleet/beckon/server/internal/audit"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/console"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/history"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Listeners holds the network listeners of the two APIs.
type Listeners struct {
	Agents       net.Listener
	Operators    net.Listener // if equal to Agents, the TLS server name selects the API
	OperatorsTLS bool         // serve the operator API over TLS
}

// shutdownTimeout is how long in-flight requests may take at shutdown. It is
// below the five seconds that net/http would wait for a connection that never
// sent a request.
const shutdownTimeout = 3 * time.Second

// flushTimeout is how long storing buffered state may take at shutdown. With
// shutdownTimeout, it stays below the ten seconds that Docker allows.
const flushTimeout = 6 * time.Second

// maxInitialJobDelay bounds the wait before a job's first run, so that history
// is pruned even on a server that restarts often.
const maxInitialJobDelay = 30 * time.Second

// Run serves both APIs and runs the background jobs until ctx is done, a
// listener fails or the database lock is lost. At shutdown, long polls and
// other waiting requests return immediately. Run then waits for its goroutines
// and closes the server.
func (s *Server) Run(ctx context.Context, listeners Listeners) error {
	defer s.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	failed := make(chan error, 3) // two listeners and the lock
	servers := s.httpServers(listeners)
	for _, srv := range servers {
		wg.Go(func() {
			if srv.TLSConfig == nil {
				failed <- srv.Serve(srv.listener)
				return
			}
			failed <- srv.ServeTLS(srv.listener, "", "")
		})
	}
	wg.Go(func() { failed <- s.lock.Maintain(ctx, s.cfg.Log) })
	wg.Go(func() { s.store.Bus().Run(ctx, s.cfg.Log) })
	wg.Go(func() { s.svc.Hub.Run(ctx) })
	wg.Go(func() { s.svc.Controller.Run(ctx, s.cfg.Intervals.Sweep) })
	wg.Go(func() { s.svc.BuildQueue.Run(ctx, s.cfg.Intervals.Sweep) })
	wg.Go(func() { s.svc.Pipeline.Run(ctx) })
	wg.Go(func() { s.svc.Databases.Run(ctx, s.cfg.Intervals.Sweep) })
	wg.Go(func() { s.svc.Backups.Run(ctx, s.cfg.Intervals.Sweep) })
	wg.Go(func() { s.svc.Notifier.Run(ctx) })
	wg.Go(func() { s.svc.Transfers.Run(ctx) })
	s.startJobs(ctx, &wg)

	var err error
	select {
	case <-ctx.Done():
	case err = <-failed:
	}
	cancel()
	close(s.stopping)
	s.svc.Hub.Close()
	shutdownCtx, cancelShutdown := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
	defer cancelShutdown()
	for _, srv := range servers {
		err = errors.Join(err, shutdown(shutdownCtx, srv.Server))
	}
	wg.Wait()
	s.flushBuffers()
	return err
}

// flushBuffers stores the state that services buffer in memory. It has its own
// timeout, because a stalled client can use up the one for in-flight requests.
func (s *Server) flushBuffers() {
	ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
	defer cancel()
	err := errors.Join(
		s.svc.Presence.Flush(ctx),
		s.svc.Logs.Sweep(ctx),
		s.svc.Audit.Flush(ctx),
		s.svc.Operators.Flush(ctx),
		s.svc.Traffic.FlushAll(ctx),
		s.svc.History.FlushAll(ctx), // last, because it takes longest and matters least
	)
	if err != nil {
		s.cfg.Log.Warn("failed to flush buffered state at shutdown", "err", err)
	}
}

// boundServer is an HTTP server and its listener.
type boundServer struct {
	*http.Server
	listener net.Listener
}

func (s *Server) httpServers(listeners Listeners) []boundServer {
	agents := s.cfg.AgentMiddleware(s.api.AgentHandler())
	operators := console.New(console.Config{
		API: s.api.OperatorHandler(), SignIn: s.svc.SignIn,
		PublicURL: s.cfg.PublicURL, Clock: s.cfg.Clock, Log: s.cfg.Log,
	})
	if listeners.Operators == listeners.Agents {
		return []boundServer{
			{s.newHTTPServer(s.routeBySNI(agents, operators), s.sharedTLSConfig()), s.withProxyProtocol(listeners.Agents)},
		}
	}
	var operatorTLS *tls.Config
	if listeners.OperatorsTLS {
		operatorTLS = s.operatorTLSConfig()
	}
	return []boundServer{
		// Package httpapi verifies the client certificate on each request.
		{s.newHTTPServer(agents, s.tlsConfig(tls.RequestClientCert)), s.withProxyProtocol(listeners.Agents)},
		{s.newHTTPServer(operators, operatorTLS), s.withProxyProtocol(listeners.Operators)},
	}
}

// shutdown stops srv gracefully, or forcibly once ctx expires.
func shutdown(ctx context.Context, srv *http.Server) error {
	err := srv.Shutdown(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		err = srv.Close()
	}
	return err
}

// startJobs starts the periodic background jobs. They are idempotent, so a
// failed run is logged and retried at the next interval.
func (s *Server) startJobs(ctx context.Context, wg *sync.WaitGroup) {
	for _, job := range []struct {
		name     string
		interval time.Duration
		run      func(context.Context) error
	}{
		{"flush heartbeats", s.cfg.Intervals.Flush, s.svc.Presence.Flush},
		{"mark nodes offline", s.cfg.Intervals.Sweep, s.svc.Presence.Sweep},
		{"update the heartbeat interval", s.cfg.Intervals.Sweep, s.svc.Presence.UpdateInterval},
		{"log overload", s.cfg.Intervals.Sweep, admission.NewMonitor(s.svc.Limiters, s.cfg.Log).Check},
		{"expire duplicate agents", s.cfg.Intervals.Sweep, s.svc.Heartbeats.Sweep},
		{"delete unused pending nodes", s.cfg.Intervals.Sweep, s.svc.Enroll.Sweep},
		{"expire commands", s.cfg.Intervals.Sweep, s.svc.Commands.Expire},
		{"advance batches", s.cfg.Intervals.Sweep, s.svc.Commands.Advance},
		{"sweep agent upgrades", s.cfg.Intervals.Sweep, s.svc.Upgrades.Sweep},
		// A log lease is a time-limited request to send logs.
		{"sweep log leases", s.cfg.Intervals.Sweep, s.svc.Logs.Sweep},
		{"evaluate alerts", alert.Interval, s.svc.Alerts.Evaluate},
		{"checkpoint audit log", time.Second, s.svc.Audit.Checkpoint},
		{"flush audit rejection counts", audit.TickInterval, s.svc.Audit.Tick},
		{"flush operator token usage", time.Minute, s.svc.Operators.Flush},
		{"reload the TLS certificate", s.cfg.Intervals.Sweep, s.reloadCertificate},
		{"prune console sessions", time.Hour, s.svc.Operators.PruneSessions},
		{"flush metrics history", history.FlushInterval, s.svc.History.Flush},
		{"prune metrics history", time.Hour, s.svc.History.Prune},
		{"flush traffic history", history.TrafficFlushInterval, s.svc.Traffic.Flush},
		{"prune traffic history", time.Hour, s.svc.Traffic.Prune},
		{"prune idempotency keys", time.Hour, s.svc.Idempotency.Sweep},
		{"prune unused files", time.Hour, s.svc.Files.Sweep},
		{"prune agent releases", time.Hour, s.svc.Releases.Sweep},
		{"collect registry garbage", time.Hour, s.svc.Registry.Sweep},
		{"prune secret reads and deliveries", time.Hour, s.svc.Secrets.Sweep},
		{"prune database logs", time.Hour, s.svc.Databases.PruneLogs},
		{"prune builds", time.Hour, s.svc.Builds.Prune},
		{"prune SSH grants", time.Hour, s.svc.Access.Sweep},
		{"purge removed nodes", time.Hour, s.svc.Enroll.Purge},
		{"warn about a paused fleet", time.Hour, s.warnIfPaused},
		{"prune history", time.Hour, s.pruneHistory},
	} {
		wg.Go(func() {
			tick := time.NewTicker(min(job.interval, maxInitialJobDelay))
			defer tick.Stop()
			for {
				select {
				case <-ctx.Done():
					return
				case <-tick.C:
				}
				tick.Reset(job.interval)
				if err := job.run(ctx); err != nil && ctx.Err() == nil {
					s.cfg.Log.Error("background job failed; will retry", "job", job.name, "err", err)
				}
			}
		})
	}
}

// warnIfPaused reminds the operator to resume the fleet after a restore.
func (s *Server) warnIfPaused(ctx context.Context) error {
	paused, err := fleetpause.Active(ctx, s.store)
	if paused {
		s.cfg.Log.Warn("automatic changes are paused after a restore; " +
			"review `beckon fleet diff`, then run `beckon fleet resume`")
	}
	return err
}

// pruneHistory applies the retention limits. Commands are pruned first because
// deployments refer to them.
func (s *Server) pruneHistory(ctx context.Context) error {
	retention := store.Retention{Age: time.Duration(s.cfg.RetentionDays) * 24 * time.Hour, Rows: s.cfg.RetentionRows}
	return errors.Join(
		s.svc.Commands.Prune(ctx, retention),
		s.svc.Apps.Prune(ctx, retention),
		s.svc.Operations.Prune(ctx, retention),
		s.svc.Upgrades.Prune(ctx, retention),
		s.svc.Alerts.Prune(ctx, retention),
		s.svc.Events.Prune(ctx, retention),
	)
}

func (s *Server) newHTTPServer(h http.Handler, config *tls.Config) *http.Server {
	srv := &http.Server{
		Handler:           s.realIP(h),
		TLSConfig:         config,
		ReadHeaderTimeout: 10 * time.Second, // body deadlines are set in internal/rest
		IdleTimeout:       120 * time.Second,
		MaxHeaderBytes:    32 << 10,
		ConnContext:       func(ctx context.Context, _ net.Conn) context.Context { return auth.WithCertificateCache(ctx) },
		HTTP2: &http.HTTP2Config{
			SendPingTimeout: 30 * time.Second, PingTimeout: 15 * time.Second,
			// Do not index response headers. Request IDs and dates never repeat, and
			// would fill a table of about 10 KiB on every node's connection.
			MaxEncoderHeaderTableSize: 1,
		},
		ErrorLog: slog.NewLogLogger(s.cfg.Log.Handler(), slog.LevelDebug),
	}
	if !hasHTTP2CrashFix(runtime.Version()) {
		srv.TLSNextProto = map[string]func(*http.Server, *tls.Conn, http.Handler){}
		srv.Protocols = new(http.Protocols)
		srv.Protocols.SetHTTP1(true)
		s.cfg.Log.Warn("HTTP/2 disabled: this Go version is vulnerable to GO-2026-6617", "go", runtime.Version())
	}
	return srv
}

func (s *Server) tlsConfig(clientAuth tls.ClientAuthType) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		ClientAuth: clientAuth,
		Time:       s.cfg.Clock,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			return s.authority.ServerCertificate()
		},
	}
}
