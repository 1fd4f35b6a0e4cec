package state

import (
	"errors"
	"io/fs"
	"os"
	"slices"

	"github.com/beckon-fleet/beckon/api"
)

const (
	peersFile   = "peers.json"
	meshKeyFile = "mesh-key.json"
)

// Peers is the node's WireGuard mesh configuration: the contents of an
// [api.PeersDocument] whose signature has been verified.
type Peers struct {
	NodeID   string           `json:"node_id"`
	Seq      int64            `json:"seq"` // 0 if there is no document
	Cursor   int64            `json:"cursor"`
	Settings api.MeshSettings `json:"settings"`
	Address  string           `json:"address,omitempty"`
	Peers    []api.MeshPeer   `json:"peers,omitempty"`
}

// Peers reads the stored mesh configuration, or returns the zero value if there is
// none. If the machine has joined again as a new node, the result may still belong
// to the previous node.
func (d *Dir) Peers() (p Peers, err error) {
	if err = d.load(peersFile, &p); errors.Is(err, fs.ErrNotExist) {
		return Peers{}, nil
	}
	if err == nil && (p.NodeID == "" || p.Seq == 0) {
		err = errors.New(d.Path(peersFile) + " is incomplete")
	}
	if err != nil {
		return Peers{}, err
	}
	return p, nil
}

// SavePeers replaces the stored mesh configuration. If that fails, for example on a
// full disk, and p removes a peer's access, it truncates the old file, so that a
// restart cannot restore that access.
func (d *Dir) SavePeers(p Peers) error {
	err := d.write(peersFile, p)
	if err == nil {
		return nil
	}
	if old, _ := d.Peers(); p.removesAccess(old) { // old is empty if the file is unreadable
		err = errors.Join(err, os.Truncate(d.Path(peersFile), 0))
	}
	return err
}

// removesAccess reports whether replacing old with p removes a peer, or makes a
// gateway an ordinary peer.
func (p Peers) removesAccess(old Peers) bool {
	isGateway := map[string]bool{}
	for _, peer := range p.Peers {
		isGateway[peer.PublicKey] = peer.Gateway
	}
	return slices.ContainsFunc(old.Peers, func(peer api.MeshPeer) bool {
		gateway, listed := isGateway[peer.PublicKey]
		return !listed || peer.Gateway && !gateway
	})
}

// MeshKey is a node's WireGuard key.
type MeshKey struct {
	NodeID     string `json:"node_id"`
	PrivateKey string `json:"private_key"` // in base64
}

// MeshKey reads the stored key. It returns [fs.ErrNotExist] if there is none.
func (d *Dir) MeshKey() (k MeshKey, err error) {
	err = d.load(meshKeyFile, &k)
	return k, err
}

// SaveMeshKey replaces the stored key.
func (d *Dir) SaveMeshKey(k MeshKey) error { return d.write(meshKeyFile, k) }

// DeleteMeshKey removes the stored key, if there is one.
func (d *Dir) DeleteMeshKey() error { return os.RemoveAll(d.Path(meshKeyFile)) }
