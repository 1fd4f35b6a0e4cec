package cli

import (
	"encoding/json"
	"errors"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func doctorCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "doctor",
		Usage: "look at the way to the server, and say what is wrong with it",
		Description: "It changes nothing, and may run beside the agent. Before a join it needs --url, and sees less.\n" +
			"The server keeps the last report: `beckon node doctor NODE --last`.",
		Flags: append([]urfave.Flag{
			stateFlag(), dockerFlag(),
			&urfave.StringFlag{Name: "url", Usage: "the server, `https://HOST:PORT`", DefaultText: "that of the node"},
			&urfave.StringFlag{Name: "ca-sha256", Usage: "the fingerprint of its CA, 64 `HEX` digits", DefaultText: "that of the node"},
			&urfave.DurationFlag{Name: "stream-duration", Usage: "watch streams for `TIME`, at most 1m: what cuts them later is not seen", DefaultText: "20s"},
			&urfave.BoolFlag{Name: "json", Usage: "the same as -o json"},
		}, wayFlags()...),
		Action: func(c *urfave.Context) error {
			if hold := c.Duration("stream-duration"); hold < 0 || hold > time.Minute {
				return cmdline.Usagef("--stream-duration must be at most 1m")
			}
			found, err := agent.Diagnose(c.Context, config(c), agent.DoctorOptions{URL: c.String("url"), Pin: c.String("ca-sha256"), StreamDuration: c.Duration("stream-duration")})
			if err != nil {
				return err
			}
			if cmdline.JSON(c) || c.Bool("json") {
				return errors.Join(json.NewEncoder(c.App.Writer).Encode(found), cmdline.FindingsError(found))
			}
			return cmdline.PrintFindings(c.App.Writer, found)
		},
	}
}
