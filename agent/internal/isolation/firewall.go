package isolation

import (
	"context"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"

	"github.com/beckon-fleet/beckon/agent/internal/iptables"
	"github.com/beckon-fleet/beckon/api"
)

// table is the iptables table that holds the rules. Docker, ufw and firewalld reorder
// the filter table and accept traffic there, but cannot override a drop in the mangle
// table. For the same reason, it does not matter whether they use the same iptables
// backend (legacy or nftables) as the agent.
const table = "mangle"

// A firewall manages one chain, which covers all database networks of an agent
// by matching the prefix of their bridge names. A network is therefore protected
// from the moment it is created.
type firewall struct {
	chain        string
	bridgePrefix string
	log          *slog.Logger

	mu     sync.Mutex
	chains []*iptables.Chain // one for each IP version
}

func newFirewall(namespace string, log *slog.Logger) *firewall {
	id := hexHash(namespace)[:6]
	f := &firewall{chain: iptables.ChainPrefix + id, bridgePrefix: "bk" + id, log: log}
	for _, command := range []iptables.Command{iptables.IPv4, iptables.IPv6} { // bridges have link-local addresses
		f.chains = append(f.chains, &iptables.Chain{
			Command: command, Table: table, Name: f.chain, Parents: []string{"INPUT", "FORWARD"}, First: true,
		})
	}
	return f
}

func hexHash(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }

// bridgeName returns the name of a database's bridge interface. It has 15 characters,
// the maximum length of an interface name.
func (f *firewall) bridgeName(databaseID string) string {
	return (f.bridgePrefix + hexHash(databaseID))[:15]
}

func (f *firewall) rules() []string {
	bridges := f.bridgePrefix + "+"
	return []string{
		// Replies are allowed, so that the node can connect to its databases.
		"-m conntrack --ctstate RELATED,ESTABLISHED --ctdir REPLY -j RETURN",
		fmt.Sprintf("-i %s -o %[1]s -p tcp -m tcp --dport %d -j RETURN", bridges, api.PostgresPort),
		"-i " + bridges + " -j DROP",
		"-o " + bridges + " -j DROP",
	}
}

// ensure installs the rules unless they are intact.
func (f *firewall) ensure(ctx context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, chain := range f.chains {
		if chain.Command == iptables.IPv6 && !iptables.HasIPv6() {
			continue
		}
		repaired, err := chain.Ensure(ctx, f.rules())
		if err != nil {
			return err
		}
		if repaired {
			f.log.Warn("reinstalled the firewall rules for databases after a change", "command", chain.Command)
		}
	}
	return nil
}

// removeIfUnused deletes the chain if no interface matches it.
func (f *firewall) removeIfUnused(ctx context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !slices.ContainsFunc(f.chains, (*iptables.Chain).Installed) {
		return nil
	}
	interfaces, err := net.Interfaces()
	if err != nil {
		return err
	}
	isBridge := func(i net.Interface) bool { return strings.HasPrefix(i.Name, f.bridgePrefix) }
	if slices.ContainsFunc(interfaces, isBridge) {
		return nil
	}
	for _, chain := range f.chains {
		if !chain.Installed() {
			continue
		}
		if err := chain.Remove(ctx); err != nil {
			return err
		}
	}
	return nil
}

// forwardingRules returns the rules of the filter table on which Docker's network
// isolation depends, except those that Docker adds and removes for individual networks.
func forwardingRules(rules []string, bridgePrefix string) string {
	return strings.Join(slices.DeleteFunc(slices.Clone(rules), func(rule string) bool {
		chain := iptables.ChainOf(rule)
		return chain != "FORWARD" && !strings.HasPrefix(chain, "DOCKER-") ||
			strings.Contains(rule, " br-") || strings.Contains(rule, " "+bridgePrefix)
	}), "\n")
}

// hasDropRule reports whether any of the rules drops traffic to the named interface.
func hasDropRule(rules []string, name string) bool {
	return slices.ContainsFunc(rules, func(rule string) bool {
		return strings.Contains(rule, " -o "+name+" ") && strings.HasSuffix(rule, " -j DROP")
	})
}
