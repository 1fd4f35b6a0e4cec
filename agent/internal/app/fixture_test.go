package app

// These tests write a container as SERVICE.REPLICA@REVISION: web.1@2 is
// replica 1 of service web at revision 2.

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/desired"
	"github.com/beckon-fleet/beckon/agent/internal/dispatch"
	"github.com/beckon-fleet/beckon/agent/internal/file"
	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/mount"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

// fixture is a node with an agent that can be killed and restarted.
type fixture struct {
	*Manager
	t        *testing.T
	dir      string
	nodeID   string
	engine   *fakeRuntime
	runtimes map[api.Runtime]workload.Runtime
	ingress  fakeIngress
	images   ImageStore
	archive  []byte
	secrets  api.CommandSecrets
	skew     atomic.Int64 // offset added to the wall clock

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	eventsMu sync.Mutex
	events   []string
}

func withFixture(t *testing.T, test func(*fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{t: t, dir: t.TempDir(), nodeID: "node_1", engine: newFakeRuntime(t), archive: []byte("tar")}
		f.images, f.ingress.engine = f.engine, f.engine
		f.runtimes = map[api.Runtime]workload.Runtime{
			api.RuntimeDocker: f.engine, api.RuntimeProcess: newFakeRuntime(t),
		}
		f.boot()
		defer f.shutDown()
		test(f)
	})
}

func (f *fixture) path(name string) string { return filepath.Join(f.dir, name) }

func (f *fixture) boot() {
	store, stored, err := desired.Open(f.path("apps.db"), f.path("keys"), f.nodeID)
	f.must(nil, err)
	files := file.NewCache(f.path("downloads"), f)
	f.Manager = New(Config{
		Store: store, Runtimes: f.runtimes, Images: f.images, Files: files, Mounts: mount.New(f.path("mounts"), files),
		Ingress: &f.ingress, Events: f, Commands: f,
		Changed: loop.NewSignal(), HashKey: "key", DockerMarker: f.path("containers"),
		ReconcileInterval: 2 * time.Second, ScanInterval: 30 * time.Second, Log: slog.New(slog.DiscardHandler),
		Clock: func() time.Time { return time.Now().Add(time.Duration(f.skew.Load())) },
	}, stored)
	f.ctx, f.cancel = context.WithCancel(context.Background())
	f.wg.Go(func() { f.Run(f.ctx) })
}

// kill prevents any further runtime call or write of the desired state.
func (f *fixture) kill() {
	f.cfg.Store.Close()
	f.cancel()
}

func (f *fixture) shutDown() {
	f.cancel()
	f.wg.Wait()
	f.cfg.Store.Close()
}

func (f *fixture) restartAgent() {
	f.shutDown()
	f.boot()
}

func (f *fixture) Busy(string) bool { return false }

func (f *fixture) Record(kind, message string) {
	f.eventsMu.Lock()
	defer f.eventsMu.Unlock()
	f.events = append(f.events, kind+": "+message)
}

func (f *fixture) Open(_ context.Context, _ string, offset int64) (io.ReadCloser, error) {
	return io.NopCloser(bytes.NewReader(f.archive[offset:])), nil
}

func (f *fixture) archiveRef() *api.Archive {
	sum := sha256.Sum256(f.archive)
	return &api.Archive{FileID: "file_1", SHA256: hex.EncodeToString(sum[:]), SizeBytes: int64(len(f.archive))}
}

func (f *fixture) command(id string) context.Context { return dispatch.WithCommandID(f.ctx, id) }

func (f *fixture) deploy(revision int64, spec api.AppSpec) (api.DeployResult, error) {
	return f.deployWith(api.DeployPayload{App: "shop"}, revision, spec)
}

// update deploys with the options that the server uses for a change to
// environment variables: stopped services stay stopped, and volumes must still
// exist.
func (f *fixture) update(revision int64, spec api.AppSpec) (api.DeployResult, error) {
	return f.deployWith(api.DeployPayload{App: "shop", KeepStopped: true, RequireVolumes: true}, revision, spec)
}

func (f *fixture) deployWith(p api.DeployPayload, revision int64, spec api.AppSpec) (api.DeployResult, error) {
	id := fmt.Sprint("dep_", revision)
	p.DeploymentID, p.AppID, p.Revision, p.Spec = id, "app_1", revision, spec
	return f.Deploy(f.command(id), p, f.secrets)
}

func servicesPayload(services ...string) api.ServicesPayload {
	return api.ServicesPayload{AppID: "app_1", App: "shop", Services: services}
}

func (f *fixture) must(_ any, err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) wantText(got any, parts ...string) {
	f.t.Helper()
	for _, part := range parts {
		if !strings.Contains(fmt.Sprint(got), part) {
			f.t.Errorf("got %q, want it to contain %q", fmt.Sprint(got), part)
		}
	}
}

func (f *fixture) wantEvents(kind string, want int) {
	f.t.Helper()
	f.eventsMu.Lock()
	defer f.eventsMu.Unlock()
	if got := strings.Count(fmt.Sprint(f.events), kind+":"); got != want {
		f.t.Errorf("events = %q, want %d of kind %s", f.events, want, kind)
	}
}

// containers lists the fake engine's instances. Those that are not running are in
// parentheses.
func (f *fixture) containers() string {
	var labels []string
	f.engine.forEachInstance("", func(i *fakeInstance) {
		if i.up() {
			labels = append(labels, i.label())
		} else {
			labels = append(labels, "("+i.label()+")")
		}
	})
	slices.Sort(labels)
	return strings.Join(labels, " ")
}

func (f *fixture) wantContainers(want string) {
	f.t.Helper()
	if got := f.containers(); got != want {
		f.t.Errorf("containers = %q, want %q", got, want)
	}
}

// takeChanges returns the starts and stops since its last call.
func (f *fixture) takeChanges() (changes string) {
	f.engine.withLock(func() { changes, f.engine.changes = strings.Join(f.engine.changes, ", "), nil })
	return changes
}

func (f *fixture) wantChanges(want string) {
	f.t.Helper()
	if got := f.takeChanges(); got != want {
		f.t.Errorf("changes = %q, want %q", got, want)
	}
}

func (f *fixture) wantState(want api.DeploymentState, message ...string) {
	f.t.Helper()
	synctest.Wait()
	all := f.Observe().Deployments
	if len(all) != 1 || all[0].State != want {
		f.t.Fatalf("deployments = %+v, want one that is %s", all, want)
	}
	f.must(nil, all[0].Validate())
	f.wantText(all[0].Message, message...)
}

func (f *fixture) deleteContainer(service string) {
	f.engine.forEachInstance(service, func(i *fakeInstance) { delete(f.engine.instances, i.ID) })
}

// deployStack deploys stack() as revision 1.
func (f *fixture) deployStack() {
	f.t.Helper()
	f.must(f.deploy(1, stack()))
	f.wantChanges("start db.1@1, start job.1@1, start web.1@1")
}

const stackContainers = "(job.1@1) db.1@1 web.1@1"

// stack returns a database, a migration job and a web service. Each setting has
// the form SERVICE.NAME=VALUE and adds an environment variable.
func stack(settings ...string) api.AppSpec {
	spec := api.AppSpec{
		Volumes: map[string]api.VolumeSpec{"data": {}},
		Services: map[string]api.Service{
			"db": {
				Image: "db", Env: map[string]string{"HEALTH": "healthy"}, Restart: api.RestartAlways,
				Mounts: []api.Mount{{Type: api.MountVolume, Source: "data", Target: "/data"}},
			},
			"job": {
				Image: "web", Env: map[string]string{"EXIT": "0"},
				DependsOn: map[string]api.Dependency{"db": {Condition: api.ServiceHealthy}},
			},
			"web": {
				Image: "web", Env: map[string]string{}, Ports: []api.Port{{Target: 80}},
				DependsOn: map[string]api.Dependency{
					"db": {Condition: api.ServiceHealthy}, "job": {Condition: api.ServiceCompleted},
				},
			},
		},
	}
	for _, setting := range settings {
		service, variable, _ := strings.Cut(setting, ".")
		name, value, _ := strings.Cut(variable, "=")
		spec.Services[service].Env[name] = value
	}
	return spec
}

func editService(spec api.AppSpec, name string, change func(*api.Service)) api.AppSpec {
	service := spec.Services[name]
	change(&service)
	spec.Services[name] = service
	return spec
}

func webOnlySpec(service api.Service) api.AppSpec {
	return api.AppSpec{Services: map[string]api.Service{"web": service}}
}
