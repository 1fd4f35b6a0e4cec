// Package servercli implements the "beckon server" command. It also finds the local
// server's data directory and database for commands that access them directly, such as
// "beckon backup".
package servercli

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/internal/version"
	"github.com/beckon-fleet/beckon/server"
	"github.com/beckon-fleet/beckon/server/internal/bytesize"
	"github.com/beckon-fleet/beckon/server/internal/controller"
	"github.com/beckon-fleet/beckon/server/internal/database"
	"github.com/beckon-fleet/beckon/server/internal/helm"
	urfave "github.com/urfave/cli/v2"
)

// Command returns the "beckon server" command, with list as one of its subcommands.
func Command(list *urfave.Command) *urfave.Command {
	return &urfave.Command{
		Name:  "server",
		Usage: "Run the server",
		Description: `The first start creates the data directory, keys and database, and prints an admin
API token once. Agents always connect over TLS. The web console and the operator API,
which the CLI uses, are served over plain HTTP on a loopback address, and over TLS on
any other address or with --tls-cert.

Both APIs can share one port: set --agent-listen and --operator-listen to the same
address. Connections that use the host name in --agent-url then reach the agent API,
and connections that use any other name reach the operator API.

To set a repeatable flag through its environment variable, separate the values with
commas.`,
		Flags: withEnvVars(slices.Concat(
			DataFlags(true), serverFlags(), StorageFlags(), transferFlags(), consoleFlags(),
		)),
		Action:      runServer,
		Subcommands: []*urfave.Command{list, serverTokenCommand()},
	}
}

func serverFlags() []urfave.Flag {
	return append([]urfave.Flag{
		&urfave.StringFlag{
			Name:  "agent-listen",
			Value: ":8443",
			Usage: "Serve the agent API on `ADDR:PORT`",
		},
		&urfave.StringFlag{
			Name:  "operator-listen",
			Value: "127.0.0.1:8080",
			Usage: "Serve the console and operator API on `ADDR:PORT`",
		},
		&urfave.StringFlag{
			Name:  "agent-url",
			Usage: "`URL` that agents use to reach the server (default: https://HOSTNAME:PORT)",
		},
		&urfave.StringFlag{
			Name: "agent-binaries",
			Usage: "At startup, import the beckon-agent binaries in `DIR` so that nodes can " +
				"download them; \"none\" skips the import",
			DefaultText: "BINDIR and BINDIR/../lib/beckon/agents, where BINDIR contains the beckon binary",
		},
		&urfave.StringSliceFlag{
			Name:  "tls-san",
			Usage: "Add a DNS `NAME` or IP address to the server certificate",
		},
		&urfave.StringFlag{
			Name: "trusted-proxies",
			Usage: "Comma-separated `LIST` of IPs or CIDRs of reverse proxies " +
				"trusted to report client addresses",
		},
		&urfave.BoolFlag{
			Name:  "no-initial-token",
			Usage: "Do not create an admin token on the first start; use \"beckon server token\" instead",
		},
		&urfave.BoolFlag{
			Name:  "no-resolve-images",
			Usage: "Never contact image registries; each node resolves image tags itself",
		},
		&urfave.BoolFlag{
			Name: "allow-signed",
			Usage: "Let all nodes authenticate with signed requests instead of mutual TLS, because " +
				"client certificates cannot pass through a TLS-intercepting proxy",
		},
	}, advancedServerFlags()...)
}

// advancedServerFlags returns the flags whose defaults suit most installations.
func advancedServerFlags() []urfave.Flag {
	return []urfave.Flag{
		&urfave.StringFlag{
			Name:        "server-name",
			DefaultText: "the host name",
			Usage:       "`NAME` of this server in \"beckon server list\"",
		},
		&urfave.DurationFlag{
			Name:  "shutdown-delay",
			Value: 5 * time.Second,
			Usage: "On shutdown, if other servers are online, fail /readyz and keep serving for " +
				"`DURATION` so that a load balancer can move traffic to them",
		},
		&urfave.DurationFlag{
			Name:        "heartbeat-interval",
			DefaultText: "10s, and up to 30s in a large fleet",
			Usage:       "Have agents send a heartbeat every `DURATION`, from 1s to 1m",
		},
		&urfave.BoolFlag{
			Name:  "no-per-node-metrics",
			Usage: "Do not export Prometheus metrics for individual nodes or for the apps on them",
		},
		&urfave.DurationFlag{
			Name:  "stream-max-age",
			Value: 5 * time.Minute,
			Usage: "Have agents reopen their event streams after `DURATION`; " +
				"set this below any proxy's connection time limit",
		},
		&urfave.StringFlag{
			Name:    "otlp-endpoint",
			EnvVars: []string{"OTEL_EXPORTER_OTLP_ENDPOINT"},
			Usage:   "Export command traces to the OTLP/HTTP endpoint at `URL`",
			Action: cmdline.RejectPassword("otlp-endpoint",
				"OTEL_EXPORTER_OTLP_ENDPOINT", "set OTEL_EXPORTER_OTLP_ENDPOINT instead"),
		},
		&urfave.StringFlag{
			Name:  "postgres-image",
			Value: database.DefaultImage,
			Usage: "Image `TEMPLATE` for new managed databases; {version} stands for the major version",
		},
		&urfave.StringFlag{
			Name:  "kube-agent-chart",
			Value: helm.DefaultChart,
			Usage: "Helm `CHART` for connecting Kubernetes clusters: an oci:// reference, a URL or a path",
		},
		&urfave.StringFlag{
			Name:  "kube-agent-image",
			Value: helm.DefaultImage,
			Usage: "`IMAGE` of the Kubernetes agent; without a tag or digest, the chart's version is used",
		},
		&urfave.DurationFlag{
			Name:  "reschedule-after",
			Value: controller.DefaultRescheduleAfter,
			Usage: "Move stateless apps deployed with --count off a node that is offline for `DURATION`",
		},
		&urfave.IntFlag{
			Name:  "retention-days",
			Value: 90,
			Usage: "Retain command, deployment and event history for `N` days, at least 8",
		},
		&urfave.IntFlag{
			Name:  "retention-rows",
			Value: 1_000_000,
			Usage: "Retain at most `N` rows of each kind of history, at least 1000",
		},
		&urfave.BoolFlag{
			Name:  "insecure-dev",
			Usage: "Serve the operator API over plain HTTP on any address, exposing tokens to the network",
		},
	}
}

// DataFlags returns the flags that locate the server's data. If --data is not
// required, the command must use [MaintenanceAction].
func DataFlags(required bool) []urfave.Flag {
	data := &urfave.StringFlag{Name: "data", Required: required, Usage: "Use `DIR` as the server's data directory"}
	if !required {
		data.DefaultText = "BECKON_DATA in " + serviceEnvFile + ", or " + serviceDataDir + " if not set there"
	}
	return withEnvVars([]urfave.Flag{
		data,
		&urfave.StringFlag{
			Name:    "database",
			EnvVars: []string{"BECKON_DATABASE"},
			Usage: "PostgreSQL `URL`; use the environment variable if it contains a password " +
				"(default: SQLite in the data directory)",
			Action: cmdline.RejectPassword("database", "BECKON_DATABASE", "set BECKON_DATABASE instead"),
		},
		&urfave.StringFlag{
			Name:        "secret-key-file",
			Usage:       "`FILE` containing the key that encrypts the CA and secrets",
			DefaultText: "secret.key in the data directory",
		},
	})
}

func serverTokenCommand() *urfave.Command {
	return &urfave.Command{
		Name:        "token",
		Usage:       "Create an admin token directly in the database",
		Description: "Run this on the server host to get or recover access. The server can keep running.",
		Flags:       DataFlags(false),
		Action: MaintenanceAction(func(c *urfave.Context) error {
			token, err := AsDataOwner(c, func() (string, error) {
				return server.CreateAdminToken(c.Context, MaintenanceConfig(c))
			})
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(c.App.Writer, token)
			return err
		}),
	}
}

// MaintenanceConfig returns the configuration for commands that access the
// server's data directly, possibly while it is running.
func MaintenanceConfig(c *urfave.Context) server.Config {
	return server.Config{
		DataDir:       c.String("data"),
		Database:      c.String("database"),
		SecretKeyFile: c.String("secret-key-file"),
		Storage:       c.String("storage"),
		BackupStorage: c.String("backup-storage"),
		S3Endpoint:    c.String("s3-endpoint"),
		S3Region:      c.String("s3-region"),
		Version:       version.String(),
		Log:           slog.New(slog.DiscardHandler),
	}
}

func checkServerFlags(c *urfave.Context) error {
	for _, name := range []string{"agent-listen", "operator-listen"} {
		if c.String(name) == "" { // would listen on all interfaces
			return cmdline.Usagef("%s must not be empty", envName(name))
		}
	}
	if text := c.String("agent-url"); text != "" && !strings.HasPrefix(text, "https://") {
		return cmdline.Usagef(
			"--agent-url must start with https://, got %q (example: https://beckon.example.com:8443)", text)
	}
	otlpEndpoint := c.String("otlp-endpoint")
	u, err := url.Parse(otlpEndpoint)
	if err != nil || otlpEndpoint != "" && (u.Scheme != "http" && u.Scheme != "https" || u.Host == "") {
		return cmdline.Usagef("--otlp-endpoint: invalid URL %q (example: http://localhost:4318)", otlpEndpoint)
	}
	if c.Int("retention-days") < 8 || c.Int("retention-rows") < 1000 {
		return cmdline.Usagef("--retention-days must be at least 8 (agents retry results " +
			"for a week) and --retention-rows at least 1000")
	}
	if image := c.String("postgres-image"); !strings.Contains(image, "{version}") {
		return cmdline.Usagef(
			"--postgres-image: %q must contain {version} (example: mirror.example.com/postgres:{version})", image)
	}
	_, err = helm.ParseSource(c.String("kube-agent-chart"), c.String("kube-agent-image"), version.String())
	if err != nil {
		return cmdline.Usagef("--kube-agent-chart or --kube-agent-image: %v", err)
	}
	if c.Duration("shutdown-delay") < 0 {
		return cmdline.Usagef("--shutdown-delay must not be negative")
	}
	if c.Duration("reschedule-after") <= 0 {
		return cmdline.Usagef("--reschedule-after must be positive")
	}
	interval := c.Duration("heartbeat-interval")
	if c.IsSet("heartbeat-interval") && (interval < time.Second || interval > time.Minute || interval%time.Second != 0) {
		return cmdline.Usagef("--heartbeat-interval must be a whole number of seconds from 1s to 1m")
	}
	if c.Duration("stream-max-age") < time.Minute {
		return cmdline.Usagef("--stream-max-age must be at least 1m")
	}
	return nil
}

func serverIntervals(c *urfave.Context) server.Intervals {
	return server.Intervals{Heartbeat: c.Duration("heartbeat-interval"), StreamMaxAge: c.Duration("stream-max-age")}
}

func runServer(c *urfave.Context) error {
	if err := checkServerFlags(c); err != nil {
		return err
	}
	publicURL, oidc, err := parseConsoleFlags(c)
	if err != nil {
		return err
	}
	trusted, err := parseTrustedProxies(c.String("trusted-proxies"))
	if err != nil {
		return err
	}
	maxTransferSize, err := bytesize.Parse(c.String("max-transfer-size"))
	if err != nil {
		return cmdline.Usagef("--max-transfer-size: invalid size %q (example: 500GiB)",
			c.String("max-transfer-size"))
	}
	binaryDirs, err := agentBinaryDirs(c.String("agent-binaries"))
	if err != nil {
		return err
	}
	log := slog.New(slog.NewTextHandler(c.App.ErrWriter, nil))
	listeners, err := listen(c)
	if err != nil {
		return err
	}
	agentURL := c.String("agent-url")
	if agentURL == "" {
		agentURL = defaultAgentURL(listeners.Agents.Addr())
	}
	s, err := server.New(c.Context, server.Config{
		DataDir:          c.String("data"),
		Database:         c.String("database"),
		AgentURL:         strings.TrimSuffix(agentURL, "/"),
		AgentBinaryDirs:  binaryDirs,
		TLSNames:         listFlag(c, "tls-san"),
		TLSCertFile:      c.String("tls-cert"),
		TLSKeyFile:       c.String("tls-key"),
		PublicURL:        publicURL,
		OIDC:             oidc,
		Version:          version.String(),
		AllowSigned:      c.Bool("allow-signed"),
		NoResolveImages:  c.Bool("no-resolve-images"),
		SecretKeyFile:    c.String("secret-key-file"),
		Storage:          c.String("storage"),
		BackupStorage:    c.String("backup-storage"),
		S3Endpoint:       c.String("s3-endpoint"),
		S3Region:         c.String("s3-region"),
		MaxTransferSize:  maxTransferSize,
		TrustedProxies:   trusted,
		OTLPEndpoint:     c.String("otlp-endpoint"),
		RescheduleAfter:  c.Duration("reschedule-after"),
		PostgresImage:    c.String("postgres-image"),
		KubeAgentChart:   c.String("kube-agent-chart"),
		KubeAgentImage:   c.String("kube-agent-image"),
		RetentionDays:    c.Int("retention-days"),
		RetentionRows:    c.Int("retention-rows"),
		Log:              log,
		Intervals:        serverIntervals(c),
		NoPerNodeMetrics: c.Bool("no-per-node-metrics"),
		Name:             c.String("server-name"),
		ShutdownDelay:    c.Duration("shutdown-delay"),
	})
	if err != nil {
		return err
	}
	if err := printInitialToken(c, s, listeners, publicURL); err != nil {
		s.Close()
		return err
	}
	log.Info("serving", "version", version.String(), "agents", listeners.Agents.Addr().String(), "agent_url", agentURL,
		"operators", listeners.Operators.Addr().String(),
		"operators_tls", listeners.OperatorsTLS, "ca_sha256", string(s.Pin()))
	log.Info("run `beckon console` for a sign-in link", "console_url", consoleURL(publicURL, listeners))
	if err := notifyReady(); err != nil {
		log.Warn("failed to notify systemd of the start", "err", err)
	}
	err = s.Run(c.Context, listeners)
	log.Info("stopped")
	return err
}

// parseTrustedProxies parses a comma-separated list of IP addresses and CIDRs.
func parseTrustedProxies(list string) (prefixes []netip.Prefix, err error) {
	if list == "" {
		return nil, nil
	}
	for text := range strings.SplitSeq(list, ",") {
		network, err := netip.ParsePrefix(text)
		if err != nil {
			var addr netip.Addr
			addr, err = netip.ParseAddr(text)
			network = netip.PrefixFrom(addr, addr.BitLen())
		}
		if mapped := network.Addr(); mapped.Is4In6() && network.Bits() >= 96 { // IPv4-mapped IPv6
			network = netip.PrefixFrom(mapped.Unmap(), network.Bits()-96)
		}
		if err != nil {
			return nil, cmdline.Usagef(
				"--trusted-proxies: invalid IP address or CIDR %q (examples: 192.0.2.7, 10.0.0.0/8)", text)
		}
		prefixes = append(prefixes, network)
	}
	return prefixes, nil
}

// listen opens both listeners. It runs before the data directory is created, so
// that a port conflict leaves no files behind.
func listen(c *urfave.Context) (listeners server.Listeners, err error) {
	// Port 0 selects a different port for each listener.
	shared := c.String("agent-listen") == c.String("operator-listen") &&
		!strings.HasSuffix(c.String("agent-listen"), ":0")
	u, err := url.Parse(c.String("agent-url"))
	if shared && (err != nil || u.Hostname() == "" || net.ParseIP(u.Hostname()) != nil) {
		return listeners, cmdline.Usagef("a shared listen address requires a dedicated host name in --agent-url " +
			"(example: https://agents.example.com)")
	}
	public, err := url.Parse(c.String("public-url"))
	if shared && err == nil && strings.EqualFold(public.Hostname(), u.Hostname()) {
		return listeners, cmdline.Usagef(
			"a shared listen address requires different host names in --agent-url and --public-url")
	}
	if listeners.Agents, err = net.Listen("tcp", c.String("agent-listen")); err != nil {
		return listeners, cmdline.Failedf("listen for agents: %v; choose another address with --agent-listen", err)
	}
	if shared {
		listeners.Operators, listeners.OperatorsTLS = listeners.Agents, true
		return listeners, nil
	}
	if listeners.Operators, err = net.Listen("tcp", c.String("operator-listen")); err != nil {
		listeners.Agents.Close()
		return listeners, cmdline.Failedf("listen for operators: %v; choose another address with --operator-listen", err)
	}
	address, ok := listeners.Operators.Addr().(*net.TCPAddr)
	listeners.OperatorsTLS = c.String("tls-cert") != "" ||
		!(ok && address.IP.IsLoopback()) && !c.Bool("insecure-dev")
	return listeners, nil
}

// defaultAgentURL derives a URL from the listen address. For a wildcard address
// it uses the host name, which agents must be able to resolve.
func defaultAgentURL(listenAddr net.Addr) string {
	address, ok := listenAddr.(*net.TCPAddr)
	if !ok {
		return "https://localhost:8443"
	}
	host, err := os.Hostname()
	switch {
	case !address.IP.IsUnspecified():
		host = address.IP.String()
	case err != nil || host == "":
		host = "localhost"
	}
	return "https://" + net.JoinHostPort(host, fmt.Sprint(address.Port))
}

// printInitialToken prints the initial operator token on the first start.
func printInitialToken(c *urfave.Context, s *server.Server, listeners server.Listeners, publicURL string) error {
	if c.Bool("no-initial-token") {
		return nil
	}
	token, err := s.FirstToken(context.WithoutCancel(c.Context))
	if err != nil || token == "" {
		return err
	}
	var pin string
	if listeners.OperatorsTLS {
		pin = fmt.Sprintf("  export BECKON_CA_SHA256=%s\n", s.Pin())
	}
	_, err = fmt.Fprintf(c.App.Writer, `operator token: %s

This token will not be shown again. To use it:

  export BECKON_URL=%s
  export BECKON_TOKEN=%s
%s  beckon token create --name web-1

The web console is at %s. To sign in, enter the token or run:

  beckon console

`,
		token, consoleURL("", listeners), token, pin, consoleURL(publicURL, listeners))
	return err
}

// agentBinaryDirs returns the directories that "beckon server" searches for bundled
// agent binaries, given the value of --agent-binaries.
func agentBinaryDirs(flag string) ([]string, error) {
	switch flag {
	case "none":
		return nil, nil
	case "":
		executable, err := os.Executable()
		if err != nil {
			return nil, nil // the server still works, without a bundled release
		}
		dir := filepath.Dir(executable)
		return []string{dir, filepath.Join(dir, "..", "lib", "beckon", "agents")}, nil
	}
	if _, err := os.ReadDir(flag); err != nil {
		return nil, cmdline.Usagef("--agent-binaries: %v; specify a directory or \"none\"", err)
	}
	return []string{flag}, nil
}
