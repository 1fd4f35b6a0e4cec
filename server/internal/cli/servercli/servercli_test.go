package servercli

import (
	"fmt"
	"testing"
)

// IPv4-mapped addresses are converted to IPv4, the form in which peers are
// compared.
func TestTrustedProxies(t *testing.T) {
	for text, want := range map[string]string{
		"":                     "[]",
		"192.0.2.7,10.0.0.0/8": "[192.0.2.7/32 10.0.0.0/8]",
		"2001:db8::7":          "[2001:db8::7/128]",
		"::/0":                 "[::/0]",
		"::ffff:192.0.2.7":     "[192.0.2.7/32]",
		"::ffff:10.0.0.0/104":  "[10.0.0.0/8]",
		"10.0.0.0/33":          "",
		"proxy.corp":           "",
	} {
		got, err := parseTrustedProxies(text)
		if (err != nil) != (want == "") || err == nil && fmt.Sprint(got) != want {
			t.Errorf("parseTrustedProxies(%q) = %v, %v, want %q", text, got, err, want)
		}
	}
}
