package ingress_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

const host = "shop.example.com"

var (
	ingressOn       = api.IngressSettings{Enabled: true}
	servingHealth   = &api.IngressHealth{Ready: true, Reason: api.IngressServing}
	rootRoute       = api.Route{Host: host}
	customCertRoute = api.Route{Host: host, Certificate: "site"}
)

// fixture is a server with the online nodes a and b. Only a has ingress enabled.
type fixture struct {
	*servertest.Fleet
	t    *testing.T
	ctx  context.Context
	a, b *servertest.Agent
	c    *servertest.Agent // only in tests of the mesh
}

func forEachBackend(t *testing.T, test func(*testing.T, *fixture)) {
	servertest.EachDB(t, func(t *testing.T, fleet *servertest.Fleet) {
		f := &fixture{Fleet: fleet, t: t, ctx: servertest.Admin(t), a: fleet.Join(t, "a"), b: fleet.Join(t, "b")}
		f.Exec(t, `UPDATE nodes SET labels = '{"site": "x"}'`)
		f.setOfflineExcept(f.a, f.b)
		f.a.PutIngress(t, ingressOn)
		test(t, f)
	})
}

func (f *fixture) must(_ any, err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) wantError(err error, code api.Code, text string) {
	f.t.Helper()
	if !errors.Is(err, code) || !strings.Contains(err.Error(), text) {
		f.t.Errorf("error = %v, want %s with %q", err, code, text)
	}
}

func errorOf(_ any, err error) error { return err }

func (f *fixture) wantContains(name string, got any, want string) {
	f.t.Helper()
	if text := fmt.Sprint(got); !strings.Contains(text, want) {
		f.t.Errorf("%s = %s, want it to contain %q", name, text, want)
	}
}

func (f *fixture) wantEqual(name string, got, want any) {
	f.t.Helper()
	if !reflect.DeepEqual(got, want) {
		f.t.Errorf("%s = %+v, want %+v", name, got, want)
	}
}

// setOfflineExcept advances the clock until all nodes except the given ones are
// offline.
func (f *fixture) setOfflineExcept(agents ...*servertest.Agent) {
	for range 2 {
		f.Clock.Advance(servertest.OfflineAfter - time.Second)
		for _, a := range agents {
			a.Heartbeat(f.t, api.HeartbeatRequest{})
		}
		f.FlushAndSweep(f.t)
	}
}

// definition returns an app for one node, or for both if nodeName is empty.
func definition(nodeName string, routes ...api.Route) api.AppDefinition {
	def := servertest.RoutedApp(nodeName, routes...)
	def.Rollout = api.RolloutPolicy{Canary: new(0), MaxParallel: "100%", MinHealthyS: new(0)}
	if nodeName == "" {
		def.Labels = api.Labels{"site": "x"}
	}
	return def
}

func (f *fixture) plan(app, nodeName string, routes ...api.Route) (api.Plan, error) {
	return f.Apps.Plan(f.ctx, api.PlanAppRequest{App: app, AppDefinition: definition(nodeName, routes...)})
}

func (f *fixture) tryDeploy(app, nodeName string, routes ...api.Route) (api.DeployAppResponse, error) {
	return f.Apps.Deploy(f.ctx, api.DeployAppRequest{App: app, AppDefinition: definition(nodeName, routes...)})
}

func (f *fixture) deploy(app, nodeName string, routes ...api.Route) api.DeployAppResponse {
	f.t.Helper()
	res, err := f.tryDeploy(app, nodeName, routes...)
	f.must(res, err)
	return res
}

// finishDeploy makes each node report the given outcome of its deploy command.
func (f *fixture) finishDeploy(res api.DeployAppResponse, outcome api.Outcome) {
	f.t.Helper()
	for _, d := range res.Items {
		f.runCommand(d.Node, d.CommandID, outcome)
	}
	f.must(nil, f.Controller.Reconcile(f.t.Context()))
}

func (f *fixture) runCommand(nodeName, id string, outcome api.Outcome) {
	f.t.Helper()
	const output = `{"instances": [
		{"service": "web", "replica": 1, "id": "c", "runtime": "docker", "state": "running"}]}`
	agent := map[string]*servertest.Agent{"a": f.a, "b": f.b, "c": f.c}[nodeName]
	agent.Run(f.t, id, api.Result{Status: outcome, Output: json.RawMessage(output)})
}

// deployAndSucceed deploys an app to a node, reports the deploy as successful, and
// returns the deploy's warnings.
func (f *fixture) deployAndSucceed(app, nodeName string, routes ...api.Route) []string {
	f.t.Helper()
	res := f.deploy(app, nodeName, routes...)
	f.finishDeploy(res, api.OutcomeSucceeded)
	return res.Warnings
}

func (f *fixture) uploadCertificate(hosts ...string) (api.Certificate, error) {
	return f.Ingress.PutCertificate(f.ctx, servertest.Certificate(f.t, f.Clock.Now(), hosts...))
}

// fetchRoutes fetches, verifies and decrypts a node's routes document.
func (f *fixture) fetchRoutes(a *servertest.Agent) (d api.RoutesDocument, pairs []api.KeyPair) {
	f.t.Helper()
	e, err := f.Ingress.Fetch(a.Context(f.t.Context()), api.DocumentRequest{})
	f.must(e, err)
	if body, err := json.Marshal(e); err != nil || len(body) >= api.MaxBody {
		f.t.Errorf("the response has %d bytes (%v), want it to fit api.MaxBody", len(body), err)
	}
	a.OpenEnvelope(f.t, seal.TagRoutes, e, &d)
	f.wantEqual("cursor of the document", d.Cursor, f.cursor(a))
	if d.SealedCertificates != nil {
		info := seal.DocumentInfo(seal.TagRoutes, a.ID, e.Seq)
		data, err := seal.Open(seal.SealingKey(a.Key), info, d.SealedCertificates)
		f.must(nil, errors.Join(err, json.Unmarshal(data, &pairs)))
	}
	return d, pairs
}

// wantRoutes checks the routes served to node a. Each is written as "APP
// HOST/PATH TLS_MODE", such as "shop shop.example.com/ acme".
func (f *fixture) wantRoutes(want ...string) {
	f.t.Helper()
	var got []string
	d, _ := f.fetchRoutes(f.a)
	for _, r := range d.Routes {
		got = append(got, fmt.Sprint(r.App, " ", r.Key(), " ", r.TLS))
	}
	f.wantEqual("routes", got, want)
}

func (f *fixture) cursor(a *servertest.Agent) int64 {
	return *cmp.Or(a.Heartbeat(f.t, api.HeartbeatRequest{}).Cursors.Routes, new(int64))
}

// wantNudge checks that change advances the version number (cursor) of a node's
// routes and notifies the node.
func (f *fixture) wantNudge(a *servertest.Agent, change func()) {
	f.t.Helper()
	before, sub := f.cursor(a), f.Hub.Subscribe(a.ID)
	defer sub.Unsubscribe()
	change()
	if nudges, after := len(sub.C()), f.cursor(a); nudges == 0 || after <= before {
		f.t.Errorf("cursor = %d with %d nudges, want more than %d with a nudge", after, nudges, before)
	}
}

func (f *fixture) listRoutes(req api.ListRoutesRequest) []api.RouteSummary {
	f.t.Helper()
	page, err := f.Ingress.ListRoutes(f.ctx, req)
	f.must(page, err)
	return page.Items
}

func (f *fixture) getIngress(a *servertest.Agent) api.NodeIngress {
	f.t.Helper()
	res, err := f.Ingress.Get(f.ctx, api.NodeRequest{Node: a.Name})
	f.must(res, err)
	return res
}

// reportOf returns a report about the "/" route of the app "shop".
func reportOf(state api.RouteState, message string, certificates ...api.CertificateStatus) api.IngressReport {
	return api.IngressReport{
		Settings: ingressOn, Health: servingHealth, Certificates: certificates,
		Routes: []api.RouteStatus{{App: "shop", Host: host, Path: "/", State: state, Message: message}},
	}
}
