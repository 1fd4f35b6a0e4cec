package ingress

import (
	"cmp"
	"context"
	"crypto/x509"
	"database/sql"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// maxNameBytes limits the length of certificate issuers, host names and the version of
// the reverse proxy.
const maxNameBytes = 255

// The states that a node may report, from best to worst.
var (
	routeStates       = []api.RouteState{api.RouteActive, api.RoutePending, api.RouteUnavailable, api.RouteFailed}
	certificateStates = []api.CertificateState{api.CertValid, api.CertPending, api.CertFailed, api.CertExpired}
)

// report is a sanitized [api.IngressReport], without its settings.
type report struct {
	Health       *api.IngressHealth               `json:"health,omitempty"`
	Proxy        string                           `json:"proxy,omitempty"`
	InternalCA   string                           `json:"internal_ca,omitempty"`
	Routes       map[string]routeStatus           `json:"routes,omitempty"`       // by statusKey
	Certificates map[string]api.CertificateStatus `json:"certificates,omitempty"` // by host
}

type routeStatus struct {
	State   api.RouteState `json:"state"`
	Message string         `json:"message,omitempty"`
}

func statusKey(r api.AppRoute) string { return r.App + " " + r.Key() }

func getReport(tx *store.Tx, nodeID string) (r report, err error) {
	err = tx.QueryRow(`SELECT report FROM node_ingress WHERE node_id = $1`, nodeID).Scan(store.JSON(&r))
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return r, fmt.Errorf("read ingress report: %w", err)
	}
	return r, nil
}

// Report implements [api.PostIngressReport].
func (s *Service) Report(ctx context.Context, req api.IngressReport) (res api.IngressReportResponse, err error) {
	nodeID := auth.CallerFrom(ctx).Node
	var t *table // a mesh gateway's routing table is too slow to read in a write transaction
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		t, err = getTable(tx, nodeID)
		return err
	})
	if err != nil {
		return res, err
	}
	return res, s.cfg.Store.Update(ctx, func(tx *store.Tx) error {
		previous, err := getReport(tx, nodeID)
		if err != nil {
			return err
		}
		r := newReport(req, t)
		alertAt, alertHost := r.firstCertificateAlert(t.routes, tx.Now)
		changed, err := tx.ExecAffected(`
			INSERT INTO node_ingress AS i (node_id, reported_settings, report, ready,
				certificate_alert_at, certificate_alert_host)
			VALUES ($1, $2, $3, $4, $5, $6)
			ON CONFLICT (node_id) DO UPDATE SET reported_settings = $2, report = $3, ready = $4,
				certificate_alert_at = $5, certificate_alert_host = $6
			WHERE i.reported_settings <> $2 OR i.report <> $3 OR i.certificate_alert_at <> $5`,
			nodeID, store.JSON(req.Settings), store.JSON(r), r.Health != nil && r.Health.Ready,
			store.Millis(alertAt), alertHost)
		if err != nil {
			return fmt.Errorf("store ingress report: %w", err)
		}
		if changed {
			tx.InvalidateCache()
		}
		return recordEvents(tx, nodeID, r.eventsSince(previous, t.routes))
	})
}

// newReport sanitizes a request. It ignores the status of routes and certificates that
// are not in the node's routing table t.
func newReport(req api.IngressReport, t *table) (r report) {
	if !req.Settings.Enabled {
		return r
	}
	h := *cmp.Or(req.Health, &api.IngressHealth{Reason: api.IngressStarting})
	h.Reason = api.IngressReason(api.OneLine(string(h.Reason), 40))
	h.Message = api.OneLine(h.Message, api.MaxMessage)
	r = report{
		Health: &h, Proxy: api.OneLine(req.Proxy, maxNameBytes), InternalCA: sanitizeCA(req.InternalCA),
		Routes: map[string]routeStatus{}, Certificates: map[string]api.CertificateStatus{},
	}
	routes, usesTLS := map[string]api.AppRoute{}, map[string]bool{}
	for _, route := range t.routes {
		routes[statusKey(route)], usesTLS[route.Host] = route, route.TLS != api.TLSNone
	}
	for _, s := range req.Routes {
		key := statusKey(api.AppRoute{App: s.App, Route: api.Route{Host: s.Host, Path: s.Path}})
		route, ok := routes[key]
		if !ok || !slices.Contains(routeStates, s.State) {
			continue
		}
		if t.gateway != nil {
			s.Message = t.gateway.replaceNodeIDs(api.Truncate(s.Message, api.MaxRouteMessage))
			if s.State == api.RouteActive && s.Upstreams <= 0 && route.Redirect == "" {
				s.State, s.Message = api.RouteUnavailable, cmp.Or(s.Message, "no node is ready and reachable")
			}
		}
		r.Routes[key] = routeStatus{s.State, api.OneLine(s.Message, api.MaxRouteMessage)}
	}
	for _, c := range req.Certificates {
		c.Issuer, c.Error = api.OneLine(c.Issuer, maxNameBytes), api.OneLine(c.Error, api.MaxRouteMessage)
		c.ExpiresAt = store.Time(max(0, store.Millis(c.ExpiresAt)))
		if c.ExpiresAt != nil && c.ExpiresAt.Year() > 9999 { // cannot be encoded
			c.ExpiresAt = nil
		}
		if usesTLS[c.Host] && slices.Contains(certificateStates, c.State) {
			r.Certificates[c.Host] = c
		}
	}
	return r
}

// sanitizeCA returns the first certificate in text, or "" if it is invalid.
func sanitizeCA(text string) string {
	block, _ := pem.Decode([]byte(text))
	if block == nil || len(block.Bytes) > api.MaxMessage {
		return ""
	}
	if _, err := x509.ParseCertificate(block.Bytes); err != nil {
		return ""
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: block.Bytes}))
}

// firstCertificateAlert returns the earliest time at which a certificate needs
// attention, if any, and its host. Certificates that renew automatically may be
// valid for only hours, so an upcoming expiry matters only if a renewal has failed.
func (r report) firstCertificateAlert(routes []api.AppRoute, now time.Time) (first *time.Time, host string) {
	for _, route := range routes {
		c := r.Certificates[route.Host]
		at := c.ExpiresAt
		if c.State != "" && c.State != api.CertValid {
			at = &now
		} else if at != nil && (route.TLS == api.TLSCustom || c.Error != "") {
			at = new(at.Add(-api.CertificateExpiryWarning))
		}
		if at != nil && (first == nil || at.Before(*first)) {
			first, host = at, route.Host
		}
	}
	return first, host
}

// eventsSince returns the notable changes since an earlier report. It omits routine
// changes: the states that a route passes through in a deploy, repeated failures
// and certificates from the internal CA.
func (r report) eventsSince(previous report, routes []api.AppRoute) (events []api.Event) {
	seen := map[string]bool{}
	failing := func(c api.CertificateStatus) bool { return c.State == api.CertFailed || c.Error != "" }
	for _, route := range routes {
		key := statusKey(route)
		if s := r.Routes[key]; s.State == api.RouteFailed && previous.Routes[key].State != api.RouteFailed {
			message := route.Key() + ": " + s.Message
			events = append(events, api.Event{Kind: "route_failed", App: route.App, Message: message})
		}
		switch c, old := r.Certificates[route.Host], previous.Certificates[route.Host]; {
		case seen[route.Host]:
		case failing(c) && !failing(old):
			message := c.Host + ": " + c.Error
			events = append(events, api.Event{Kind: "certificate_failed", App: route.App, Message: message})
		case route.TLS == api.TLSACME && c.State == api.CertValid &&
			store.Millis(c.ExpiresAt) > store.Millis(old.ExpiresAt):
			message := c.Host + ": valid until " + c.ExpiresAt.Format(time.DateOnly)
			events = append(events, api.Event{Kind: "certificate_issued", App: route.App, Message: message})
		}
		seen[route.Host] = true
	}
	return events
}

// recordEvents records only the first event for each combination of kind and app, and
// appends the number of omitted events to its message.
func recordEvents(tx *store.Tx, nodeID string, events []api.Event) error {
	counts := map[[2]string]int{}
	for _, e := range events {
		counts[[2]string{e.Kind, e.App}]++
	}
	for _, e := range events {
		group := [2]string{e.Kind, e.App}
		if n := counts[group]; n == 0 {
			continue
		} else if n > 1 {
			e.Message += fmt.Sprintf(" (and %d more)", n-1)
		}
		e.NodeID, counts[group] = nodeID, 0
		if err := tx.QueryRow(`SELECT id FROM apps WHERE name = $1`, e.App).Scan(&e.AppID); err != nil {
			return fmt.Errorf("find app: %w", err)
		}
		if err := event.RecordStateChange(tx, e); err != nil {
			return err
		}
	}
	return nil
}
