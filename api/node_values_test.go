package api_test

import (
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

func TestResolveNodeEnv(t *testing.T) {
	spec := api.AppSpec{Services: map[string]api.Service{"web": {
		Image: "web", Env: map[string]string{"SITE": "dev", "A": "1"},
		NodeEnv: map[string]string{"SITE": "labels.site", "EMPTY": "labels.name", "NODE": "name", "ID": "id"},
	}}}
	values, err := spec.Redact().ResolveNodeEnv("node_1", "web-1",
		api.Labels{"site": "oslo", "name": "", "unused": "x"})
	if err != nil || len(values) != 4 {
		t.Fatalf("ResolveNodeEnv() = %v, %v; want 4 values", values, err)
	}
	p := api.DeployPayload{Spec: spec, NodeValues: values}
	opened, err := p.OpenSpec(api.CommandSecrets{})
	want := map[string]string{"SITE": "oslo", "A": "1", "EMPTY": "", "NODE": "web-1", "ID": "node_1"}
	if got := opened.Services["web"].Env; err != nil || !maps.Equal(got, want) {
		t.Errorf("OpenSpec() has env %v, %v; want %v", got, err, want)
	}
	delete(values, "id")
	if _, err := p.OpenSpec(api.CommandSecrets{}); !errors.Is(err, api.Invalid) {
		t.Errorf("OpenSpec() with a missing value = %v, want %s", err, api.Invalid)
	}

	payload, err := json.Marshal(api.DeployPayload{Spec: spec.Redact()})
	if r := api.Deploy.Requirements(payload); err != nil || !slices.Contains(r.Capabilities, api.CapabilityNodeValues) {
		t.Errorf("Requirements() = %v, %v; want %s", r, err, api.CapabilityNodeValues)
	}
}
