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
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/console"
)

// Listeners holds the network listeners of the two APIs.
type Listeners struct {
	Agents       net.Listener
	Operators    net.Listener // if equal to Agents, the TLS server name selects the API
	OperatorsTLS bool         // serve the operator API over TLS
}

// flushTimeout is how long storing buffered state may take at shutdown. Together
// with shutdownTimeout, it is below Docker's default stop timeout of ten seconds.
const flushTimeout = 6 * time.Second

// Run serves both APIs and runs the background jobs until ctx is done, a
// listener fails, the database lock is lost or the database is replaced. If other
// servers are online, it keeps serving for Config.ShutdownDelay after ctx is done.
// At shutdown, long polls and other waiting requests return immediately. Run then
// waits for its goroutines and closes the server.
func (s *Server) Run(ctx context.Context, listeners Listeners) error {
	defer s.Close()
	failed := make(chan error, 4) // two listeners, Lock.Maintain and Membership.Run

	// These goroutines hold long-lived database connections. They stop only after all
	// requests and jobs have finished.
	var connections sync.WaitGroup
	defer connections.Wait()
	connectionsCtx, disconnect := context.WithCancel(context.WithoutCancel(ctx))
	defer disconnect()
	registered := make(chan struct{})
	connections.Go(func() { failed <- s.lock.Maintain(connectionsCtx, s.cfg.Log) })
	connections.Go(func() { s.store.Bus().Run(connectionsCtx, s.cfg.Log) })
	connections.Go(func() { failed <- s.svc.Membership.Run(connectionsCtx, registered, s.runLeaderJobs) })
	<-registered

	var wg sync.WaitGroup
	jobsCtx, stopJobs := context.WithCancel(connectionsCtx)
	wg.Go(func() { s.runServerJobs(jobsCtx) })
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

	var err error
	timeout := shutdownTimeout
	select {
	case <-ctx.Done():
		timeout = s.drain()
	case err = <-failed:
		s.svc.Membership.Drain()
	}
	stopJobs()
	close(s.stopping)
	s.svc.Hub.Close()
	err = errors.Join(err, shutdown(servers, timeout))
	wg.Wait()
	s.flushBuffers()
	return err
}

// flushBuffers stores the state that services buffer in memory. It has its own
// timeout, because a stalled client can use up the timeout for in-flight requests.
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
	// Send the remaining bus messages to the other servers. If that fails, they find
	// the changes by polling.
	_ = s.store.Bus().Sync(ctx)
}

// boundServer is an HTTP server and its listener.
type boundServer struct {
	*http.Server
	listener net.Listener
}

func (s *Server) httpServers(listeners Listeners) []boundServer {
	operatorAPI := s.api.OperatorHandler()
	agents := withHealthChecks(s.cfg.AgentMiddleware(s.api.AgentHandler()), operatorAPI)
	operators := console.New(console.Config{
		API: operatorAPI, SignIn: s.svc.SignIn,
		PublicURL: s.cfg.PublicURL, Clock: s.cfg.Clock, Log: s.cfg.Log,
	})
	agentListener := s.withProxyProtocol(admission.Listener(listeners.Agents))
	if listeners.Operators == listeners.Agents {
		return []boundServer{
			{s.newHTTPServer(s.routeBySNI(agents, operators), s.sharedTLSConfig()), agentListener},
		}
	}
	var operatorTLS *tls.Config
	if listeners.OperatorsTLS {
		operatorTLS = s.operatorTLSConfig()
	}
	return []boundServer{
		// Package httpapi verifies the client certificate on each request.
		{s.newHTTPServer(agents, s.tlsConfig(tls.RequestClientCert)), agentListener},
		{s.newHTTPServer(operators, operatorTLS), s.withProxyProtocol(listeners.Operators)},
	}
}

func (s *Server) newHTTPServer(h http.Handler, config *tls.Config) *http.Server {
	srv := &http.Server{
		Handler:           s.realIP(s.closeWhenDraining(h)),
		TLSConfig:         config,
		ReadHeaderTimeout: 10 * time.Second, // body deadlines are set in internal/rest
		IdleTimeout:       120 * time.Second,
		MaxHeaderBytes:    32 << 10,
		ConnContext:       func(ctx context.Context, _ net.Conn) context.Context { return auth.WithCertificateCache(ctx) },
		HTTP2: &http.HTTP2Config{
			SendPingTimeout: 30 * time.Second, PingTimeout: 15 * time.Second,
			// Disable the HPACK dynamic table for response headers. Request IDs and
			// dates never repeat, so they would only fill a table of about 10 KiB on
			// every node's connection.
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
		MinVersion:     tls.VersionTLS13,
		ClientAuth:     clientAuth,
		Time:           s.cfg.Clock,
		GetCertificate: s.fleetCertificate,
	}
}
