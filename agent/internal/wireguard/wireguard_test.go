package wireguard

import (
	"net/netip"
	"reflect"
	"testing"
	"time"
)

func TestDiffPeers(t *testing.T) {
	noEndpoint := Peer{PublicKey: Key{1}, Address: netip.MustParseAddr("198.19.0.2")}
	roamed, moved, withKeepalive, roamedWithKeepalive := noEndpoint, noEndpoint, noEndpoint, noEndpoint
	roamed.Endpoint = netip.MustParseAddrPort("203.0.113.1:1")
	moved.Endpoint = netip.MustParseAddrPort("203.0.113.2:1")
	withKeepalive.Keepalive = time.Second
	roamedWithKeepalive.Keepalive, roamedWithKeepalive.Endpoint = time.Second, roamed.Endpoint
	other := Peer{PublicKey: Key{2}, Address: noEndpoint.Address}

	for name, tc := range map[string]struct {
		peer Peer
		want peerDiff
	}{
		"same endpoint": {roamed, peerDiff{result: []Peer{roamed}}},
		"no endpoint":   {noEndpoint, peerDiff{result: []Peer{roamed}}},
		"new endpoint":  {moved, peerDiff{set: []Peer{moved}, result: []Peer{moved}}},
		"new keepalive": {withKeepalive, peerDiff{set: []Peer{withKeepalive}, result: []Peer{roamedWithKeepalive}}},
		"new key":       {other, peerDiff{remove: []Key{{1}}, set: []Peer{other}, result: []Peer{other}}},
	} {
		got := diffPeers(map[Key]PeerStatus{{1}: {Peer: roamed}}, []Peer{tc.peer})
		if !reflect.DeepEqual(got, tc.want) {
			t.Errorf("%s: diffPeers() = %+v, want %+v", name, got, tc.want)
		}
	}
}
