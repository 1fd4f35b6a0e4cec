package wireguard

import (
	"context"
	"net"
	"net/netip"

	"golang.zx2c4.com/wireguard/wgctrl"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// kernelDriver configures an interface of the WireGuard kernel module. Its value is
// the interface's name.
type kernelDriver string

func (k kernelDriver) status() (Status, error) {
	client, err := wgctrl.New()
	if err != nil {
		return Status{}, err
	}
	defer client.Close()
	device, err := client.Device(string(k))
	if err != nil {
		return Status{}, err
	}
	s := Status{
		Driver: Kernel, PublicKey: Key(device.PublicKey), ListenPort: device.ListenPort, Peers: map[Key]PeerStatus{},
	}
	for _, p := range device.Peers {
		peer := Peer{PublicKey: Key(p.PublicKey), Keepalive: p.PersistentKeepaliveInterval}
		if p.Endpoint != nil {
			endpoint := p.Endpoint.AddrPort()
			peer.Endpoint = netip.AddrPortFrom(endpoint.Addr().Unmap(), endpoint.Port())
		}
		for _, allowed := range p.AllowedIPs {
			prefix, _ := netip.ParsePrefix(allowed.String()) // always valid
			peer.Address = onlyAddress(prefix, len(p.AllowedIPs))
		}
		s.Peers[peer.PublicKey] = PeerStatus{
			Peer: peer, LastHandshake: p.LastHandshakeTime, ReceivedBytes: p.ReceiveBytes,
		}
	}
	return s, nil
}

// onlyAddress returns a peer's address if its allowed IPs are exactly one address.
// Otherwise it returns the zero value, so that the next update replaces the list.
// allowed is one entry of the allowed IPs, and count is the number of entries.
func onlyAddress(allowed netip.Prefix, count int) netip.Addr {
	if count != 1 || !allowed.IsSingleIP() {
		return netip.Addr{}
	}
	return allowed.Addr()
}

func (k kernelDriver) configure(_ context.Context, cfg Config) error {
	update := wgtypes.Config{PrivateKey: new(wgtypes.Key(cfg.PrivateKey))}
	if cfg.ListenPort != 0 {
		update.ListenPort = &cfg.ListenPort
	}
	return k.update(update)
}

func (k kernelDriver) apply(diff peerDiff) error {
	var peers []wgtypes.PeerConfig
	for _, key := range diff.remove {
		peers = append(peers, wgtypes.PeerConfig{PublicKey: wgtypes.Key(key), Remove: true})
	}
	for _, p := range diff.set {
		peer := wgtypes.PeerConfig{
			PublicKey: wgtypes.Key(p.PublicKey), PersistentKeepaliveInterval: &p.Keepalive, ReplaceAllowedIPs: true,
		}
		if p.Address.IsValid() {
			peer.AllowedIPs = []net.IPNet{{IP: p.Address.AsSlice(), Mask: net.CIDRMask(32, 32)}}
		}
		if p.Endpoint.IsValid() {
			peer.Endpoint = net.UDPAddrFromAddrPort(p.Endpoint)
		}
		peers = append(peers, peer)
	}
	return k.update(wgtypes.Config{Peers: peers})
}

func (k kernelDriver) update(cfg wgtypes.Config) error {
	client, err := wgctrl.New()
	if err != nil {
		return err
	}
	defer client.Close()
	return client.ConfigureDevice(string(k), cfg)
}
