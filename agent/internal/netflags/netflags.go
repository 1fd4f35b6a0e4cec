// Package netflags defines the network flags that both agents accept.
package netflags

import (
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

// Transport returns the --transport flag.
func Transport() urfave.Flag {
	return &urfave.StringFlag{
		Name: "transport", DefaultText: "auto", EnvVars: []string{"BECKON_TRANSPORT"},
		Usage: "`TRANSPORT` that the agent uses to receive notifications from the server: stream " +
			"(server-sent events), long_poll, interval (periodic polling) or auto (the first of " +
			"these that works)",
	}
}

// Proxy returns the flags --proxy, --no-proxy, --proxy-credentials and --proxy-ca.
func Proxy() []urfave.Flag {
	return []urfave.Flag{
		&urfave.StringFlag{
			Name: "proxy", EnvVars: []string{"BECKON_PROXY"},
			Action: cmdline.RejectPassword("proxy", "BECKON_PROXY",
				"store USER:PASSWORD in a file and use --proxy-credentials"),
			Usage:       "Proxy `URL` (http, https or socks5), or \"none\" to connect directly",
			DefaultText: "$HTTPS_PROXY",
		},
		&urfave.StringFlag{
			Name: "no-proxy", EnvVars: []string{"BECKON_NO_PROXY"},
			Usage:       "Comma-separated `LIST` of hosts, domains and CIDRs that bypass the proxy",
			DefaultText: "$NO_PROXY",
		},
		&urfave.StringFlag{
			Name: "proxy-credentials", EnvVars: []string{"BECKON_PROXY_CREDENTIALS"},
			Usage: "Read the proxy's USER:PASSWORD from `FILE`; changes apply without a restart",
		},
		&urfave.StringFlag{
			Name: "proxy-ca", EnvVars: []string{"BECKON_PROXY_CA"},
			Usage: "Trust a TLS-intercepting proxy whose CA certificate is in `FILE`; pass " +
				"\"system\" to use the system's CAs",
		},
	}
}
