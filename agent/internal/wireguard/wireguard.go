// Package wireguard manages a WireGuard interface on Linux. It uses the kernel's
// implementation if there is one, and otherwise runs wireguard-go in a supervised
// process. With either driver, the interface keeps working while the agent is down.
package wireguard

import (
	"errors"
	"net"
	"net/netip"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// ServeCommand is the subcommand of the agent's binary that must call [Serve] with
// its arguments.
const ServeCommand = "wireguard"

// ErrPortInUse means that another socket is bound to the listen port.
var ErrPortInUse = errors.New("already in use")

// Key is a Curve25519 public or private key.
type Key [32]byte

// GenerateKey returns a new private key.
func GenerateKey() (Key, error) {
	key, err := wgtypes.GeneratePrivateKey()
	return Key(key), err
}

// ParseKey parses a key in base64.
func ParseKey(text string) (Key, error) {
	key, err := wgtypes.ParseKey(text)
	return Key(key), err
}

// PublicKey returns the public key of a private key.
func (k Key) PublicKey() Key { return Key(wgtypes.Key(k).PublicKey()) }

// String returns the key in base64.
func (k Key) String() string { return wgtypes.Key(k).String() }

// A Driver is an implementation of WireGuard.
type Driver string

// Drivers.
const (
	Kernel    Driver = "kernel"
	Userspace Driver = "userspace"
)

// Options name an interface and the directories of its userspace driver. No other
// interface may use those directories.
type Options struct {
	Name       string
	Dir        string // for the supervisor's files and the log
	RuntimeDir string // for the control socket and the configuration; should be in memory
}

// Config holds the settings of an interface.
type Config struct {
	PrivateKey Key
	ListenPort int          // UDP; 0 accepts any port, including the current one
	Address    netip.Prefix // the interface's IPv4 address, with the prefix length of the range to route
	MTU        int          // in bytes
}

// Peer holds the settings of a peer.
type Peer struct {
	PublicKey Key
	Address   netip.Addr     // the only allowed IP
	Endpoint  netip.AddrPort // zero if unknown
	Keepalive time.Duration  // whole seconds; 0 disables keepalives
}

// PeerStatus is the current state of a peer. Its endpoint is the source of the last
// authenticated packet, unless the endpoint was configured after that packet.
type PeerStatus struct {
	Peer
	LastHandshake time.Time // zero if there was none
	ReceivedBytes int64
}

// Status is the current state of an interface.
type Status struct {
	Driver     Driver
	PublicKey  Key
	ListenPort int
	Peers      map[Key]PeerStatus
}

// A peerDiff lists the changes that turn one set of peers into another.
type peerDiff struct {
	remove []Key
	set    []Peer // new and changed peers; a zero Endpoint is left as it is
	result []Peer // all peers afterward
}

// diffPeers compares peers. A wanted peer without an endpoint retains its current
// one.
func diffPeers(current map[Key]PeerStatus, want []Peer) (d peerDiff) {
	wanted := make(map[Key]bool, len(want))
	for _, p := range want {
		wanted[p.PublicKey] = true
		old, exists := current[p.PublicKey]
		merged := p
		if !p.Endpoint.IsValid() {
			merged.Endpoint = old.Endpoint
		}
		if !exists || merged != old.Peer {
			d.set = append(d.set, p)
		}
		d.result = append(d.result, merged)
	}
	for key := range current {
		if !wanted[key] {
			d.remove = append(d.remove, key)
		}
	}
	return d
}

// Address returns the IPv4 address of the named interface, or the zero value if
// there is no such interface or address.
func Address(name string) netip.Prefix {
	link, err := net.InterfaceByName(name)
	if err != nil {
		return netip.Prefix{}
	}
	addresses, _ := link.Addrs() // fails if the interface was just deleted
	for _, address := range addresses {
		if p, err := netip.ParsePrefix(address.String()); err == nil && p.Addr().Is4() {
			return p
		}
	}
	return netip.Prefix{}
}
