package mesh

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/iptables"
	"github.com/beckon-fleet/beckon/api"
)

var errUnprotected = errors.New("the mesh interface would be unprotected")

// A firewall restricts the mesh interface to ingress traffic.
type firewall struct {
	link string // name of the mesh interface
	log  *slog.Logger
	// restrict drops traffic in the mangle table, which no rule of Docker or ufw can
	// override. PREROUTING sees destinations before Docker translates them.
	restrict iptables.Chain
	// output stops local users and apps from connecting to peers as this node.
	output iptables.Chain
	// accept and acceptIPv6 admit mesh traffic if the INPUT chain drops by default.
	accept, acceptIPv6 iptables.Chain

	acceptedPort int       // as passed to the last successful ensureAcceptRules
	acceptedAt   time.Time // time of that call
}

func newFirewall(n Names, log *slog.Logger) *firewall {
	input := []string{"INPUT"}
	return &firewall{
		link: n.Interface, log: log,
		restrict: iptables.Chain{
			Command: iptables.IPv4, Table: "mangle", Name: n.Chain,
			Parents: []string{"PREROUTING", "FORWARD"}, First: true,
		},
		output: iptables.Chain{
			Command: iptables.IPv4, Table: "mangle", Name: n.Chain + "-OUT", Parents: []string{"OUTPUT"}, First: true,
		},
		accept:     iptables.Chain{Command: iptables.IPv4, Table: "filter", Name: n.Chain, Parents: input},
		acceptIPv6: iptables.Chain{Command: iptables.IPv6, Table: "filter", Name: n.Chain, Parents: input},
	}
}

// Matches for the traffic that the mesh interface admits.
const (
	matchReply = "-m conntrack --ctstate RELATED,ESTABLISHED --ctdir REPLY"
	matchPing  = "-p icmp -m icmp --icmp-type echo-request"
)

var matchProxyPort = fmt.Sprintf("-p tcp -m tcp --dport %d", api.MeshProxyPort)

// restrictRules returns the IPv4 rules of the restrict chain. No IPv6 rules are needed,
// because WireGuard drops packets from addresses other than a peer's allowed IP.
func (f *firewall) restrictRules(s *spec) []string {
	own := s.address.Addr().String()
	rules := []string{
		"-i lo -j RETURN",
		"-o " + f.link + " -j DROP", // forwarded into the mesh
		"! -i " + f.link + " -d " + own + " -j DROP",
		"! -i " + f.link + " -j RETURN",
		"! -d " + own + " -j DROP", // for another address, or translated to a container's
		matchReply + " -j RETURN",
		matchPing + " -j RETURN",
	}
	for _, p := range s.peers {
		if p.Gateway { // checked for each packet, so it also applies to open connections
			rules = append(rules, fmt.Sprintf("-s %s %s -j RETURN", p.address, matchProxyPort))
		}
	}
	return append(rules, "-j DROP")
}

// ensureDropRules installs or repairs the restrict and output chains. It must succeed
// before the interface is created. It returns errUnprotected if the rules are known to
// be missing.
func (f *firewall) ensureDropRules(ctx context.Context, s *spec, proxyUID int) error {
	err := f.ensureChain(ctx, &f.restrict, f.restrictRules(s))
	if err == nil {
		err = f.ensureChain(ctx, &f.output, []string{
			"! -o " + f.link + " -j RETURN",
			"-m owner --uid-owner 0 -j RETURN",
			fmt.Sprintf("-m owner --uid-owner %d -j RETURN", proxyUID),
			"-p tcp -m tcp --syn -j DROP",
		})
	}
	if errors.Is(err, iptables.ErrNotInstalled) {
		return fmt.Errorf("%w: %w", errUnprotected, err)
	}
	return err
}

// ensureAcceptRules admits mesh traffic, and opens a UDP port unless it is 0. It checks
// unchanged rules only once per hostCheckInterval.
func (f *firewall) ensureAcceptRules(ctx context.Context, port int) error {
	if f.accept.Installed() && port == f.acceptedPort && time.Since(f.acceptedAt) < hostCheckInterval {
		return nil
	}
	var inner, tunnel []string
	for _, match := range []string{matchReply, matchPing, matchProxyPort} {
		inner = append(inner, "-i "+f.link+" "+match+" -j ACCEPT")
	}
	if port != 0 {
		tunnel = []string{fmt.Sprintf("-p udp -m udp --dport %d -j ACCEPT", port)}
	}
	if err := f.ensureChain(ctx, &f.accept, append(inner, tunnel...)); err != nil {
		return err
	}
	if err := f.ensureChain(ctx, &f.acceptIPv6, tunnel); err != nil {
		// A host without a working ip6tables has no rules that block the port.
		f.log.Debug("cannot open the mesh port for IPv6", "err", err)
	}
	f.acceptedPort, f.acceptedAt = port, time.Now()
	return nil
}

func (f *firewall) ensureChain(ctx context.Context, chain *iptables.Chain, rules []string) error {
	repaired, err := chain.Ensure(ctx, rules)
	if repaired {
		f.log.Warn("reinstalled the firewall rules for the mesh after a change",
			"command", chain.Command, "table", chain.Table)
	}
	return err
}

func (f *firewall) remove(ctx context.Context) error {
	if err := f.acceptIPv6.Remove(ctx); err != nil {
		f.log.Debug("cannot close the mesh port for IPv6", "err", err)
	}
	return errors.Join(f.accept.Remove(ctx), f.output.Remove(ctx), f.restrict.Remove(ctx))
}
