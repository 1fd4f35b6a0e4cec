package console

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// unresolvedHost has no DNS record, so it gets no certificate.
const unresolvedHost = "shop.example.de"

// fakeProxyTransport reports the status and traffic of an ingress proxy on
// behalf of an agent. It fails the agent's requests for its routes, so that the
// agent does not start Caddy.
type fakeProxyTransport struct {
	*machine
	next http.RoundTripper
}

var proxyHealth = api.IngressHealth{Ready: true, Reason: api.IngressServing}

func (p fakeProxyTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	switch {
	case r.URL.Path == api.Heartbeat.Path && p.internalCA != "":
		return sendWithEditedBody(r, p.next, p.addTraffic)
	case r.URL.Path == api.GetRoutes.Path && (p.internalCA != "" || p.mesh != nil):
		return nil, simulateDocument(r, p.next, api.PostIngressReport.Path, p.report)
	}
	return p.next.RoundTrip(r)
}

// simulateDocument sends the agent's request for a signed configuration document, such
// as its routes, and posts a status report as if the agent had applied it. It always
// returns an error, so that the agent does not apply the document itself.
func simulateDocument[Doc, Report any](
	fetch *http.Request, next http.RoundTripper, reportPath string, report func(Doc) Report,
) error {
	res, err := next.RoundTrip(fetch)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	var envelope api.Envelope
	if err := json.NewDecoder(res.Body).Decode(&envelope); err != nil {
		return err
	}
	var doc Doc
	if err := json.Unmarshal([]byte(envelope.Data), &doc); err != nil {
		return err
	}
	post := fetch.Clone(fetch.Context())
	post.Method, post.URL.Path, post.URL.RawQuery = http.MethodPost, reportPath, ""
	post.Body = io.NopCloser(strings.NewReader("{}"))
	res, err = sendWithEditedBody(post, next, func(r *Report) { *r = report(doc) })
	if err != nil {
		return err
	}
	return errors.Join(errors.New("the document is simulated"), res.Body.Close())
}

func (p fakeProxyTransport) report(doc api.RoutesDocument) api.IngressReport {
	if !doc.Settings.Enabled {
		return api.IngressReport{}
	}
	report := api.IngressReport{
		Settings: doc.Settings, Health: &proxyHealth, Proxy: "v2.11.4", InternalCA: p.internalCA,
	}
	today := time.Now().Truncate(24 * time.Hour) // a new expiry time would count as a renewal
	for _, r := range doc.Routes {
		c := api.CertificateStatus{Host: r.Host, State: api.CertValid}
		switch {
		case r.Host == unresolvedHost:
			c.State, c.Error = api.CertFailed, "DNS problem: NXDOMAIN looking up A for "+r.Host
		case r.TLS == api.TLSInternal:
			c.Issuer, c.ExpiresAt = "Caddy Local Authority", new(today.AddDate(0, 0, 2))
		case r.TLS == api.TLSCustom:
			c.Issuer, c.ExpiresAt = "Example CA", new(today.AddDate(0, 0, 200))
		default:
			c.Issuer, c.ExpiresAt = "R12", new(today.AddDate(0, 0, 74))
		}
		report.Certificates = append(report.Certificates, c)
		report.Routes = append(report.Routes,
			api.RouteStatus{App: r.App, Host: r.Host, Path: r.Path, State: api.RouteActive, Upstreams: 1})
	}
	return report
}

func (p fakeProxyTransport) addTraffic(beat *api.HeartbeatRequest) {
	if beat.Health != nil {
		beat.Health.Ingress = &proxyHealth
	}
	if beat.Metrics == nil {
		return
	}
	n := 1800 * fluctuate(p.name+"requests", 0.5)
	share := func(series string, fraction float64) int64 { return int64(n * fraction * fluctuate(series, 1)) }
	t := api.HostTraffic{
		Host: "shop.example.com", Requests: int64(n), DurationSumMS: n * 42 * fluctuate("latency", 0.3),
		Status4xx: share("4xx", 0.01), Status5xx: share("5xx", 0.001), Slow: share("slow", 0.005),
	}
	t.Status2xx = t.Requests - t.Status4xx - t.Status5xx
	beat.Metrics.Traffic = []api.HostTraffic{t}
}
