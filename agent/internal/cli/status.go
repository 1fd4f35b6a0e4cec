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
		Usage: "Show the node's identity and the agent's status",
		Flags: []urfave.Flag{stateFlag()},
		Action: withActiveVersion(func(c *urfave.Context) error {
			status, err := agent.ReadStatus(agent.Config{StateDir: c.String("state")})
			if err != nil {
				return withSudoHint(err)
			}
			if cmdline.JSON(c) {
				return json.NewEncoder(c.App.Writer).Encode(status)
			}
			return printStatus(c, status)
		}),
	}
}

func printStatus(c *urfave.Context, s agent.Status) error {
	w := tabwriter.NewWriter(c.App.Writer, 0, 0, 2, ' ', 0)
	row := func(name, value string) {
		if value == "" {
			value = "-"
		}
		fmt.Fprintf(w, "%s\t%s\n", name, cmdline.Printable(value))
	}
	row("node", s.Name)
	row("id", s.NodeID)
	row("server", s.Server)
	if !s.CertificateExpiresAt.IsZero() {
		row("certificate expires", s.CertificateExpiresAt.Format(time.RFC3339))
	}
	row("agent", s.Agent)
	if s.DiskFull {
		row("warning", "the state directory's disk is full, so this status may be out of date; free disk space")
	}
	if s.ApprovalCode != "" {
		row("approve with", agent.ApproveCommand(s.Name, s.ApprovalCode))
	}
	if s.LastHeartbeatAt != nil {
		row("last heartbeat", s.LastHeartbeatAt.Format(time.RFC3339)+" or later (recorded once a minute)")
	}
	row("proxy", s.ProxyRoute)
	row("transport", formatTransport(s))
	if s.Proxy != nil {
		row("TLS intercepted by",
			fmt.Sprintf("%s (certificate %s); requests are signed", s.Proxy.Issuer, s.Proxy.SHA256))
	}
	row("last failure", s.LastFailure)
	for _, name := range slices.Sorted(maps.Keys(s.Runtimes)) {
		status := "available"
		if r := s.Runtimes[name]; !r.Available {
			status = r.Message
		}
		row(name, status)
	}
	if s.Mesh != nil {
		row("mesh", s.Mesh.String())
	}
	row("clock", formatClockSkew(s.ClockSkewS))
	if s.Version != "" {
		row("version", s.Version)
	}
	if u := s.Upgrade; u != nil {
		if u.ActiveVersion != "" {
			row("active version", fmt.Sprintf("%s (installed: %s, fallback: %s)",
				u.ActiveVersion, u.InstalledVersion, u.FallbackVersion))
		}
		row("last upgrade", u.String())
	}
	if s.UpgradesDisabled != "" {
		row("remote upgrades", "disabled: "+s.UpgradesDisabled)
	}
	return w.Flush()
}

// formatTransport describes the current transport and when and why it was
// selected.
func formatTransport(s agent.Status) string {
	text := s.Transport
	if s.TransportSince != nil {
		text += " since " + s.TransportSince.Format(time.RFC3339)
	}
	if s.TransportReason != "" {
		text += ": " + s.TransportReason
	}
	return text
}

// formatClockSkew describes the offset from the server's clock, given in
// seconds.
func formatClockSkew(skew *int64) string {
	const limit = int64(api.MaxSkew / time.Second)
	switch {
	case skew == nil:
		return ""
	case *skew > limit:
		return fmt.Sprintf("%ds ahead of the server; synchronize the clock", *skew)
	case *skew < -limit:
		return fmt.Sprintf("%ds behind the server; synchronize the clock", -*skew)
	}
	return "synchronized"
}
