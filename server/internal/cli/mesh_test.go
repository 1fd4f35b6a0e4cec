package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

var (
	memberSettings  = api.MeshSettings{Enabled: true}
	gatewaySettings = api.MeshSettings{Enabled: true, Gateway: true, GatewayLabels: api.Labels{"site": "a"}}
)

// appliedMesh returns a node that has applied settings with the given outcome.
func appliedMesh(name string, settings api.MeshSettings, reason api.MeshReason, message string) api.NodeMesh {
	return api.NodeMesh{
		Node: name, Presence: api.Online, Settings: settings, Applied: true, Address: "198.19.0.1",
		Health: &api.MeshHealth{Ready: reason == api.MeshConfigured, Reason: reason, Message: message},
	}
}

func TestSetMeshRequests(t *testing.T) {
	const on, off = `{"enabled":true}`, `{"enabled":false}`
	for _, tt := range []struct {
		flags     string
		previous  api.MeshSettings
		other     api.MeshSettings // of another node
		want      []string         // requests below /api/v1/nodes/n/
		wantError string
	}{
		{flags: "--mesh", want: []string{"mesh " + on}},
		{flags: "--mesh-gateway", want: []string{"ingress " + on, `mesh {"enabled":true,"gateway":true}`}},
		{
			flags: "--mesh --mesh-endpoint a.test:1 --mesh-port 2 --mesh-mtu 1400",
			want:  []string{`mesh {"enabled":true,"endpoint":"a.test:1","listen_port":2,"mtu":1400}`},
		},
		{
			flags:    "--mesh-endpoint= --mesh-port=",
			previous: api.MeshSettings{Enabled: true, Endpoint: "a.test", ListenPort: 2, MTU: 1400},
			want:     []string{`mesh {"enabled":true,"mtu":1400}`},
		},
		{
			flags: "--mesh", previous: gatewaySettings,
			want: []string{`mesh {"enabled":true,"gateway":true,"gateway_labels":{"site":"a"}}`},
		},
		{
			flags: "--mesh-gateway-label role=b", previous: gatewaySettings,
			want: []string{`mesh {"enabled":true,"gateway":true,"gateway_labels":{"role":"b"}}`},
		},
		{
			flags: "--mesh-gateway-label=", previous: gatewaySettings,
			want: []string{`mesh {"enabled":true,"gateway":true}`},
		},
		{flags: "--mesh-gateway=false", previous: gatewaySettings, want: []string{"mesh " + on}},
		{flags: "--mesh=false", previous: gatewaySettings, want: []string{"mesh " + off}},
		{
			flags: "--mesh=false --ingress=false", previous: gatewaySettings,
			want: []string{"mesh " + off, "ingress " + off},
		},
		{
			flags: "--mesh-gateway --mesh-gateway-label=", other: gatewaySettings,
			want: []string{"ingress " + on, `mesh {"enabled":true,"gateway":true}`},
		},

		{flags: "--mesh-gateway", other: gatewaySettings, wantError: "would serve every mesh node"},
		{flags: "--mesh-gateway --mesh=false", wantError: "a gateway cannot have --mesh=false"},
		{flags: "--mesh-gateway --ingress=false", wantError: "a gateway cannot have --ingress=false"},
		{flags: "--mesh --mesh-gateway-label site=a", wantError: "add --mesh-gateway"},
		{flags: "--mesh-gateway --mesh-port x", wantError: `--mesh-port: invalid number "x"`},
		{flags: "--mesh-gateway --mesh-mtu 100 --tier 3", wantError: "mtu"},
		{flags: "--mesh --ingress-https :80", wantError: "need different ports"},
	} {
		f := newFakeServer(t)
		stub(f, api.GetNode, api.Node{ID: "n"})
		stub(f, api.GetNodeMesh, api.NodeMesh{Settings: tt.previous})
		stub(f, api.GetNodeIngress, api.NodeIngress{Settings: api.IngressSettings{Enabled: tt.previous.Gateway}})
		stub(f, api.GetMesh, api.Mesh{})
		stub(f, api.ListMeshNodes, api.Page[api.NodeMesh]{Items: []api.NodeMesh{{Settings: tt.other}}})
		stub(f, api.PutNodeMesh, api.NodeMesh{})
		stub(f, api.PutNodeIngress, api.NodeIngress{})
		code, _, errOut := f.run("node set web-1 --detach " + tt.flags)
		var got []string
		for _, request := range f.requests {
			if change, ok := strings.CutPrefix(request, "PUT /api/v1/nodes/n/"); ok {
				got = append(got, change)
			}
		}
		if !slices.Equal(got, tt.want) || (code == 0) != (tt.wantError == "") {
			t.Errorf("%s: exit %d, sent %q, want %q\n%s", tt.flags, code, got, tt.want, errOut)
		}
		checkContains(t, errOut, tt.wantError)
	}
}

func TestSetMeshReportsOutcome(t *testing.T) {
	ready := appliedMesh("web-1", memberSettings, api.MeshConfigured, "")
	starting := appliedMesh("web-1", memberSettings, api.MeshStarting, "")
	conflict := appliedMesh("web-1", memberSettings, api.MeshRangeConflict, "choose another range")
	outdated := api.NodeMesh{Settings: memberSettings, Health: ready.Health}
	proxy := func(reason api.IngressReason, message string) api.NodeIngress {
		return api.NodeIngress{Settings: api.IngressSettings{Enabled: true}, Applied: true, Health: &api.IngressHealth{
			Ready: reason == api.IngressServing, Reason: reason, Message: message,
		}}
	}
	serving, busy := proxy(api.IngressServing, ""), proxy(api.IngressPortInUse, "stop nginx")
	for want, tt := range map[string]struct {
		flags    string
		polls    []any
		ingress  api.NodeIngress
		putError *api.Error
		gateways int
		code     int
	}{
		"enabled, ready":           {flags: "--mesh", polls: []any{starting, ready}},
		"the mesh has no gateway":  {flags: "--mesh", polls: []any{ready}},
		"beckon mesh status web-1": {flags: "--mesh", polls: []any{ready}, gateways: 1},
		"open UDP port 51820":      {flags: "--mesh-gateway", polls: []any{ready}, ingress: serving},
		"open UDP port 4500":       {flags: "--mesh-endpoint a.test --mesh-port 4500", polls: []any{ready}},

		"the mesh on web-1 is not ready: choose another range": {
			flags: "--mesh", polls: []any{outdated, conflict}, code: 1,
		},
		"the proxy on web-1 is not ready: stop nginx": {flags: "--mesh-gateway", ingress: busy, code: 1},
		"waiting for the mesh on web-1":               {flags: "--mesh --timeout 1ms", code: 8},
		"could not be removed: iptables failed": {
			flags: "--mesh=false", code: 1,
			polls: []any{api.NodeMesh{}, api.NodeMesh{Health: &api.MeshHealth{Message: "iptables failed"}}},
		},
		"only the settings of the proxy were saved": {
			flags: "--mesh-gateway", putError: api.Errorf(api.Invalid, "rejected"), code: 2,
		},
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			f := newFakeServer(t)
			stub(f, api.GetNode, api.Node{ID: "n", Status: api.StatusActive, Presence: api.Online})
			stub(f, api.GetFleet, api.Fleet{})
			stub(f, api.ListMeshNodes, api.Page[api.NodeMesh]{})
			stub(f, api.GetMesh, api.Mesh{Gateways: tt.gateways})
			stub(f, api.GetNodeMesh, append([]any{outdated}, tt.polls...)...)
			stub(f, api.GetNodeIngress, tt.ingress)
			stub(f, api.PutNodeIngress, tt.ingress)
			if tt.putError != nil {
				stub(f, api.PutNodeMesh, tt.putError)
			} else {
				stub(f, api.PutNodeMesh, outdated)
			}
			code, out, errOut := f.run("node set web-1 " + tt.flags)
			if code != tt.code {
				t.Errorf("exit code = %d, want %d", code, tt.code)
			}
			checkContains(t, out+errOut, want)
		})
	}
}

var (
	connectedTunnel = api.MeshTunnel{
		Gateway: "vps", Node: "home", State: api.PeerConnected, Endpoint: "192.0.2.9:4000",
	}
	unreachableTunnel = api.MeshTunnel{
		Gateway: "vps", Node: "shop", State: api.PeerUnreachable, Reason: api.PeerNoHandshake,
		Message: "allow UDP", Since: ago(time.Hour),
	}
)

// stubTunnels serves tunnels on one page. It applies the request's state filter, and
// its limit if that is below api.MaxPage.
func stubTunnels(f *fakeServer, tunnels ...api.MeshTunnel) {
	stub(f, api.ListMeshTunnels, func(w http.ResponseWriter, r *http.Request) {
		state := api.PeerState(r.URL.Query().Get("state"))
		items := slices.DeleteFunc(slices.Clone(tunnels), func(t api.MeshTunnel) bool {
			return state != "" && t.State != state
		})
		if limit, _ := strconv.Atoi(r.URL.Query().Get("limit")); limit < api.MaxPage {
			items = items[:min(limit, len(items))]
		}
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(api.Page[api.MeshTunnel]{Items: items})
	})
}

func TestMeshStatus(t *testing.T) {
	f := newFakeServer(t)
	vps := appliedMesh("vps", gatewaySettings, api.MeshConfigured, "")
	vps.Endpoint, vps.Health.Peers, vps.Health.Connected = "192.0.2.1:51820", 2, 1
	shop := appliedMesh("shop", memberSettings, api.MeshRangeConflict, "choose another range")
	stub(f, api.GetMesh, api.Mesh{
		CIDR: api.DefaultMeshCIDR, Nodes: 2, ReadyNodes: 1, Gateways: 1,
		Tunnels: 2, ConnectedTunnels: 1, UnreachableTunnels: 1,
	})
	stub(f, api.GetNodeMesh, shop)
	old := api.NodeMesh{Node: "old", Presence: api.Offline}
	stub(f, api.ListMeshNodes, api.Page[api.NodeMesh]{Items: []api.NodeMesh{old, shop, vps}})
	stubTunnels(f, connectedTunnel, unreachableTunnel)
	code, out, errOut := f.run("mesh status")
	checkOutput(t, "mesh status", code, out, errOut, 0, lines(
		"range:                   198.19.0.0/20",
		"nodes:                   1 of 2 ready",
		"gateways:                vps",
		"tunnels:                 1 connected, 1 unreachable",
		"changes not applied on:  old",
		"",
		"NODE  ROLE                ADDRESS     ENDPOINT         PRESENCE  STATUS                     PEERS  MESSAGE",
		"shop  member              198.19.0.1  -                online    not ready (RangeConflict)  -      "+
			"choose another range",
		"old   -                   -           -                offline   disabled, not applied yet  -      -",
		"vps   gateway for site=a  198.19.0.1  192.0.2.1:51820  online    ready                      1/2    -",
		"",
		"GATEWAY  NODE  STATE                      SINCE   NODE ENDPOINT   MESSAGE",
		"vps      shop  unreachable (NoHandshake)  1h ago  -               allow UDP",
		"vps      home  connected                  -       192.0.2.9:4000  -",
	), "")

	_, out, _ = f.run("mesh status shop")
	checkContains(t, out, "enabled, not ready (RangeConflict)", "choose another range", "allow UDP")
	checkContains(t, f.lastRequest(), "node=shop")
}

func TestMeshStatusWarnsAboutUnservedMembers(t *testing.T) {
	shop := appliedMesh("shop", memberSettings, api.MeshConfigured, "")
	nodes := []api.NodeMesh{shop, appliedMesh("vps", gatewaySettings, api.MeshConfigured, "")}
	var tunnels []api.MeshTunnel
	// Exceed the table's row limit. A member whose tunnel is not shown still has a
	// gateway, so it must not cause a warning.
	for i := range maxMeshRows + 1 {
		name := fmt.Sprint("node-", i)
		nodes = append(nodes, appliedMesh(name, memberSettings, api.MeshConfigured, ""))
		tunnels = append(tunnels, api.MeshTunnel{Gateway: "vps", Node: name, State: api.PeerConnected})
	}
	f := newFakeServer(t)
	stub(f, api.GetMesh, api.Mesh{Gateways: 1, Tunnels: len(tunnels)})
	stub(f, api.GetNodeMesh, shop)
	stub(f, api.ListMeshNodes, api.Page[api.NodeMesh]{Items: nodes})
	stubTunnels(f, tunnels...)
	for _, command := range []string{"mesh status", "mesh status shop"} {
		_, _, errOut := f.run(command)
		checkContains(t, errOut, "warning: no gateway serves shop;")
	}
}

func TestSetTierWarnsAboutMeshAndIngress(t *testing.T) {
	for _, tt := range []struct {
		flags         string
		mesh, ingress bool
		want          string
	}{
		{"--tier 2", true, false, "warning: the mesh needs tier 3"},
		{"--tier 0", false, true, "warning: ingress needs tier 3"},
		{"--tier 2", false, false, ""},
		{"--tier 3", true, true, ""},
		{"--log-level debug", true, true, ""},
		{"--tier 2 --mesh=false --detach", true, false, ""},
	} {
		f := newFakeServer(t)
		node := api.Node{ID: "n", Mesh: tt.mesh, Ingress: tt.ingress}
		stub(f, api.GetNode, node)
		stub(f, api.PutNodeSettings, node)
		stub(f, api.GetNodeMesh, api.NodeMesh{})
		stub(f, api.PutNodeMesh, api.NodeMesh{})
		stub(f, api.GetNodeIngress, api.NodeIngress{})
		code, _, errOut := f.run("node set web-1 " + tt.flags)
		if code != 0 || !strings.Contains(errOut, tt.want) || tt.want == "" && errOut != "" {
			t.Errorf("%+v: exit %d, stderr %q", tt, code, errOut)
		}
	}
}

func TestMeshStatusOfLargeMesh(t *testing.T) {
	const size = 1000
	var nodes api.Page[api.NodeMesh]
	var tunnels api.Page[api.MeshTunnel]
	for i := range size - 1 {
		nodes.Items = append(nodes.Items, appliedMesh(fmt.Sprint("node-", i), memberSettings, api.MeshConfigured, ""))
		tunnels.Items = append(tunnels.Items, connectedTunnel)
	}
	nodes.Items = append(nodes.Items, appliedMesh("shop", memberSettings, api.MeshPortInUse, "free the port"))
	tunnels.Items = append(tunnels.Items, unreachableTunnel)
	f := newFakeServer(t)
	stub(f, api.GetMesh, api.Mesh{Gateways: 1, Tunnels: size, ConnectedTunnels: size - 1, UnreachableTunnels: 1})
	stub(f, api.ListMeshNodes, nodes)
	stubTunnels(f, tunnels.Items...)

	_, out, errOut := f.run("mesh status")
	checkContains(t, out+errOut, "free the port", "allow UDP", "999 connected",
		"980 nodes omitted", "980 tunnels omitted")
	if got := strings.Count(out, "\n"); got > 50 {
		t.Errorf("mesh status printed %d lines, want at most 50", got)
	}
	if _, out, _ = f.run("mesh status --all"); strings.Count(out, "\n") < 2*size {
		t.Errorf("mesh status --all printed %d lines, want every node and tunnel", strings.Count(out, "\n"))
	}
	_, out, _ = f.run("--output json mesh status")
	var got meshStatus
	if err := json.Unmarshal([]byte(out), &got); err != nil || len(got.Nodes) != size || len(got.Tunnels) != size {
		t.Errorf("JSON output has %d nodes and %d tunnels (error %v), want %d",
			len(got.Nodes), len(got.Tunnels), err, size)
	}
}

func TestSetMeshRangeNeedsConfirmation(t *testing.T) {
	for _, tt := range []struct {
		flags string
		nodes int
		want  string
		saved bool
	}{
		{"--cidr 10.1.0.0/20", 3, "move 3 nodes from 198.19.0.0/20 to 10.1.0.0/20", false},
		{"--cidr 10.1.0.0/20 --yes", 3, "check with: beckon mesh status", true},
		{"--cidr 10.1.0.0/20", 0, "mesh range set to", true},
		{"--cidr " + api.DefaultMeshCIDR, 3, "mesh range set to", true},
		{"--cidr 10.1.0.1/20 --yes", 3, "use 10.1.0.0/20", false},
	} {
		f := newFakeServer(t)
		stub(f, api.GetMesh, api.Mesh{CIDR: api.DefaultMeshCIDR, Nodes: tt.nodes})
		stub(f, api.PutMesh, api.Mesh{})
		code, out, errOut := f.run("mesh set " + tt.flags)
		if saved := f.lastMutation() != ""; saved != tt.saved || saved != (code == 0) {
			t.Errorf("%s with %d nodes: exit %d, saved = %t, want %t", tt.flags, tt.nodes, code, saved, tt.saved)
		}
		checkContains(t, out+errOut, tt.want)
	}
}

func TestNodeDoctorChecksMesh(t *testing.T) {
	ready := appliedMesh("shop", memberSettings, api.MeshConfigured, "")
	pending, connected := api.NodeMesh{Settings: memberSettings}, []api.MeshTunnel{connectedTunnel}
	for want, tt := range map[string]struct {
		node    api.NodeMesh
		tunnels []api.MeshTunnel
		code    int
	}{
		"ok mesh tunnels 1 connected":                      {ready, connected, 0},
		"warning mesh tunnels no gateway serves this node": {ready, nil, 0},
		"warning mesh tunnels 1 connected, 1 unreachable":  {ready, append(connected, unreachableTunnel), 0},
		"(NoHandshake); vps to shop: allow UDP":            {ready, []api.MeshTunnel{unreachableTunnel}, 1},
		"warning mesh settings the node has not confirmed": {pending, connected, 0},
	} {
		f := newFakeServer(t)
		stub(f, api.Endpoint[api.SendCommandRequest, api.CommandStatus](api.SendCommand),
			api.CommandStatus{State: api.Succeeded})
		stub(f, api.GetDiagnosis, api.Diagnosis{Findings: []api.Finding{{Check: "dns", Status: api.FindingOK}}})
		stub(f, api.GetNode, api.Node{ID: "n", Mesh: true})
		stub(f, api.GetNodeMesh, tt.node)
		stub(f, api.ListMeshTunnels, api.Page[api.MeshTunnel]{Items: tt.tunnels})
		code, out, _ := f.run("node doctor shop")
		if code != tt.code {
			t.Errorf("%s: exit code = %d, want %d", want, code, tt.code)
		}
		checkContains(t, strings.Join(strings.Fields(out), " "), "ok dns", want)
		_, out, _ = f.run("--output json node doctor shop")
		checkContains(t, out, `"dns"`, `"mesh tunnels"`)
	}
}
