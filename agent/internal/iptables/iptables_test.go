package iptables

import (
	"slices"
	"strings"
	"testing"
)

func TestRelevantRules(t *testing.T) {
	own := []string{"-A INPUT -j BECKON-a", "-A BECKON-a -j DROP"}
	all := append([]string{"-P INPUT ACCEPT", "-A INPUT -j BECKON-b", "-A OUTPUT -j ACCEPT", "-A INPUT -j ACCEPT"}, own...)
	for first, want := range map[bool][]string{true: all[3:], false: own} {
		c := Chain{Name: "BECKON-a", Parents: []string{"INPUT"}, First: first}
		if got := c.relevantRules(all); !slices.Equal(got, want) {
			t.Errorf("First = %v: relevantRules() = %q, want %q", first, got, want)
		}
	}
}

func TestInstallMovesJumpsToTopOnlyIfFirstIsSet(t *testing.T) {
	current := []string{"-A INPUT -j DROP", "-A INPUT -j BECKON-a"}
	const fill = "-A BECKON-a -j ACCEPT; "
	for first, want := range map[bool]string{
		true:  ":BECKON-a - [0:0]; -D INPUT -j BECKON-a; " + fill + "-I INPUT -j BECKON-a; -I FORWARD -j BECKON-a",
		false: ":BECKON-a - [0:0]; " + fill + "-I FORWARD -j BECKON-a",
	} {
		c := Chain{Name: "BECKON-a", Parents: []string{"INPUT", "FORWARD"}, First: first}
		if got := strings.Join(c.installCommands(current, []string{"-j ACCEPT"}), "; "); got != want {
			t.Errorf("First = %v: installCommands() = %q, want %q", first, got, want)
		}
	}
}
