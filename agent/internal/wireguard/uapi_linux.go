package wireguard

import (
	"encoding/hex"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// This file implements the client side of UAPI, the configuration protocol of
// userspace WireGuard implementations. See https://www.wireguard.com/xplatform/.

func formatSettings(cfg Config) string {
	return fmt.Sprintf("listen_port=%d\nprivate_key=%x\n", cfg.ListenPort, cfg.PrivateKey[:])
}

func formatPeers(remove []Key, set []Peer) string {
	var b strings.Builder
	for _, key := range remove {
		fmt.Fprintf(&b, "public_key=%x\nremove=true\n", key[:])
	}
	for _, p := range set {
		fmt.Fprintf(&b, "public_key=%x\npersistent_keepalive_interval=%d\nreplace_allowed_ips=true\n",
			p.PublicKey[:], int(p.Keepalive.Seconds()))
		if p.Address.IsValid() {
			fmt.Fprintf(&b, "allowed_ip=%s/32\n", p.Address)
		}
		if p.Endpoint.IsValid() {
			fmt.Fprintf(&b, "endpoint=%s\n", p.Endpoint)
		}
	}
	return b.String()
}

// parseStatus parses the response to a get request. Error messages never include
// values from the response, because one of those values is the private key.
func parseStatus(text string) (Status, error) {
	s := Status{Driver: Userspace, Peers: map[Key]PeerStatus{}}
	var peer PeerStatus
	allowedIPs := 0
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "=")
		var n int64
		var err error
		switch name {
		case "private_key":
			var key Key
			key, err = parseHexKey(value)
			s.PublicKey = key.PublicKey()
		case "listen_port":
			s.ListenPort, err = strconv.Atoi(value)
		case "public_key": // starts a peer
			peer, allowedIPs = PeerStatus{}, 0
			peer.PublicKey, err = parseHexKey(value)
		case "endpoint":
			peer.Endpoint, err = netip.ParseAddrPort(value)
		case "allowed_ip":
			var allowed netip.Prefix
			allowed, err = netip.ParsePrefix(value)
			allowedIPs++
			peer.Address = onlyAddress(allowed, allowedIPs)
		case "persistent_keepalive_interval":
			n, err = strconv.ParseInt(value, 10, 32)
			peer.Keepalive = time.Duration(n) * time.Second
		case "last_handshake_time_sec":
			if n, err = strconv.ParseInt(value, 10, 64); n != 0 {
				peer.LastHandshake = time.Unix(n, 0)
			}
		case "rx_bytes":
			peer.ReceivedBytes, err = strconv.ParseInt(value, 10, 64)
		}
		if err != nil {
			return Status{}, fmt.Errorf("the WireGuard process reported an invalid %s", name)
		}
		if peer.PublicKey != (Key{}) {
			s.Peers[peer.PublicKey] = peer
		}
	}
	return s, nil
}

func parseHexKey(text string) (Key, error) {
	raw, err := hex.DecodeString(text)
	if err != nil {
		return Key{}, err
	}
	key, err := wgtypes.NewKey(raw)
	return Key(key), err
}
