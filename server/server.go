// Package server runs the Beckon server. It opens the data directory and
// database, listens for agents and operators, and runs the background jobs. It
// also provides the local maintenance operations: backup, restore and check.
//
// The services are constructed in internal/wiring, and the HTTP endpoints are
// in internal/httpapi.
package server

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/internal/durable"
	"github.com/beckon-fleet/beckon/server/internal/audit"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/backup"
	"github.com/beckon-fleet/beckon/server/internal/httpapi"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/secret"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/trace"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

// Server is one, with all that it has.
type Server struct {
	cfg       Config
	lock      *store.Lock
	store     *store.Store
	authority *pki.Authority
	svc       *wiring.Services
	tracer    *trace.Tracer
	api       *httpapi.Server
	stopping  chan struct{}
}

// New opens the data folder, and makes at the first start what is missing in
// it: database, keys, certificates. It refuses a folder that another server
// uses, keys or a database that are damaged or were lost, and a database of a
// newer version. Run or Close ends it.
func New(ctx context.Context, cfg Config) (*Server, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	// Check this first, so that a rejected data directory is left untouched.
	if err := store.CheckNotLegacy(ctx, cfg.Database); err != nil {
		return nil, err
	}
	if err := durable.EnsurePrivateDir(cfg.DataDir); err != nil {
		return nil, fmt.Errorf("data folder: %w", err)
	}
	lock, err := store.AcquireLock(ctx, cfg.DataDir, cfg.Database)
	if err != nil {
		return nil, err
	}
	var s *Server
	if err = tidy(ctx, cfg); err == nil {
		s, err = open(ctx, cfg)
	}
	if err != nil {
		lock.Release()
		return nil, err
	}
	s.lock = lock
	return s, nil
}

// tidy ends what a process that was killed had begun in the folder, a restore above
// all.
func tidy(ctx context.Context, cfg Config) error {
	return errors.Join(durable.RemoveTempFiles(cfg.DataDir), backup.Recover(cfg.DataDir, backup.TimelineChecker(ctx, cfg.Database)))
}

func open(ctx context.Context, cfg Config) (*Server, error) {
	st, authority, err := openKept(ctx, cfg)
	if err != nil {
		return nil, err
	}
	keys, err := secret.OpenKeys(ctx, st, cfg.SecretKeyFile)
	if err != nil {
		return nil, errors.Join(err, st.Close())
	}
	filesDir := filepath.Join(cfg.DataDir, "files")
	if err := durable.EnsurePrivateDir(filesDir); err != nil {
		return nil, errors.Join(fmt.Errorf("create upload directory: %w", err), st.Close())
	}
	s := &Server{cfg: cfg, store: st, authority: authority, stopping: make(chan struct{})}
	s.tracer = trace.New(cfg.OTLPEndpoint, cfg.Version, cfg.Log)
	s.svc, err = wiring.New(wiring.Config{
		Store:               st,
		Authority:           authority,
		SecretKeys:          keys,
		Clock:               cfg.Clock,
		Log:                 cfg.Log,
		Tracer:              s.tracer,
		Stopping:            s.stopping,
		FilesDir:            filesDir,
		AuditCheckpointFile: filepath.Join(cfg.DataDir, audit.CheckpointFile),
		AgentURL:            cfg.AgentURL,
		HeartbeatInterval:   cfg.Intervals.Heartbeat,
		StreamMaxAge:        cfg.Intervals.StreamMaxAge,
		Protocol:            cfg.Protocol,
		AllowSigned:         cfg.AllowSigned,
	})
	if err == nil {
		err = s.svc.Start(ctx)
	}
	if err != nil {
		s.tracer.Close()
		return nil, errors.Join(err, st.Close())
	}
	s.api = httpapi.New(st, authority, s.svc, httpapi.Config{
		Version:            cfg.Version,
		AgentURL:           cfg.AgentURL,
		Protocol:           cfg.Protocol,
		Clock:              cfg.Clock,
		Log:                cfg.Log,
		Stopping:           s.stopping,
		TokenCheckInterval: cfg.Intervals.Sweep,
	})
	return s, nil
}

// openKept opens the database and the keys, or makes both at the first start. The
// database comes first: so keys without one mean that it was lost, and one that
// is in use without keys that they were. Neither is ever begun anew by itself.
func openKept(ctx context.Context, cfg Config) (st *store.Store, authority *pki.Authority, err error) {
	if pki.Exists(cfg.DataDir) {
		if err := store.CheckExists(cfg.Database); err != nil {
			return nil, nil, err
		}
	}
	if st, err = store.Open(ctx, cfg.Database, cfg.Clock); err != nil {
		return nil, nil, err
	}
	used, err := auth.NewOperators(st).HasTokens(ctx)
	if err == nil && used {
		err = pki.CheckExists(cfg.DataDir)
	}
	if err == nil {
		authority, err = pki.Open(cfg.DataDir, cfg.Clock, cfg.TLSNames)
	}
	if err != nil {
		return nil, nil, errors.Join(err, st.Close())
	}
	return st, authority, nil
}

// Close ends a server that is not to Run.
func (s *Server) Close() {
	s.tracer.Close()
	if err := s.svc.Audit.Checkpoint(context.Background()); err != nil {
		s.cfg.Log.Warn("the mark of the audit is an older one", "err", err)
	}
	s.store.Close()
	s.lock.Release()
}

// Pin is the fingerprint of the cluster's CA, which agents and remote command
// lines hold against what they are shown.
func (s *Server) Pin() seal.Pin { return s.authority.Pin() }

// FirstToken mints an operator token when there is none yet, which is at the
// first start; else it returns "".
func (s *Server) FirstToken(ctx context.Context) (string, error) {
	any, err := s.svc.Operators.HasTokens(ctx)
	if err != nil || any {
		return "", err
	}
	return s.svc.Operators.CreateAdminToken(s.svc.Audit.WithAction(ctx, audit.Action{Call: "beckon server"}))
}

// MintToken mints an operator token in the data folder of a server that may be
// running: the way back in for whoever owns the machine.
func MintToken(ctx context.Context, cfg Config) (string, error) {
	st, cfg, err := join(ctx, cfg)
	if err != nil {
		return "", err
	}
	defer st.Close()
	authority, err := pki.Load(cfg.DataDir, cfg.Clock)
	if err != nil {
		return "", err
	}
	log := audit.New(st, authority, filepath.Join(cfg.DataDir, audit.CheckpointFile), cfg.Log)
	return auth.NewOperators(st).CreateAdminToken(log.WithAction(ctx, audit.Action{Call: "beckon server token"}))
}

// join opens the database of a server that may be running.
func join(ctx context.Context, cfg Config) (*store.Store, Config, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, cfg, err
	}
	if cut, err := backup.Interrupted(cfg.DataDir); cut || err != nil {
		return nil, cfg, errors.Join(err, api.Errorf(api.Conflict, "a restore of %s was cut off: start the server, which finishes it", cfg.DataDir))
	}
	if !pki.Exists(cfg.DataDir) {
		return nil, cfg, api.Errorf(api.NotFound, "there is no server in %s; start one with `beckon server --data %s`", cfg.DataDir, cfg.DataDir)
	}
	if err := store.CheckExists(cfg.Database); err != nil {
		return nil, cfg, err
	}
	if err := store.CheckNotLegacy(ctx, cfg.Database); err != nil {
		return nil, cfg, err
	}
	st, err := store.OpenShared(ctx, cfg.Database, cfg.Clock)
	return st, cfg, err
}
