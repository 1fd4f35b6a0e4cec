package docsync

import (
	"encoding/json"
	"log/slog"
	"os"
	"reflect"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
)

type recordingMesh struct{ last *state.Peers }

func (m *recordingMesh) SetDocument(doc state.Peers) { m.last = &doc }

// openPeersStore loads the store as a starting agent does.
func openPeersStore(t *testing.T, path, nodeID string) (_ *peersStore, _ *recordingMesh, cursor string) {
	log := slog.New(slog.DiscardHandler)
	dir, err := state.Open(path, time.Now, log)
	if err != nil {
		t.Fatal(err)
	}
	mesh := new(recordingMesh)
	s := &peersStore{cfg: Config{Log: log}, nodeID: nodeID, dir: dir, mesh: mesh}
	_, cursor = s.load()
	return s, mesh, cursor
}

func applyPeers(t *testing.T, s *peersStore, doc api.PeersDocument) {
	data, _ := json.Marshal(doc)
	if _, err := s.apply(api.Envelope{Seq: doc.Cursor, Data: string(data)}); err != nil {
		t.Fatal(err)
	}
}

var enabledPeers = api.PeersDocument{
	Cursor: 1, Settings: api.MeshSettings{Enabled: true}, Address: "198.19.0.1/20",
	Peers: []api.MeshPeer{{NodeID: "a"}, {NodeID: "b"}},
}

// A server that was restored from a backup marks its peers document as paused, because
// it may be out of date. The agent keeps its earlier peers, except for revoked nodes.
func TestPausedPeersDocumentOnlyRemovesRevokedPeers(t *testing.T) {
	path := t.TempDir()
	s, _, _ := openPeersStore(t, path, "n")
	applyPeers(t, s, enabledPeers)
	applyPeers(t, s, api.PeersDocument{
		Cursor: 2, Paused: true, RevokedNodes: []string{"a"}, Peers: []api.MeshPeer{{NodeID: "c"}},
	})
	want := &state.Peers{
		NodeID: "n", Seq: 2, Cursor: 2,
		Settings: enabledPeers.Settings, Address: enabledPeers.Address, Peers: enabledPeers.Peers[1:],
	}
	if _, mesh, cursor := openPeersStore(t, path, "n"); !reflect.DeepEqual(mesh.last, want) || cursor != "2" {
		t.Errorf("document = %+v at cursor %q, want %+v", mesh.last, cursor, want)
	}
}

func TestPeersOfEarlierIdentityAreDropped(t *testing.T) {
	path := t.TempDir()
	s, _, _ := openPeersStore(t, path, "old")
	applyPeers(t, s, enabledPeers)
	if _, mesh, _ := openPeersStore(t, path, "new"); !reflect.DeepEqual(mesh.last, &state.Peers{}) {
		t.Errorf("document = %+v, want an empty one", mesh.last)
	}
}

func TestCorruptPeersLeaveMeshAloneUntilFetched(t *testing.T) {
	for name, corrupt := range durabletest.Corruptions {
		if name == "world-writable" || name == "wrong owner" && os.Geteuid() != 0 {
			continue // still readable
		}
		path := t.TempDir()
		s, _, _ := openPeersStore(t, path, "n")
		applyPeers(t, s, enabledPeers)
		corrupt(t, s.dir.Path("peers.json"))
		s, mesh, cursor := openPeersStore(t, path, "n")
		if mesh.last != nil || cursor != "unknown" {
			t.Errorf("%s: document = %+v at cursor %q, want none and a fetch", name, mesh.last, cursor)
		}
		applyPeers(t, s, enabledPeers)
	}
}
