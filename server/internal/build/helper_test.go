package build_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/build"
	"github.com/beckon-fleet/beckon/server/internal/file"
	"github.com/beckon-fleet/beckon/server/internal/registry"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

const manifestType = "application/vnd.oci.image.manifest.v1+json"

// fixture is a server with one enabled builder. The build queue does not run in the
// background; tests call reconcile to advance it.
type fixture struct {
	*servertest.Fleet
	t       *testing.T
	builder *servertest.Agent
}

func run(t *testing.T, fn func(*testing.T, *fixture)) {
	t.Helper()
	servertest.EachDB(t, func(t *testing.T, fleet *servertest.Fleet) {
		f := &fixture{Fleet: fleet, t: t}
		f.builder = f.join("builder")
		f.configure(f.builder, api.BuilderSettings{Enabled: true, Platforms: []string{"linux/arm64"}})
		fn(t, f)
	})
}

// must panics on an error, which fails the test with the caller's stack.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (f *fixture) join(name string) *servertest.Agent {
	a := f.Join(f.t, name)
	f.heartbeat(a)
	return a
}

func (f *fixture) heartbeat(a *servertest.Agent) {
	a.Heartbeat(f.t, api.HeartbeatRequest{Hello: &api.Hello{Capabilities: api.Capabilities()}})
}

func (f *fixture) configure(a *servertest.Agent, settings api.BuilderSettings) {
	must(f.BuildQueue.PutBuilder(servertest.Admin(f.t),
		api.PutNodeBuilderRequest{Node: a.ID, BuilderSettings: settings}))
}

func (f *fixture) update(fn func(*store.Tx) error) {
	f.t.Helper()
	if err := f.Store.Update(f.t.Context(), fn); err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) reconcile() (active int) { return must(f.BuildQueue.Reconcile(f.t.Context())) }

// advanceAndReconcile advances the clock, sends a heartbeat from each of the given
// agents and runs the queue.
func (f *fixture) advanceAndReconcile(d time.Duration, online ...*servertest.Agent) {
	// Advance in small steps, because the server treats a clock jump as its own downtime.
	for ; d > 0; d -= api.HeartbeatInterval {
		f.Clock.Advance(api.HeartbeatInterval)
		f.Presence.IdleTime(f.Clock.Now(), f.Clock.Now())
	}
	for _, a := range online {
		f.heartbeat(a)
	}
	f.reconcile()
}

// task returns a task for the service web, whose context has the given content.
func (f *fixture) task(source string) build.Task {
	uploaded := must(f.Files.Put(servertest.Admin(f.t), strings.NewReader(source), file.PutOptions{Encrypt: true}))
	return build.Task{
		Service: "web", Platform: "linux/amd64", Input: api.BuildInput{Port: 8080},
		Context: api.Archive{FileID: uploaded.ID, SHA256: uploaded.SHA256, SizeBytes: uploaded.SizeBytes},
	}
}

// startBuild creates a build that may use only its own app's images, and runs the
// queue.
func (f *fixture) startBuild(app string, tasks ...build.Task) (id string) {
	f.t.Helper()
	f.update(func(tx *store.Tx) (err error) {
		id, err = f.Builds.Create(tx, build.Params{
			App: app, Access: registry.Access{Apps: []string{app}}, Request: []byte("request"),
		})
		if err != nil {
			return err
		}
		return f.Builds.AddTasks(tx, id, tasks)
	})
	f.reconcile()
	return id
}

// wantBuild checks the state of a build and a part of its message.
func (f *fixture) wantBuild(id string, state api.BuildState, message string) api.Build {
	f.t.Helper()
	b := must(f.Builds.Get(servertest.Admin(f.t), api.BuildRequest{ID: id}))
	if b.State != state || !strings.Contains(b.Message, message) {
		f.t.Fatalf("build is %s with message %q, want %s and %q", b.State, b.Message, state, message)
	}
	return b
}

// A job is a build command that an agent has acknowledged.
type job struct {
	api.BuildPayload
	f         *fixture
	agent     *servertest.Agent
	commandID string
	secrets   api.CommandSecrets
}

// nextCommand returns the oldest command that an agent has not acknowledged.
func (f *fixture) nextCommand(a *servertest.Agent) (c api.Command) {
	f.t.Helper()
	commands := a.Fetch(f.t).Commands
	if len(commands) == 0 {
		f.t.Fatalf("node %s has no commands", a.Name)
	}
	var item api.CommandItem
	must(0, json.Unmarshal(commands[0], &item))
	a.OpenEnvelope(f.t, seal.TagCommand, item.Envelope, &c)
	return c
}

func (f *fixture) ackBuildCommand(a *servertest.Agent) job {
	f.t.Helper()
	c := f.nextCommand(a)
	j := job{f: f, agent: a, commandID: c.ID, secrets: a.AckSecrets(f.t, c.ID)}
	must(0, json.Unmarshal(c.Payload, &j.BuildPayload))
	return j
}

func (j job) log(offset int64, lines ...string) (cancel bool) {
	req := api.PostBuildLogRequest{Task: j.TaskID, Offset: offset, Lines: lines}
	return must(j.agent.Builds.PostLog(j.agent.Context(j.f.t.Context()), req)).Cancel
}

// newImage returns the only blob of an image, its digest, and the image's manifest.
func newImage(platform, content string) (config []byte, digest string, manifest []byte) {
	config = fmt.Appendf(nil, `{"os":"linux","architecture":%q,"author":%q}`,
		strings.TrimPrefix(platform, "linux/"), content)
	digest = fmt.Sprintf("sha256:%x", sha256.Sum256(config))
	return config, digest, fmt.Appendf(nil, `{"schemaVersion":2,"mediaType":%q,"layers":[],
		"config":{"mediaType":"application/vnd.oci.image.config.v1+json","digest":%q,"size":%d}}`,
		manifestType, digest, len(config))
}

func (j job) push(platform, content string) (digest string, err error) {
	ctx := j.agent.Context(j.f.t.Context())
	config, digest, manifest := newImage(platform, content)
	blob := api.BuildBlobRequest{Task: j.TaskID, Digest: digest}
	status, err := j.agent.Builds.GetBlob(ctx, blob)
	if err == nil && !status.Complete {
		req := api.PutBuildBlobRequest{BuildBlobRequest: blob, Complete: true}
		_, err = j.agent.Builds.PutBlob(ctx, req, bytes.NewReader(config))
	}
	if err != nil {
		return "", err
	}
	res, err := j.agent.Builds.PutManifest(ctx,
		api.PutBuildManifestRequest{Task: j.TaskID, MediaType: manifestType, Content: manifest})
	return res.Digest, err
}

func (j job) report(r api.Result) { must(j.agent.Result(j.f.t, j.commandID, r)) }

// finish pushes an image, reports success and returns the image's reference.
func (j job) finish(content string) string {
	digest := must(j.push(j.Platform, content))
	j.report(servertest.Succeeded(j.f.t, api.BuildResult{Digest: digest, Strategy: api.StrategyDockerfile}))
	return api.InternalImage(api.BuildRepository(j.App), digest)
}
