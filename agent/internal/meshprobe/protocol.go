// Package meshprobe implements both ends of the probe with which a gateway
// discovers which backends a mesh node can serve.
//
// The gateway's [Prober] long-polls the node's [Server] through the tunnel and the
// node's proxy, so it tests the path that requests take. Each poll confirms the
// status that the gateway has applied. That lets a node withdraw a backend and wait
// until no more requests arrive for it. See PROTOCOL.md, "Routing over the mesh".
package meshprobe

import (
	"net/netip"
	"strings"

	"github.com/beckon-fleet/beckon/agent/internal/upstream"
	"github.com/beckon-fleet/beckon/api"
)

// Headers of requests to a mesh listener.
const (
	// BackendHeader selects the recipient: an [upstream.Backend], or one of the
	// constants below. A gateway sets it on every request.
	BackendHeader = "Beckon-Backend"
	// GatewayHeader is the source address of a probe. The mesh listener sets it.
	GatewayHeader = "Beckon-Gateway"
	// PaddingHeader makes a probe larger than a packet. The response repeats it.
	PaddingHeader = "Beckon-Padding"
)

// Values of [BackendHeader] that do not name a backend.
const (
	ProbeBackend     = "probe"
	PingBackend      = "ping" // the proxy responds as if the agent were down
	ChallengeBackend = "acme-challenge"
)

const (
	statusPath = "/v1/status"
	// Limits in bytes.
	maxStatusSize = 256 << 10
	maxHeaderSize = 16 << 10
	maxMessage    = 120
)

// ListenerAddress returns the HOST:PORT of a node's mesh listener.
func ListenerAddress(node netip.Addr) string {
	return netip.AddrPortFrom(node, api.MeshProxyPort).String()
}

// Status is what a node can serve.
type Status struct {
	// Version increases with each change. It is never 0, and starts at a random value
	// in each agent process.
	Version uint64 `json:"version"`
	// Paused withdraws all backends while the node reloads its proxy.
	Paused bool `json:"paused,omitempty"`
	// Services holds the backends by APP/SERVICE and port.
	Services map[string]map[int]Readiness `json:"services,omitempty"`
}

// Readiness is the state of a backend on a node.
type Readiness struct {
	Ready    bool   `json:"ready,omitempty"`    // an instance accepts requests
	Starting bool   `json:"starting,omitempty"` // not ready, but expected to become so
	Message  string `json:"message,omitempty"`  // why it is not ready
}

// Set adds a backend.
func (s *Status) Set(b upstream.Backend, r Readiness) {
	if s.Services == nil {
		s.Services = map[string]map[int]Readiness{}
	}
	service := b.QualifiedService()
	if s.Services[service] == nil {
		s.Services[service] = map[int]Readiness{}
	}
	r.Message = cleanMessage(r.Message)
	s.Services[service][b.Port] = r
}

// Lookup returns the readiness of a backend. With anyPort, a service that has a
// single port matches regardless of b.Port.
func (s *Status) Lookup(b upstream.Backend, anyPort bool) (r Readiness, ok bool) {
	ports := s.Services[b.QualifiedService()]
	if anyPort && len(ports) == 1 {
		for port := range ports {
			b.Port = port
		}
	}
	r, ok = ports[b.Port]
	r.Message = cleanMessage(r.Message)
	return r, ok
}

// cleanMessage reduces untrusted text to one short, printable line.
func cleanMessage(text string) string {
	line, _, _ := strings.Cut(api.Truncate(text, maxMessage), "\n")
	return api.Printable(line)
}
