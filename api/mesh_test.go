package api_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

func TestValidateMeshRequests(t *testing.T) {
	type request = interface{ Validate() error }
	endpoint := func(s string) request { return api.MeshSettings{Enabled: true, Endpoint: s} }
	cidr := func(s string) request { return api.PutMeshRequest{CIDR: s} }
	key := func(s string) request { return api.MeshReport{PublicKey: s} }
	for want, requests := range map[string][]request{
		"": {
			api.MeshSettings{},
			api.MeshSettings{Enabled: true, Gateway: true, GatewayLabels: api.Labels{"a": "b"}},
			endpoint("VPS.example.com"), endpoint("10.0.0.1:7"), endpoint("2001:db8::1"), endpoint("[2001:db8::1]:7"),
			cidr(api.DefaultMeshCIDR), cidr("10.0.0.0/8"), cidr("192.168.0.8/29"),
			key(""), key(strings.Repeat("B", 42) + "A="),
		},
		"gateway:": {api.MeshSettings{Gateway: true}},
		"gateway_labels:": {
			api.MeshSettings{Enabled: true, GatewayLabels: api.Labels{"a": "b"}},
			api.MeshSettings{Enabled: true, Gateway: true, GatewayLabels: api.Labels{"a": ","}},
		},
		"endpoint: loopback, link-local, multicast": {
			endpoint("127.0.0.1"), endpoint("[::1]:7"), endpoint("169.254.0.1"), endpoint("224.0.0.1"),
			endpoint("0.0.0.0"),
		},
		"endpoint: must be": {
			endpoint(":7"), endpoint("a.test:0"), endpoint("a.test:65536"),
			endpoint("1.2.3"), endpoint("*.a.test"), endpoint("a.test\nb"), endpoint(strings.Repeat("a.", 64) + "test"),
		},
		"mtu:": {api.MeshSettings{MTU: 575}},
		"cidr:": {
			cidr(""), cidr("10.0.0.1/24"), cidr("10.0.0.0/30"), cidr("10.0.0.0/7"),
			cidr("8.8.8.0/24"), cidr("fd00::/8"),
		},
		"public_key:": {
			key("AAAA"), key(strings.Repeat("A", 43) + "="),
			key(strings.Repeat("B", 43) + "="), key(strings.Repeat("B", 42) + "A=\n"), // not canonical
		},
		"state": {api.ListMeshTunnelsRequest{State: "down"}},
	} {
		for _, r := range requests {
			err := r.Validate()
			rejected := errors.Is(err, api.Invalid) && strings.Contains(err.Error(), want)
			if want == "" && err != nil || want != "" && !rejected {
				t.Errorf("Validate(%+v) = %v, want %q", r, err, want)
			}
		}
	}
}
