package httpapi

import (
	"time"

	"github.com/beckon-fleet/beckon/server/internal/ingress"
	"github.com/beckon-fleet/beckon/server/internal/metric"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// collectRoutes adds the states of routes and the expiry of their certificates.
func collectRoutes(tx *store.Tx, snapshot *metric.Snapshot) error {
	routes, err := ingress.Summaries(tx, "")
	// The keys are the metrics' label values: {app, state} for the route counts, and
	// {host, TLS mode} for the earliest certificate expiry.
	counts, expiry := map[[2]string]float64{}, map[[2]string]*time.Time{}
	for _, r := range routes {
		counts[[2]string{r.App, string(r.State)}]++
		labels, c := [2]string{r.Host, string(r.TLS)}, r.CertificateStatus
		if c != nil && c.ExpiresAt != nil && (expiry[labels] == nil || c.ExpiresAt.Before(*expiry[labels])) {
			expiry[labels] = c.ExpiresAt
		}
	}
	for labels, n := range counts {
		snapshot.Add(metric.Routes, n, labels[:]...)
	}
	for labels, at := range expiry {
		snapshot.AddTime(metric.RouteCertificateExpires, at, labels[:]...)
	}
	return err
}
