// Package conformancecli implements the beckon-conformance command. It is
// separate from package cli so that the test suite is not linked into the
// server.
package conformancecli

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/internal/version"
	"github.com/beckon-fleet/beckon/server/internal/cli/apiclient"
	"github.com/beckon-fleet/beckon/server/internal/conformance"
	urfave "github.com/urfave/cli/v2"
)

// NewApp returns the beckon-conformance command, to be run with [cmdline.Run].
func NewApp() *urfave.App {
	return &urfave.App{
		Name:    "beckon-conformance",
		Usage:   "Test a server or agent implementation against the Beckon protocol",
		Version: version.String(),
		Description: `With --target, test a running server. This requires an operator token. The test
joins temporary nodes and revokes them afterward. Other nodes are not affected.

With --agent, act as the server and test the agent that CMD starts. CMD is run
several times by sh, with BECKON_AGENT_URL, BECKON_JOIN_TOKEN, BECKON_CA_SHA256
and BECKON_AGENT_STATE set. See PROTOCOL.md, "Conformance".`,
		Flags: append([]urfave.Flag{
			&urfave.StringFlag{
				Name:  "target",
				Usage: "Test the server whose agent API is at `URL`",
			},
			&urfave.StringFlag{
				Name:  "agent",
				Usage: "Test the agent started by the shell command `CMD`",
			},
			&urfave.StringFlag{
				Name:  "profile",
				Value: string(conformance.Core),
				Usage: "Test the rules in `PROFILE`: core (identity, heartbeats and commands) " +
					"or full (all protocol rules)",
			},
			&urfave.StringSliceFlag{
				Name:  "section",
				Usage: "Test only the rules in the PROTOCOL.md section with this `TITLE`",
			},
			&urfave.DurationFlag{
				Name:  "timeout",
				Value: time.Minute,
				Usage: "Allow `DURATION` for the test of each rule; every test also gets an extra 37.5s, " +
					"because some must wait that long for an idle event stream to time out",
			},
			cmdline.OutputFlag(),
		}, apiclient.Flags()...),
		Action: func(c *urfave.Context) error {
			switch {
			case c.IsSet("target") == c.IsSet("agent"):
				return cmdline.Usagef("specify exactly one of --target and --agent")
			case c.IsSet("target"):
				return checkServer(c)
			}
			return checkAgent(c)
		},
	}
}

func checkServer(c *urfave.Context) error {
	operator, err := apiclient.New(c)
	if err != nil {
		return err
	}
	defer operator.HTTP.CloseIdleConnections()
	target, err := apiclient.ParseURL(c.String("target"))
	if err != nil || target.Scheme != "https" {
		return cmdline.Usagef("--target: invalid URL %q (example: https://beckon.example.com:8443)", c.String("target"))
	}
	// Dial first so that an unreachable server is not reported as nonconforming.
	addr := net.JoinHostPort(target.Hostname(), cmp.Or(target.Port(), "443"))
	conn, err := (&net.Dialer{Timeout: 10 * time.Second}).DialContext(c.Context, "tcp", addr)
	if err == nil {
		err = conn.Close()
	}
	if err != nil {
		return cmdline.Unreachable(fmt.Errorf("--target: %w", err))
	}
	return runRules(c, "server at "+target.String(), func(opts conformance.Options) error {
		err := conformance.Server(c.Context, conformance.Target{URL: target.String(), Operator: operator}, opts)
		if err == nil {
			fmt.Fprintf(cmdline.InfoWriter(c),
				"revoked the test nodes (conformance-*); the server deletes them after %d days\n",
				api.TombstoneTTL/(24*time.Hour))
		}
		return err
	})
}

func checkAgent(c *urfave.Context) error {
	cmd := conformance.Command{Line: c.String("agent"), Output: cmdline.InfoWriter(c)}
	return runRules(c, "agent", func(opts conformance.Options) error {
		return conformance.Agent(c.Context, cmd, opts)
	})
}

// report is the JSON output of a run.
type report struct {
	Profile  conformance.Profile  `json:"profile"`
	Conforms bool                 `json:"conforms"` // no rule failed
	Rules    []conformance.Result `json:"rules"`
}

// runRules calls run and prints each result as it arrives, then a summary. It
// returns an error if any rule failed.
func runRules(c *urfave.Context, subject string, run func(conformance.Options) error) error {
	r := report{Profile: conformance.Profile(c.String("profile"))}
	if r.Profile != conformance.Core && r.Profile != conformance.Full {
		return cmdline.Usagef("--profile: invalid profile %q (expected core or full)", r.Profile)
	}
	sections := c.StringSlice("section")
	counts := map[conformance.Outcome]int{}
	err := run(conformance.Options{
		Profile:  r.Profile,
		Sections: sections,
		Timeout:  c.Duration("timeout"),
		Report: func(result conformance.Result) {
			r.Rules = append(r.Rules, result)
			counts[result.Outcome]++
			if !cmdline.JSON(c) {
				printResult(c.App.Writer, result)
			}
		},
	})
	if err != nil {
		return err
	}
	if len(r.Rules) == 0 {
		return cmdline.Usagef("--section: profile %s has no rules for %s", r.Profile, strings.Join(sections, " or "))
	}
	failed := counts[conformance.Failed]
	r.Conforms = failed == 0
	if cmdline.JSON(c) {
		err = cmdline.WriteJSON(c.App.Writer, r)
	} else {
		_, err = fmt.Fprintf(c.App.Writer, "%d ok, %d failed, %d skipped\n",
			counts[conformance.OK], failed, counts[conformance.Skipped])
	}
	if err == nil && failed > 0 {
		return cmdline.Failedf("%s failed %d of %d rules", subject, failed, len(r.Rules))
	}
	return err
}

func printResult(w io.Writer, result conformance.Result) {
	outcome := string(result.Outcome)
	if result.Outcome == conformance.Failed {
		outcome = "FAILED"
	}
	line := fmt.Sprintf("%-8s %-20s %s", outcome, result.Section, result.Rule)
	if result.Detail != "" {
		line += ": " + result.Detail
	}
	fmt.Fprintln(w, cmdline.Printable(line))
}
