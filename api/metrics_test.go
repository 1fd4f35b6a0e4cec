package api_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

// Malformed and out-of-range values are dropped individually. The test node has
// 33554432000 bytes of memory and 512000000000 bytes of disk.
func TestMetricsDropInvalidValues(t *testing.T) {
	for fields, want := range map[string]struct{ dropped, decoded string }{
		`{"node": {"cpu_pct": 12.5, "mem_used": 8589934592, "disk_used": 0}}`: {
			"", `{"node":{"cpu_pct":12.5,"mem_used":8589934592,"disk_used":0}}`,
		},
		`{"node": {"cpu_pct": 1e999, "mem_used": 5}}`: {
			"metrics.node.cpu_pct", `{"node":{"mem_used":5}}`,
		},
		`{"node": {"cpu_pct": 250, "mem_used": -5, "disk_used": "7"}}`: {
			"metrics.node.disk_used metrics.node.cpu_pct metrics.node.mem_used", `{"node":{}}`,
		},
		`{"node": {"cpu_pct": null, "mem_used": 33554432001}}`: {"metrics.node.mem_used", `{"node":{}}`},
		`{"node": {"disk_used": 512000000001}, "interval_s": -1, "omitted": -1}`: {
			"metrics.interval_s metrics.omitted metrics.node.disk_used", `{"node":{}}`,
		},
		`{"node": "busy", "instances": []}`:   {"metrics.node", `{"instances":[]}`},
		`{"instances": "many", "omitted": 3}`: {"metrics.instances", `{"omitted":3}`},
		`{"instances": [{"deployment_id": "d1", "cpu_cores": -1, "restarts": 0}]}`: {
			"metrics.instances[0].cpu_cores", `{"instances":[{"deployment_id":"d1","restarts":0}]}`,
		},
		`{"instances": [7, {"deployment_id": "d2", "mem_bytes": 1e999, "mem_limit": 0}, ` +
			`{"mem_bytes": 7}, {"deployment_id": "d3", "started_at": "soon"}]}`: {
			"metrics.instances[0] metrics.instances[1].mem_bytes metrics.instances[1].mem_limit " +
				"metrics.instances[2] metrics.instances[3].started_at",
			`{"instances":[{"deployment_id":"d2"},{"deployment_id":"d3"}]}`,
		},
		`{"traffic": []}`: {"", `{"traffic":[]}`},
		`[]`:              {"metrics", "null"},
	} {
		req := decodeHeartbeat(t, `"metrics": `+fields)
		decoded, err := json.Marshal(req.Metrics)
		if got := strings.Join(req.Dropped, " "); got != want.dropped || string(decoded) != want.decoded || err != nil {
			t.Errorf("%s:\n dropped %q, want %q\n decoded %s, want %s (%v)",
				fields, got, want.dropped, decoded, want.decoded, err)
		}
	}
}

func TestMetricsAreBounded(t *testing.T) {
	var all []string
	for i := range 130 {
		all = append(all, fmt.Sprintf(`{"deployment_id": "d%d"}`, i))
	}
	m := decodeHeartbeat(t, `"metrics": {"omitted": 4, "instances": [`+strings.Join(all, ",")+`]}`).Metrics
	if len(m.Instances) != 100 || m.Instances[99].DeploymentID != "d99" || m.Omitted != 34 {
		t.Errorf("got %d instances and %d omitted, want the first 100 and 34 omitted", len(m.Instances), m.Omitted)
	}
}

func TestTrafficDropsInvalidEntries(t *testing.T) {
	for _, entry := range []string{
		`7`, `null`, `{"requests": 1}`, `{"host": "a.test", "requests": 1}`, `{"host": "b.test/path"}`,
		`{"host": "b.test", "requests": "1"}`, `{"host": "b.test", "requests": -1}`,
		`{"host": "b.test", "requests": 1000000001}`, `{"host": "b.test", "requests": 1, "slow": 2}`,
		`{"host": "b.test", "requests": 3, "r2xx": 2, "r5xx": 2}`, `{"host": "b.test", "r2xx": 1, "r3xx": -1}`,
		`{"host": "b.test", "dur_sum_ms": -1}`, `{"host": "b.test", "dur_sum_ms": 1e300}`,
	} {
		req := decodeHeartbeat(t, `"metrics": {"traffic_omitted": -1, "traffic": [
			{"host": "a.test", "requests": 3, "r2xx": 2, "dur_sum_ms": 0.5, "future": 1}, `+entry+`]}`)
		want := []api.HostTraffic{{Host: "a.test", Requests: 3, Status2xx: 2, DurationSumMS: 0.5}}
		dropped := []string{"metrics.traffic_omitted", "metrics.traffic[1]"}
		if got := req.Metrics.Traffic; !slices.Equal(got, want) || !slices.Equal(req.Dropped, dropped) {
			t.Errorf("%s: decoded %v and dropped %v, want %v and %v", entry, got, req.Dropped, want, dropped)
		}
	}
}

func TestTrafficIsBounded(t *testing.T) {
	var all []string
	for i := range 230 {
		all = append(all, fmt.Sprintf(`{"host": "h%d"}`, i))
	}
	m := decodeHeartbeat(t, `"metrics": {"traffic_omitted": 4, "traffic": [`+strings.Join(all, ",")+`]}`).Metrics
	if len(m.Traffic) != 200 || m.Traffic[199].Host != "h199" || m.TrafficOmitted != 34 {
		t.Errorf("got %d hosts and %d omitted, want the first 200 and 34 omitted", len(m.Traffic), m.TrafficOmitted)
	}
}

func TestHealthDropsInvalidFields(t *testing.T) {
	req := decodeHeartbeat(t,
		`"health": {"features": ["a", "a", "has space"], `+
			`"runtimes": {"docker": {"available": false, "reason": "absent", "message": "`+
			strings.Repeat("x", 5000)+`"}, "process": {"available": true}}}`)
	h := req.Health
	d := h.Runtimes["docker"]
	if req.Dropped != nil || d.Available ||
		d.Reason != "absent" || len(d.Message) > 4096 || len(d.Message) < 4000 ||
		!h.Runtimes["process"].Available || !slices.Equal(h.Features, []string{"a"}) {
		t.Errorf("Health = %+v, Dropped = %v; want sanitized values and nothing dropped", h, req.Dropped)
	}
	for fields, dropped := range map[string]string{
		`{"runtimes": {"docker": true}, "features": ["a"]}`: "health.runtimes",
		`{"features": [7]}`:                          "health.features",
		`{"runtimes": ` + runtimeHealthJSON(9) + `}`: "health.runtimes",
		`"well"`: "health",
	} {
		if req := decodeHeartbeat(t, `"health": `+fields); strings.Join(req.Dropped, " ") != dropped {
			t.Errorf("%s: Dropped = %v, want %s", fields, req.Dropped, dropped)
		}
	}
}

func runtimeHealthJSON(n int) string {
	return strings.ReplaceAll(runtimesJSON(n), `"1"`, `{"available": true}`)
}
