package mesh

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Fetch implements [api.GetPeers].
func (s *Service) Fetch(ctx context.Context, req api.DocumentRequest) (e api.Envelope, err error) {
	nodeID := auth.CallerFrom(ctx).Node
	var seq int64
	var document api.PeersDocument
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		seq = max(tx.Now.UnixMilli(), req.After+1)
		document, _, err = buildDocument(tx, nodeID)
		return err
	})
	if err != nil {
		return e, err
	}
	data, err := json.Marshal(document)
	if err != nil {
		return e, fmt.Errorf("encode peers: %w", err)
	}
	return s.cfg.Authority.Signer().Sign(seal.TagPeers, nodeID, seq, data), nil
}

// buildDocument returns a node's mesh settings and WireGuard peers. names maps the
// node ID of each peer to its name.
func buildDocument(tx *store.Tx, nodeID string) (d api.PeersDocument, names map[string]string, err error) {
	m, err := getMeshNode(tx, nodeID)
	if err != nil {
		return d, names, err
	}
	d = api.PeersDocument{Cursor: m.cursor, Settings: m.settings, Peers: []api.MeshPeer{}}
	if d.Paused, d.RevokedNodes, err = revokedDuringPause(tx); err != nil || !m.settings.Enabled {
		return d, names, err
	}
	net, err := getNetwork(tx)
	if err != nil {
		return d, names, err
	}
	d.Address = fmt.Sprintf("%s/%d", m.address, net.Prefix.Bits())
	others, err := queryMeshNodes(tx, possiblePeers(m.settings.Gateway))
	names = map[string]string{}
	for _, other := range others {
		if peer := m.peerEntry(other); peer.NodeID != "" {
			d.Peers, names[other.id] = append(d.Peers, peer), other.name
		}
	}
	slices.SortFunc(d.Peers, func(a, b api.MeshPeer) int { return strings.Compare(a.NodeID, b.NodeID) })
	return d, names, err
}
