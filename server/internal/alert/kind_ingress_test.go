package alert_test

import (
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

func TestIngressDown(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		const title = "Ingress is down on a"
		f.must(f.Alerts.UpdateRule(t.Context(), api.UpdateAlertRuleRequest{Kind: api.AlertIngressDown, DelayS: new(0)}))
		r := api.IngressReport{Settings: api.IngressSettings{Enabled: true}, Health: &api.IngressHealth{}}
		f.a.PutIngress(t, r.Settings)
		f.b.ReportIngress(t, r) // ingress is not enabled on b
		for _, want := range []string{title, "Resolved: " + title, title} {
			r.Health.Ready = want != title
			f.a.ReportIngress(t, r)
			f.expectNotifications(want)
		}
		page, err := f.Alerts.List(t.Context(), api.ListAlertsRequest{})
		f.must(page, err)
		if got := page.Items[0].Remedy; !strings.Contains(got, "`beckon node show a`") {
			t.Errorf("remedy = %q, want it to name the node", got)
		}
		f.simulateRestore()
		f.expectNotifications()
		f.a.PutIngress(t, api.IngressSettings{})
		f.expectNotifications("Closed: " + title)
	})
}

func TestCertificateFailing(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		const title = "A certificate is missing or expiring on a"
		rule := api.UpdateAlertRuleRequest{Kind: api.AlertCertificateFailing, DelayS: new(0)}
		f.must(f.Alerts.UpdateRule(t.Context(), rule))
		f.must(f.Ingress.PutCertificate(t.Context(), servertest.Certificate(t, f.Clock.Now(), "custom.test")))
		f.deploy(servertest.RoutedApp("a", api.Route{Host: "acme.test"}, api.Route{Host: "internal.localhost"},
			api.Route{Host: "custom.test", Certificate: "site"}), api.OutcomeSucceeded)
		settings := f.a.PutIngress(t, api.IngressSettings{Enabled: true}).Settings
		report := func(certificates ...api.CertificateStatus) {
			f.a.ReportIngress(t, api.IngressReport{
				Settings: settings, Health: &api.IngressHealth{Ready: true}, Certificates: certificates,
			})
		}
		soon, later := new(f.Clock.Now().Add(5*time.Hour)), new(f.Clock.Now().AddDate(0, 0, 15))
		for _, c := range []api.CertificateStatus{
			{Host: "acme.test", State: api.CertFailed},
			{Host: "acme.test", State: api.CertPending},
			{Host: "acme.test", State: api.CertValid, ExpiresAt: soon, Error: "renewal failed"},
			{Host: "custom.test", State: api.CertValid, ExpiresAt: soon},
			{Host: "internal.localhost", State: api.CertValid, ExpiresAt: new(f.Clock.Now())},
		} {
			report(c)
			f.expectNotifications(title + " (" + c.Host + ")")
			report(api.CertificateStatus{Host: c.Host, State: api.CertPending})
			f.expectNotifications()
			report(api.CertificateStatus{Host: "acme.test", State: api.CertValid, ExpiresAt: soon},
				api.CertificateStatus{Host: "internal.localhost", State: api.CertValid, ExpiresAt: soon},
				api.CertificateStatus{Host: "custom.test", State: api.CertValid, ExpiresAt: later})
			f.expectNotifications("Resolved: " + title)
		}
	})
}
