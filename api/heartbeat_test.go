package api_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/beckon-fleet/beckon/api"
)

const capacity = `"cpu_cores": 8, "mem_bytes": 33554432000, "disk_bytes": 512000000000`

// decodeHeartbeat decodes a heartbeat with valid capacity and the given extra
// JSON fields.
func decodeHeartbeat(t *testing.T, fields string) api.HeartbeatRequest {
	t.Helper()
	var req api.HeartbeatRequest
	if err := json.Unmarshal([]byte(`{`+capacity+`, `+fields+`}`), &req); err != nil {
		t.Fatalf("Unmarshal(%.100s): %v", fields, err)
	}
	if err := req.Validate(); err != nil || req.CPUCores != 8 {
		t.Errorf("%.100s: got %+v, %v; want the capacity intact", fields, req, err)
	}
	return req
}

// An invalid optional field is dropped entirely and reported, without failing
// the heartbeat.
func TestHeartbeatDropsInvalidFields(t *testing.T) {
	validFields := `"seq": 7, "process": {"rss_bytes": 5, "goroutines": 3}, ` +
		`"transport_status": {"transport": "stream"}, "applied": {"commands": 41}, "unacked_results": ["cmd_1"]`
	req := decodeHeartbeat(t, validFields)
	if req.Dropped != nil || req.Seq != 7 ||
		req.Process.Goroutines != 3 || req.Applied.Commands != 41 ||
		req.TransportStatus.Transport != "stream" || len(req.UnackedResults) != 1 {
		t.Errorf("valid heartbeat decoded as %+v, want all fields retained", req)
	}
	for fields, dropped := range map[string]string{
		`"seq": "7"`:                  "seq",
		`"seq": 1.5`:                  "seq",
		`"seq": 1e999`:                "seq",
		`"seq": 99999999999999999999`: "seq",
		`"process": 7`:                "process",
		`"process": {"rss_bytes": 5, "goroutines": "many"}`:                       "process",
		`"process": {"rss_bytes": 1e999}`:                                         "process",
		`"transport_status": "stream"`:                                            "transport_status",
		`"transport_status": {"transport": 7}`:                                    "transport_status",
		`"applied": {"commands": "41"}`:                                           "applied",
		`"unacked_results": ["cmd_1", 7]`:                                         "unacked_results",
		`"unacked_results": {"cmd_1": 1}`:                                         "unacked_results",
		`"hello": []`:                                                             "hello",
		`"hello": "hi"`:                                                           "hello",
		`"hello": {"tier": 4}`:                                                    "hello.tier",
		`"hello": {"tier": -1}`:                                                   "hello.tier",
		`"hello": {"tier": "2", "os": "linux", "boot_id": 7}`:                     "hello.boot_id hello.tier",
		`"hello": {"installation": {"kind": 7}}`:                                  "hello.installation",
		`"hello": {"runtimes": {"docker": 28}}`:                                   "hello.runtimes",
		`"hello": {"runtimes": ` + runtimesJSON(9) + `}`:                          "hello.runtimes",
		`"hello": {"capabilities": "config-digest"}`:                              "hello.capabilities",
		`"hello": {"capabilities": ["config-digest", {}]}`:                        "hello.capabilities",
		`"seq": [], "process": [], "transport_status": [], "hello": {"tier": []}`: "process seq transport_status hello.tier",
		`"clock_skew_s": "fast"`:                                                  "clock_skew_s",
		`"future_name": {"a": [[[]]]}`:                                            "",
		`"seq": null, "hello": null, "process": null`:                             "",
	} {
		req := decodeHeartbeat(t, fields)
		if got := strings.Join(req.Dropped, " "); got != dropped {
			t.Errorf("%s: Dropped = %q, want %q", fields, got, dropped)
		}
		hello := req.Hello
		req.Dropped, req.Hello = nil, nil
		if data, err := json.Marshal(req); err != nil || string(data) != `{`+strings.ReplaceAll(capacity, " ", "")+`}` {
			t.Errorf("%s: invalid field was partially decoded: %s, %v", fields, data, err)
		}
		if hello != nil && (hello.Tier != nil || hello.Runtimes != nil ||
			hello.Installation != nil || hello.Capabilities != nil || hello.BootID != "") {
			t.Errorf("%s: invalid hello field was partially decoded: %+v", fields, hello)
		}
	}
}

func runtimesJSON(n int) string {
	var fields []string
	for i := range n {
		fields = append(fields, fmt.Sprintf(`"r%d": "1"`, i))
	}
	return "{" + strings.Join(fields, ", ") + "}"
}

func TestHeartbeatRejectsInvalidCapacity(t *testing.T) {
	for text, want := range map[string]string{
		`{"cpu_cores": "8", "mem_bytes": 1, "disk_bytes": 1}`:   "cpu_cores has an invalid value",
		`{"cpu_cores": 8, "mem_bytes": 1e999, "disk_bytes": 1}`: "mem_bytes has an invalid value",
		`{"cpu_cores": 8, "mem_bytes": 1, "disk_bytes": 1.5}`:   "disk_bytes has an invalid value",
		`{"cpu_cores": 0, "mem_bytes": 1, "disk_bytes": 1}`:     "must be positive",
		`{"cpu_cores": 8, "mem_bytes": -1, "disk_bytes": 1}`:    "must be positive",
		`{"cpu_cores": 8, "mem_bytes": 1}`:                      "must be positive",
		`{"cpu_cores": 8, "mem_bytes": 1, "disk_bytes": null}`:  "must be positive",
		`{}`:   "must be positive",
		`null`: "must be positive",
	} {
		var req api.HeartbeatRequest
		err := json.Unmarshal([]byte(text), &req)
		if err == nil {
			err = req.Validate()
		}
		if !errors.Is(err, api.Invalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error = %v, want an Invalid error containing %q", text, err, want)
		}
	}
	for _, text := range []string{``, `[]`, `7`, `"x"`, `{"cpu_cores": NaN}`, `{"cpu_cores": 8`} {
		if err := json.Unmarshal([]byte(text), new(api.HeartbeatRequest)); err == nil {
			t.Errorf("Unmarshal(%s) succeeded, want error", text)
		}
	}
}

func TestHelloTruncatesStrings(t *testing.T) {
	for name, text := range map[string]string{
		"short":            "web-1",
		"exact":            strings.Repeat("x", 255),
		"long":             strings.Repeat("x", 10_000),
		"two-byte runes":   strings.Repeat("é", 200),
		"three-byte runes": "xy" + strings.Repeat("€", 200),
		"four-byte runes":  strings.Repeat("😀", 200),
	} {
		const format = `"hello": {"boot_id": %[1]q, "hostname": %[1]q, "os": %[1]q, "arch": %[1]q, "kernel": %[1]q}`
		h := decodeHeartbeat(t, fmt.Sprintf(format, text)).Hello
		for _, got := range []string{h.BootID, h.Hostname, h.OS, h.Arch, h.Kernel} {
			if len(got) > 255 || !utf8.ValidString(got) ||
				len(text) <= 255 && got != text || len(got) < min(len(text), 250) {
				t.Errorf("%s: %d bytes truncated to %d (%q), want valid UTF-8 up to the 255-byte limit",
					name, len(text), len(got), got)
			}
		}
	}
}

func TestHelloFiltersAndLimitsCapabilities(t *testing.T) {
	var names []string
	for i := range 40 {
		names = append(names, fmt.Sprintf(`"c%d"`, i), fmt.Sprintf(`"c%d"`, i), `"has space"`,
			`""`, `"`+strings.Repeat("x", 41)+`"`)
	}
	got := decodeHeartbeat(t, `"hello": {"capabilities": [`+strings.Join(names, ", ")+`]}`)
	capabilities := got.Hello.Capabilities
	if len(capabilities) != 32 || capabilities[0] != "c0" || capabilities[31] != "c31" ||
		len(slices.Compact(slices.Clone(capabilities))) != 32 || got.Dropped != nil {
		t.Errorf("Capabilities = %v, Dropped = %v; want c0 to c31 and nothing dropped", capabilities, got.Dropped)
	}
	atLimits := fmt.Sprintf(`"hello": {"capabilities": [%q], "tier": 0, "runtimes": %s}`,
		strings.Repeat("x", 40), runtimesJSON(8))
	hello := decodeHeartbeat(t, atLimits).Hello
	if len(hello.Capabilities) != 1 || *hello.Tier != 0 || len(hello.Runtimes) != 8 {
		t.Errorf("hello at its limits decoded as %+v, want all fields retained", hello)
	}
}
