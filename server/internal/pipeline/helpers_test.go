package pipeline_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/file"
	"github.com/beckon-fleet/beckon/server/internal/registry"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// fixture is a server with a builder node and one node labeled site=a, both amd64. Its
// methods act on the app "web".
type fixture struct {
	*servertest.Fleet
	t             *testing.T
	ctx           context.Context
	builder, node *servertest.Agent
}

var siteA = api.Placement{Labels: api.Labels{"site": "a"}}

func forEachBackend(t *testing.T, test func(*testing.T, *fixture)) {
	servertest.EachDB(t, func(t *testing.T, fleet *servertest.Fleet) { test(t, newFixture(t, fleet)) })
}

func newFixture(t *testing.T, fleet *servertest.Fleet) *fixture {
	f := &fixture{Fleet: fleet, t: t, ctx: servertest.Admin(t)}
	f.builder, f.node = f.join("builder", "amd64", nil), f.join("node-1", "amd64", siteA.Labels)
	f.setBuilder(api.BuilderSettings{Enabled: true, MaxConcurrent: 4, Platforms: []string{"linux/arm64"}})
	return f
}

func (f *fixture) join(name, arch string, labels api.Labels) *servertest.Agent {
	a := f.JoinWith(f.t, api.CreateJoinTokenRequest{Name: name, Labels: labels}, api.JoinRequest{})
	a.Heartbeat(f.t, api.HeartbeatRequest{
		Hello:  &api.Hello{Capabilities: api.Capabilities()},
		Health: &api.Health{Features: []string{api.FeatureStaticSites}},
	})
	f.FlushAndSweep(f.t)
	f.Exec(f.t, `UPDATE nodes SET os = 'linux', arch = $2 WHERE id = $1`, a.ID, arch)
	return a
}

func (f *fixture) setBuilder(settings api.BuilderSettings) {
	try(f.BuildQueue.PutBuilder(f.ctx, api.PutNodeBuilderRequest{Node: "builder", BuilderSettings: settings})).must(f.t)
}

// as returns a copy of the fixture that acts as an operator with the given scope,
// limited to the given apps if there are any.
func (f *fixture) as(scope api.Scope, apps ...string) *fixture {
	other := *f
	other.ctx = servertest.Operator(f.t, scope, apps...)
	return &other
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
	if text := try(json.Marshal(got)).must(t); !strings.Contains(string(text), want) {
		t.Errorf("%s = %s, want it to contain %q", name, text, want)
	}
}

func (f *fixture) upload(content string, encrypt bool) *api.Archive {
	res := try(f.Files.Put(f.ctx, strings.NewReader(content), file.PutOptions{Encrypt: encrypt})).must(f.t)
	return &api.Archive{FileID: res.ID}
}

func definition(service api.Service) api.AppDefinition {
	return api.AppDefinition{
		Spec: &api.AppSpec{Services: map[string]api.Service{"web": service}}, Placement: siteA,
		Rollout: api.RolloutPolicy{Canary: new(0), MaxParallel: "100%", MinHealthyS: new(0)},
	}
}

// fromSource returns an app that is built from a build context with the given content.
func (f *fixture) fromSource(content string) api.AppDefinition {
	return definition(api.Service{Build: &api.BuildSpec{Context: f.upload(content, true)}})
}

func (f *fixture) deploy(def api.AppDefinition) outcome[api.DeployAppResponse] {
	f.Clock.Advance(time.Millisecond)
	return try(f.Apps.Deploy(f.ctx, api.DeployAppRequest{App: "web", AppDefinition: def}))
}

// startBuild deploys def and returns the ID of its build.
func (f *fixture) startBuild(def api.AppDefinition) string {
	f.t.Helper()
	return f.deploy(def).must(f.t).Build.ID
}

// buildAndDeploy deploys def, runs its build and completes the resulting deploy
// command on node-1. It returns the data that node-1 received with that command.
func (f *fixture) buildAndDeploy(def api.AppDefinition) delivery {
	f.t.Helper()
	id := f.startBuild(def)
	f.runBuilds()
	f.wantBuild(id, api.BuildSucceeded, "")
	return f.runDeploy(f.node)
}

func (f *fixture) reconcile() {
	f.t.Helper()
	equal(f.t, "Reconcile()", f.Pipeline.Reconcile(f.t.Context()), nil)
	try(f.BuildQueue.Reconcile(f.t.Context())).must(f.t)
}

// runInBackground runs the pipeline and the build queue until the test ends.
func (f *fixture) runInBackground() {
	var wg sync.WaitGroup
	f.t.Cleanup(wg.Wait)
	wg.Go(func() { f.Pipeline.Run(f.t.Context()) })
	wg.Go(func() { f.BuildQueue.Run(f.t.Context(), time.Hour) })
}

// runBuilds runs unfinished builds to completion and returns the inputs that the
// builder received.
func (f *fixture) runBuilds() (inputs []api.BuildInput) {
	f.t.Helper()
	f.reconcile()
	inputs = f.runTasks()
	f.reconcile()
	return inputs
}

// runTasks completes each of the builder's commands by pushing an image that is
// derived from the build context.
func (f *fixture) runTasks() (inputs []api.BuildInput) {
	f.t.Helper()
	ctx := f.builder.Context(f.t.Context())
	for _, id := range f.unfinishedCommandIDs(f.builder) {
		secrets := f.builder.AckSecrets(f.t, id)
		var p api.BuildPayload
		equal(f.t, "Unmarshal()", api.Unmarshal(f.CommandStatus(f.t, id).Payload, &p), nil)
		inputs = append(inputs, try(p.OpenInput(secrets)).must(f.t))
		config, manifest := image(p.Platform, p.Context.SHA256)
		try(f.Builds.PutBlob(ctx, api.PutBuildBlobRequest{
			BuildBlobRequest: api.BuildBlobRequest{Task: p.TaskID, Digest: digest(config)}, Complete: true,
		}, bytes.NewReader(config))).must(f.t)
		pushed := try(f.Builds.PutManifest(ctx,
			api.PutBuildManifestRequest{Task: p.TaskID, MediaType: manifestType, Content: manifest})).must(f.t)
		try(f.builder.Result(f.t, id, servertest.Succeeded(f.t, api.BuildResult{Digest: pushed.Digest}))).must(f.t)
	}
	return inputs
}

const manifestType = "application/vnd.oci.image.manifest.v1+json"

func digest(content []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(content)) }

// image returns the configuration and manifest of an image without layers.
func image(platform, author string) (config, manifest []byte) {
	os, arch, _ := strings.Cut(platform, "/")
	config = fmt.Appendf(nil, `{"os":%q,"architecture":%q,"author":%q,"rootfs":{"type":"layers"}}`, os, arch, author)
	return config, fmt.Appendf(nil, `{"schemaVersion":2,"mediaType":%q,"layers":[],"config":`+
		`{"mediaType":"application/vnd.oci.image.config.v1+json","digest":%q,"size":%d}}`,
		manifestType, digest(config), len(config))
}

// push stores an image under a tag, with a token of the fixture's scope, and returns
// its digest.
func (f *fixture) push(repository, tag, platform, author string) string {
	f.t.Helper()
	pushed, status := f.tryPush(repository, tag, platform, author)
	equal(f.t, "status of the push", status, http.StatusCreated)
	return pushed
}

func (f *fixture) tryPush(repository, tag, platform, author string) (manifestDigest string, status int) {
	f.t.Helper()
	config, manifest := image(platform, author)
	equal(f.t, "PutBlob()", f.Registry.PutBlob(f.ctx, repository, digest(config), bytes.NewReader(config)), nil)
	req := httptest.NewRequest(http.MethodPut, "/v2/"+repository+"/manifests/"+tag, bytes.NewReader(manifest))
	req.Header.Set("Content-Type", manifestType)
	token := try(f.Operators.Create(servertest.Admin(f.t), api.CreateOperatorTokenRequest{
		Name: strings.ToLower(rand.Text()), Scope: auth.OperatorFrom(f.ctx).Scope,
	})).must(f.t)
	req.SetBasicAuth("user", token.Token)
	res := httptest.NewRecorder()
	registry.NewHandler(f.Registry, f.Operators, f.Audit).ServeHTTP(res, req)
	return digest(manifest), res.Code
}

// unfinishedCommandIDs returns the IDs of a node's unfinished commands.
func (f *fixture) unfinishedCommandIDs(a *servertest.Agent) (ids []string) {
	equal(f.t, "View()", f.Store.View(f.ctx, func(tx *store.Tx) error {
		rows, err := tx.Query(`SELECT id FROM commands WHERE node_id = $1 AND ended_at = 0 ORDER BY seq`, a.ID)
		if err == nil {
			ids, err = store.Collect(rows, store.ScanText)
		}
		return err
	}), nil)
	return ids
}

// delivery is the data that an agent receives with a deploy command.
type delivery struct {
	payload api.DeployPayload
	secrets api.CommandSecrets
	spec    api.AppSpec
}

func (d delivery) image() string { return d.spec.Services["web"].Image }

func (d delivery) digest() string { return d.payload.Images["web"].Digest }

var instances = []api.Instance{{Service: "web", Replica: 1, ID: "c1", Runtime: "docker", State: api.InstanceRunning}}

// runDeploy completes a node's only command, which must be a deploy.
func (f *fixture) runDeploy(a *servertest.Agent) (d delivery) {
	f.t.Helper()
	equal(f.t, "Reconcile()", f.Controller.Reconcile(f.ctx), nil)
	ids := f.unfinishedCommandIDs(a)
	if len(ids) != 1 {
		f.t.Fatalf("%s has %d unfinished commands, want 1", a.Name, len(ids))
	}
	d.secrets = a.AckSecrets(f.t, ids[0])
	equal(f.t, "Unmarshal()", api.Unmarshal(f.CommandStatus(f.t, ids[0]).Payload, &d.payload), nil)
	d.spec = try(d.payload.OpenSpec(d.secrets)).must(f.t)
	result := api.DeployResult{Instances: instances, Images: map[string]api.NodeImage{"web": {ID: "sha256:1d"}}}
	try(a.Result(f.t, ids[0], servertest.Succeeded(f.t, result))).must(f.t)
	equal(f.t, "Reconcile()", f.Controller.Reconcile(f.ctx), nil)
	return d
}

func (f *fixture) wantBuild(id string, state api.BuildState, message string) api.Build {
	f.t.Helper()
	b := try(f.Builds.Get(f.ctx, api.BuildRequest{ID: id})).must(f.t)
	if b.State != state || !strings.Contains(b.Message, message) {
		f.t.Fatalf("build = %s (%q), want %s (%q)", b.State, b.Message, state, message)
	}
	return b
}

// canPull reports whether a node may read a manifest.
func (f *fixture) canPull(a *servertest.Agent, digest string) bool {
	content, _, err := f.Registry.OpenForNode(f.ctx, a.ID, digest)
	if err == nil {
		equal(f.t, "Close()", content.Close(), nil)
	}
	return err == nil
}
