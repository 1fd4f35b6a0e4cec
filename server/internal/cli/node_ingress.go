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
		text("ingress-retry-timeout", "If an app has no ready instance, hold requests for up to "+
			"`DURATION` (at most 5m)",
			fmt.Sprintf("%ds", defaults.RetryTimeoutS)),
		cmdline.AllowEmptyItems(&urfave.StringSliceFlag{
			Name: "ingress-trusted-proxy", Usage: "Trust X-Forwarded-* headers from load balancers in `CIDR`",
		}),
		text("acme-email", "Use `EMAIL` as the ACME account's contact address", ""),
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

// setNodeIngress runs "node set" with ingress flags.
func setNodeIngress(ctx context.Context, inv *invocation, name string) error {
	update, err := newIngressUpdate(ctx, inv, name)
	if err != nil {
		return err
	}
	return inv.updateComponents(ctx, name, update, update)
}

// ingressUpdate is the [componentUpdate] for a node's proxy.
type ingressUpdate struct {
	inv        *invocation
	settings   api.IngressSettings
	wasEnabled bool
	latest     withRawJSON[api.NodeIngress]
}

// newIngressUpdate applies the flags to the node's current settings. It changes
// nothing on the server.
func newIngressUpdate(ctx context.Context, inv *invocation, name string) (*ingressUpdate, error) {
	u := &ingressUpdate{inv: inv}
	if err := u.refresh(ctx, name); err != nil {
		return nil, err
	}
	u.settings = u.latest.Value.Settings
	u.wasEnabled = u.settings.Enabled
	return u, inv.applyIngressFlags(&u.settings)
}

func (u *ingressUpdate) save(ctx context.Context, nodeID string) (err error) {
	u.latest, err = call(ctx, u.inv, api.PutNodeIngress, api.PutNodeIngressRequest{
		WriteOptions: writeOptions(0), Node: nodeID, IngressSettings: u.settings,
	})
	return err
}

func (u *ingressUpdate) refresh(ctx context.Context, nodeID string) error {
	res, err := call(ctx, u.inv, api.GetNodeIngress, api.NodeRequest{Node: nodeID})
	if err == nil {
		u.latest = res
	}
	return err
}

func (u *ingressUpdate) status() componentStatus {
	i := u.latest.Value
	s := componentStatus{
		name: "the proxy", capability: api.CapabilityIngress,
		enabled: i.Settings.Enabled, settled: !i.Settings.Enabled && (i.Applied || !u.wasEnabled),
	}
	if h := i.Health; h != nil && s.enabled {
		s.settled = i.Applied && h.Reason != api.IngressStarting
		s.failed, s.message = s.settled && !h.Ready, h.Message
	}
	return s
}

func (u *ingressUpdate) result() (any, []field) { return u.latest, ingressFields(u.latest.Value) }

func (u *ingressUpdate) printHints(context.Context) {
	if !u.settings.Enabled && !u.inv.IsSet("ingress") {
		u.inv.infof("ingress is disabled; enable it with: beckon node set %s --ingress", u.inv.Args().First())
	}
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
