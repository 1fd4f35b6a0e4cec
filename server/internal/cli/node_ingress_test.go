package cli

import (
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

func TestSetIngressReportsOutcome(t *testing.T) {
	enabled := api.IngressSettings{Enabled: true}
	applied := func(reason api.IngressReason, message string) api.NodeIngress {
		return api.NodeIngress{Settings: enabled, Applied: true, Health: &api.IngressHealth{
			Ready: reason == api.IngressServing, Reason: reason, Message: message,
		}}
	}
	ready, busy := applied(api.IngressServing, ""), applied(api.IngressPortInUse, "stop nginx")
	outdated := api.NodeIngress{Settings: enabled, Health: ready.Health}
	for want, tt := range map[string]struct {
		polls  []any
		hello  *api.Hello
		paused bool
		flags  string
		code   int
	}{
		"enabled, ready":           {polls: []any{applied(api.IngressStarting, ""), ready}},
		"not ready: stop nginx":    {polls: []any{outdated, busy}, code: 1},
		"timed out":                {flags: "--timeout 1ms", code: 8},
		"not applied yet":          {flags: "--detach"},
		"beckon fleet resume":      {paused: true},
		"does not support ingress": {hello: &api.Hello{}, code: 1},
	} {
		t.Run(want, func(t *testing.T) {
			f := newFakeServer(t)
			stub(f, api.GetNode, api.Node{ID: "n", Status: api.StatusActive, Presence: api.Online, Hello: tt.hello})
			stub(f, api.GetFleet, api.Fleet{Paused: tt.paused})
			stub(f, api.GetNodeIngress, append([]any{outdated}, tt.polls...)...)
			stub(f, api.PutNodeIngress, outdated)
			code, out, errOut := f.run("node set web-1 --ingress " + tt.flags)
			if code != tt.code {
				t.Errorf("exit code = %d, want %d", code, tt.code)
			}
			checkContains(t, out+errOut, want)
		})
	}
}
