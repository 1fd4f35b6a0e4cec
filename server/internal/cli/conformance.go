package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/conformance"
	urfave "github.com/urfave/cli/v2"
)

func conformanceCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "conformance",
		Usage: "hold a server or an agent, whoever wrote it, to the rules of PROTOCOL.md",
		Description: "With --target it asks a server as its operator and as nodes of its own, which it revokes at the end;\n" +
			"it touches no others. With --agent it is the server, and starts the agent, more than once: CMD is a\n" +
			"line for sh, and finds BECKON_AGENT_URL, BECKON_JOIN_TOKEN, BECKON_CA_SHA256 and BECKON_AGENT_STATE\n" +
			"in its environment. PROTOCOL.md says in section 17 what that means.",
		Flags: []urfave.Flag{
			&urfave.StringFlag{Name: "target", Usage: "try the server whose agent listener is at `URL`, as https://beckon.example.com:8443"},
			&urfave.StringFlag{Name: "agent", Usage: "try the agent that `CMD` starts"},
			&urfave.StringFlag{Name: "profile", Value: string(conformance.Core), Usage: "try the rules of `PROFILE`: core, or full for all there are"},
			&urfave.StringSliceFlag{Name: "section", Usage: "only those of this `SECTION` of PROTOCOL.md, as 6 or 6.5; may repeat"},
			&urfave.DurationFlag{Name: "timeout", Value: time.Minute, Usage: "what must happen may take `TIME`"},
		},
		Action: func(c *urfave.Context) error {
			switch {
			case c.IsSet("target") == c.IsSet("agent"):
				return cmdline.Usagef("conformance: give either --target URL, to try a server, or --agent CMD, to try an agent")
			case c.IsSet("target"):
				return verb(tryServer)(c)
			}
			return local(tryAgent)(c)
		},
	}
}

func tryServer(ctx context.Context, op *operator) error {
	at, err := baseURL(op.String("target"))
	if err != nil || at.Scheme != "https" {
		return cmdline.Usagef("--target: %q is not the address of an agent listener, like https://beckon.example.com:8443", op.String("target"))
	}
	// Who is not there breaks no rule.
	conn, err := (&net.Dialer{Timeout: 10 * time.Second}).DialContext(ctx, "tcp", net.JoinHostPort(at.Hostname(), cmp.Or(at.Port(), "443")))
	if err == nil {
		err = conn.Close()
	}
	if err != nil {
		return cmdline.Unreachable(fmt.Errorf("--target: %w", err))
	}
	return op.try("the server at "+at.String(), func(o conformance.Options) error {
		err := conformance.Server(ctx, conformance.Target{URL: at.String(), Operator: op.client}, o)
		if err == nil {
			op.tell("the nodes that it had there, conformance-…, are revoked; the server forgets them after %d days", api.TombstoneLife/(24*time.Hour))
		}
		return err
	})
}

func tryAgent(ctx context.Context, op *operator) error {
	return op.try("the agent", func(o conformance.Options) error {
		output := op.App.ErrWriter
		if op.json {
			output = io.Discard
		}
		return conformance.Agent(ctx, conformance.Command{Line: op.String("agent"), Output: output}, o)
	})
}

// verdicts is what came of all rules.
type verdicts struct {
	Profile  conformance.Profile   `json:"profile"`
	Conforms bool                  `json:"conforms"` // nothing failed
	Rules    []conformance.Finding `json:"rules"`
}

// try tells what came of each rule, and fails where one is broken.
func (op *operator) try(who string, try func(conformance.Options) error) error {
	all := verdicts{Profile: conformance.Profile(op.String("profile")), Conforms: true, Rules: []conformance.Finding{}}
	if all.Profile != conformance.Core && all.Profile != conformance.Full {
		return cmdline.Usagef("--profile: %q is neither core nor full", all.Profile)
	}
	count := map[conformance.Outcome]int{}
	err := try(conformance.Options{
		Profile: all.Profile, Sections: op.StringSlice("section"), Patience: op.Duration("timeout"), Tell: func(f conformance.Finding) {
			all.Rules = append(all.Rules, f)
			count[f.Outcome]++
			if !op.json {
				op.found(f)
			}
		},
	})
	if err != nil {
		return err
	}
	if len(all.Rules) == 0 {
		return cmdline.Usagef("--section: no rule of the profile %s is of %s", all.Profile, strings.Join(op.StringSlice("section"), " or "))
	}
	all.Conforms = count[conformance.Failed] == 0
	sum := fmt.Sprintf("%d ok, %d failed, %d skipped", count[conformance.OK], count[conformance.Failed], count[conformance.Skipped])
	if err := op.print(all, func() error { return op.say("%s", sum) }); err != nil {
		return err
	}
	if !all.Conforms {
		return cmdline.Failedf("%s breaks %d of %d rules", who, count[conformance.Failed], len(all.Rules))
	}
	return nil
}

// found is a line as soon as it is known.
func (op *operator) found(f conformance.Finding) {
	outcome := string(f.Outcome)
	if f.Outcome == conformance.Failed {
		outcome = "FAILED" // to be found at a glance
	}
	line := fmt.Sprintf("%-8s %-7s %s", outcome, f.Section, f.Rule)
	if f.Detail != "" {
		line += ": " + f.Detail
	}
	fmt.Fprintln(op.out, cmdline.Printable(line))
}
