// Package mesh connects the node to its WireGuard peers. It applies the peers document
// (the node's mesh configuration, signed by the server) to the mesh interface and its
// firewall rules, and reports the state of each tunnel. The interface and the rules
// stay in place while the agent is down. See PROTOCOL.md, "Mesh".
package mesh

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/ingress"
	"github.com/beckon-fleet/beckon/agent/internal/iptables"
	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/status"
	"github.com/beckon-fleet/beckon/agent/internal/wireguard"
	"github.com/beckon-fleet/beckon/api"
)

const (
	// checkInterval is how often the interface and its peers are checked.
	checkInterval = 2 * time.Second
	// retryInterval replaces checkInterval after a failure.
	retryInterval = 5 * time.Second
	// hostCheckInterval is how often the routes and the firewall rules are checked.
	hostCheckInterval = 10 * time.Second
)

// Config holds the dependencies of a [Manager]. All fields are required.
type Config struct {
	Allowed   bool // if false, the Manager reports that the mesh is unavailable
	Names     Names
	State     *state.Dir
	Node      Node
	Proxy     Proxy
	Server    Server
	Status    *status.Tracker
	Heartbeat loop.Signal // notified when the readiness changes
	Log       *slog.Logger
}

// Node is the part of [state.Node] that a Manager uses.
type Node interface {
	ID() string
	Tier() *int
}

// Server is the part of [serverclient.Client] that a Manager uses.
type Server interface{ DialedIP() netip.Addr }

// Proxy is the part of [ingress.Manager] that a Manager uses.
type Proxy interface {
	SetMesh(ingress.MeshNetwork)
	MeshProbes() map[string]error
	MeshProxyHealth() api.IngressHealth
	ProxyUID() (int, error)
}

// Names holds the names of the mesh's interface, iptables chains and directories.
type Names struct {
	Interface string
	Chain     string // in the mangle and filter tables
	// Dir holds the files of the process that supervises userspace WireGuard. It also
	// serves as a marker: even with the kernel driver, the directory exists whenever
	// the interface or the chains might exist.
	Dir        string
	RuntimeDir string
}

// NewNames returns the names for the agent with the given [state.Namespace] name.
func NewNames(namespace, dir string) Names {
	id := fmt.Sprintf("%x", sha256.Sum256([]byte(namespace)))[:6]
	n := Names{
		Interface: "beckon" + id, Chain: iptables.ChainPrefix + "MESH-" + id,
		Dir: dir, RuntimeDir: filepath.Join("/run", namespace+"-mesh"),
	}
	if namespace == "beckon" { // the default
		n.Interface = "beckon0"
	}
	return n
}

func (n Names) device() *wireguard.Device {
	return wireguard.NewDevice(wireguard.Options{Name: n.Interface, Dir: n.Dir, RuntimeDir: n.RuntimeDir})
}

// inUse reports whether the interface or the chains might exist.
func (n Names) inUse() bool {
	_, err := os.Stat(n.Dir)
	return !errors.Is(err, fs.ErrNotExist) || wireguard.Address(n.Interface).IsValid()
}

// Uninstall removes the interface, its process and its firewall rules, if they
// exist. It is for a node whose [Manager] is not running.
func Uninstall(ctx context.Context, n Names) error {
	return uninstall(ctx, n, n.device(), newFirewall(n, slog.New(slog.DiscardHandler)))
}

func uninstall(ctx context.Context, n Names, device *wireguard.Device, f *firewall) error {
	if !n.inUse() {
		return nil
	}
	if err := device.Remove(ctx); err != nil { // first, so the interface never exists without its rules
		return err
	}
	if err := f.remove(ctx); err != nil {
		return fmt.Errorf("remove the firewall rules: %w", err)
	}
	return os.RemoveAll(n.Dir)
}

// Manager keeps the mesh interface consistent with the peers document.
type Manager struct {
	cfg         Config
	unsupported error // why this agent can never create the interface
	wakeup      loop.Signal
	changed     loop.Signal // wakes the Reporter
	spec        atomic.Pointer[spec]
	rejectedKey atomic.Pointer[string] // a public key that the server rejected as a duplicate

	// These fields are used only by Run.
	device   *wireguard.Device
	firewall *firewall
	resolver *resolver
	peers    peerTracker
	key      wireguard.Key // private; zero until it is loaded
	host     hostCheck
	// cursor is the version of the last peers document that was applied at least to the
	// extent that the peers it omits were removed from the interface.
	cursor int64

	mu        sync.Mutex
	report    api.MeshReport
	reportSeq int64 // sequence number of the document that report reflects; 0 if none
}

// New returns a Manager. It changes nothing on the machine until it has a document.
func New(cfg Config) *Manager {
	m := &Manager{
		cfg: cfg, wakeup: loop.NewSignal(), changed: loop.NewSignal(),
		device: cfg.Names.device(), firewall: newFirewall(cfg.Names, cfg.Log),
	}
	m.resolver = newResolver(net.DefaultResolver.LookupNetIP, m.wakeup)
	switch {
	case !cfg.Allowed:
		m.unsupported = errors.New("disabled by the agent's --no-mesh option")
	case runtime.GOOS != "linux":
		m.unsupported = errors.New("the mesh requires Linux")
	case os.Geteuid() != 0:
		m.unsupported = errors.New("the agent cannot create a network interface: run it as root")
	}
	return m
}

// SetDocument replaces the peers document. It is safe for concurrent use.
//
// If the interface already exists, the first call also configures the ingress proxy
// to use it. Otherwise the proxy would start without the mesh and have to reload Caddy.
func (m *Manager) SetDocument(doc state.Peers) {
	s := parseDocument(doc)
	if m.spec.Swap(s) == nil && doc.Settings.Enabled && m.unsupported == nil {
		m.cfg.Proxy.SetMesh(s.network(wireguard.Address(m.cfg.Names.Interface)))
	}
	m.wakeup.Notify()
}

// Run applies the document and repairs the interface until ctx is done. The
// interface keeps working afterward.
func (m *Manager) Run(ctx context.Context) error {
	defer m.resolver.wait()
	for delay := time.Hour; ctx.Err() == nil; m.wakeup.Wait(ctx, delay) {
		s := m.spec.Load()
		if s == nil { // leave the interface alone if the document was lost
			continue
		}
		report, err := m.reconcile(ctx, s)
		if ctx.Err() != nil {
			break
		}
		m.publish(s, report, err)
		switch {
		case err != nil:
			delay = retryInterval
		case s.doc.Settings.Enabled:
			delay = checkInterval
		default:
			delay = time.Hour
		}
	}
	return nil
}

// healthOf returns the readiness of the mesh, without the numbers of peers.
func healthOf(err error, proxy api.IngressHealth) *api.MeshHealth {
	h := &api.MeshHealth{Reason: api.MeshUnavailable}
	if err != nil {
		h.Message = api.Truncate(err.Error(), api.MaxMessage/2)
	}
	switch {
	case errors.Is(err, errTierTooLow):
		h.Reason = api.MeshTierTooLow
	case errors.Is(err, errRangeConflict):
		h.Reason = api.MeshRangeConflict
		h.Message += "; choose another range with `beckon mesh set --cidr`"
	case errors.Is(err, wireguard.ErrPortInUse):
		h.Reason = api.MeshPortInUse
		h.Message += "; stop that program (find it with `ss -lunp`), or change the node's mesh port"
	case err != nil:
	case proxy.Ready:
		h.Ready, h.Reason = true, api.MeshConfigured
	case proxy.Reason == api.IngressStarting:
		h.Reason, h.Message = api.MeshStarting, proxy.Message
	default:
		h.Reason, h.Message = api.MeshProxyUnavailable, cmp.Or(proxy.Message, "the proxy is not running")
	}
	return h
}
