// Package internet simulates the internet with network namespaces: a backbone
// router, hosts with public addresses, and hosts behind NAT routers. None of it
// is connected to the host's network. It requires root and nftables.
package internet

import (
	"fmt"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/netns"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// ServiceIP is the address of the backbone. Every host can reach it.
const ServiceIP = "198.51.100.1"

// NATPathMTU is the MTU of the link between a NAT router and the backbone. Every
// other link has 1500.
const NATPathMTU = 1380

// Internet is the backbone router. It drops ICMP, so path MTU discovery does not
// work, and it drops IP fragments.
type Internet struct {
	*netns.Namespace

	t     testing.TB
	links int
}

// New creates an internet without hosts that lasts until the test ends.
func New(t testing.TB) *Internet {
	t.Helper()
	testenv.Tools(t, "ip", "nft")
	in := &Internet{Namespace: netns.NewIsolated(t), t: t}
	in.run(in.Namespace, `ip address add `+ServiceIP+`/32 dev lo
		echo 1 >/proc/sys/net/ipv4/ip_forward
		nft 'table ip backbone {
			chain forward {
				type filter hook forward priority 0
				ip protocol icmp drop
				ip frag-off & 0x3fff != 0 drop
			}
			chain output { type filter hook output priority 0; ip protocol icmp drop; }
		}'`)
	return in
}

func (in *Internet) run(ns *netns.Namespace, script string) {
	in.t.Helper()
	if _, err := ns.Run(script); err != nil {
		in.t.Fatal(err)
	}
}

// Host is a namespace with the interface eth0 and a default route.
type Host struct {
	*netns.Namespace
	IP  string // address of eth0
	NAT *NAT   // nil if IP is public
}

// PublicIP returns the address that other hosts see.
func (h *Host) PublicIP() string {
	if h.NAT != nil {
		return h.NAT.IP
	}
	return h.IP
}

// AddPublicHost creates a host with a public address.
func (in *Internet) AddPublicHost() *Host {
	in.t.Helper()
	return in.addHost(1500)
}

// addHost gives each host a /29, in which the backbone has the first address and
// the host the second.
func (in *Internet) addHost(mtu int) *Host {
	in.t.Helper()
	in.links++
	address := func(n int) string { return fmt.Sprint("203.0.113.", 8*in.links+n) }
	link, h := fmt.Sprint("link", in.links), &Host{Namespace: netns.NewIsolated(in.t), IP: address(2)}
	if err := in.Connect(link, h.Namespace, "eth0"); err != nil {
		in.t.Fatal(err)
	}
	in.run(in.Namespace, fmt.Sprintf("ip link set %s mtu %d; ip address add %s/29 dev %[1]s", link, mtu, address(1)))
	in.run(h.Namespace, fmt.Sprintf(
		"ip link set eth0 mtu %d; ip address add %s/29 dev eth0; ip route add default via %s", mtu, h.IP, address(1)))
	return h
}
