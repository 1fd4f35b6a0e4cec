// Package access manages SSH grants. A grant allows one public key to log in to
// selected nodes as a local user until it expires. Each node receives all of its
// grants in one signed document. See PROTOCOL.md, "SSH access".
package access

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/nudge"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Service stores SSH grants and their usage log.
type Service struct {
	store     *store.Store
	hub       *nudge.Hub
	authority *pki.Authority
	clock     func() time.Time
}

// New returns a Service that signs access documents with authority's current key.
func New(st *store.Store, hub *nudge.Hub, authority *pki.Authority, clock func() time.Time) *Service {
	return &Service{store: st, hub: hub, authority: authority, clock: clock}
}

const selectGrants = `
	SELECT g.id, g.local_user, g.public_key, g.fingerprint, g.comment, g.options,
		g.nodes, g.labels, g.all_nodes, g.created_at, g.expires_at, g.revoked
	FROM grants g `

// scanGrant returns a function that scans a grant and derives its state at now. The
// grant's selector contains node IDs.
func scanGrant(now time.Time) func(store.Scanner) (api.Grant, error) {
	return func(row store.Scanner) (g api.Grant, err error) {
		var created, expires int64
		var revoked bool
		err = row.Scan(&g.ID, &g.User, &g.Key, &g.Fingerprint, &g.Comment,
			store.JSON(&g.Options), store.JSON(&g.Nodes), store.JSON(&g.Labels),
			&g.AllNodes, &created, &expires, &revoked)
		g.CreatedAt, g.ExpiresAt = time.UnixMilli(created).UTC(), time.UnixMilli(expires).UTC()
		switch {
		case revoked:
			g.State = api.GrantRevoked
		case !now.Before(g.ExpiresAt):
			g.State = api.GrantExpired
		default:
			g.State = api.GrantActive
		}
		return g, err
	}
}

func queryGrants(tx *store.Tx, where string, args ...any) ([]api.Grant, error) {
	rows, err := tx.Query(selectGrants+where, args...)
	if err != nil {
		return nil, fmt.Errorf("list grants: %w", err)
	}
	return store.Collect(rows, scanGrant(tx.Now))
}

// Fetch handles [api.GetAccess]. It returns the calling node's signed
// [api.AccessDocument]. The sequence number always exceeds req.After, so agents
// accept the document even after the server is restored from a backup.
func (s *Service) Fetch(ctx context.Context, req api.DocumentRequest) (e api.Envelope, err error) {
	nodeID, now := auth.CallerFrom(ctx).Node, s.clock().UTC()
	document := api.AccessDocument{ServerTime: now, ValidUntil: now.Add(api.AccessDocumentTTL), Keys: []api.AccessKey{}}
	err = s.store.View(ctx, func(tx *store.Tx) error {
		n, err := node.Find(tx, nodeID)
		if err != nil {
			return err
		}
		err = tx.QueryRow(`SELECT access_cursor FROM nodes WHERE id = $1`, n.ID).Scan(&document.Cursor)
		if err != nil {
			return fmt.Errorf("read access cursor: %w", err)
		}
		grants, err := queryGrants(tx, `
			WHERE g.expires_at > $1 AND (g.all_nodes OR g.labels <> '{}' OR g.nodes LIKE '%' || $2 || '%')
			ORDER BY g.id`, now.UnixMilli(), n.ID)
		for _, g := range grants {
			if n.Status == api.StatusActive && n.Matches(g.NodeSelector) { // the node may have just been revoked
				document.Keys = append(document.Keys, toAccessKey(g))
			}
		}
		return err
	})
	if err != nil {
		return e, err
	}
	data, err := json.Marshal(document)
	if err != nil {
		return e, fmt.Errorf("encode access document: %w", err)
	}
	return s.authority.Signer().Sign(seal.TagAccess, nodeID, max(now.UnixMilli(), req.After+1), data), nil
}

func toAccessKey(g api.Grant) api.AccessKey {
	return api.AccessKey{GrantID: g.ID, User: g.User, Key: g.Key, Options: g.Options, ExpiresAt: g.ExpiresAt}
}

// List handles [api.ListGrants]. It returns grants newest first.
func (s *Service) List(ctx context.Context, req api.ListGrantsRequest) (page api.Page[api.Grant], err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		var target node.Row
		limit := req.PageLimit() + 1
		if req.Node != "" {
			if target, err = node.Find(tx, req.Node); err != nil {
				return err
			}
			limit = math.MaxInt32 // labels are matched below, not in SQL
		}
		grants, err := queryGrants(tx, `
			WHERE ($1 = '' OR g.id < $1) AND ($2 = '' OR g.local_user = $2) AND ($3 OR g.expires_at > $4)
				AND ($5 = '' OR g.all_nodes OR g.labels <> '{}' OR g.nodes LIKE '%' || $5 || '%')
			ORDER BY g.id DESC LIMIT $6`,
			req.After, req.User, req.IncludeInactive, tx.Now.UnixMilli(), target.ID, limit)
		if err != nil {
			return err
		}
		if req.Node != "" {
			grants = slices.DeleteFunc(grants, func(g api.Grant) bool { return !target.Matches(g.NodeSelector) })
		}
		grants = grants[:min(len(grants), req.PageLimit()+1)]
		nodes, err := selectNodes(tx, grants)
		if err != nil {
			return err
		}
		detailed, err := withDetails(tx, grants, nodes)
		if err != nil {
			return err
		}
		page, err = store.Paginate(detailed, req.PageLimit(), func(g api.Grant) string { return g.ID })
		return err
	})
	return page, err
}

// maxAssignedNodes is the maximum length of Grant.AssignedNodes.
const maxAssignedNodes = 20

// selectNodes returns the active nodes that any of the grants select.
func selectNodes(tx *store.Tx, grants []api.Grant) ([]node.Row, error) {
	selectors := make([]api.NodeSelector, len(grants))
	for i, g := range grants {
		selectors[i] = g.NodeSelector
	}
	return node.Select(tx, selectors...)
}

// withDetails returns copies of grants with node names and last use filled in.
// active is the result of selectNodes.
func withDetails(tx *store.Tx, grants []api.Grant, active []node.Row) (_ []api.Grant, err error) {
	detailed := make([]api.Grant, len(grants))
	for i, g := range grants {
		g.AssignedNodes = []string{}
		for _, n := range active {
			if g.State != api.GrantActive || !n.Matches(g.NodeSelector) {
				continue
			}
			if g.AssignedCount++; g.AssignedCount <= maxAssignedNodes {
				g.AssignedNodes = append(g.AssignedNodes, n.Name)
			}
		}
		if g.NodeSelector, err = node.SelectorWithNames(tx, g.NodeSelector); err != nil {
			return nil, err
		}
		if err := loadLastUse(tx, &g); err != nil {
			return nil, err
		}
		detailed[i] = g
	}
	return detailed, nil
}
