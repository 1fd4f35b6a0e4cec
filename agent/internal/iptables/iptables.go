// Package iptables installs and repairs the agent's firewall chains. It runs the
// host's iptables commands, so it works with the legacy and nftables backends.
package iptables

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

const (
	// Timeout limits each command, including its wait for the xtables lock.
	Timeout = 20 * time.Second
	// ChainPrefix is the prefix of the names of all chains that Beckon agents create.
	ChainPrefix = "BECKON-"
)

// ErrNotInstalled means that a chain is known to differ from the rules it should have.
var ErrNotInstalled = errors.New("cannot install the firewall rules")

// A Command is the name of the iptables binary for an IP version.
type Command string

// The commands for each IP version.
const (
	IPv4 Command = "iptables"
	IPv6 Command = "ip6tables"
)

// HasIPv6 reports whether the kernel supports IPv6.
func HasIPv6() bool {
	_, err := os.Stat("/proc/sys/net/ipv6")
	return err == nil
}

// A Chain is a user-defined chain and the jumps to it. It is not safe for
// concurrent use.
type Chain struct {
	Command Command
	Table   string
	Name    string   // starts with ChainPrefix
	Parents []string // built-in chains that jump to it
	// First keeps the jumps ahead of other programs' rules. Otherwise they are
	// inserted at the top, but rules that are added later may precede them.
	First bool

	rules     []string // as passed to the last successful Ensure
	installed []string // relevantRules after that call
}

// Installed reports whether Ensure has succeeded since the last Remove.
func (c *Chain) Installed() bool { return c.installed != nil }

// Ensure atomically replaces the chain's rules, such as "-i eth0 -j DROP", unless
// it has installed the same ones and they are intact. repaired reports whether another
// program had changed them. If Ensure can read the table but not change it, it returns
// [ErrNotInstalled].
func (c *Chain) Ensure(ctx context.Context, rules []string) (repaired bool, err error) {
	current, err := c.Command.List(ctx, c.Table)
	if err != nil {
		return false, err
	}
	// Compare listings, because iptables versions print rules differently.
	repaired = c.Installed() && !slices.Equal(c.installed, c.relevantRules(current))
	if c.Installed() && !repaired && slices.Equal(c.rules, rules) {
		return false, nil
	}
	if err := c.restore(ctx, c.installCommands(current, rules)); err != nil {
		return false, fmt.Errorf("%w: %w", ErrNotInstalled, err)
	}
	if current, err = c.Command.List(ctx, c.Table); err != nil {
		return false, err
	}
	own := slices.DeleteFunc(slices.Clone(current), func(rule string) bool { return !c.owns(rule) })
	if len(own) < len(rules)+len(c.Parents) {
		return false, fmt.Errorf("%w: another process removed the rules of the %s chain %s: "+
			"configure it to leave the %s table alone", ErrNotInstalled, c.Command, c.Name, c.Table)
	}
	c.rules, c.installed = slices.Clone(rules), c.relevantRules(current)
	return repaired, nil
}

// Remove deletes the chain and the jumps to it, if they exist.
func (c *Chain) Remove(ctx context.Context) error {
	current, err := c.Command.List(ctx, c.Table)
	if err == nil && slices.Contains(current, "-N "+c.Name) {
		err = c.restore(ctx, slices.Concat([]string{c.flush()}, c.deleteJumps(current), []string{"-X " + c.Name}))
	}
	if err == nil {
		c.rules, c.installed = nil, nil
	}
	return err
}

// installCommands returns the iptables-restore commands that fill and activate
// the chain.
func (c *Chain) installCommands(current, rules []string) []string {
	commands := []string{c.flush()}
	if c.First {
		commands = append(commands, c.deleteJumps(current)...)
	}
	for _, rule := range rules {
		commands = append(commands, "-A "+c.Name+" "+rule)
	}
	for _, parent := range c.Parents {
		if jump := parent + " -j " + c.Name; c.First || !slices.Contains(current, "-A "+jump) {
			commands = append(commands, "-I "+jump)
		}
	}
	return commands
}

// flush returns the command that creates or empties the chain.
func (c *Chain) flush() string { return ":" + c.Name + " - [0:0]" }

func (c *Chain) deleteJumps(current []string) (commands []string) {
	for _, rule := range current {
		if strings.HasSuffix(rule, " -j "+c.Name) {
			commands = append(commands, "-D"+strings.TrimPrefix(rule, "-A"))
		}
	}
	return commands
}

func (c *Chain) owns(rule string) bool {
	return ChainOf(rule) == c.Name || strings.HasSuffix(rule, " -j "+c.Name)
}

// relevantRules returns the chain's own rules and, if c.First is set, the rules that
// could bypass them. It omits the jumps to other Beckon chains, because those chains
// would otherwise keep moving ahead of each other.
func (c *Chain) relevantRules(rules []string) []string {
	return slices.DeleteFunc(slices.Clone(rules), func(rule string) bool {
		competes := c.First && slices.Contains(c.Parents, ChainOf(rule)) && !strings.Contains(rule, " -j "+ChainPrefix)
		return !c.owns(rule) && !competes
	})
}

// restore applies commands to the table in one transaction.
func (c *Chain) restore(ctx context.Context, commands []string) error {
	input := "*" + c.Table + "\n" + strings.Join(commands, "\n") + "\nCOMMIT\n"
	_, err := run(ctx, input, string(c.Command)+"-restore", "--wait", "--noflush")
	return err
}

// ChainOf returns the chain of a line from [Command.List], or "" if the line is not
// a rule.
func ChainOf(rule string) string {
	if fields := strings.Fields(rule); len(fields) > 1 && fields[0] == "-A" {
		return fields[1]
	}
	return ""
}

// List returns the chains and rules of a table, as printed by iptables -S.
func (c Command) List(ctx context.Context, table string) ([]string, error) {
	out, err := run(ctx, "", string(c), "--wait", "-t", table, "-S")
	return strings.Split(strings.TrimSpace(out), "\n"), err
}

func run(ctx context.Context, stdin, command string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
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
