package cli

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func statusCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "status",
		Usage: "show who this node is and how its agent gets on",
		Flags: []urfave.Flag{stateFlag()},
		Action: func(c *urfave.Context) error {
			status, err := agent.ReadStatus(agent.Config{StateDir: c.String("state")})
			if err != nil {
				return err
			}
			if cmdline.JSON(c) {
				return json.NewEncoder(c.App.Writer).Encode(status)
			}
			return printStatus(c, status)
		},
	}
}

func printStatus(c *urfave.Context, s agent.Status) error {
	w := tabwriter.NewWriter(c.App.Writer, 0, 0, 2, ' ', 0)
	row := func(name, value string) {
		if value == "" {
			value = "-"
		}
		fmt.Fprintf(w, "%s\t%s\n", name, value)
	}
	row("node", s.Name)
	row("id", s.NodeID)
	row("server", s.Server)
	if !s.CertificateExpiresAt.IsZero() {
		row("certificate until", s.CertificateExpiresAt.Format(time.RFC3339))
	}
	row("agent", s.Agent)
	if s.ApprovalCode != "" {
		row("to approve it", agent.ApproveCommand(s.Name, s.ApprovalCode))
	}
	if s.LastHeartbeatAt != nil {
		row("last answer", s.LastHeartbeatAt.Format(time.RFC3339))
	}
	row("proxy", s.ProxyRoute)
	row("woken by", wokenBy(s))
	if s.Proxy != nil {
		row("TLS opened by", fmt.Sprintf("%s (certificate %s); requests are signed", s.Proxy.Issuer, s.Proxy.SHA256))
	}
	row("last failure", s.LastFailure)
	for _, name := range slices.Sorted(maps.Keys(s.Runtimes)) {
		words := "can run apps"
		if r := s.Runtimes[name]; !r.Available {
			words = r.Message
		}
		row(name, words)
	}
	row("clock", clock(s.ClockSkewS))
	return w.Flush()
}

// wokenBy says on which rung of the ladder the agent is, since when, and why.
func wokenBy(s agent.Status) string {
	text := s.Transport
	if s.TransportSince != nil {
		text += " since " + s.TransportSince.Format(time.RFC3339)
	}
	if s.TransportReason != "" {
		text += ": " + s.TransportReason
	}
	return text
}

// clock says how the machine's clock goes.
func clock(skew *int64) string {
	const limit = int64(api.MaxSkew / time.Second)
	switch {
	case skew == nil:
		return ""
	case *skew > limit:
		return fmt.Sprintf("%d s ahead of the server's: set it", *skew)
	case *skew < -limit:
		return fmt.Sprintf("%d s behind the server's: set it", -*skew)
	}
	return "right"
}
