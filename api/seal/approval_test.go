package seal_test

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"regexp"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

func TestNewApprovalCodeFormat(t *testing.T) {
	pattern := regexp.MustCompile(`^[0-9A-HJKMNP-TV-Z]{4}-[0-9A-HJKMNP-TV-Z]{4}$`)
	seen := map[rune]bool{}
	for range 200 {
		code := seal.NewApprovalCode()
		if !pattern.MatchString(string(code)) {
			t.Fatalf("NewApprovalCode() = %s, want a match for %s", code, pattern)
		}
		if parsed, err := seal.ParseApprovalCode(string(code)); err != nil || parsed != code {
			t.Errorf("ParseApprovalCode(%s) = %s, %v; want it unchanged", code, parsed, err)
		}
		for _, symbol := range code {
			seen[symbol] = true
		}
	}
	if len(seen) != 33 {
		t.Errorf("got %d distinct characters, want 33 (the alphabet and the dash)", len(seen))
	}
}

func TestParseApprovalCodeNormalizesInput(t *testing.T) {
	for input, want := range map[string]seal.ApprovalCode{
		"K7QF-2M9X": "K7QF-2M9X", "k7qf-2m9x": "K7QF-2M9X", "k7qf2m9x": "K7QF-2M9X", " K7QF 2M9X\r\n": "K7QF-2M9X",
		"K7QF–2M9X": "K7QF-2M9X", "K7QF−2M9X": "K7QF-2M9X", "K-7-Q-F-2-M-9-X": "K7QF-2M9X",
		"OIL0-oilu": "0110-011V",
	} {
		if got, err := seal.ParseApprovalCode(input); err != nil || got != want {
			t.Errorf("ParseApprovalCode(%q) = %q, %v; want %q", input, got, err, want)
		}
	}
	for _, input := range []string{
		"", "- -", "R3WD-5TH", "R3WD-5TH8X", "R3WD-5TH*", "R3WD_5TH8", "R3WD-5THÄ", strings.Repeat("R3WD-5TH8", 1000),
	} {
		got, err := seal.ParseApprovalCode(input)
		if !errors.Is(err, api.Invalid) || got != "" || strings.Contains(err.Error(), "R3WD") {
			t.Errorf("ParseApprovalCode(%.20q) = %q, %v; want an Invalid error that omits the input", input, got, err)
		}
	}
}

func TestApprovalIsBoundToTheKey(t *testing.T) {
	key, other := ed25519.PublicKey(bytes.Repeat([]byte{1}, 32)), ed25519.PublicKey(bytes.Repeat([]byte{2}, 32))
	code := seal.ApprovalCode("K7QF-2M9X")
	hash := code.Hash(key)
	if len(hash) != 32 || !code.Matches(key, hash) {
		t.Fatal("a code does not match its own hash")
	}
	if code.Matches(other, hash) || seal.ApprovalCode("K7QF-2M9Y").Matches(key, hash) ||
		code.Matches(key, nil) || code.Matches(key, hash[:31]) {
		t.Error("Matches() accepted a different key, a different code or a truncated hash")
	}
}
