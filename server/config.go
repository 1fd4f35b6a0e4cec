package server

import (
	"cmp"
	"fmt"
	"log/slog"
	"math"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/backup"
	"github.com/beckon-fleet/beckon/server/internal/controller"
	"github.com/beckon-fleet/beckon/server/internal/database"
	"github.com/beckon-fleet/beckon/server/internal/helm"
	"github.com/beckon-fleet/beckon/server/internal/signin"
)

// Config configures a [Server]. Only DataDir is required.
type Config struct {
	// Name identifies the server in the list of servers. The default is the host name.
	Name string
	// ShutdownDelay is how long the server keeps serving after it has begun to fail
	// the readiness check. It applies only if other servers are online.
	ShutdownDelay time.Duration
	// DataDir is the directory that holds the server's persistent state.
	DataDir string
	// Database is a "postgres://" URL. The default is a SQLite file in DataDir.
	Database string
	// Storage holds uploads, agent releases, the built-in registry, and dumps and backups
	// in transit to or from nodes. It is a directory outside DataDir or
	// s3://BUCKET/PREFIX. The default is DataDir. Servers that have the same Storage and
	// secret key can share a PostgreSQL database.
	Storage string
	// SecretKeyFile is the path of the key that encrypts the CA and the secrets in the
	// database. The default is a file in DataDir. The key is generated on first start,
	// unless Database is PostgreSQL and Storage is set.
	SecretKeyFile string
	// BackupStorage holds off-node backup copies and scheduled backups of the
	// server. It is a directory or s3://BUCKET/PREFIX. The default is a directory
	// in Storage.
	BackupStorage string
	// S3Endpoint is the URL of an S3-compatible service. The default is Amazon S3.
	S3Endpoint string
	// S3Region is the region of the bucket. By default it is detected.
	S3Region string
	// MaxTransferSize limits each dump and backup copy that is sent to the server,
	// in bytes. The default is 256 GiB.
	MaxTransferSize int64
	// AgentBinaryDirs are searched at startup for agent binaries, which the server
	// then offers to nodes as an agent release. By default, no directory is searched.
	AgentBinaryDirs []string

	// AgentURL is the URL at which nodes reach the agent API. The default is
	// https://localhost:8443.
	AgentURL string
	// PublicURL is the origin at which browsers reach the console, such as
	// https://beckon.example.com. It is optional, and has no path.
	PublicURL string
	// TLSCertFile and TLSKeyFile are optional PEM files with a certificate that
	// browsers trust. Only the operator listener uses them, and only if it serves
	// TLS. They are reloaded when they change.
	TLSCertFile, TLSKeyFile string
	// OIDC, if set, enables sign-in with OpenID Connect. It requires PublicURL.
	OIDC *OIDCConfig
	// TLSNames are extra host names and IP addresses for the server certificate.
	TLSNames []string
	// AllowSigned lets every node authenticate by signing its requests, for
	// networks where a TLS-intercepting proxy drops client certificates.
	AllowSigned bool
	// TrustedProxies are the reverse proxies whose X-Forwarded-For and PROXY
	// protocol headers are trusted.
	TrustedProxies []netip.Prefix
	// OTLPEndpoint is the base URL of an OTLP/HTTP collector, such as
	// http://localhost:4318. If it is empty, traces are not exported.
	OTLPEndpoint string
	// NoResolveImages stops the server from contacting image registries. Each
	// node then resolves tags itself, and registry logins are not verified.
	NoResolveImages bool
	// NoPerNodeMetrics omits the Prometheus series of individual nodes and of the
	// apps on them.
	NoPerNodeMetrics bool
	// RescheduleAfter is how long a node must be offline before its stateless apps
	// move to another node. It applies to apps that run on a fixed number of nodes
	// (deployed with --count). The default is 5 minutes.
	RescheduleAfter time.Duration
	// PostgresImage is the image of new managed databases, in which {version} stands
	// for the major version. The default is postgres:{version}.
	PostgresImage string
	// KubeAgentChart is the Helm chart in the command that connects a Kubernetes
	// cluster: oci://HOST/PATH[:VERSION], a URL or a path. {version} stands for
	// Version. The default is the chart of the published release.
	KubeAgentChart string
	// KubeAgentImage is the agent image in the same Helm command. If it has no tag or
	// digest, the chart selects its own version. The default is the published image.
	KubeAgentImage string

	// RetentionDays is how long finished commands, finished deployments and
	// events are retained. The default is 90.
	RetentionDays int
	// RetentionRows limits the number of retained rows, separately for commands,
	// deployments and events. The default is 1,000,000.
	RetentionRows int

	Version   string            // reported in status, metrics and backups
	Protocol  api.ProtocolRange // default: api.SupportedProtocols
	Intervals Intervals
	Clock     func() time.Time // source of all timestamps; default: time.Now
	Log       *slog.Logger     // default: slog.Default()

	// NotifyTransport sends the HTTP requests of alert notifications. The default
	// is http.DefaultTransport.
	NotifyTransport http.RoundTripper
	// AgentMiddleware, if set, wraps the agent API. The conformance suite uses it
	// to record requests and inject faults.
	AgentMiddleware func(http.Handler) http.Handler

	kubeAgent helm.Source // set by withDefaults
}

// OIDCConfig configures sign-in with OpenID Connect.
type OIDCConfig = signin.OIDCConfig

// Intervals configures periodic work. A zero field selects the default.
type Intervals struct {
	Heartbeat    time.Duration // between an agent's heartbeats; by default, it grows with the fleet
	Flush        time.Duration // between writes of buffered heartbeats to the database
	Sweep        time.Duration // between checks for offline nodes and expired commands
	StreamMaxAge time.Duration // before an agent must reopen its event stream
}

var defaultIntervals = Intervals{
	Flush:        2 * time.Second,
	Sweep:        5 * time.Second,
	StreamMaxAge: 5 * time.Minute,
}

// maxRetentionDays is the largest number of days that fits in a time.Duration, about
// 292 years.
const maxRetentionDays = int(math.MaxInt64 / (24 * time.Hour))

func (c Config) withDefaults() (Config, error) {
	if c.DataDir == "" {
		return c, fmt.Errorf("a data directory is required")
	}
	c.Database = cmp.Or(c.Database, "sqlite:"+filepath.Join(c.DataDir, backup.DatabaseFile))
	c.SecretKeyFile = cmp.Or(c.SecretKeyFile, filepath.Join(c.DataDir, backup.SecretKeyFile))
	if c.Name == "" {
		host, _ := os.Hostname() // empty on failure
		c.Name = cmp.Or(host, "localhost")
	}
	c.AgentURL = cmp.Or(c.AgentURL, "https://localhost:8443")
	c.Version = cmp.Or(c.Version, "0.0.0-dev")
	c.RetentionDays, c.RetentionRows = cmp.Or(c.RetentionDays, 90), cmp.Or(c.RetentionRows, 1_000_000)
	c.RetentionDays = min(c.RetentionDays, maxRetentionDays)
	c.Protocol = cmp.Or(c.Protocol, api.SupportedProtocols)
	c.Intervals.Flush = cmp.Or(c.Intervals.Flush, defaultIntervals.Flush)
	c.Intervals.Sweep = cmp.Or(c.Intervals.Sweep, defaultIntervals.Sweep)
	c.Intervals.StreamMaxAge = cmp.Or(c.Intervals.StreamMaxAge, defaultIntervals.StreamMaxAge)
	if c.Clock == nil {
		c.Clock = time.Now
	}
	if c.AgentMiddleware == nil {
		c.AgentMiddleware = func(next http.Handler) http.Handler { return next }
	}
	if c.Log == nil {
		c.Log = slog.Default()
	}
	var err error
	if c.kubeAgent, err = helm.ParseSource(c.KubeAgentChart, c.KubeAgentImage, c.Version); err != nil {
		return c, err
	}
	if c.PublicURL, err = signin.ParsePublicURL(c.PublicURL); err != nil {
		return c, err
	}
	return c, c.OIDC.Validate(c.PublicURL)
}

// sharedSettings returns the settings that should be the same on all servers, by flag
// name. It must not include secrets.
func (c Config) sharedSettings() map[string]string {
	oidc := cmp.Or(c.OIDC, &OIDCConfig{})
	return map[string]string{
		"agent-url":          c.AgentURL,
		"public-url":         c.PublicURL,
		"allow-signed":       fmt.Sprint(c.AllowSigned),
		"backup-storage":     c.BackupStorage,
		"heartbeat-interval": c.Intervals.Heartbeat.String(),
		"kube-agent-chart":   cmp.Or(c.KubeAgentChart, helm.DefaultChart),
		"kube-agent-image":   cmp.Or(c.KubeAgentImage, helm.DefaultImage),
		"no-resolve-images":  fmt.Sprint(c.NoResolveImages),
		"oidc-issuer":        oidc.Issuer,
		"oidc-client-id":     oidc.ClientID,
		"postgres-image":     cmp.Or(c.PostgresImage, database.DefaultImage),
		"reschedule-after":   cmp.Or(c.RescheduleAfter, controller.DefaultRescheduleAfter).String(),
		"retention-days":     fmt.Sprint(c.RetentionDays),
		"retention-rows":     fmt.Sprint(c.RetentionRows),
	}
}
