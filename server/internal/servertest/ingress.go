package servertest

import (
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// RoutedApp returns an app with the service "web" and the given routes.
func RoutedApp(nodeName string, routes ...api.Route) api.AppDefinition {
	service := api.Service{Image: "web", PullPolicy: "never", Ports: []api.Port{{Target: 80}}, Routes: routes}
	return api.AppDefinition{
		Spec:      &api.AppSpec{Services: map[string]api.Service{"web": service}},
		Placement: api.Placement{Node: nodeName},
	}
}

// Certificate returns a request to upload a self-signed certificate named "site" that
// is valid for 30 days.
func Certificate(t testing.TB, from time.Time, hosts ...string) api.PutCertificateRequest {
	t.Helper()
	key := Key(t)
	template := &x509.Certificate{DNSNames: hosts, NotBefore: from, NotAfter: from.AddDate(0, 0, 30)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	keyDER, keyErr := x509.MarshalPKCS8PrivateKey(key)
	if err := errors.Join(err, keyErr); err != nil {
		t.Fatal(err)
	}
	return api.PutCertificateRequest{
		Name:        "site",
		Certificate: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})),
		PrivateKey:  string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})),
	}
}

// PutIngress replaces the node's ingress settings.
func (a *Agent) PutIngress(t testing.TB, settings api.IngressSettings) api.NodeIngress {
	t.Helper()
	res, err := a.Ingress.Put(Admin(t), api.PutNodeIngressRequest{Node: a.ID, IngressSettings: settings})
	if err != nil {
		t.Fatal(err)
	}
	return res
}

// ReportIngress sends an ingress report.
func (a *Agent) ReportIngress(t testing.TB, r api.IngressReport) {
	t.Helper()
	if _, err := a.Ingress.Report(a.Context(t.Context()), r); err != nil {
		t.Fatal(err)
	}
}
