package ingress

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// ListRoutes implements [api.ListRoutes].
func (s *Service) ListRoutes(
	ctx context.Context, req api.ListRoutesRequest,
) (page api.Page[api.RouteSummary], err error) {
	var items []api.RouteSummary
	var appName string
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		if appName, err = findApp(tx, req.App); err != nil {
			return err
		}
		if req.Node != "" {
			items, err = nodeSummaries(tx, req.Node)
		} else {
			items, err = Summaries(tx, appName)
		}
		return err
	})
	if err != nil {
		return page, err
	}
	key := func(r api.RouteSummary) string { return r.Host + " " + r.Path }
	items = slices.DeleteFunc(items, func(r api.RouteSummary) bool {
		return key(r) <= req.After || r.App != cmp.Or(appName, r.App) || auth.RequireApp(ctx, r.App, r.App) != nil
	})
	slices.SortFunc(items, func(a, b api.RouteSummary) int { return strings.Compare(key(a), key(b)) })
	return store.Paginate(items, req.PageLimit(), key)
}

// findApp returns the name of the app with the given ID or name, if the caller may
// use it. It returns "" if ref is empty.
func findApp(tx *store.Tx, ref string) (name string, err error) {
	if ref == "" {
		return "", nil
	}
	err = tx.QueryRow(`SELECT COALESCE(MAX(name), '') FROM apps WHERE id = $1 OR name = $1`, ref).Scan(&name)
	if err = cmp.Or(err, auth.RequireApp(tx.CallerContext(), cmp.Or(name, ref), ref)); err == nil && name == "" {
		err = api.Errorf(api.NotFound, "app %q not found; see `beckon app list`", ref)
	}
	return name, err
}

// Summaries returns the status of routes across the fleet. If appName is set, the
// result has all routes of that app, and possibly some of other apps.
func Summaries(tx *store.Tx, appName string) ([]api.RouteSummary, error) {
	condition, args := `TRUE`, []any{}
	if appName != "" {
		condition, args = `host IN (SELECT host FROM revision_hosts WHERE revision_id IN (
			SELECT id FROM revisions WHERE app_id = (SELECT id FROM apps WHERE name = $1)))`, []any{appName}
	}
	claims, err := queryClaims(tx, condition, args...)
	if err != nil || len(claims) == 0 {
		return []api.RouteSummary{}, err
	}
	all, err := store.Cached(tx, "route status", func() (map[string]combinedStatus, error) {
		return queryStatus(tx, `n.ingress`)
	})
	const unservedMessage = "no node with this route has ingress enabled or is served by a gateway; " +
		"run `beckon node set NODE --ingress`, or see `beckon mesh status`"
	return summarize(winningClaims(claims), all, unservedMessage, tx.Now), err
}

func nodeSummaries(tx *store.Tx, ref string) ([]api.RouteSummary, error) {
	n, err := node.Find(tx, ref)
	if err != nil {
		return nil, err
	}
	t, err := getTable(tx, n.ID)
	if err != nil {
		return nil, err
	}
	roles, err := queryRoles(tx, []node.Row{n})
	if err != nil {
		return nil, err
	}
	condition := `n.ingress AND n.id = $1`
	unservedMessage := fmt.Sprintf("ingress is not enabled; run `beckon node set %s --ingress`", n.Name)
	if roles[n.ID].mesh && !n.Ingress {
		condition = `n.ingress AND ` + servesNode("$1")
		unservedMessage = "no gateway serves this route; " + noGatewayRemedy
	}
	all, err := queryStatus(tx, condition, n.ID)
	return summarize(t.routes, all, unservedMessage, tx.Now), err
}

// combinedStatus is the combined status of a route on its nodes.
type combinedStatus struct {
	routeStatus
	nodes, active, gateways int // nodes that have the route, on which it is active, and that forward it
	certificate             *api.CertificateStatus
	settings                api.IngressSettings // of the first node; gateways come first
	route                   api.AppRoute        // the version deployed on the first node
}

// queryStatus combines the reports of the nodes that match an SQL condition. The
// map's keys come from statusKey.
func queryStatus(tx *store.Tx, condition string, args ...any) (map[string]combinedStatus, error) {
	tables, err := queryTables(tx, condition, args...)
	if err != nil {
		return nil, err
	}
	omitted := map[string]map[string]bool{} // names of apps, by gateway ID
	for id, t := range tables {
		if t.gateway != nil {
			if _, omitted[id], err = t.trimToFit(tx); err != nil {
				return nil, err
			}
		}
	}
	rows, err := tx.Query(`
		SELECT `+proxyColumns+`, CASE WHEN i.reported_settings = '' THEN '' ELSE i.report END`+
		fromProxies+` AND `+condition+` ORDER BY `+isGateway+` DESC, n.name`, args...)
	if err != nil {
		return nil, fmt.Errorf("list ingress reports: %w", err)
	}
	defer rows.Close()
	all := map[string]combinedStatus{}
	for rows.Next() {
		var p proxy
		var r report
		if err := rows.Scan(append(p.fields(), store.JSON(&r))...); err != nil {
			return nil, fmt.Errorf("read ingress report: %w", err)
		}
		if t := tables[p.nodeID]; t != nil {
			addStatus(all, p, r, t, omitted[p.nodeID], tx.Now)
		}
	}
	return all, rows.Err()
}

// addStatus merges the status of one node's routes into all, which is keyed by
// statusKey. omittedApps names the apps whose routes were not sent to the node
// because its routing table was too large.
func addStatus(all map[string]combinedStatus, p proxy, r report, t *table, omittedApps map[string]bool, now time.Time) {
	for _, route := range t.routes {
		onNode := r.routeStatus(p, t, route, now)
		if omittedApps[route.App] {
			onNode = routeStatus{api.RouteFailed, p.node + ": the gateway has too many routes; " +
				"use wildcard hosts or " + gatewaySizeRemedy}
		}
		s := all[statusKey(route)].withNode(p, route, onNode, r.Certificates[route.Host])
		if t.forwards(route.App) {
			s.gateways++
		}
		all[statusKey(route)] = s
	}
}

// effectiveStatus combines the status of a route, its proxy and its certificate.
func (r report) effectiveStatus(route api.AppRoute, now time.Time) routeStatus {
	s, c := r.Routes[statusKey(route)], r.Certificates[route.Host]
	switch h := r.Health; {
	case h != nil && !h.Ready && s.State != api.RouteFailed:
		s = routeStatus{api.RouteFailed, api.Truncate(cmp.Or(h.Message, string(h.Reason)), api.MaxRouteMessage)}
		if h.Reason == api.IngressStarting {
			s.State = api.RoutePending
		}
	case s.State != api.RouteActive || route.TLS == api.TLSNone:
		s.State = cmp.Or(s.State, api.RoutePending)
	case c.State == api.CertFailed:
		s = routeStatus{api.RouteUnavailable, "the certificate could not be issued"}
	case c.State == api.CertExpired || c.ExpiresAt != nil && now.After(*c.ExpiresAt):
		s = routeStatus{api.RouteUnavailable, "the certificate has expired"}
	case c.State != api.CertValid:
		s = routeStatus{api.RoutePending, "waiting for a certificate"}
	}
	return s
}

// routeStatus returns the status of a route, with a message that names the node.
// The proxy keeps running when the agent stops, so the routes of an offline node
// keep their last reported state.
func (r report) routeStatus(p proxy, t *table, route api.AppRoute, now time.Time) routeStatus {
	s := r.effectiveStatus(route, now)
	switch {
	case p.offline:
		s.Message = "node " + p.node + " is offline, so the state may be out of date"
	case s.State == api.RouteActive && (s.Message == "" || t.gateway == nil):
		s.Message = "" // only a gateway reports a message (its unusable backends) for an active route
	case s.Message == "" && s.State == api.RoutePending:
		s.Message = "waiting for node " + p.node
	default:
		s.Message = p.node + ": " + cmp.Or(s.Message, string(s.State))
	}
	return s
}

// withNode returns s combined with one more node's status. c is the zero value if
// the node reported no certificate.
func (s combinedStatus) withNode(p proxy, route api.AppRoute, r routeStatus, c api.CertificateStatus) combinedStatus {
	if s.nodes++; s.nodes == 1 {
		s.settings, s.route = p.settings, route
		if p.reported != nil && p.reported.Enabled {
			s.settings = *p.reported
		}
	}
	if r.State == api.RouteActive {
		s.active++
	}
	if s.Message == "" || slices.Index(routeStates, r.State) > slices.Index(routeStates, s.State) {
		s.routeStatus = r
	}
	if c.State != "" && (s.certificate == nil || isWorse(c, *s.certificate)) {
		s.certificate = new(c)
	}
	return s
}

func isWorse(a, b api.CertificateStatus) bool {
	if a.State == b.State {
		return a.ExpiresAt != nil && (b.ExpiresAt == nil || a.ExpiresAt.Before(*b.ExpiresAt))
	}
	return slices.Index(certificateStates, a.State) > slices.Index(certificateStates, b.State)
}

// summarize pairs each route with its status. unservedMessage is used for routes
// that no node serves.
func summarize(
	routes []api.AppRoute, all map[string]combinedStatus, unservedMessage string, now time.Time,
) []api.RouteSummary {
	items := make([]api.RouteSummary, len(routes))
	for i, r := range routes {
		s, ok := all[statusKey(r)]
		if ok {
			r = s.route
		} else {
			s.routeStatus = routeStatus{api.RoutePending, unservedMessage}
		}
		if c := s.certificate; c != nil && c.ExpiresAt != nil && now.After(*c.ExpiresAt) {
			s.certificate = new(*c) // copy c, which the cache shares
			s.certificate.State = api.CertExpired
		}
		items[i] = api.RouteSummary{
			AppRoute: r, URL: routeURL(r.Route, s.settings), State: s.State, Message: s.Message,
			Nodes: s.nodes, ActiveNodes: s.active, Gateways: s.gateways, CertificateStatus: s.certificate,
		}
	}
	return items
}

func routeURL(r api.Route, settings api.IngressSettings) string {
	httpPort, httpsPort := settings.Ports()
	origin := strings.TrimSuffix(fmt.Sprintf("https://%s:%d", r.Host, httpsPort), ":443")
	if r.TLS == api.TLSNone {
		origin = strings.TrimSuffix(fmt.Sprintf("http://%s:%d", r.Host, httpPort), ":80")
	}
	return origin + strings.TrimSuffix(r.Path, "/")
}
