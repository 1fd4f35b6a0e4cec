package cli

import (
	"encoding/json"
	"errors"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/agent/internal/netflags"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func doctorCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "doctor",
		Usage: "Diagnose connectivity to the server",
		Description: `This command changes no local state and can run alongside the agent. On a machine
that has not joined, it requires --url and runs fewer checks. The server stores
the latest report; view it with "beckon node doctor NODE --last".`,
		Flags: append([]urfave.Flag{
			stateFlag(), dockerFlag(),
			&urfave.StringFlag{
				Name:        "url",
				Usage:       "Server `URL`, as https://HOST:PORT",
				DefaultText: "the value used to join",
			},
			&urfave.StringFlag{
				Name:        "ca-sha256",
				Usage:       "SHA-256 `FINGERPRINT` of the fleet CA",
				DefaultText: "the value used to join",
			},
			&urfave.DurationFlag{
				Name: "stream-duration",
				Usage: "Keep test connections open for `DURATION` (at most 1m) to detect " +
					"proxies that close long-lived connections",
				DefaultText: "20s",
			},
			&urfave.BoolFlag{Name: "json", Usage: "Shorthand for --output json"},
		}, netflags.Proxy()...),
		Action: withActiveVersion(func(c *urfave.Context) error {
			if d := c.Duration("stream-duration"); d < 0 || d > time.Minute {
				return cmdline.Usagef("--stream-duration must be at most 1m")
			}
			report, err := agent.Diagnose(c.Context, agentConfig(c), agent.DoctorOptions{
				URL: c.String("url"), Pin: c.String("ca-sha256"), StreamDuration: c.Duration("stream-duration"),
			})
			if err != nil {
				return withSudoHint(err)
			}
			if cmdline.JSON(c) || c.Bool("json") {
				return errors.Join(json.NewEncoder(c.App.Writer).Encode(report), cmdline.FindingsError(report))
			}
			return cmdline.PrintFindings(c.App.Writer, report)
		}),
	}
}
