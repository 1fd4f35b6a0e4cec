package isolation

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// The commands for each IP version.
const (
	ipv4 = "iptables"
	ipv6 = "ip6tables"
)

const (
	iptablesTimeout = 20 * time.Second
	chainPrefix     = "BECKON-"
	// table holds the rules. Docker, ufw and firewalld reorder the filter table
	// and accept traffic there, but cannot override a drop in the mangle table.
	// For the same reason, it does not matter whether they use the same iptables
	// backend (legacy or nftables) as the agent.
	table = "mangle"
)

// A firewall manages one chain, which covers all database networks of an agent
// by matching the prefix of their bridge names. A network is therefore protected
// from the moment it is created.
type firewall struct {
	chain        string
	bridgePrefix string
	log          *slog.Logger

	mu        sync.Mutex
	installed map[string][]string // by command: relevantRules after the last install
}

func newFirewall(namespace string, log *slog.Logger) *firewall {
	id := hexHash(namespace)[:6]
	return &firewall{chain: chainPrefix + id, bridgePrefix: "bk" + id, log: log, installed: map[string][]string{}}
}

func hexHash(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }

// bridgeName returns an interface name of the maximum length, 15 characters.
func (f *firewall) bridgeName(databaseID string) string {
	return (f.bridgePrefix + hexHash(databaseID))[:15]
}

// rules returns the iptables-restore commands that fill and activate the chain.
func (f *firewall) rules() []string {
	add, bridges := "-A "+f.chain, f.bridgePrefix+"+"
	return []string{
		// Replies are allowed. The host connects to linked apps for readiness
		// probes and ingress, possibly at their address on a database network.
		fmt.Sprintf("%s -m conntrack --ctstate RELATED,ESTABLISHED --ctdir REPLY -j RETURN", add),
		fmt.Sprintf("%s -i %s -o %[2]s -p tcp -m tcp --dport %d -j RETURN", add, bridges, api.PostgresPort),
		fmt.Sprintf("%s -i %s -j DROP", add, bridges),
		fmt.Sprintf("%s -o %s -j DROP", add, bridges),
		"-I INPUT -j " + f.chain,
		"-I FORWARD -j " + f.chain,
	}
}

// ensure installs the rules if they have changed since it last installed them.
// It compares listings, because iptables versions print rules differently.
func (f *firewall) ensure(ctx context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	commands := []string{ipv4}
	if _, err := os.Stat("/proc/sys/net/ipv6"); err == nil {
		commands = append(commands, ipv6) // every bridge has a link-local address
	}
	for _, command := range commands {
		current, err := listRules(ctx, command, table)
		if err != nil {
			return err
		}
		previous, repair := f.installed[command]
		if repair && slices.Equal(previous, f.relevantRules(current)) {
			continue
		}
		if err := f.install(ctx, command, current); err != nil {
			return err
		}
		if repair {
			f.log.Warn("reinstalled the firewall rules for databases after a change", "command", command)
		}
	}
	return nil
}

// install replaces the chain and the jumps to it atomically.
func (f *firewall) install(ctx context.Context, command string, current []string) error {
	if err := iptablesRestore(ctx, command, append(f.flushCommands(current), f.rules()...)); err != nil {
		return err
	}
	current, err := listRules(ctx, command, table)
	if err != nil {
		return err
	}
	own := slices.DeleteFunc(slices.Clone(current), func(rule string) bool { return !f.owns(rule) })
	if len(own) != len(f.rules()) {
		return fmt.Errorf("another process removed the rules of the %s chain %s: "+
			"configure it to leave the %s table alone", command, f.chain, table)
	}
	f.installed[command] = f.relevantRules(current)
	return nil
}

// flushCommands returns the commands that leave the chain empty and unreferenced.
func (f *firewall) flushCommands(current []string) []string {
	commands := []string{":" + f.chain + " - [0:0]"}
	for _, rule := range current {
		if strings.HasSuffix(rule, " -j "+f.chain) {
			commands = append(commands, "-D"+strings.TrimPrefix(rule, "-A"))
		}
	}
	return commands
}

func (f *firewall) owns(rule string) bool {
	return chainOf(rule) == f.chain || strings.HasSuffix(rule, " -j "+f.chain)
}

// relevantRules returns the firewall's own rules and those that could bypass
// them. It omits the jumps of other agents, which would otherwise take turns
// moving theirs to the top.
func (f *firewall) relevantRules(rules []string) []string {
	return slices.DeleteFunc(slices.Clone(rules), func(rule string) bool {
		inParentChain := chainOf(rule) == "INPUT" || chainOf(rule) == "FORWARD"
		return !f.owns(rule) && (!inParentChain || strings.Contains(rule, " -j "+chainPrefix))
	})
}

// removeIfUnused deletes the chain if no interface matches it.
func (f *firewall) removeIfUnused(ctx context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.installed) == 0 {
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
	for command := range f.installed {
		current, err := listRules(ctx, command, table)
		if err != nil {
			return err
		}
		if err := iptablesRestore(ctx, command, append(f.flushCommands(current), "-X "+f.chain)); err != nil {
			return err
		}
		delete(f.installed, command)
	}
	return nil
}

// chainOf returns the chain of a rule in the output of iptables -S, or "" if the
// line is not a rule.
func chainOf(rule string) string {
	if fields := strings.Fields(rule); len(fields) > 1 && fields[0] == "-A" {
		return fields[1]
	}
	return ""
}

// forwardingRules returns the rules of the filter table on which Docker's network
// isolation depends, except those that come and go with individual networks.
func forwardingRules(rules []string, bridgePrefix string) string {
	return strings.Join(slices.DeleteFunc(slices.Clone(rules), func(rule string) bool {
		chain := chainOf(rule)
		return chain != "FORWARD" && !strings.HasPrefix(chain, "DOCKER-") ||
			strings.Contains(rule, " br-") || strings.Contains(rule, " "+bridgePrefix)
	}), "\n")
}

// hasDropRule reports whether a rule drops some traffic to an interface.
func hasDropRule(rules []string, name string) bool {
	return slices.ContainsFunc(rules, func(rule string) bool {
		return strings.Contains(rule, " -o "+name+" ") && strings.HasSuffix(rule, " -j DROP")
	})
}

func listRules(ctx context.Context, command, table string) ([]string, error) {
	out, err := runIPTables(ctx, "", command, "--wait", "-t", table, "-S")
	return strings.Split(strings.TrimSpace(out), "\n"), err
}

// iptablesRestore applies commands to the table in one transaction.
func iptablesRestore(ctx context.Context, command string, commands []string) error {
	input := "*" + table + "\n" + strings.Join(commands, "\n") + "\nCOMMIT\n"
	_, err := runIPTables(ctx, input, command+"-restore", "--wait", "--noflush")
	return err
}

func runIPTables(ctx context.Context, stdin, command string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, iptablesTimeout)
	defer cancel()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, command, args...)
	cmd.Stdin, cmd.Stderr = strings.NewReader(stdin), &stderr
	out, err := cmd.Output()
	switch {
	case errors.Is(err, exec.ErrNotFound):
		return "", fmt.Errorf("%s is not in the agent's PATH: install the iptables package", command)
	case err != nil:
		return "", fmt.Errorf("%s failed (%s): the agent must run on the host and be able to change its firewall",
			command, strings.Join(strings.Fields(err.Error()+" "+stderr.String()), " "))
	}
	return string(out), nil
}
