package wireguard

import (
	"net/netip"
	"reflect"
	"testing"
	"time"
)

func TestDiffPeers(t *testing.T) {
	bare := Peer{PublicKey: Key{1}, Address: netip.MustParseAddr("198.19.0.2")}
	roamed, moved, kept, keptRoamed := bare, bare, bare, bare
	roamed.Endpoint = netip.MustParseAddrPort("203.0.113.1:1")
	moved.Endpoint = netip.MustParseAddrPort("203.0.113.2:1")
	kept.Keepalive = time.Second
	keptRoamed.Keepalive, keptRoamed.Endpoint = time.Second, roamed.Endpoint
	other := Peer{PublicKey: Key{2}, Address: bare.Address}

	for name, tc := range map[string]struct {
		peer Peer
		want peerDiff
	}{
		"same endpoint": {roamed, peerDiff{result: []Peer{roamed}}},
		"no endpoint":   {bare, peerDiff{result: []Peer{roamed}}},
		"new endpoint":  {moved, peerDiff{set: []Peer{moved}, result: []Peer{moved}}},
		"new keepalive": {kept, peerDiff{set: []Peer{kept}, result: []Peer{keptRoamed}}},
		"new key":       {other, peerDiff{remove: []Key{{1}}, set: []Peer{other}, result: []Peer{other}}},
	} {
		got := diffPeers(map[Key]PeerStatus{{1}: {Peer: roamed}}, []Peer{tc.peer})
		if !reflect.DeepEqual(got, tc.want) {
			t.Errorf("%s: diffPeers() = %+v, want %+v", name, got, tc.want)
		}
	}
}
