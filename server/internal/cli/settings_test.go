package cli

import (
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

func TestNodeSetKeepsOmittedSettings(t *testing.T) {
	f := newFakeServer(t)
	lowered := web1()
	lowered.Settings = api.Settings{Tier: new(0), MetricsIntervalS: 60}
	stub(f, api.GetNode, web1(), web1(), web1(), web1())
	stub(f, api.PutNodeSettings, lowered, web2(), api.Errorf(api.TierTooLow, "node web-1 was installed with tier 2"))
	fleet := api.Settings{LogLevel: api.LogWarn, Servers: []string{"https://old:8443"}}
	stub(f, api.GetSettings, fleet, fleet)
	moved := fleet
	moved.Servers = []string{"https://new:8443", "https://old:8443"}
	stub(f, api.PutSettings, moved)

	for _, c := range []struct {
		line        string
		exit        int
		out, errOut string
		sent, body  string
	}{
		{"node set web-1", 0, "settings for node web-1 (" + idWeb1 + "): tier 1\n", "", "GET /api/v1/nodes/web-1", ""},
		{
			"node set web-1 --tier 0 --metrics-interval 1m", 0,
			"settings for node web-1 (" + idWeb1 + "): tier 0, metrics every 1m\n", "",
			"PUT /api/v1/nodes/" + idWeb1 + "/settings", `{"tier":0,"metrics_interval_s":60}`,
		},
		{
			"node set web-1 --reset", 0, "settings for node web-2 (" + idWeb2 + "): none\n",
			"", "PUT /api/v1/nodes/" + idWeb1 + "/settings", `{}`,
		},
		{
			"node set web-1 --tier 3", 5, "", "beckon: node web-1 was installed with tier 2\n",
			"PUT /api/v1/nodes/" + idWeb1 + "/settings", `{"tier":3}`,
		},
		{
			"node set --all", 0, "settings for all nodes: log level warn, fallback URL https://old:8443\n",
			"", "GET /api/v1/settings", "",
		},
		{
			"node set --all --fallback-url https://new:8443/ --fallback-url https://old:8443", 0,
			"settings for all nodes: log level warn, fallback URL https://new:8443 or https://old:8443\n", "",
			"PUT /api/v1/settings", `{"log_level":"warn","servers":["https://new:8443","https://old:8443"]}`,
		},
	} {
		code, out, errOut := f.run(c.line)
		checkOutput(t, c.line, code, out, errOut, c.exit, c.out, c.errOut)
		if last, want := f.requests[len(f.requests)-1], strings.TrimSpace(c.sent+" "+c.body); last != want {
			t.Errorf("%s: sent %s, want %s", c.line, last, want)
		}
	}
	for _, line := range []string{
		"node set", "node set --tier 1", "node set web-1 --all", "node set web-1 --metrics-interval 1.5s",
	} {
		if code, _, errOut := f.run(line); code != 2 {
			t.Errorf("%s: exit %d, %s", line, code, errOut)
		}
	}
}
