package app_test

import (
	"context"
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/file"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// fixture is a server with one node, node-1. Its methods act on the app "web".
type fixture struct {
	*servertest.Fleet
	t     *testing.T
	ctx   context.Context // authenticated as an admin
	agent *servertest.Agent
}

func newFixture(t *testing.T, fleet *servertest.Fleet) *fixture {
	f := &fixture{Fleet: fleet, t: t, ctx: servertest.Admin(t)}
	f.agent = f.join("node-1")
	return f
}

func forEachBackend(t *testing.T, test func(*testing.T, *fixture)) {
	servertest.EachDB(t, func(t *testing.T, fleet *servertest.Fleet) { test(t, newFixture(t, fleet)) })
}

// everywhere is a placement that selects every node created by [fixture.join].
var everywhere = api.Placement{Labels: api.Labels{"site": "a"}}

// singleBatch updates all nodes in one batch.
var singleBatch = api.RolloutPolicy{Canary: new(0), MaxParallel: "100%"}

// markOnline marks every node as online, so that rollouts do not skip any.
func (f *fixture) markOnline() {
	f.Exec(f.t, `UPDATE nodes SET online = TRUE, seen_at = $1`, f.Clock.Now().UnixMilli())
}

func (f *fixture) join(name string) *servertest.Agent {
	return f.JoinWith(f.t, api.CreateJoinTokenRequest{Name: name, Labels: everywhere.Labels}, api.JoinRequest{})
}

// outcome holds the results of a call, so that it can be checked in one line.
type outcome[T any] struct {
	value T
	err   error
}

func try[T any](value T, err error) outcome[T] { return outcome[T]{value, err} }

func (o outcome[T]) must(t *testing.T) T {
	t.Helper()
	if o.err != nil {
		t.Fatal(o.err)
	}
	return o.value
}

func (o outcome[T]) wantError(t *testing.T, code api.Code, text string) {
	t.Helper()
	if !errors.Is(o.err, code) || !strings.Contains(o.err.Error(), text) {
		t.Errorf("error = %v, want %s containing %q", o.err, code, text)
	}
}

func equal[T any](t *testing.T, name string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s = %+v, want %+v", name, got, want)
	}
}

// contains checks that the JSON form of got contains want.
func contains(t *testing.T, name string, got any, want string) {
	t.Helper()
	if !strings.Contains(string(toJSON(got)), want) {
		t.Errorf("%s = %s, want it to contain %q", name, toJSON(got), want)
	}
}

func omits(t *testing.T, name string, got any, unwanted string) {
	t.Helper()
	if strings.Contains(string(toJSON(got)), unwanted) {
		t.Errorf("%s = %s, want it to omit %q", name, toJSON(got), unwanted)
	}
}

func toJSON(v any) json.RawMessage {
	data, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return data
}

func pluck[T, V any](items []T, field func(T) V) (values []V) {
	for _, item := range items {
		values = append(values, field(item))
	}
	return values
}

// appWithService returns an app on node-1 with one service, web.
func appWithService(service api.Service) api.AppDefinition {
	return api.AppDefinition{
		Spec:      &api.AppSpec{Services: map[string]api.Service{"web": service}},
		Placement: api.Placement{Node: "node-1"},
	}
}

func appWithImage(ref string) api.AppDefinition { return appWithService(api.Service{Image: ref}) }

func appWithPlacement(p api.Placement) api.AppDefinition {
	return api.AppDefinition{Spec: appWithImage("web:1").Spec, Placement: p, Rollout: singleBatch}
}

func fromCompose(document string) api.AppDefinition { return api.AppDefinition{Compose: document} }

func (f *fixture) put(def api.AppDefinition) outcome[api.PutAppResponse] {
	return try(f.Apps.Put(f.ctx, api.PutAppRequest{App: "web", AppDefinition: def}))
}

func (f *fixture) plan(def api.AppDefinition) outcome[api.Plan] {
	return try(f.Apps.Plan(f.ctx, api.PlanAppRequest{App: "web", AppDefinition: def}))
}

func (f *fixture) deploy(def api.AppDefinition) outcome[api.DeployAppResponse] {
	f.Clock.Advance(time.Second)
	return try(f.Apps.Deploy(f.ctx, api.DeployAppRequest{App: "web", AppDefinition: def}))
}

// queueDeploy returns a new deployment whose command node-1 has not run yet.
func (f *fixture) queueDeploy() api.Deployment {
	f.t.Helper()
	return f.deploy(appWithImage("web:1")).must(f.t).Items[0]
}

// deployWithResult deploys def on node-1 and reports the given result.
func (f *fixture) deployWithResult(def api.AppDefinition, result api.Result) api.Deployment {
	f.t.Helper()
	d := f.deploy(def).must(f.t).Items[0]
	f.agent.Run(f.t, d.CommandID, result)
	return d
}

func (f *fixture) deploySuccessfully() api.Deployment {
	return f.deployWithResult(appWithImage("web:1"), deployed)
}

func (f *fixture) rollback(number int64) outcome[api.DeployAppResponse] {
	return try(f.Apps.Rollback(f.ctx, api.RollbackAppRequest{App: "web", Revision: number}))
}

func (f *fixture) setEnv(key string) outcome[api.DeployAppResponse] {
	return try(f.Apps.UpdateEnv(f.ctx, api.UpdateAppEnvRequest{App: "web", Set: map[string]string{key: "1"}}))
}

func (f *fixture) remove(volumes bool) outcome[api.AppCommands] {
	return try(f.Apps.Delete(f.ctx, api.DeleteAppRequest{App: "web", Volumes: volumes}))
}

func (f *fixture) get() outcome[api.App] { return try(f.Apps.Get(f.ctx, api.AppRequest{App: "web"})) }

func (f *fixture) adopt(id string) outcome[api.Deployment] {
	return try(f.Apps.Adopt(f.ctx, api.AdoptOrphanRequest{ID: id}))
}

func (f *fixture) volumes() []api.Volume {
	return try(f.Apps.ListVolumes(f.ctx, api.ListVolumesRequest{})).must(f.t).Items
}

func (f *fixture) orphanIDs(req api.ListOrphansRequest) []string {
	return pluck(try(f.Apps.ListOrphans(f.ctx, req)).must(f.t).Items, func(o api.Orphan) string { return o.ID })
}

// as returns a copy of the fixture that uses another token.
func (f *fixture) as(scope api.Scope, apps ...string) *fixture {
	return &fixture{f.Fleet, f.t, servertest.Operator(f.t, scope, apps...), f.agent}
}

// onNode returns a copy of the fixture that uses another node.
func (f *fixture) onNode(agent *servertest.Agent) *fixture {
	return &fixture{f.Fleet, f.t, f.ctx, agent}
}

// finish reports the result of the only command that an operation queued.
func (f *fixture) finish(queued outcome[api.AppCommands], result api.Result) {
	f.t.Helper()
	res := queued.must(f.t)
	if len(res.Items) != 1 || res.HTTPStatus() != 202 {
		f.t.Fatalf("commands = %+v, want one unfinished command", res)
	}
	f.agent.Run(f.t, res.Items[0].ID, result)
}

func (f *fixture) report(r api.Report) outcome[api.ReportResponse] {
	if err := r.Validate(); err != nil {
		return try(api.ReportResponse{}, err)
	}
	return try(f.Apps.Report(f.agent.Context(f.t.Context()), r))
}

func (f *fixture) reportStates(states ...api.DeploymentReport) outcome[api.ReportResponse] {
	return f.report(api.Report{Deployments: states})
}

func (f *fixture) reportUnexpected(found ...api.UnexpectedDeployment) outcome[api.ReportResponse] {
	return f.report(api.Report{UnexpectedDeployments: found})
}

func stateReport(id string, s api.DeploymentState, instances ...api.Instance) api.DeploymentReport {
	return api.DeploymentReport{DeploymentID: id, State: s, Instances: instances}
}

// unexpectedReport returns a node's report of a running deployment that the server
// did not list as active on that node.
func unexpectedReport(id, appName string) api.UnexpectedDeployment {
	return api.UnexpectedDeployment{
		DeploymentReport: stateReport(id, api.DeploymentRunning, readyInstance),
		AppID:            "app_" + appName, App: appName, Revision: 99,
	}
}

func (f *fixture) wantState(id string, want api.DeploymentState, message string) api.Deployment {
	f.t.Helper()
	d := try(f.Apps.GetDeployment(f.ctx, api.DeploymentRequest{ID: id})).must(f.t)
	if d.State != want || !strings.Contains(d.Message, message) {
		f.t.Errorf("revision %d = %s (%q), want %s (%q)", d.Revision, d.State, d.Message, want, message)
	}
	return d
}

// heartbeatActiveIDs sends a heartbeat and returns the IDs of the deployments that the
// response lists as active on the node.
func (f *fixture) heartbeatActiveIDs() []string {
	hello := &api.Hello{Capabilities: api.Capabilities()}
	return f.agent.Heartbeat(f.t, api.HeartbeatRequest{Hello: hello}).ActiveDeployments
}

func (f *fixture) revoke() {
	try(f.Enroll.Revoke(f.ctx, api.RevokeNodeRequest{Node: f.agent.ID})).must(f.t)
}

func (f *fixture) expireCommands() {
	f.Clock.Advance(api.DefaultCommandTTL)
	equal(f.t, "Expire()", f.Commands.Expire(f.ctx), nil)
}

func (f *fixture) setSecret(value string) {
	try(f.Secrets.Set(f.ctx, api.SetSecretRequest{Secret: "db", Values: map[string]string{"PW": value}})).must(f.t)
}

func (f *fixture) upload(content string, encrypt bool) *api.Archive {
	res := try(f.Files.Put(f.ctx, strings.NewReader(content), file.PutOptions{Encrypt: encrypt})).must(f.t)
	return &api.Archive{FileID: res.ID}
}

// delivery is the data that an agent receives when it acknowledges a deploy.
type delivery struct {
	payload api.DeployPayload
	secrets api.CommandSecrets
	spec    api.AppSpec
}

func (f *fixture) ack(d api.Deployment) (got delivery) {
	f.t.Helper()
	got.secrets = f.agent.AckSecrets(f.t, d.CommandID)
	equal(f.t, "Unmarshal()", api.Unmarshal(f.CommandStatus(f.t, d.CommandID).Payload, &got.payload), nil)
	got.spec = try(got.payload.OpenSpec(got.secrets)).must(f.t)
	return got
}

func success(output any) api.Result {
	return api.Result{Status: api.OutcomeSucceeded, Output: toJSON(output)}
}

var (
	wholeApp      = api.ChangeAppRequest{App: "web"}
	readyInstance = api.Instance{Service: "web", Replica: 1, ID: "c1", Runtime: "docker", State: api.InstanceRunning}
	deployed      = success(api.DeployResult{Instances: []api.Instance{readyInstance}})
	succeeded     = api.Result{Status: api.OutcomeSucceeded}
	failed        = api.Result{Status: api.OutcomeFailed, Error: "no such image"}
)
