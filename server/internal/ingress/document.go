package ingress

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/mesh"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// Fetch implements [api.GetRoutes]. It returns the signed routes document of the
// calling node: its ingress settings, routes and encrypted certificates.
func (s *Service) Fetch(ctx context.Context, req api.DocumentRequest) (e api.Envelope, err error) {
	caller := auth.CallerFrom(ctx)
	var seq int64
	var document api.RoutesDocument
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		seq = max(tx.Now.UnixMilli(), req.After+1)
		document, err = s.buildDocument(tx, caller, seq)
		return err
	})
	if err != nil {
		return e, err
	}
	data, err := json.Marshal(document)
	if err != nil {
		return e, fmt.Errorf("encode routes: %w", err)
	}
	return s.cfg.Authority.Signer().Sign(seal.TagRoutes, caller.Node, seq, data), nil
}

func (s *Service) buildDocument(tx *store.Tx, caller auth.Caller, seq int64) (d api.RoutesDocument, err error) {
	p, err := getProxy(tx, caller.Node)
	if err != nil {
		return d, err
	}
	d = api.RoutesDocument{Settings: p.settings, Routes: []api.AppRoute{}}
	var inMesh bool
	err = tx.QueryRow(`SELECT routes_cursor, mesh FROM nodes WHERE id = $1`, caller.Node).Scan(&d.Cursor, &inMesh)
	if err != nil {
		return d, fmt.Errorf("read routes cursor: %w", err)
	}
	if inMesh {
		d.Mesh = &api.MeshRoutes{}
	}
	if d.Paused, err = fleetpause.IsPaused(tx); err != nil || !p.settings.Enabled {
		return d, err
	}
	t, err := getTable(tx, caller.Node)
	if err != nil {
		return d, err
	}
	// Changing a node's labels can place more apps on it without the size check that a
	// deploy performs, so the routing table may be too large.
	if t.gateway == nil {
		err = t.checkSize(tx, p.node)
	} else if t, _, err = t.trimToFit(tx); err == nil {
		d.Mesh = &api.MeshRoutes{Gateway: true, Apps: t.remoteApps()}
		d.Mesh.ChallengePeers, err = mesh.ChallengePeers(tx, caller.Node)
	}
	if err != nil {
		return d, err
	}
	if d.Routes = t.routes; len(t.certificates) > 0 {
		d.SealedCertificates, err = s.sealCertificates(tx, caller, t.certificates, seq)
	}
	return d, err
}

func (s *Service) sealCertificates(tx *store.Tx, caller auth.Caller, names []string, seq int64) ([]byte, error) {
	pairs := []json.RawMessage{}
	for _, name := range names {
		// A revision that is outdated, or was recovered from a node, may name a
		// certificate that no longer exists.
		if pair, err := s.cfg.Vault.Get(tx, vaultID(name)); err == nil {
			pairs = append(pairs, pair)
		} else if !errors.Is(err, vault.ErrNotFound) {
			return nil, err
		}
	}
	data, err := json.Marshal(pairs)
	if err != nil {
		return nil, fmt.Errorf("encode certificates: %w", err)
	}
	recipient, err := node.EncryptionKey(tx, caller.Node, caller.Key)
	if err != nil {
		return nil, err
	}
	return seal.Seal(recipient, seal.DocumentInfo(seal.TagRoutes, caller.Node, seq), data)
}

// DeploymentsChanged makes a node and the gateways that serve it fetch their routes
// again if those have changed, by advancing their routes cursors (version numbers).
// Call it after changing the node's deployments.
func (s *Service) DeploymentsChanged(tx *store.Tx, nodeID string) error {
	var hasIngress, inMesh bool
	var stored, storedForMesh string
	err := tx.QueryRow(`
		SELECT n.ingress, COALESCE(i.routes_digest, ''), n.mesh, n.mesh_routes_digest
		FROM nodes n LEFT JOIN node_ingress i ON i.node_id = n.id WHERE n.id = $1`,
		nodeID).Scan(&hasIngress, &stored, &inMesh, &storedForMesh)
	if err != nil {
		return fmt.Errorf("read routes digest: %w", err)
	}
	if err := s.notifyGateways(tx, nodeID, inMesh, storedForMesh); err != nil || !hasIngress {
		return err
	}
	digest, err := routesDigest(tx, nodeID)
	if err != nil || digest == stored {
		return err
	}
	if _, err := tx.Exec(`UPDATE node_ingress SET routes_digest = $2 WHERE node_id = $1`, nodeID, digest); err != nil {
		return fmt.Errorf("store routes digest: %w", err)
	}
	return node.Routes.BumpCursor(tx, s.cfg.Hub, nodeID)
}

// bumpCursors calls [node.Document.BumpCursorsWhere] and notifies the nodes.
func (s *Service) bumpCursors(tx *store.Tx, condition string, args ...any) error {
	ids, err := node.Routes.BumpCursorsWhere(tx, condition, args...)
	for _, id := range ids {
		tx.AfterCommit(func() { s.cfg.Hub.Nudge(id) })
	}
	return err
}
