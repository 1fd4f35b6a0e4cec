package internet

import (
	"fmt"
	"net/netip"

	"github.com/beckon-fleet/beckon/e2e/harness/netns"
)

// Addresses on the private side of every NAT router.
const (
	routerIP  = "192.168.1.1"
	privateIP = "192.168.1.2"
)

// NAT is a router in front of one host. It gives each connection a random source
// port, admits only replies, and sends no ICMP. Like a DSL router, it clamps the
// TCP segment size to [NATPathMTU], which does nothing for UDP.
type NAT struct {
	*netns.Namespace
	IP string // public address

	in *Internet
}

const natRules = `table ip router {
	chain prerouting { type nat hook prerouting priority dstnat; }
	chain postrouting { type nat hook postrouting priority srcnat; oifname eth0 masquerade fully-random; }
	chain faults { }
	chain forward {
		type filter hook forward priority 0; policy drop
		jump faults
		tcp flags syn tcp option maxseg size set rt mtu
		iifname lan accept
		ct state established accept
		ct status dnat accept
	}
	chain input { type filter hook input priority 0; iifname eth0 ct state new drop; }
	chain output { type filter hook output priority 0; ip protocol icmp drop; }
}`

// AddPrivateHost creates a host behind its own NAT router.
func (in *Internet) AddPrivateHost() *Host {
	in.t.Helper()
	router := in.addHost(NATPathMTU)
	h := &Host{
		Namespace: netns.NewIsolated(in.t), IP: privateIP,
		NAT: &NAT{Namespace: router.Namespace, IP: router.IP, in: in},
	}
	if err := router.Connect("lan", h.Namespace, "eth0"); err != nil {
		in.t.Fatal(err)
	}
	in.run(router.Namespace, fmt.Sprintf(
		"ip address add %s/24 dev lan; echo 1 >/proc/sys/net/ipv4/ip_forward; nft '%s'", routerIP, natRules))
	in.run(h.Namespace, fmt.Sprintf("ip address add %s/24 dev eth0; ip route add default via %s", h.IP, routerIP))
	return h
}

// Drop discards the forwarded packets that match an nftables expression, such as
// "ip protocol udp", until restore is called. An empty expression matches all.
func (n *NAT) Drop(expression string) (restore func()) {
	n.in.t.Helper()
	n.in.run(n.Namespace, "nft 'add rule ip router faults "+expression+" drop'")
	return func() { n.in.run(n.Namespace, "nft flush chain ip router faults") }
}

// ForwardPort forwards a public port of a protocol, tcp or udp, to the host.
func (n *NAT) ForwardPort(protocol string, port int) {
	n.in.t.Helper()
	n.in.run(n.Namespace, fmt.Sprintf("nft add rule ip router prerouting iifname eth0 %s dport %d dnat to %s",
		protocol, port, privateIP))
}

// ChangeAddress gives the router a new public address. The kernel discards the NAT
// mappings of the old address. ChangeAddress can be called up to four times.
func (n *NAT) ChangeAddress() {
	n.in.t.Helper()
	old := netip.MustParseAddr(n.IP)
	n.IP = old.Next().String()
	n.in.run(n.Namespace, fmt.Sprintf(
		"ip address delete %s/29 dev eth0; ip address add %s/29 dev eth0; ip route add default via %s",
		old, n.IP, netip.PrefixFrom(old, 29).Masked().Addr().Next()))
}
