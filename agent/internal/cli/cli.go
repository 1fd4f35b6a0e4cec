// Command beckon-agent is the program on a node.
package cli

import (
	"log/slog"
	"os"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/internal/version"
	urfave "github.com/urfave/cli/v2"
)

// defaultState is where the state folder is unless said.
const defaultState = "/var/lib/beckon-agent"

func NewApp() *urfave.App {
	return &urfave.App{
		Name:    "beckon-agent",
		Usage:   "the agent of a Beckon node",
		Version: version.String(),
		Description: "The agent calls out to its server; nothing listens on the node. It keeps who it is in\n" +
			"its state folder, which must survive restarts.",
		Flags: []urfave.Flag{cmdline.OutputFlag()},
		Commands: []*urfave.Command{
			joinCommand(),
			runCommand(),
			statusCommand(),
			doctorCommand(),
			leaveCommand(),
			authorizedKeysCommand(),
			superviseCommand(),
		},
	}
}

func stateFlag() urfave.Flag {
	return &urfave.StringFlag{
		Name: "state", Value: defaultState, EnvVars: []string{"BECKON_AGENT_STATE"}, Usage: "the state folder, `DIR`",
	}
}

func dockerFlag() urfave.Flag {
	return &urfave.StringFlag{Name: "docker", Usage: "the engine's socket, as `unix:///PATH` (DOCKER_HOST, else the usual one)"}
}

func wakeFlag() urfave.Flag {
	return &urfave.StringFlag{
		Name: "transport", DefaultText: "auto", EnvVars: []string{"BECKON_TRANSPORT"},
		Usage: "be woken by an event `WAY`: stream, long_poll, or interval, with the heartbeat; auto is the best that works",
	}
}

// wayFlags say how the server is reached.
func wayFlags() []urfave.Flag {
	return []urfave.Flag{
		&urfave.StringFlag{
			Name: "proxy", EnvVars: []string{"BECKON_PROXY"},
			Action: cmdline.RejectPassword("proxy", "BECKON_PROXY", "put USER:PASSWORD into a file, and name that with --proxy-credentials"),
			Usage:  "reach the server by the proxy at `URL`, as http://HOST:PORT, https:// or socks5://; none: by no proxy", DefaultText: "HTTPS_PROXY",
		},
		&urfave.StringFlag{
			Name: "no-proxy", EnvVars: []string{"BECKON_NO_PROXY"},
			Usage: "what is reached without the proxy, a `LIST` with commas, as .corp,10.0.0.0/8", DefaultText: "NO_PROXY",
		},
		&urfave.StringFlag{
			Name: "proxy-credentials", EnvVars: []string{"BECKON_PROXY_CREDENTIALS"},
			Usage: "the proxy's USER:PASSWORD is in `FILE`, which may change at any time",
		},
		&urfave.StringFlag{
			Name: "proxy-ca", EnvVars: []string{"BECKON_PROXY_CA"},
			Usage: "let a proxy open TLS on the way whose CA is in `FILE`, or one that this machine trusts anyway (system)",
		},
	}
}

func config(c *urfave.Context) agent.Config {
	level := new(slog.LevelVar)
	return agent.Config{
		StateDir: c.String("state"), Docker: c.String("docker"), Wake: c.String("transport"), Version: version.String(),
		Proxy: c.String("proxy"), NoProxy: c.String("no-proxy"), ProxyCredentials: c.String("proxy-credentials"), ProxyCA: c.String("proxy-ca"),
		Log: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: level})), Level: level,
	}
}
