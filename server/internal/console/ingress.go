package console

import (
	"strconv"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/console/form"
)

func loadRoutes(r *request) api.Page[api.RouteSummary] {
	return getFiltered(r, api.ListRoutes, api.ListRoutesRequest{
		PageRequest: r.pageRequest(), App: r.filter("app"), Node: r.filter("node"),
	})
}

// routeLink returns the URL to open for a route, or "" if its host is a wildcard.
func routeLink(route api.RouteSummary) string {
	if strings.HasPrefix(route.Host, "*") {
		return ""
	}
	return route.URL
}

func loadCertificates(r *request) api.Page[api.Certificate] {
	return get(r, api.ListCertificates, api.ListCertificatesRequest{PageRequest: r.pageRequest()})
}

func expiryStatus(expiresAt, now time.Time) status {
	switch left := expiresAt.Sub(now); {
	case left <= 0:
		return status{severityError, "Expired"}
	case left < api.CertificateExpiryWarning:
		return status{severityWarning, "Expires soon"}
	}
	return statusOf(api.CertValid)
}

// certificateStatus classifies a route's certificate. route.CertificateStatus
// must not be nil.
func certificateStatus(route api.RouteSummary, now time.Time) status {
	switch c := route.CertificateStatus; {
	case c.State == api.CertExpired:
		return status{severityError, "Expired"}
	case c.State == api.CertValid && c.Error != "":
		return status{severityWarning, "Renewal failed"}
	case c.State == api.CertValid && c.ExpiresAt != nil && (route.TLS == api.TLSCustom || now.After(*c.ExpiresAt)):
		return expiryStatus(*c.ExpiresAt, now)
	default:
		return statusOf(c.State)
	}
}

type nodeIngressPage struct {
	nodeHeader
	Ingress api.NodeIngress
	Routes  api.Page[api.RouteSummary]
}

func loadNodeIngress(r *request) nodeIngressPage {
	h := loadNodeHeader(r)
	return nodeIngressPage{
		nodeHeader: h,
		Ingress:    get(r, api.GetNodeIngress, api.NodeRequest{Node: h.Node.ID}),
		Routes:     get(r, api.ListRoutes, api.ListRoutesRequest{PageRequest: r.pageRequest(), Node: h.Node.ID}),
	}
}

func (p nodeIngressPage) Status() status {
	switch i := p.Ingress; {
	case !i.Settings.Enabled:
		return statusOf("disabled")
	case !i.Applied:
		return status{severityPending, "Waiting for the node"}
	case i.Health == nil:
		return statusOf("unknown")
	case i.Health.Ready:
		return status{severityOK, "Serving"}
	case i.Health.Reason == api.IngressStarting:
		return statusOf("starting")
	}
	return status{severityError, "Not ready"}
}

var ingressActions = map[string]anyAction{
	"node/ingress": action[api.PutNodeIngressRequest, api.NodeIngress]{
		endpoint: api.PutNodeIngress, prepare: fillIngressSettings,
		label: "Edit settings", submitLabel: "Save", title: "Ingress settings of $node", message: "Settings saved",
		help: "A change reloads the proxy, which can interrupt requests.",
		build: func(v *form.Values) api.PutNodeIngressRequest {
			return api.PutNodeIngressRequest{Node: v.String("node"), IngressSettings: api.IngressSettings{
				Enabled: v.Bool("enabled"), HTTPAddress: v.String("http"), HTTPSAddress: v.String("https"),
				RetryTimeoutS: v.Int("timeout"), TrustedProxies: v.List("proxies"), Image: v.String("image"),
				ACMEEmail: v.String("email"), ACMEDirectory: v.String("directory"), ACMERoots: v.Text("roots"),
			}}
		},
	},
	"route/sync": action[api.SendCommandRequest, api.SendCommandResponse]{
		endpoint: api.SendCommand,
		label:    "Sync routes", title: "Sync the routes of $node?", message: "Sync queued",
		help: "Nodes apply route changes automatically. Sync to retry a failed certificate now, " +
			"for example after you fix a DNS record.",
		prepare: func(r *request, d *dialog) {
			if !r.Form.Has("node") {
				d.Title = "Sync the routes of a node"
				d.Fields = []form.Field{{Name: "node", Label: "Node", Placeholder: "Node name", Required: true}}
			}
		},
		build: func(v *form.Values) api.SendCommandRequest {
			return api.SendCommandRequest{Node: v.String("node"), Kind: api.SyncRoutes.Name(), Payload: []byte("{}")}
		},
		redirect: func(res api.SendCommandResponse) string { return "/commands/" + res.ID },
	},
	"certificate/upload": action[api.PutCertificateRequest, api.Certificate]{
		endpoint: api.PutCertificate,
		label:    "Upload certificate", submitLabel: "Upload", title: "Upload a certificate", message: "Uploaded $name",
		help: "To renew a certificate, upload the new one under the same name.",
		fields: []form.Field{
			{Name: "name", Label: "Name", Help: nameHelp, Required: true},
			{
				Name: "certificate", Label: "Certificate", Type: "textarea", Required: true,
				Help: "In PEM format, followed by any intermediate certificates.",
			},
			{
				Name: "private_key", Label: "Private key", Type: "textarea", Required: true,
				Help: "In PEM format, without a passphrase. It cannot be displayed again.",
			},
		},
		build: func(v *form.Values) api.PutCertificateRequest {
			// The certificate is redacted too, because PEM bundles often include the key.
			return api.PutCertificateRequest{
				Name: v.String("name"), Certificate: v.Secret("certificate"), PrivateKey: v.Secret("private_key"),
			}
		},
	},
	"certificate/remove": action[api.DeleteCertificateRequest, api.Certificate]{
		endpoint: api.DeleteCertificate, destructive: true,
		label: "Remove", title: "Remove the certificate $name?", message: "Removed $name",
		help: "Its private key is lost permanently.",
		build: func(v *form.Values) api.DeleteCertificateRequest {
			return api.DeleteCertificateRequest{Name: v.String("name")}
		},
	},
}

// fillIngressSettings adds a field for every setting, because saving replaces
// them all.
func fillIngressSettings(r *request, d *dialog) {
	s := get(r, api.GetNodeIngress, api.NodeRequest{Node: r.FormValue("node")}).Settings
	defaults := api.IngressSettings{}.WithDefaults()
	d.Fields = []form.Field{
		{Name: "enabled", Type: "checkbox", Label: "Enable ingress", Value: strconv.FormatBool(s.Enabled)},
		{Name: "http", Label: "HTTP address", Value: s.HTTPAddress, Placeholder: defaults.HTTPAddress},
		{Name: "https", Label: "HTTPS address", Value: s.HTTPSAddress, Placeholder: defaults.HTTPSAddress},
		{
			Name: "timeout", Type: "number", Label: "Retry timeout", Placeholder: strconv.Itoa(defaults.RetryTimeoutS),
			Help: "Seconds that a request waits for a ready instance.",
		},
		{
			Name: "proxies", Label: "Trusted proxies", Value: strings.Join(s.TrustedProxies, ", "),
			Help: "CIDRs of the load balancers in front of the node, separated by commas.",
		},
		{Name: "email", Type: "email", Label: "ACME contact email", Value: s.ACMEEmail},
		{Name: "directory", Label: "ACME directory URL", Value: s.ACMEDirectory, Placeholder: "Let's Encrypt"},
		{
			Name: "roots", Type: "textarea", Label: "Root certificates of the ACME server (PEM)", Value: s.ACMERoots,
			Placeholder: "System roots",
		},
		{
			Name: "image", Label: "Caddy image", Value: s.Image, Placeholder: defaults.Image,
			Help: "Used if the node has no recent caddy binary.",
		},
	}
	if s.RetryTimeoutS != 0 {
		d.set("timeout", s.RetryTimeoutS)
	}
}
