package main

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// serviceRequest lets the test reach the limit tags of api.Service. Real
// requests hold services in a map, which eachLimit does not traverse.
type serviceRequest struct{ api.Service }

func (r serviceRequest) Validate() error {
	r.Ports = slices.Clone(r.Ports)
	if r.Ports[0].PublishedEnd != 0 {
		r.Ports[0].Published = 1
	}
	return api.AppSpec{Services: map[string]api.Service{"web": r.Service}}.Validate()
}

// validRequests returns a valid example of every request type that has limit
// tags. Slices whose elements have limits contain one element.
func validRequests() []any {
	tier := 2
	settings := api.Settings{Tier: &tier, Servers: []string{"https://server"}, ExcludedNamespaces: []string{"a"}}
	collectors := []api.CollectorStatus{{Name: api.CollectorPods, State: api.CollectorRunning}}
	app := api.AppDefinition{SingleService: api.SingleService{Image: "i", Port: 1}}
	return []any{
		&api.UpdateAlertRuleRequest{Kind: api.AlertDiskNearlyFull, DelayS: new(60), ThresholdPercent: new(90)},
		&api.PutAlertChannelRequest{Name: "ops", URL: "ntfy://example.test/ops"},
		&api.TrustRequest{Nonce: "n"},
		&api.JoinRequest{Token: "t", CSR: "c", Tier: &tier},
		&api.RenewRequest{CSR: "c"},
		&api.HeartbeatRequest{CPUCores: 1, MemBytes: 1, DiskBytes: 1},
		&api.CursorsRequest{},
		&api.ProbeRequest{},
		&api.DiagnosisRequest{Diagnosis: api.Diagnosis{Findings: []api.Finding{{Check: "dns", Status: api.FindingOK}}}},
		&api.ResultRequest{Result: api.Result{Status: api.OutcomeFailed}},
		&api.Report{
			Deployments: []api.DeploymentReport{{DeploymentID: "dep_1", State: api.DeploymentRunning}},
			UnexpectedDeployments: []api.UnexpectedDeployment{{
				DeploymentReport: api.DeploymentReport{DeploymentID: "dep_1", State: api.DeploymentRunning},
				AppID:            "app_1",
				App:              "web",
				Revision:         1,
			}},
			Volumes: []api.VolumeStatus{{App: "web", Key: "data"}},
			Events:  []api.EventReport{{Kind: "k", Message: "m", At: time.Unix(0, 0)}},
		},
		&api.PostLogRequest{
			Seq: 1, InstanceID: "c1", Lines: []api.LogLine{{At: time.Unix(0, 0), Stream: "stdout", Line: "l"}},
		},
		&api.AbandonCommandRequest{Reason: "x"},
		&api.CreateJoinTokenRequest{},
		&api.CreateOperatorTokenRequest{Name: "ci", Scope: api.ScopeRead},
		&api.ApproveNodeRequest{Code: "c"},
		&api.DocumentRequest{},
		&api.SecretReadsRequest{Reads: []api.SecretRead{{ID: "e.1.r.1", Set: "db", At: time.Unix(0, 0)}}},
		&api.SetSecretRequest{Secret: "db", Unset: []string{"OLD"}},
		&api.AccessLogRequest{Uses: []api.AccessLogEntry{{ID: "e.1.r.1", GrantID: "grant_1", At: time.Unix(0, 0)}}},
		&api.CreateGrantRequest{
			User:         "deploy",
			Key:          "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJfSxAbPzjHcBD7sWqMhrlYlgLYcZzzXQMJ5oCkBQbmx",
			Options:      []string{"pty"},
			NodeSelector: api.NodeSelector{Nodes: []string{"n"}, Labels: api.Labels{"a": "b"}},
		},
		&api.PutSettingsRequest{Settings: settings},
		&api.PutNodeSettingsRequest{Settings: settings},
		&api.PutAppRequest{App: "web", AppDefinition: app},
		&api.DeployAppRequest{App: "web", AppDefinition: app},
		&api.PlanAppRequest{App: "web", AppDefinition: app},
		&serviceRequest{api.Service{
			Image: "i", Restart: api.RestartOnFailure, Ports: []api.Port{{Target: 1}}, Routes: []api.Route{{Host: "a"}},
		}},
		&api.PostBuildLogRequest{Lines: []string{"l"}},
		&api.ResolveBaseImageRequest{Image: "beckon.internal/base"},
		&api.PutNodeBuilderRequest{BuilderSettings: api.BuilderSettings{Platforms: []string{"linux/arm64"}}},
		&api.PutGitCredentialRequest{URL: "https://git.test", Password: "p"},
		&api.PutWebhookRequest{Secret: "0123456789abcdef"},
		&api.PutNodeIngressRequest{},
		&api.IngressReport{},
		&api.PutNodeMeshRequest{},
		&api.MeshReport{},
		&api.SnapshotChunk{Seq: 1, Resources: []api.KubeResource{{}}},
		&api.CommitSnapshotRequest{Collectors: collectors},
		&api.InventoryDelta{Seq: 1},
		&api.InventoryStatus{Collectors: collectors},
		&api.UpdateClusterRequest{Tier: &tier, ExcludeNamespaces: []string{"a"}, IncludeNamespaces: []string{"b"}},
		&api.RollbackAppRequest{},
		&api.UpgradeAgentsRequest{
			Version: "1.0.0", NodeSelector: api.NodeSelector{Nodes: []string{"n"}, Labels: api.Labels{"a": "b"}},
		},
		&api.NodeMetricsRequest{},
		&api.AppMetricsRequest{},
		&api.AppTrafficRequest{},
		&api.CreateBatchRequest{Labels: api.Labels{"a": "b"}, Kind: "stop", Payload: json.RawMessage(`{}`)},
		&api.SendCommandRequest{Node: "n", Kind: "stop", Payload: json.RawMessage(`{}`)},
	}
}

// Validate must enforce exactly the bounds that the limit tags document.
func TestValidateEnforcesLimitTags(t *testing.T) {
	examples := map[reflect.Type]bool{}
	for _, request := range validRequests() {
		v := reflect.ValueOf(request)
		examples[v.Type().Elem()] = true
		if err := validate(v); err != nil {
			t.Errorf("%s: the example is not valid: %v", v.Type().Elem(), err)
		}
		eachLimit(v.Elem(), "", func(name, tag string, field reflect.Value) { checkLimit(t, v, name, tag, field) })
	}
	for _, endpoint := range slices.Concat(api.AgentEndpoints, api.OperatorEndpoints) {
		request := endpoint.Describe().Request
		if request == nil || examples[request] {
			continue
		}
		eachLimit(reflect.New(request).Elem(), "", func(name, _ string, _ reflect.Value) {
			t.Errorf("%s%s has a limit; add an example to this test", request, name)
		})
	}
}

func validate(request reflect.Value) error {
	if v, ok := request.Interface().(interface{ Validate() error }); ok {
		return v.Validate()
	}
	return nil
}

// eachLimit calls visit for each field with a limit tag. It skips
// api.WriteOptions, whose limits are enforced by the server's rest package.
func eachLimit(v reflect.Value, path string, visit func(name, tag string, field reflect.Value)) {
	for i := range v.NumField() {
		decl, field := v.Type().Field(i), v.Field(i)
		name := path + "." + decl.Name
		if tag := decl.Tag.Get("limit"); tag != "" {
			visit(name, tag, field)
		}
		switch {
		case !decl.IsExported() || field.Type() == reflect.TypeFor[api.WriteOptions]() ||
			field.Type() == reflect.TypeFor[time.Time]():
		case field.Kind() == reflect.Struct:
			eachLimit(field, name, visit)
		case field.Kind() == reflect.Slice && field.Len() > 0 && field.Type().Elem().Kind() == reflect.Struct:
			eachLimit(field.Index(0), name, visit)
		}
	}
}

// checkLimit validates the request with the field at, and just past, each
// bound.
func checkLimit(t *testing.T, request reflect.Value, name, tag string, field reflect.Value) {
	original := reflect.ValueOf(field.Interface())
	defer field.Set(original)
	lo, hi, _ := strings.Cut(tag, "..")
	for _, bound := range []struct {
		text string
		step int
	}{{lo, -1}, {hi, 1}} {
		n, err := strconv.Atoi(bound.text)
		if err != nil {
			continue
		}
		setSize(field, original, n)
		if err := validate(request); err != nil {
			t.Errorf("%s%s: %d is within limit %q but was rejected: %v", request.Type().Elem(), name, n, tag, err)
		}
		if k := field.Kind(); n+bound.step < 0 && (k == reflect.String || k == reflect.Slice || k == reflect.Map) {
			continue // lengths cannot be negative
		}
		setSize(field, original, n+bound.step)
		if validate(request) == nil {
			t.Errorf("%s%s: %d is outside limit %q but was accepted", request.Type().Elem(), name, n+bound.step, tag)
		}
	}
}

// setSize sets a numeric field to n, or any other field to a value of length n.
func setSize(field, original reflect.Value, n int) {
	switch field.Kind() {
	case reflect.Pointer:
		field.Set(reflect.New(field.Type().Elem()))
		field.Elem().SetInt(int64(n))
	case reflect.Int, reflect.Int64:
		field.SetInt(int64(n))
	case reflect.Float64:
		field.SetFloat(float64(n))
	case reflect.String:
		field.SetString(strings.Repeat("a", n))
	case reflect.Map:
		field.Set(reflect.MakeMap(field.Type()))
		for i := range n {
			field.SetMapIndex(reflect.ValueOf(fmt.Sprint("k", i)), reflect.Zero(field.Type().Elem()))
		}
	case reflect.Slice:
		field.Set(reflect.MakeSlice(field.Type(), n, n))
		for i := range n {
			if original.Len() > 0 {
				field.Index(i).Set(original.Index(0))
			}
		}
	}
}
