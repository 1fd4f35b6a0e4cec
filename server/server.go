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
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/internal/durable"
	"github.com/beckon-fleet/beckon/server/internal/audit"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/backup"
	"github.com/beckon-fleet/beckon/server/internal/httpapi"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/trace"
	"github.com/beckon-fleet/beckon/server/internal/vault"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

// Server is a Beckon server. Create one with [New].
type Server struct {
	cfg       Config
	lock      *store.Lock
	store     *store.Store
	authority *pki.Authority
	svc       *wiring.Services
	tracer    *trace.Tracer
	api       *httpapi.Server
	stopping  chan struct{}

	certificate *pki.ExternalCertificate // nil without Config.TLSCertFile
}

// New opens and locks the data directory. On first start it creates the
// database, keys and certificates. The caller must call either [Server.Run] or
// [Server.Close].
//
// It fails if another server is using the directory or database, if the keys or
// database are corrupt or missing, or if the schema version is unsupported.
func New(ctx context.Context, cfg Config) (*Server, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	var certificate *pki.ExternalCertificate
	if cfg.TLSCertFile != "" {
		if certificate, err = pki.LoadExternal(cfg.TLSCertFile, cfg.TLSKeyFile, cfg.Log); err != nil {
			return nil, err
		}
	}
	// Reject a database from a pre-release version before anything else, so that its
	// data directory is left untouched.
	if err := store.CheckNotLegacy(ctx, cfg.Database); err != nil {
		return nil, err
	}
	if err := durable.EnsurePrivateDir(cfg.DataDir); err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	acquireLock := store.AcquireLock
	if cfg.Storage != "" {
		acquireLock = store.AcquireSharedLock
	}
	lock, err := acquireLock(ctx, cfg.DataDir, cfg.Database)
	if err != nil {
		return nil, err
	}
	var s *Server
	if err = recoverDataDir(ctx, cfg); err == nil {
		s, err = open(ctx, cfg, certificate)
	}
	if err != nil {
		lock.Release()
		return nil, err
	}
	s.lock = lock
	return s, nil
}

// recoverDataDir cleans up after a crash: it removes temporary files and
// completes or rolls back an interrupted restore.
func recoverDataDir(ctx context.Context, cfg Config) error {
	return errors.Join(durable.RemoveTempFiles(cfg.DataDir),
		backup.Recover(cfg.DataDir, backup.TimelineChecker(ctx, cfg.Database)))
}

func open(ctx context.Context, cfg Config, certificate *pki.ExternalCertificate) (*Server, error) {
	fileStorage, err := cfg.openStorage()
	if err != nil {
		return nil, err
	}
	st, err := openStore(ctx, cfg)
	if err != nil {
		return nil, err
	}
	// Check that the storage belongs to this database before openKeys, so that a
	// misconfigured server does not create keys in an empty database.
	if err := fileStorage.VerifyBeforeStart(ctx, st); err != nil {
		return nil, errors.Join(err, st.Close())
	}
	v, authority, err := openKeys(ctx, cfg, st)
	if err != nil {
		return nil, errors.Join(err, st.Close())
	}
	if err := fileStorage.Start(ctx, st); err != nil {
		return nil, errors.Join(err, st.Close())
	}
	s := &Server{cfg: cfg, store: st, authority: authority, certificate: certificate, stopping: make(chan struct{})}
	s.tracer = trace.New(cfg.OTLPEndpoint, cfg.Version, cfg.Log)
	s.svc, err = wiring.New(wiring.Config{
		Store:               st,
		Authority:           authority,
		Vault:               v,
		Blobs:               fileStorage.Blobs,
		BackupStorage:       fileStorage.Backups,
		ServerBackup:        backupSource(cfg, st, fileStorage),
		CheckoutDir:         filepath.Join(cfg.DataDir, "checkouts"),
		TransferStorage:     fileStorage.Transfers,
		RegistryStorage:     fileStorage.Registry,
		MaxTransferSize:     cfg.MaxTransferSize,
		Clock:               cfg.Clock,
		Log:                 cfg.Log,
		Tracer:              s.tracer,
		Stopping:            s.stopping,
		AuditCheckpointFile: filepath.Join(cfg.DataDir, audit.CheckpointFile),
		Version:             cfg.Version,
		KubeAgent:           cfg.kubeAgent,
		AgentBinaryDirs:     cfg.AgentBinaryDirs,
		AgentURL:            cfg.AgentURL,
		PublicURL:           cfg.PublicURL,
		OIDC:                cfg.OIDC,
		HeartbeatInterval:   cfg.Intervals.Heartbeat,
		RescheduleAfter:     cfg.RescheduleAfter,
		StreamMaxAge:        cfg.Intervals.StreamMaxAge,
		Protocol:            cfg.Protocol,
		AllowSigned:         cfg.AllowSigned,
		ResolveImages:       !cfg.NoResolveImages,
		PostgresImage:       cfg.PostgresImage,
		NotifyTransport:     cfg.NotifyTransport,
		Name:                cfg.Name,
		SharedSettings:      cfg.sharedSettings(),
	})
	if err == nil {
		err = st.Bus().Check(ctx)
	}
	if err == nil {
		err = errors.Join(s.svc.Start(ctx), s.warnIfPaused(ctx))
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
		Certificate:        certificate,
		NoPerNodeMetrics:   cfg.NoPerNodeMetrics,
		TokenCheckInterval: cfg.Intervals.Sweep,
	})
	return s, nil
}

// openStore opens the database. It creates the database only for a new data
// directory, because a missing database otherwise indicates data loss.
func openStore(ctx context.Context, cfg Config) (*store.Store, error) {
	if pki.Initialized(cfg.DataDir) {
		if err := store.CheckExists(cfg.Database); err != nil {
			return nil, err
		}
	}
	return store.Open(ctx, cfg.Database, cfg.Clock)
}

// Close releases the server's resources. Call it only if Run is not called.
func (s *Server) Close() {
	s.tracer.Close()
	if err := s.svc.Audit.Checkpoint(context.Background()); err != nil {
		s.cfg.Log.Warn("failed to write the final audit checkpoint", "err", err)
	}
	s.store.Close()
	s.lock.Release()
}

// Pin returns the fingerprint of the fleet CA, which agents and the CLI use
// to verify the server.
func (s *Server) Pin() seal.Pin { return s.authority.Pin() }

// Signer returns the key that signs messages to agents. The conformance suite uses it
// to construct test messages.
func (s *Server) Signer() seal.Signer { return s.authority.Signer() }

// FirstToken creates and returns an admin token if no operator token exists
// yet. Otherwise it returns "".
func (s *Server) FirstToken(ctx context.Context) (string, error) {
	return s.svc.Operators.CreateFirstToken(s.svc.Audit.WithAction(ctx, audit.Action{Operation: "beckon server"}))
}

// CreateAdminToken creates an admin token directly in the database, so that anyone
// with access to it and the secret key can recover from a lost token. The server
// may be running.
func CreateAdminToken(ctx context.Context, cfg Config) (string, error) {
	st, cfg, err := openShared(ctx, cfg)
	if err != nil {
		return "", err
	}
	defer st.Close()
	authority, err := pki.Load(ctx, st, vault.Existing(cfg.SecretKeyFile), cfg.Clock)
	if err != nil {
		return "", err
	}
	auditLog := audit.New(st, authority, filepath.Join(cfg.DataDir, audit.CheckpointFile), cfg.Log)
	ctx = auditLog.WithAction(ctx, audit.Action{Operation: "beckon server token"})
	return auth.NewOperators(st).CreateAdminToken(ctx)
}

// openShared opens the database without locking it, so the server may be
// running. It also returns cfg with defaults applied.
func openShared(ctx context.Context, cfg Config) (*store.Store, Config, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, cfg, err
	}
	if interrupted, err := backup.Interrupted(cfg.DataDir); interrupted || err != nil {
		return nil, cfg, errors.Join(err,
			api.Errorf(api.Conflict, "a restore of %s was interrupted; start the server to complete it", cfg.DataDir))
	}
	if err := checkHasData(ctx, cfg); err != nil {
		return nil, cfg, err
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

// checkHasData returns [api.NotFound] unless a server has been started with cfg. The
// data directory of a server on PostgreSQL may be empty.
func checkHasData(ctx context.Context, cfg Config) error {
	if strings.HasPrefix(cfg.Database, "sqlite:") {
		if pki.Initialized(cfg.DataDir) || store.CheckExists(cfg.Database) == nil {
			return nil
		}
		return api.Errorf(api.NotFound,
			"no server data in %s; create it with `beckon server --data %s`", cfg.DataDir, cfg.DataDir)
	}
	tables, err := store.PostgresTables(ctx, cfg.Database)
	if err == nil && len(tables) == 0 {
		return api.Errorf(api.NotFound,
			"the PostgreSQL database is empty; check BECKON_DATABASE, or start the server to initialize it")
	}
	return err
}
