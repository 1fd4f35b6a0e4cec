package ingress

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/revision"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// A revision claims its routes, which reserves them for its app, while either of
// these SQL conditions is true. In both, r is the revision and a is the app.
const (
	// isDesired is true if the controller may deploy r, because the rollout of r is
	// unfinished or is the app's last completed rollout.
	isDesired = `EXISTS (
		SELECT 1 FROM rollouts o WHERE o.version_id = r.id AND o.seq > a.obsolete_rollout_seq
			AND (o.ended_at = 0 OR o.seq = (
				SELECT MAX(seq) FROM rollouts WHERE subject_id = a.id AND state = 'completed')))`
	// isRunning is true if a node has a deployment of r that matches
	// [deployment.IsAssigned]. An offline node may never reconnect, so such a node
	// counts only if r is the latest revision and the app is not being removed.
	isRunning = `EXISTS (
		SELECT 1 FROM deployments d JOIN nodes n ON n.id = d.node_id
		WHERE d.revision_id = r.id AND ` + deployment.IsAssigned + ` AND n.status = 'active'
			AND (NOT ` + deployment.IsOffline + ` OR r.number = a.revision AND NOT a.removing))`
)

// queryClaims selects revisions with an SQL condition on the table revision_hosts,
// and returns all routes that they claim.
//
// If a node reconnects with an outdated revision, two apps can claim a route.
// The claim that takes precedence is returned first: desired revisions (see
// isDesired) come before those that are only running, then newer before older.
func queryClaims(tx *store.Tx, condition string, args ...any) ([]api.AppRoute, error) {
	rows, err := tx.Query(`
		SELECT a.name, r.spec FROM revisions r JOIN apps a ON a.id = r.app_id
		WHERE r.id IN (SELECT revision_id FROM revision_hosts WHERE `+condition+`)
			AND (`+isDesired+` OR `+isRunning+`)
		ORDER BY `+isDesired+` DESC, r.id DESC`, args...)
	if err != nil {
		return nil, fmt.Errorf("list routes: %w", err)
	}
	routes, err := store.Collect(rows, func(row store.Scanner) ([]api.AppRoute, error) {
		var name string
		var spec api.AppSpec
		err := row.Scan(&name, store.JSON(&spec))
		return spec.Routes(name), err
	})
	return slices.Concat(routes...), err
}

// winningClaims returns the first claim of each route.
func winningClaims(claims []api.AppRoute) (owned []api.AppRoute) {
	seen := map[string]bool{}
	for _, c := range claims {
		if !seen[c.Key()] {
			seen[c.Key()], owned = true, append(owned, c)
		}
	}
	return owned
}

// Claim records the routes of a stored revision, or returns [api.RouteConflict].
// The claim takes effect with the revision's rollout or deployment, which must be
// created in the same [store.Store.Mutate] transaction. Such transactions are
// serialized, so two apps cannot claim a route at once.
func (s *Service) Claim(tx *store.Tx, r revision.Revision) (warnings []string, err error) {
	routes := r.Redacted.Routes(r.App)
	if len(routes) == 0 {
		return nil, nil
	}
	if err := s.checkServerHosts(routes); err != nil {
		return nil, err
	}
	if err := indexRoutes(tx, r.ID, routes); err != nil {
		return nil, fmt.Errorf("store routes: %w", err)
	}
	var hosts []string
	for _, route := range routes {
		hosts = append(hosts, route.Host, wildcardOf(route.Host))
	}
	var args []any
	condition := `TRUE` + store.AndIn(&args, "host", hosts)
	claims, err := queryClaims(tx, condition, args...)
	if err != nil {
		return nil, err
	}
	byHost := map[string][]api.AppRoute{}
	for _, c := range winningClaims(claims) {
		byHost[c.Host] = append(byHost[c.Host], c)
	}
	var mixedTLSHosts []string
	for _, route := range routes {
		if tlsDiffers, err := checkClaim(tx.CallerContext(), route, byHost[route.Host]); err != nil {
			return nil, err
		} else if tlsDiffers && !slices.Contains(mixedTLSHosts, route.Host) {
			mixedTLSHosts = append(mixedTLSHosts, route.Host)
		}
		if err := checkAccess(tx.CallerContext(), route, byHost); err != nil {
			return nil, err
		}
	}
	if len(mixedTLSHosts) > 0 {
		warnings = append(warnings, fmt.Sprintf("other apps have different TLS settings for %s; "+
			"deploy them with the same settings, because a node can use only one per host",
			api.Abbreviate(mixedTLSHosts)))
	}
	return warnings, nil
}

// checkServerHosts returns [api.RouteConflict] if a route uses one of the Beckon
// server's own host names. Local names and IP addresses are exempt.
func (s *Service) checkServerHosts(routes []api.AppRoute) error {
	for _, text := range s.cfg.ServerURLs {
		u, err := url.Parse(text)
		if err != nil {
			continue
		}
		host := api.Route{Host: u.Hostname()}.Normalize().Host
		local := !strings.Contains(host, ".") || strings.HasSuffix(host, ".localhost") || net.ParseIP(host) != nil
		if !local && slices.ContainsFunc(routes, func(r api.AppRoute) bool { return r.Host == host }) {
			return api.Errorf(api.RouteConflict, "%s belongs to the Beckon server (%s); use another host", host, text)
		}
	}
	return nil
}

// indexRoutes records the hosts of a revision in revision_hosts. It also stores the
// digest of the routes and the ID of the revision in which they last changed.
func indexRoutes(tx *store.Tx, revisionID string, routes []api.AppRoute) error {
	for _, r := range routes {
		_, err := tx.Exec(`
			INSERT INTO revision_hosts (revision_id, host, certificate) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING`,
			revisionID, r.Host, r.Certificate)
		if err != nil {
			return err
		}
	}
	digest, err := digestOf(routes)
	if err == nil {
		_, err = tx.Exec(`
			UPDATE revisions SET routes_digest = $2, routes_revision_id = COALESCE((
				SELECT CASE WHEN p.routes_digest = $2 THEN p.routes_revision_id END FROM revisions p
				WHERE p.app_id = revisions.app_id AND p.number < revisions.number
				ORDER BY p.number DESC LIMIT 1), id)
			WHERE id = $1`, revisionID, digest)
	}
	return err
}

// checkClaim checks r against the existing routes of its host, and reports whether
// another app has different TLS settings.
//
// Apps that share a host cannot all change their TLS settings at once. An admin
// may therefore change them in one app, and anyone may then update the others to
// match.
func checkClaim(ctx context.Context, r api.AppRoute, existing []api.AppRoute) (tlsDiffers bool, err error) {
	var other api.AppRoute
	var hasHost, matchesOtherApp bool
	for _, e := range existing {
		switch {
		case e.App == r.App:
			hasHost = true
		case e.Path == r.Path:
			return false, api.Errorf(api.RouteConflict, "%s is already routed to %s; use another host or path, "+
				"or first remove that app or deploy it without the route", r.Key(), describeOwner(ctx, e.App))
		case e.SameTLS(r.Route):
			matchesOtherApp = true
		default:
			other, tlsDiffers = e, true
		}
	}
	if !tlsDiffers || matchesOtherApp || hasHost && auth.HasScope(ctx, api.ScopeAdmin) {
		return tlsDiffers, nil
	}
	setting := "tls: " + string(other.TLS)
	if other.Certificate != "" {
		setting = "certificate: " + other.Certificate
	}
	return true, api.Errorf(api.RouteConflict, "%s serves %s with `%s`, and all routes of a host must agree; "+
		"use the same setting, or change it with an admin token in an app that already has the host",
		describeOwner(ctx, other.App), r.Host, setting)
}

// wildcardOf returns the wildcard host that matches host.
func wildcardOf(host string) string {
	_, parent, _ := strings.Cut(host, ".")
	return "*." + parent
}

// checkAccess returns [api.RouteConflict] unless the caller's token can access every
// other app that serves r.Host or, if no app serves r.Host, the matching wildcard
// host. It skips the check if r.App already owns the route. byHost maps each host to
// its claimed routes.
func checkAccess(ctx context.Context, r api.AppRoute, byHost map[string][]api.AppRoute) error {
	existing := byHost[r.Host]
	if slices.ContainsFunc(existing, func(e api.AppRoute) bool { return e.App == r.App && e.Path == r.Path }) {
		return nil
	}
	if len(existing) == 0 {
		existing = byHost[wildcardOf(r.Host)]
	}
	for _, e := range existing {
		if e.App != r.App && auth.RequireApp(ctx, e.App, e.App) != nil {
			return api.Errorf(api.RouteConflict, "%s is served by %s; add %s with a token that can access both apps",
				e.Host, describeOwner(ctx, e.App), r.Key())
		}
	}
	return nil
}

// describeOwner describes an app for an error message. It hides the name if the
// caller's token cannot access the app.
func describeOwner(ctx context.Context, name string) string {
	if auth.RequireApp(ctx, name, name) != nil {
		return "an app that this token cannot access"
	}
	return "app " + name
}
