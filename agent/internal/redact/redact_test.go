package redact_test

import (
	"encoding/base64"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/redact"
	"github.com/beckon-fleet/beckon/api"
)

func TestMask(t *testing.T) {
	m := redact.New("", "1234567", "abcdefgh", "efghijkl", "xyxyxyxy", `p@ss "w/rd"<`,
		"{\n  first line\r\n  second line\n}\n")
	for text, want := range map[string]string{
		"1234567 { abcdefg":                       "1234567 { abcdefg",
		"a=abcdefgh b=abcdefgh.":                  "a=*** b=***.",
		"<abcdefghijkl>":                          "<***>",
		"cut abcde …":                             "cut ***…",
		"xyxyxyxyxy":                              "***",
		"first line, second line":                 "***, ***",
		`"{\n  first line\r\n  second line\n}\n"`: `"***"`,
		`"p@ss \"w/rd\"\u003c"`:                   `"***"`,
		`"p@ss \"w/rd\"<"`:                        `"***"`,
		"?p=p%40ss+%22w%2Frd%22%3C":               "?p=***",
		"db://u:p%40ss%20%22w%2Frd%22%3C@host":    "db://u:***@host",
		"YWJjZGVmZ2g= 6162636465666768":           "*** ***",
		"cut abcde…\nloading…":                    "cut ***…\nloading…",
	} {
		if got := m.Mask(text); got != want {
			t.Errorf("Mask(%q) = %q, want %q", text, got, want)
		}
	}
	if got := (*redact.Masker)(nil).Mask("text"); got != "text" {
		t.Errorf("nil Masker returned %q, want the text unchanged", got)
	}
}

func TestMaskInsideBase64(t *testing.T) {
	const secret = "correct-horse-battery"
	for _, user := range []string{"a", "ab", "abc"} {
		text := base64.StdEncoding.EncodeToString([]byte(user + ":" + secret + "\n"))
		if got := redact.New(secret).Mask(text); len(text)-len(got) < len(secret) {
			t.Errorf("Mask(%q) = %q, want the password hidden", text, got)
		}
	}
}

func TestTruncationRevealsNothing(t *testing.T) {
	const secret = "SECRÉT-VÄLUE"
	for n := api.MaxLogLineBytes - 20; n <= api.MaxLogLineBytes; n++ {
		line := api.SanitizeLogLine([]byte(strings.Repeat(".", n) + secret + "...."))
		if rest := strings.Trim(redact.New(secret).Mask(line), ".*…"); rest != "" {
			t.Errorf("a secret at offset %d leaks %q", n, rest)
		}
	}
}

func FuzzMask(f *testing.F) {
	f.Add("password", "pass", "word pa…")
	f.Fuzz(func(t *testing.T, secret, before, after string) {
		got := redact.New(secret).Mask(before + secret + after)
		maskable := len(strings.TrimSpace(secret)) >= redact.MinLength && !strings.Contains(secret, "*")
		if maskable && strings.Contains(got, secret) {
			t.Errorf("Mask() = %q, which contains %q", got, secret)
		}
	})
}
