package docker

import (
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/workload"
)

// Responses recorded from real engines. Cgroup v1 and v2 report the page cache
// in different fields, and both report a limit even if none is set.
const (
	statsCgroupV1 = `{"read":"2026-12-17T06:07:13.750787661Z",
		"cpu_stats":{"cpu_usage":{"total_usage":30933794,"percpu_usage":[9045338,21888456]},"online_cpus":2},
		"memory_stats":{"usage":2269184,"max_usage":3567616,
			"stats":{"cache":1306624,"hierarchical_memory_limit":9223372036854772000,
				"inactive_file":7,"total_inactive_file":1306624},
			"limit":25275940864}}`
	statsCgroupV2 = `{"read":"2026-12-17T06:07:13.750787661Z",
		"cpu_stats":{"cpu_usage":{"total_usage":31000000},"online_cpus":2},
		"memory_stats":{"usage":5242880,
			"stats":{"anon":1048576,"file":4194304,"inactive_file":4000000},
			"limit":25275940864}}`
	statsNoAccounting = `{"read":"2026-12-17T06:07:13.750787661Z",
		"cpu_stats":{"cpu_usage":{"total_usage":7}},"memory_stats":{}}`
	statsExited = `{"read":"0001-01-01T00:00:00Z","cpu_stats":{"cpu_usage":{"total_usage":0}},"memory_stats":{}}`
)

func TestUsage(t *testing.T) {
	responses := map[string]string{
		"v1": statsCgroupV1, "v2": statsCgroupV2, "no-accounting": statsNoAccounting, "exited": statsExited,
		"garbage": `<html>`, "truncated": statsCgroupV1[:80], "list": `[]`,
	}
	d := fakeEngine(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", "1.41")
		w.Header().Set("Content-Type", "application/json")
		if name, ok := strings.CutSuffix(strings.TrimPrefix(r.URL.Path, "/v1.41/containers/"), "/stats"); ok {
			if r.FormValue("stream") != "false" || r.FormValue("one-shot") != "true" {
				t.Errorf("request = %s, want one-shot stats", r.URL)
			}
			fmt.Fprint(w, responses[name])
		}
	})
	var instances []workload.Instance
	for name := range responses {
		instances = append(instances, workload.Instance{ID: name})
	}
	want := map[string]workload.Usage{
		"v1":            {CPU: 30933794, MemBytes: 962560},
		"v2":            {CPU: 31000000, MemBytes: 1242880},
		"no-accounting": {CPU: 7},
	}
	equal := func(a, b workload.Usage) bool { return a.CPU == b.CPU && a.MemBytes == b.MemBytes && !a.At.IsZero() }
	if got := d.Usage(t.Context(), instances); !maps.EqualFunc(got, want, equal) {
		t.Errorf("Usage() = %+v, want %+v", got, want)
	}
}
