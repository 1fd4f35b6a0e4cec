package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

// ingressTimeout is the default wait for a proxy, which may need an image pull.
const ingressTimeout = 2 * time.Minute

// ingressFlags returns the "node set" flags that configure the proxy.
func ingressFlags() []urfave.Flag {
	text := func(name, usage, defaultText string) urfave.Flag {
		return cmdline.AllowEmpty(&urfave.StringFlag{Name: name, Usage: usage, DefaultText: defaultText})
	}
	defaults := api.IngressSettings{}.WithDefaults()
	return []urfave.Flag{
		&urfave.BoolFlag{
			Name:  "ingress",
			Usage: "Run a reverse proxy that serves the routes of the node's apps; --ingress=false stops it",
		},
		text("ingress-http", "Listen for HTTP on `ADDR`, as [IP]:PORT", defaults.HTTPAddress),
		text("ingress-https", "Listen for HTTPS on `ADDR`, as [IP]:PORT", defaults.HTTPSAddress),
		text("ingress-image", "Caddy `IMAGE` to run if the node has no recent caddy binary", defaults.Image),
		text("ingress-retry-timeout", "`DURATION` that a request waits for a ready instance, up to 5m",
			fmt.Sprintf("%ds", defaults.RetryTimeoutS)),
		cmdline.AllowEmptyItems(&urfave.StringSliceFlag{
			Name: "ingress-trusted-proxy", Usage: "Trust X-Forwarded-* headers from load balancers in `CIDR`",
		}),
		text("acme-email", "Contact `EMAIL` for the ACME account", ""),
		text("acme-directory", "`URL` of the ACME directory", "Let's Encrypt"),
		text("acme-roots", "Verify the ACME server with the PEM certificates in `FILE`", "the system's CAs"),
	}
}

// applyIngressFlags overwrites the fields of s whose flags are set, and validates
// the result.
func (inv *invocation) applyIngressFlags(s *api.IngressSettings) (err error) {
	if inv.IsSet("ingress") {
		s.Enabled = inv.Bool("ingress")
	}
	for flag, value := range map[string]*string{
		"ingress-http": &s.HTTPAddress, "ingress-https": &s.HTTPSAddress, "ingress-image": &s.Image,
		"acme-email": &s.ACMEEmail, "acme-directory": &s.ACMEDirectory,
	} {
		if inv.IsSet(flag) {
			*value = inv.String(flag)
		}
	}
	if inv.IsSet("ingress-trusted-proxy") {
		s.TrustedProxies = inv.nonemptyItems("ingress-trusted-proxy")
	}
	if flag := "ingress-retry-timeout"; inv.String(flag) != "" {
		if s.RetryTimeoutS, err = inv.secondsFlag(flag); err != nil {
			return err
		}
	} else if inv.IsSet(flag) {
		s.RetryTimeoutS = 0
	}
	if inv.String("acme-roots") != "" {
		if s.ACMERoots, err = inv.readPEMFlag("acme-roots"); err != nil {
			return err
		}
	} else if inv.IsSet("acme-roots") {
		s.ACMERoots = ""
	}
	return s.Validate()
}

// setNodeIngress runs "node set" with ingress flags. It stores any agent settings
// first, because they may raise the tier to the one that ingress requires.
func setNodeIngress(ctx context.Context, inv *invocation, name string) error {
	limit, err := inv.waitLimit()
	if err != nil {
		return err
	}
	previous, err := call(ctx, inv, api.GetNodeIngress, api.NodeRequest{Node: name})
	if err != nil {
		return err
	}
	settings := previous.Value.Settings
	if err := inv.applyIngressFlags(&settings); err != nil {
		return err
	}
	node, err := inv.updateAgentSettings(ctx, name)
	if err != nil {
		return err
	}
	res, err := call(ctx, inv, api.PutNodeIngress, api.PutNodeIngressRequest{
		WriteOptions: writeOptions(0), Node: node.Value.ID, IngressSettings: settings,
	})
	if err != nil {
		return err
	}
	var waitErr error
	if limit.timeout > 0 && (settings.Enabled || previous.Value.Settings.Enabled) {
		waitErr = inv.awaitIngress(ctx, limit, node.Value, &res)
	}
	if !settings.Enabled && !inv.IsSet("ingress") {
		inv.infof("ingress is disabled; enable it with: beckon node set %s --ingress", name)
	}
	if err := inv.print(res, func() error { return inv.printFields(ingressFields(res.Value)...) }); err != nil {
		return err
	}
	return waitErr
}

// awaitIngress refreshes res until the node has applied its settings, and returns
// an error if the proxy is not ready. It only warns if the node is offline or the
// fleet is paused.
func (inv *invocation) awaitIngress(
	ctx context.Context, limit waitLimit, n api.Node, res *withRawJSON[api.NodeIngress],
) error {
	name := inv.Args().First()
	statusCmd := "beckon node show " + name
	switch fleet, err := call(ctx, inv, api.GetFleet, api.FleetRequest{}); {
	case err != nil:
		return cmdline.WithHint(err, backgroundHint(statusCmd))
	case fleet.Value.Paused:
		inv.warn("the settings are saved, but changes are paused after a restore; allow them with: beckon fleet resume")
		return nil
	case n.Status != api.StatusActive:
		inv.warn("node " + name + " is not active yet; it applies the settings once it is")
		return nil
	case n.Presence == api.Offline:
		inv.warn("node " + name + " is offline; it applies the settings when it reconnects")
		return nil
	case n.Hello != nil && !slices.Contains(n.Hello.Capabilities, api.CapabilityIngress):
		if !res.Value.Settings.Enabled {
			return nil
		}
		return cmdline.Failedf("the settings are saved, but the agent on %s does not support ingress; upgrade it", name)
	}
	inv.infof("waiting for %s to apply the settings", name)
	done, err := inv.poll(ctx, limit, func(ctx context.Context) (bool, error) {
		latest, err := call(ctx, inv, api.GetNodeIngress, api.NodeRequest{Node: n.ID})
		if err == nil {
			*res = latest
		}
		i := res.Value
		return i.Applied && (!i.Settings.Enabled || i.Health != nil && i.Health.Reason != api.IngressStarting), err
	})
	switch health := res.Value.Health; {
	case err != nil:
		return cmdline.WithHint(err, backgroundHint(statusCmd))
	case !done:
		return limit.timeoutError("the proxy on "+name, statusCmd)
	case res.Value.Settings.Enabled && !health.Ready:
		return cmdline.WithHint(cmdline.Failedf("the proxy on %s is not ready%s", name, reasonSuffix(health.Message)),
			"the settings are saved and the node keeps trying; check with: "+statusCmd)
	}
	return nil
}

// nodeIngressFields describes a node's proxy. It returns nothing if ingress is
// disabled.
func (inv *invocation) nodeIngressFields(ctx context.Context, n api.Node) ([]field, error) {
	if !n.Ingress {
		return nil, nil
	}
	res, err := call(ctx, inv, api.GetNodeIngress, api.NodeRequest{Node: n.ID})
	if err != nil {
		return nil, err
	}
	return ingressFields(res.Value), nil
}

func ingressFields(i api.NodeIngress) []field {
	s := i.Settings.WithDefaults()
	fields := []field{
		{"ingress", ingressState(i)},
		{"ingress proxy", i.Proxy},
		{"ingress http", s.HTTPAddress},
		{"ingress https", s.HTTPSAddress},
		{"ingress image", i.Settings.Image},
		{"retry timeout", fmt.Sprintf("%ds", s.RetryTimeoutS)},
		{"trusted proxies", strings.Join(s.TrustedProxies, ", ")},
		{"acme email", s.ACMEEmail},
		{"acme directory", s.ACMEDirectory},
	}
	if s.ACMERoots != "" {
		fields = append(fields, field{"acme roots", "custom"})
	}
	return slices.DeleteFunc(fields, func(f field) bool { return f.value == "" })
}

func ingressState(i api.NodeIngress) string {
	switch {
	case !i.Settings.Enabled:
		return "disabled"
	case !i.Applied:
		return "enabled, not applied yet"
	case i.Health == nil:
		return "enabled, status unknown"
	case i.Health.Ready:
		return "enabled, ready"
	}
	return fmt.Sprintf("enabled, not ready (%s)", i.Health.Reason)
}
