package state

import (
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

func TestRemovesAccess(t *testing.T) {
	old := Peers{Peers: []api.MeshPeer{{PublicKey: "a", Gateway: true}}}
	for name, tc := range map[string]struct {
		peers []api.MeshPeer
		want  bool
	}{
		"new endpoint and peer": {[]api.MeshPeer{{PublicKey: "a", Gateway: true, Endpoint: "e"}, {PublicKey: "b"}}, false},
		"new key":               {[]api.MeshPeer{{PublicKey: "b", Gateway: true}}, true},
		"no longer a gateway":   {[]api.MeshPeer{{PublicKey: "a"}}, true},
	} {
		if got := (Peers{Peers: tc.peers}).removesAccess(old); got != tc.want {
			t.Errorf("%s: removesAccess() = %v, want %v", name, got, tc.want)
		}
	}
}
