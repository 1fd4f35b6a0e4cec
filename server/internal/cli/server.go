package cli

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/internal/version"
	"github.com/beckon-fleet/beckon/server"
	urfave "github.com/urfave/cli/v2"
)

// serverCommand runs the server itself. It and its token command, and those in
// backup.go, are the only ones that touch the data folder.
func serverCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "server",
		Usage: "run the server",
		Description: "The first start makes the folder, the keys, the database and one operator token, which is\n" +
			"printed once. Agents come in over TLS; operators over plain HTTP on this machine, and over\n" +
			"TLS with the server's own certificate on any other address.",
		Flags: append(dataFlags(),
			&urfave.StringFlag{Name: "agent-listen", Value: ":8443", Usage: "where agents come in, as `ADDR:PORT`"},
			&urfave.StringFlag{Name: "operator-listen", Value: "127.0.0.1:8080", Usage: "where operators come in, as `ADDR:PORT`; where that is --agent-listen, agents come in by the name in --agent-url, and operators by any other"},
			&urfave.StringFlag{Name: "agent-url", Usage: "the `URL` by which nodes reach the agent listener (https://<hostname>:<port> unless said)"},
			&urfave.StringSliceFlag{Name: "tls-san", Usage: "another DNS name or IP address for the server certificate, as `NAME`; may repeat"},
			&urfave.StringFlag{Name: "trusted-proxies", Usage: "believe reverse proxies at these `ADDRESSES` for whom they call, as 10.0.0.0/8,192.0.2.7"},
			&urfave.BoolFlag{Name: "allow-signed", Usage: "let any node be behind a proxy that opens TLS: it signs its requests instead of showing its certificate"},
			&urfave.DurationFlag{Name: "stream-max-age", Value: 5 * time.Minute, Usage: "have nodes open their event streams anew after `TIME`, which is to be below what any proxy on the way allows"},
			&urfave.StringFlag{
				Name: "otlp-endpoint", EnvVars: []string{"OTEL_EXPORTER_OTLP_ENDPOINT"}, Usage: "send traces of commands to the OTLP endpoint `URL`, as http://localhost:4318",
				Action: cmdline.RejectPassword("otlp-endpoint", "OTEL_EXPORTER_OTLP_ENDPOINT", "set OTEL_EXPORTER_OTLP_ENDPOINT in its place"),
			},
			&urfave.IntFlag{Name: "retention-days", Value: 90, Usage: "forget ended commands, ended deployments and events after `DAYS`, at least 8"},
			&urfave.IntFlag{Name: "retention-rows", Value: 1_000_000, Usage: "and keep no more than the newest `ROWS` of each, at least 1000"},
			&urfave.BoolFlag{Name: "insecure-dev", Usage: "plain HTTP for operators on any address: tokens can be read on the way"},
		),
		Action:      runServer,
		Subcommands: []*urfave.Command{serverTokenCommand()},
	}
}

func dataFlags() []urfave.Flag {
	return []urfave.Flag{
		&urfave.StringFlag{Name: "data", Required: true, Usage: "the `DIR` of all that must not be lost"},
		&urfave.StringFlag{
			Name: "database", EnvVars: []string{"BECKON_DATABASE"}, Usage: "a PostgreSQL `URL` (one SQLite file in the data folder unless said); one with a password only by the variable",
			Action: cmdline.RejectPassword("database", "BECKON_DATABASE", "set BECKON_DATABASE in its place"),
		},
		&urfave.StringFlag{Name: "secret-key-file", Usage: "the `FILE` with the key of the secrets in the database; made at the first start", DefaultText: "secret.key in the data folder"},
	}
}

func serverTokenCommand() *urfave.Command {
	return &urfave.Command{
		Name:        "token",
		Usage:       "make another operator token, on the server's own machine",
		Description: "The way back in. The server may be running meanwhile.",
		Flags:       dataFlags(),
		Action: func(c *urfave.Context) error {
			token, err := server.MintToken(c.Context, beside(c))
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(c.App.Writer, token)
			return err
		},
	}
}

// beside is what a command knows of a server that may be running here.
func beside(c *urfave.Context) server.Config {
	return server.Config{
		DataDir: c.String("data"), Database: c.String("database"), SecretKeyFile: c.String("secret-key-file"),
		Version: version.String(), Log: slog.New(slog.DiscardHandler),
	}
}

func runServer(c *urfave.Context) error {
	if text := c.String("agent-url"); text != "" && !strings.HasPrefix(text, "https://") {
		return cmdline.Usagef("--agent-url must begin with https://, as https://beckon.example.com:8443, not %q", text)
	}
	if u, err := url.Parse(c.String("otlp-endpoint")); err != nil || c.String("otlp-endpoint") != "" && (u.Scheme != "http" && u.Scheme != "https" || u.Host == "") {
		return cmdline.Usagef("--otlp-endpoint: %q is not the URL of an OTLP endpoint, like http://localhost:4318", c.String("otlp-endpoint"))
	}
	if c.Int("retention-days") < 8 || c.Int("retention-rows") < 1000 {
		return cmdline.Usagef("--retention-days must be at least 8, since agents send results for a week, and --retention-rows at least 1000")
	}
	if c.Duration("stream-max-age") < time.Minute {
		return cmdline.Usagef("--stream-max-age must be at least 1m")
	}
	trusted, err := trustedProxies(c.String("trusted-proxies"))
	if err != nil {
		return err
	}
	log := slog.New(slog.NewTextHandler(c.App.ErrWriter, nil))
	on, err := listen(c)
	if err != nil {
		return err
	}
	agentURL := c.String("agent-url")
	if agentURL == "" {
		agentURL = defaultAgentURL(on.Agents.Addr())
	}
	s, err := server.New(c.Context, server.Config{
		DataDir: c.String("data"), Database: c.String("database"), AgentURL: strings.TrimSuffix(agentURL, "/"),
		TLSNames: c.StringSlice("tls-san"), Version: version.String(), AllowSigned: c.Bool("allow-signed"), SecretKeyFile: c.String("secret-key-file"),
		TrustedProxies: trusted, OTLPEndpoint: c.String("otlp-endpoint"), RetentionDays: c.Int("retention-days"), RetentionRows: c.Int("retention-rows"), Log: log,
		Intervals: server.Intervals{StreamMaxAge: c.Duration("stream-max-age")},
	})
	if err != nil {
		return err
	}
	if err := greet(c, s, on); err != nil {
		s.Close()
		return err
	}
	log.Info("serving", "version", version.String(), "agents", on.Agents.Addr().String(), "agent_url", agentURL,
		"operators", on.Operators.Addr().String(), "operators_tls", on.OperatorsTLS, "ca_sha256", string(s.Pin()))
	err = s.Run(c.Context, on)
	log.Info("stopped")
	return err
}

// trustedProxies reads addresses and networks, with commas between them.
func trustedProxies(list string) (all []netip.Prefix, err error) {
	if list == "" {
		return nil, nil
	}
	for text := range strings.SplitSeq(list, ",") {
		network, err := netip.ParsePrefix(text)
		if err != nil {
			var one netip.Addr
			one, err = netip.ParseAddr(text)
			network = netip.PrefixFrom(one, one.BitLen())
		}
		if mapped := network.Addr(); mapped.Is4In6() && network.Bits() >= 96 { // an IPv4 address, written as one of IPv6
			network = netip.PrefixFrom(mapped.Unmap(), network.Bits()-96)
		}
		if err != nil {
			return nil, cmdline.Usagef("--trusted-proxies: %q is neither an address, like 192.0.2.7, nor a network, like 10.0.0.0/8", text)
		}
		all = append(all, network)
	}
	return all, nil
}

// listen opens both listeners before anything is made, so that a taken port
// leaves nothing behind.
func listen(c *urfave.Context) (on server.Listeners, err error) {
	one := c.String("agent-listen") == c.String("operator-listen") && !strings.HasSuffix(c.String("agent-listen"), ":0") // which is another port each time
	if u, err := url.Parse(c.String("agent-url")); one && (err != nil || u.Hostname() == "" || net.ParseIP(u.Hostname()) != nil) {
		return on, cmdline.Usagef("where agents and operators come in at one address, --agent-url must have a name for agents alone, as https://agents.example.com")
	}
	if on.Agents, err = net.Listen("tcp", c.String("agent-listen")); err != nil {
		return on, cmdline.Failedf("listen for agents: %v; another address can be given with --agent-listen", err)
	}
	if one {
		on.Operators, on.OperatorsTLS = on.Agents, true
		return on, nil
	}
	if on.Operators, err = net.Listen("tcp", c.String("operator-listen")); err != nil {
		on.Agents.Close()
		return on, cmdline.Failedf("listen for operators: %v; another address can be given with --operator-listen", err)
	}
	address, ok := on.Operators.Addr().(*net.TCPAddr)
	on.OperatorsTLS = !(ok && address.IP.IsLoopback()) && !c.Bool("insecure-dev")
	return on, nil
}

// defaultAgentURL is a guess that is right on one machine and in a network
// whose hosts know each other's names.
func defaultAgentURL(listening net.Addr) string {
	address, ok := listening.(*net.TCPAddr)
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

// greet prints what is said once: the first operator token.
func greet(c *urfave.Context, s *server.Server, on server.Listeners) error {
	token, err := s.FirstToken(context.WithoutCancel(c.Context))
	if err != nil || token == "" {
		return err
	}
	scheme, pin := "http", ""
	if on.OperatorsTLS {
		scheme, pin = "https", fmt.Sprintf("  export BECKON_CA_SHA256=%s\n", s.Pin())
	}
	_, err = fmt.Fprintf(c.App.Writer, "operator token: %s\n\nIt is shown this once. To use it:\n\n  export BECKON_URL=%s://%s\n  export BECKON_TOKEN=%s\n%s  beckon token create --name web-1\n\n",
		token, scheme, on.Operators.Addr(), token, pin)
	return err
}
