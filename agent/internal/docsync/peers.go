package docsync

import (
	"slices"
	"strconv"

	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// Mesh configures the node's WireGuard interface from a peers document, which holds
// the node's mesh address, settings and peers. It must validate the document.
type Mesh interface{ SetDocument(state.Peers) }

// NewPeersSyncer returns the Syncer for the peers document, and passes the stored
// document to mesh. See PROTOCOL.md, "Mesh".
func NewPeersSyncer(cfg Config, dir *state.Dir, mesh Mesh) *Syncer {
	store := &peersStore{cfg: cfg, nodeID: cfg.Node.ID(), dir: dir, mesh: mesh}
	s := newSyncer(cfg, "peers", api.GetPeers, seal.TagPeers, store)
	s.optional = true
	return s
}

type peersStore struct {
	cfg     Config
	nodeID  string
	dir     *state.Dir
	mesh    Mesh
	current state.Peers
}

func (s *peersStore) load() (seq int64, cursor string) {
	stored, err := s.dir.Peers()
	if err != nil { // leave the WireGuard interface as it is, since it may be working
		s.cfg.Log.Warn("cannot read the stored mesh peers; fetching them again", "err", err)
		return 0, "unknown"
	}
	if stored.NodeID != s.nodeID {
		// Remove any interface left from when this machine had another node ID.
		s.mesh.SetDocument(state.Peers{})
		return 0, ""
	}
	s.current = stored
	s.mesh.SetDocument(stored)
	return stored.Seq, strconv.FormatInt(stored.Cursor, 10)
}

func (s *peersStore) apply(e api.Envelope) (cursor string, err error) {
	var doc api.PeersDocument
	if err := api.Unmarshal([]byte(e.Data), &doc); err != nil {
		return "", api.Errorf(api.Invalid, "invalid peers document: %v", err)
	}
	next := state.Peers{NodeID: s.nodeID, Settings: doc.Settings, Address: doc.Address, Peers: doc.Peers}
	if doc.Paused && s.current.Seq != 0 {
		// The server was restored from a backup, so doc may be out of date. Apply only
		// its revocations.
		next = s.current
	}
	next.Peers = slices.DeleteFunc(slices.Clone(next.Peers), func(p api.MeshPeer) bool {
		return slices.Contains(doc.RevokedNodes, p.NodeID)
	})
	next.Seq, next.Cursor = e.Seq, doc.Cursor
	s.current = next
	s.mesh.SetDocument(next) // before saving, so that a full disk cannot block a revocation
	return strconv.FormatInt(doc.Cursor, 10), s.dir.SavePeers(next)
}
