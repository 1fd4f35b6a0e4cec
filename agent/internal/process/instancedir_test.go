package process

import (
	"encoding/json"
	"reflect"
	"testing"
)

// The supervisor process of an instance keeps running when the agent is upgraded or
// downgraded, so a supervisor and the agent can have different versions. Fields may be
// added to the files that they share, but the fields below must remain.
func TestFileFormatsAreStable(t *testing.T) {
	for _, tc := range []struct {
		name    string
		value   any
		content string
	}{
		{specFile, new(spec), `{
			"identity": {"app": "a", "service": "s", "replica": 1, "config_hash": "ab",
				"app_id": "i", "deployment_id": "d", "revision": 2},
			"command": ["./app"], "env": ["A=1"], "ports": [{"target": 80, "published": 8080}],
			"limits": {"cpu_cores": 0.5, "mem_bytes": 1, "pids": 2}, "privileged_ports": true, "start_as_root": true,
			"restart": "on_failure", "max_restarts": 3, "stop_signal": 15, "stop_grace_period_ns": 4,
			"data_dir": "/data", "owner": {"uid": 5, "gid": 6}, "warnings": ["w"]}`},
		{desiredFile, new(desiredState), `{
			"run_id": "r", "up": true, "stopped": true, "recovered": true, "restart": "always", "max_restarts": 1}`},
		{stateFile, new(state), `{
			"run_id": "r", "phase": "running", "pid": 1, "started_at": "2026-01-01T00:00:00Z", "restarts": 2,
			"consecutive_exits": 3, "exit": {"code": 137, "oom": true, "at": "2026-01-01T00:00:01Z"},
			"mem_limited": true, "start_error": "e", "warnings": ["w"]}`},
	} {
		var got, want map[string]any
		decode := func(data []byte, v any) {
			if err := json.Unmarshal(data, v); err != nil {
				t.Fatalf("%s: %v", tc.name, err)
			}
		}
		decode([]byte(tc.content), &want)
		decode([]byte(tc.content), tc.value)
		encoded, err := json.Marshal(tc.value)
		if err != nil {
			t.Fatal(err)
		}
		if decode(encoded, &got); !reflect.DeepEqual(got, want) {
			t.Errorf("%s after reading and writing = %v, want %v", tc.name, got, want)
		}
	}
}
