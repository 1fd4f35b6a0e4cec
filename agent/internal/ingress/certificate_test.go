package ingress

import (
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/caddy"
)

func TestInterruptedIssuanceIsNotAFailure(t *testing.T) {
	const host, canceled = "shop.example.com", "registering account: provisioning client: context canceled"
	c := newCertMonitor(nil)
	for _, step := range []struct {
		entry caddy.TLSEntry
		want  string
	}{
		{caddy.TLSEntry{Host: host, Error: canceled}, ""},
		{caddy.TLSEntry{Host: host, Error: "no such host"}, "no such host"},
		{caddy.TLSEntry{Host: host, Error: canceled}, "no such host"},
		{caddy.TLSEntry{Host: host, Message: "certificate obtained successfully"}, ""},
	} {
		c.record(step.entry)
		if got := c.errors[host]; got != step.want {
			t.Errorf("error after %+v = %q, want %q", step.entry, got, step.want)
		}
	}
}
