package api_test

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

func TestUnmarshalRejectsDuplicateNames(t *testing.T) {
	for text, v := range map[string]any{
		`{"kind": "stop", "kind": "remove"}`:          new(api.Command),
		`{"kind": "stop", "\u006bind": "remove"}`:     new(api.Command),
		`{"payload": {"app": "a", "app": "b"}}`:       new(api.Command),
		`{"keys": [{"user": "bob", "user": "root"}]}`: new(api.AccessDocument),
		`{"instance": {"id": "a", "id": "b"}}`:        new(api.DeployResult),
	} {
		if err := api.Unmarshal([]byte(text), v); err == nil {
			t.Errorf("Unmarshal(%s) succeeded, want error", text)
		}
	}
}

func TestLenientDecodersRejectDuplicateNames(t *testing.T) {
	for text, v := range map[string]any{
		`{"tier": 0, "tier": 3}`:                                   new(api.Config),
		`{"cpu_cores": 1, "cpu_cores": 2}`:                         new(api.HeartbeatRequest),
		`{"seq": "invalid", "hello": {"tier": 0, "tier": 3}}`:      new(api.HeartbeatRequest),
		`{"metrics": {"instances": [{"name": "a", "name": "b"}]}}`: new(api.HeartbeatRequest),
		`{"runtimes": {"docker": {}, "docker": {}}}`:               new(api.Health),
	} {
		if err := json.Unmarshal([]byte(text), v); err == nil || !strings.Contains(err.Error(), "duplicate") {
			t.Errorf("Unmarshal(%s) = %v, want a duplicate name error", text, err)
		}
	}
}

func TestLenientDecodersAreCaseSensitive(t *testing.T) {
	// An invalid field forces the field-by-field path.
	for _, extra := range []string{"", `, "seq": "invalid"`} {
		req := decodeHeartbeat(t, `"CPU_CORES": 1, "hello": {"tier": 0, "TIER": 3}`+extra)
		if req.CPUCores != 8 || *req.Hello.Tier != 0 {
			t.Errorf("CPUCores, Tier = %d, %d; want 8, 0", req.CPUCores, *req.Hello.Tier)
		}
	}
	var config api.Config
	if err := json.Unmarshal([]byte(`{"TIER": 3}`), &config); err != nil || config.Tier != nil {
		t.Errorf("Unmarshal() = %+v, %v; want no tier", config, err)
	}
}

func TestAmbiguousPayload(t *testing.T) {
	duplicate := json.RawMessage(`{"app_id": "app_1", "app": "web", "app": "db"}`)
	wrongCase := json.RawMessage(`{"app_id": "app_1", "app": "web", "APP": "db"}`)
	for field, payload := range map[string]json.RawMessage{`"app"`: duplicate, `"APP"`: wrongCase} {
		err := api.Stop.Check(payload)
		if !errors.Is(err, api.Invalid) || !strings.Contains(err.Error(), field) {
			t.Errorf("Check(%s) = %v, want an Invalid error naming %s", payload, err, field)
		}
	}
	if _, err := api.Stop.Parse(duplicate); !errors.Is(err, api.Invalid) {
		t.Errorf("Parse(%s) = %v, want Invalid", duplicate, err)
	}
	if got, err := api.Stop.Parse(wrongCase); err != nil || got.App != "web" {
		t.Errorf("Parse(%s) = %+v, %v; want app web", wrongCase, got, err)
	}
}

func TestPayloadErrorsNameTheField(t *testing.T) {
	for payload, want := range map[string]string{
		`{"typo": 1}`:             `unknown field "typo"`,
		`{"app": 1}`:              `field "app" has the wrong type or format`,
		`{"images": {"A": null}}`: `field "images.A" must not be null`,
		`[]`:                      "JSON value does not match the expected schema",
	} {
		want = "invalid deploy payload: " + want
		if err := api.Deploy.Check([]byte(payload)); err == nil || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("Check(%s) = %v, want %q", payload, err, want)
		}
	}
}

func TestUnmarshalStrictAllowsNullFields(t *testing.T) {
	for text, v := range map[string]any{
		`{"env": null, "command": null}`: new(api.PutAppRequest),
		`{"payload": {"env": null}}`:     new(api.SendCommandRequest),
	} {
		if err := api.UnmarshalStrict([]byte(text), v); err != nil {
			t.Errorf("UnmarshalStrict(%s) = %v, want nil", text, err)
		}
	}
}
