// Package wiring constructs the server's services and connects them to each
// other. The server and the service tests (package servertest) both use it.
package wiring

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/access"
	"github.com/beckon-fleet/beckon/server/internal/admission"
	"github.com/beckon-fleet/beckon/server/internal/alert"
	"github.com/beckon-fleet/beckon/server/internal/app"
	"github.com/beckon-fleet/beckon/server/internal/audit"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/backup"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/build"
	"github.com/beckon-fleet/beckon/server/internal/catalog"
	"github.com/beckon-fleet/beckon/server/internal/cluster"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/controller"
	"github.com/beckon-fleet/beckon/server/internal/database"
	"github.com/beckon-fleet/beckon/server/internal/enroll"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/file"
	"github.com/beckon-fleet/beckon/server/internal/git"
	"github.com/beckon-fleet/beckon/server/internal/heartbeat"
	"github.com/beckon-fleet/beckon/server/internal/helm"
	"github.com/beckon-fleet/beckon/server/internal/history"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/image"
	"github.com/beckon-fleet/beckon/server/internal/ingress"
	"github.com/beckon-fleet/beckon/server/internal/inventory"
	"github.com/beckon-fleet/beckon/server/internal/logs"
	"github.com/beckon-fleet/beckon/server/internal/membership"
	"github.com/beckon-fleet/beckon/server/internal/mesh"
	"github.com/beckon-fleet/beckon/server/internal/mirror"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/nodeconfig"
	"github.com/beckon-fleet/beckon/server/internal/notify"
	"github.com/beckon-fleet/beckon/server/internal/nudge"
	"github.com/beckon-fleet/beckon/server/internal/operation"
	"github.com/beckon-fleet/beckon/server/internal/pipeline"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/presence"
	"github.com/beckon-fleet/beckon/server/internal/registry"
	"github.com/beckon-fleet/beckon/server/internal/release"
	"github.com/beckon-fleet/beckon/server/internal/revision"
	"github.com/beckon-fleet/beckon/server/internal/secret"
	"github.com/beckon-fleet/beckon/server/internal/signin"
	"github.com/beckon-fleet/beckon/server/internal/source"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/trace"
	"github.com/beckon-fleet/beckon/server/internal/transfer"
	"github.com/beckon-fleet/beckon/server/internal/upgrade"
	"github.com/beckon-fleet/beckon/server/internal/vault"
	"github.com/beckon-fleet/beckon/server/internal/webhook"
)

// Config holds the resources and settings that the services are built from.
// Fields are required unless noted.
type Config struct {
	Store     *store.Store
	Authority *pki.Authority
	Vault     *vault.Vault
	Blobs     blob.Store
	Clock     func() time.Time
	Log       *slog.Logger
	Tracer    *trace.Tracer   // nil disables tracing
	Stopping  <-chan struct{} // closed at shutdown to end log and event streams; may be nil

	BackupStorage   blob.Bucket
	ServerBackup    backup.Source // what a backup of the server contains
	TransferStorage blob.Bucket   // holds uploads and exports
	MaxTransferSize int64         // in bytes; 0 means transfer.DefaultMaxSize

	RegistryStorage     blob.Bucket
	CheckoutDir         string // holds git checkouts; emptied at startup
	MaxFileSize         int64  // in bytes; 0 means api.MaxFileBytes
	AuditCheckpointFile string

	Version         string      // of the server
	KubeAgent       helm.Source // Kubernetes agent's chart and image, shown in Helm install commands
	AgentBinaryDirs []string    // searched for bundled agent binaries; may be empty

	AgentURL          string             // server URL shown in join commands
	PublicURL         string             // origin of the console, without a trailing slash; may be empty
	OIDC              *signin.OIDCConfig // nil disables OpenID Connect
	HeartbeatInterval time.Duration      // 0 means that it depends on the size of the fleet
	RescheduleAfter   time.Duration      // 0 means controller.DefaultRescheduleAfter
	StreamMaxAge      time.Duration      // maximum age of an agent's event stream; 0 means no limit
	Protocol          api.ProtocolRange  // supported protocol versions
	AllowSigned       bool               // let any node sign requests instead of using mutual TLS
	ResolveImages     bool               // contact image registries
	PostgresImage     string             // see database.Config.Image
	NotifyTransport   http.RoundTripper  // sends notifications; nil means http.DefaultTransport

	Name           string            // of the server
	SharedSettings map[string]string // see membership.Config.Settings; may be nil
}

// Services holds the services of one server.
type Services struct {
	Hub         *nudge.Hub
	Membership  *membership.Service
	Limiters    *admission.Limiters
	Vault       *vault.Vault
	Verifier    *auth.Verifier
	ReplayCache *auth.ReplayCache
	Operators   *auth.Operators
	SignIn      *signin.Service
	Events      *event.Service
	Audit       *audit.Service
	Idempotency *idempotency.Service

	Transfers     *transfer.Service
	ServerBackups *backup.Storage

	Clusters    *cluster.Service
	Inventories *inventory.Service

	Presence   *presence.Tracker
	Nodes      *node.Service
	NodeConfig *nodeconfig.Service
	Access     *access.Service
	Secrets    *secret.Service
	Files      *file.Service
	Releases   *release.Service
	Git        *git.Service
	Sources    *source.Service
	Images     *image.Service
	Registry   *registry.Service
	Ingress    *ingress.Service
	Mesh       *mesh.Service
	Builds     *build.Service
	Notifier   *notify.Service
	Alerts     *alert.Service
	Commands   *command.Service
	BuildQueue *build.Queue
	Operations *operation.Service
	Upgrades   *upgrade.Service
	Controller *controller.Controller
	Apps       *app.Service
	Pipeline   *pipeline.Pipeline
	Webhooks   *webhook.Service
	Databases  *database.Service
	Backups    *catalog.Service
	Logs       *logs.Service
	History    *history.Service
	Traffic    *history.Traffic
	Heartbeats *heartbeat.Service
	Enroll     *enroll.Service
}

// New constructs the services in dependency order. It does no I/O and starts no
// goroutines.
func New(cfg Config) (*Services, error) {
	s := newBaseServices(cfg)
	st, authority, hub := cfg.Store, cfg.Authority, s.Hub
	apps := app.Config{
		Store: st, Hub: hub, Nodes: s.Nodes, Revisions: revision.NewStore(cfg.Vault),
		Secrets: s.Secrets, Files: s.Files, Images: s.Images, Ingress: s.Ingress, Vault: cfg.Vault,
		Registry: s.Registry, Builds: s.Builds, Sources: s.Sources, PublicURL: cfg.PublicURL,
	}
	s.Operations = operation.New(st, hub, s.Nodes)
	databases := database.Config{
		Store: st, Hub: hub, Vault: cfg.Vault, Nodes: s.Nodes, Operations: s.Operations,
		Log: cfg.Log, Images: s.Images, Image: cfg.PostgresImage,
	}
	backups := catalog.Config{
		Store: st, Hub: hub, Vault: cfg.Vault, Operations: s.Operations, Transfers: s.Transfers,
		ServerBackups: s.ServerBackups, Clock: cfg.Clock, Log: cfg.Log,
	}
	appHooks := app.NewCommandHooks(apps)
	var err error
	s.Commands, err = command.New(command.Config{
		Store: st, Hub: hub, Authority: authority, Nodes: s.Nodes, Membership: s.Membership, Tracer: cfg.Tracer,
		Secrets: appHooks, Authorizer: appHooks,
		Observers: []command.Observer{
			appHooks,
			command.DiagnosticsObserver{},
			command.NopObserver{api.SyncRoutes},
			s.Builds,
			s.Operations.Observe(database.NewObserver(databases)),
			s.Operations.Observe(catalog.NewObserver(backups)),
		},
	})
	if err != nil {
		return nil, err
	}
	s.BuildQueue = build.NewQueue(s.Builds, s.Commands, mirror.New(s.Images, s.Registry))
	s.Upgrades = upgrade.New(upgrade.Config{
		Store: st, Hub: hub, Authority: authority, Nodes: s.Nodes, Presence: s.Presence,
		Clock: cfg.Clock, Protocol: cfg.Protocol,
	})
	s.Controller = controller.New(controller.Config{
		Store: st, Hub: hub, Nodes: s.Nodes, Presence: s.Presence, Commands: s.Commands, Ingress: s.Ingress,
		Mesh: s.Mesh, Clusters: s.Clusters, Upgrades: s.Upgrades, Audit: s.Audit, Log: cfg.Log,
		RescheduleAfter: cfg.RescheduleAfter, ReportTimeout: s.Presence.OfflineAfter(),
	})
	s.Apps = app.New(apps, s.Commands, s.Controller)
	s.Pipeline = pipeline.New(pipeline.Config{
		Store: st, Hub: hub, Apps: s.Apps, Builds: s.Builds, Sources: s.Sources, Audit: s.Audit, Log: cfg.Log,
	})
	s.Webhooks = webhook.New(st, cfg.Vault, s.Apps, cfg.PublicURL)
	s.Databases = database.New(databases, s.Commands, s.Controller)
	s.Backups = catalog.New(backups, s.Commands, s.Databases)
	s.Traffic = history.NewTraffic(st, cfg.Clock)
	s.Logs = logs.New(st, hub, s.Nodes, cfg.Clock, cfg.Log, cfg.Stopping)

	s.Heartbeats = heartbeat.New(heartbeat.Config{
		Store: st, Hub: hub, Authority: authority, Presence: s.Presence, Nodes: s.Nodes,
		Commands: s.Commands, AppLogs: s.Logs, History: s.History, Traffic: s.Traffic,
		Clusters: s.Clusters, Limiter: &s.Limiters.Agent, Clock: cfg.Clock, Log: cfg.Log,
	})
	s.Enroll = enroll.New(enroll.Config{
		Store: st, Hub: hub, Authority: authority, Presence: s.Presence, Nodes: s.Nodes,
		Commands: s.Commands, Clock: cfg.Clock, Log: cfg.Log, AgentURL: cfg.AgentURL,
		Secrets: s.Secrets, Access: s.Access, Mesh: s.Mesh, Controller: s.Controller, Releases: s.Releases,
		KubeAgent: cfg.KubeAgent,
	})
	return s, nil
}

// newBaseServices constructs the services that do not depend on the command queue.
func newBaseServices(cfg Config) *Services {
	st, authority, hub := cfg.Store, cfg.Authority, nudge.NewHub(cfg.Store.Bus(), cfg.StreamMaxAge)
	s := &Services{Hub: hub, Vault: cfg.Vault, Limiters: &admission.Limiters{}}
	s.Membership = membership.New(membership.Config{
		Store: st, Log: cfg.Log, Name: cfg.Name, Version: cfg.Version, Settings: cfg.SharedSettings,
	})
	s.Verifier = auth.NewVerifier(authority, cfg.Clock)
	s.ReplayCache = auth.NewReplayCache(st, cfg.Clock().UTC())
	s.Operators = auth.NewOperators(st)
	s.Events = event.New(st, cfg.Stopping, cfg.Log)
	s.Audit = audit.New(st, authority, cfg.AuditCheckpointFile, cfg.Log)
	s.Idempotency = idempotency.New(st)
	s.SignIn = signin.New(signin.Config{
		Store: st, Operators: s.Operators, Audit: s.Audit, Clock: cfg.Clock, Log: cfg.Log,
		PublicURL: cfg.PublicURL, OIDC: cfg.OIDC,
	})

	s.Transfers = transfer.New(transfer.Config{
		Store: st, Hub: hub, Vault: cfg.Vault, Storage: cfg.BackupStorage, Staging: cfg.TransferStorage,
		MaxSize: cfg.MaxTransferSize, Log: cfg.Log,
	})
	s.ServerBackups = backup.NewStorage(cfg.BackupStorage, cfg.ServerBackup, cfg.Vault)

	s.History = history.New(st, func() time.Duration { return s.Presence.LongestInterval() }, cfg.Log)
	s.Presence = presence.New(st, hub.Streams, s.History, cfg.Clock, cfg.HeartbeatInterval, cfg.Protocol)
	s.Nodes = node.New(st, authority, s.Presence, cfg.AllowSigned)
	s.NodeConfig = nodeconfig.New(st, hub, authority, s.Nodes)
	s.Clusters = cluster.New(st, s.Nodes, s.NodeConfig)
	s.Inventories = inventory.New(st)
	s.Access = access.New(st, hub, authority, cfg.Clock)
	s.Secrets = secret.New(st, hub, authority, cfg.Vault, app.Consumers{}, cfg.Clock)
	s.Files = file.New(st, cfg.Blobs, cfg.Vault, cfg.MaxFileSize,
		file.AllConsumers{app.Consumers{}, build.ArtifactUsage{}}, cfg.Log)
	s.Registry = registry.New(registry.Config{
		Store: st, Storage: cfg.RegistryStorage, Clock: cfg.Clock, Log: cfg.Log,
		Consumers: []registry.Consumer{app.Consumers{}, build.ArtifactUsage{}},
	})
	s.Releases = release.New(release.Config{
		Store: st, Blobs: cfg.Blobs, Log: cfg.Log, Version: cfg.Version, BundleDirs: cfg.AgentBinaryDirs,
		Consumers: []release.Consumer{upgrade.Consumers{}},
	})
	s.Git = git.New(git.Config{Store: st, Vault: cfg.Vault, Dir: cfg.CheckoutDir})
	s.Sources = source.New(s.Git, s.Files)
	images := image.Config{Store: st, Vault: cfg.Vault, Log: cfg.Log, AgentURL: cfg.AgentURL}
	if cfg.ResolveImages {
		images.Transport = http.DefaultTransport // honors HTTPS_PROXY and NO_PROXY
	}
	s.Images = image.New(images)
	s.Builds = build.New(build.Config{
		Store: st, Hub: hub, Vault: cfg.Vault, Nodes: s.Nodes, Files: s.Files, Images: s.Images,
		Registry: s.Registry, Log: cfg.Log,
	})
	s.Notifier = notify.New(notify.Config{
		Store: st, Vault: cfg.Vault, Hub: hub, Log: cfg.Log,
		PublicURL: cfg.PublicURL, Transport: cfg.NotifyTransport,
	})
	s.Ingress = ingress.New(ingress.Config{
		Store: st, Hub: hub, Authority: authority, Vault: cfg.Vault, Nodes: s.Nodes,
		ServerURLs: []string{cfg.PublicURL, cfg.AgentURL},
	})
	s.Mesh = mesh.New(mesh.Config{
		Store: st, Hub: hub, Authority: authority, Nodes: s.Nodes, Presence: s.Presence, Routes: s.Ingress,
	})
	s.Alerts = alert.New(st, s.Presence, s.Mesh, s.Notifier)
	return s
}

// Start loads stored state and cleans up work that a previous process left
// unfinished. Call it once, before serving requests.
func (s *Services) Start(ctx context.Context) error {
	s.Releases.Start(ctx)
	return errors.Join(s.Logs.Start(ctx), s.Vault.Start(ctx), s.Audit.Start(ctx), s.SignIn.Start(ctx), s.Git.Start(),
		s.Presence.UpdateInterval(ctx), s.Presence.Sync(ctx))
}
