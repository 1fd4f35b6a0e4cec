package plan

import (
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

func webAndDBSnapshot() Snapshot {
	return Snapshot{
		Digests: map[string]string{"db": "sha256:1"},
		Secrets: map[string]int64{"payments": 1},
		Spec: api.AppSpec{
			Services: map[string]api.Service{
				"db": {Image: "db", Mounts: []api.Mount{
					{Type: api.MountVolume, Source: "data", Target: "/data"},
					{Type: api.MountVolume, Target: "/cache"},
					{Type: api.MountSecret, Source: "key", Target: "/key"},
				}},
				"web": {
					Image: "web", Secrets: []string{"payments"}, Env: map[string]string{"A": "old"},
					DependsOn: map[string]api.Dependency{"db": {Restart: true}},
					Ports:     []api.Port{{Target: 80}, {Target: 81, HostIP: "127.0.0.1"}},
					Mounts:    []api.Mount{{Type: api.MountFile, Source: "site/img", Target: "/img"}},
				},
			},
			Volumes:     map[string]api.VolumeSpec{"data": {}},
			Files:       map[string]api.FileSource{"site": {Archive: &api.Archive{FileID: "file_1"}}},
			SecretFiles: map[string]api.InlineFile{"key": {Content: []byte("old")}},
		},
	}
}

func deployedInState(state api.InstanceState) Current {
	return Current{webAndDBSnapshot(), []api.Instance{{Service: "db", State: state}, {Service: "web", State: state}}}
}

// build returns a plan and a summary of its actions, in which "!" marks downtime.
func build(t *testing.T, next Snapshot, current ...Current) (api.Plan, string) {
	t.Helper()
	p, err := Build(current, next, false)
	if err != nil {
		t.Fatal(err)
	}
	var summary string
	for _, s := range p.Services {
		if summary += " " + s.Name + ":" + string(s.Action); s.Downtime {
			summary += "!"
		}
	}
	return p, summary[1:]
}

func TestActions(t *testing.T) {
	for i, tt := range []struct {
		want string
		edit func(s Snapshot, web *api.Service)
	}{
		{"db:unchanged web:unchanged", func(_ Snapshot, web *api.Service) { web.ReadyTimeoutS = 9 }},
		{"db:unchanged web:unchanged", func(s Snapshot, _ *api.Service) { clear(s.Digests) }},
		{"db:unchanged web:scale", func(_ Snapshot, web *api.Service) { web.Replicas = new(2) }},
		{"db:unchanged web:replace!", func(_ Snapshot, web *api.Service) { web.Env["A"] = "new" }},
		{"db:unchanged web:replace!", func(s Snapshot, _ *api.Service) { s.Secrets["payments"]++ }},
		{"db:unchanged web:replace!", func(s Snapshot, _ *api.Service) { s.Spec.Files["site"].Archive.FileID = "f" }},
		{"db:unchanged web:replace", func(_ Snapshot, web *api.Service) {
			web.Ports, web.UpdateOrder = nil, api.StartFirst
		}},
		// Old and new instances cannot share their automatically assigned ports.
		{"db:unchanged web:replace!", func(_ Snapshot, web *api.Service) {
			web.Image, web.UpdateOrder = "x", api.StartFirst
		}},
		{"db:replace! web:restart!", func(s Snapshot, _ *api.Service) { s.Digests["db"] = "sha256:2" }},
		{"db:replace! web:restart!", func(s Snapshot, _ *api.Service) { s.Spec.SecretFiles["key"].Content[0]++ }},
	} {
		next := webAndDBSnapshot()
		web := next.Spec.Services["web"]
		tt.edit(next, &web)
		next.Spec.Services["web"] = web
		if _, got := build(t, next, deployedInState(api.InstanceRunning)); got != tt.want {
			t.Errorf("case %d: actions = %q, want %q", i, got, tt.want)
		}
	}
}

func TestMostDisruptiveActionWins(t *testing.T) {
	for want, other := range map[string]Current{
		"db:start web:start": deployedInState(api.InstanceStopped), "db:create web:create": {},
	} {
		p, got := build(t, webAndDBSnapshot(), other, deployedInState(api.InstanceRunning))
		if got != want {
			t.Errorf("actions = %q, want %q", got, want)
		}
		if ports := p.Services[1].PublicPorts; !slices.Equal(ports, []api.Port{{Target: 80}}) {
			t.Errorf("public ports = %v, want only 80", ports)
		}
	}
}

func TestChangesIncludeOutdatedNodes(t *testing.T) {
	outdated := deployedInState(api.InstanceRunning)
	outdated.Spec.Services["web"].Env["A"] = "older"
	p, _ := build(t, webAndDBSnapshot(), deployedInState(api.InstanceRunning), outdated)
	if len(p.Changes) != 1 || p.Changes[0].Path != "services.web.env.A" {
		t.Errorf("changes = %+v, want only services.web.env.A", p.Changes)
	}
}

func TestDetachedStorageIsReported(t *testing.T) {
	next := Snapshot{Spec: api.AppSpec{Services: map[string]api.Service{"web": {Image: "web"}}}}
	p, actions := build(t, next, deployedInState(api.InstanceRunning))
	want := []string{"anonymous volume /cache of service db", "volume data", "writable path ./site"}
	if actions != "web:replace! db:remove" || !slices.EqualFunc(p.Warnings, want, strings.HasPrefix) {
		t.Errorf("Build() = %q, %q; want db removed and warnings about %q", actions, p.Warnings, want)
	}
}

func TestDiff(t *testing.T) {
	next := webAndDBSnapshot()
	next.Digests["db"], next.Secrets = "sha256:2", map[string]int64{"mail": 3}
	next.Spec.Services["db"].Mounts[0].ReadOnly = true
	next.Spec.Services["web"].Env["A"] = ""
	next.Spec.SecretFiles["key"].Content[0]++
	for showValues, env := range map[bool]api.Change{false: {Redacted: true}, true: {Old: "old"}} {
		env.Path, env.Op = "services.web.env.A", "change"
		want := []api.Change{
			{Path: "secret_files.key.content", Op: "change", Redacted: true},
			{Path: "secret_sets.mail", Op: "add", New: "version 3"},
			{Path: "secret_sets.payments", Op: "remove", Old: "version 1"},
			{Path: "services.db.image", Op: "change", Old: "db@sha256:1", New: "db@sha256:2"},
			{Path: "services.db.mounts./data", Op: "change", Old: "volume data", New: "volume data, read_only=true"},
			env,
		}
		if got := Diff(webAndDBSnapshot(), next, showValues); !slices.Equal(got, want) {
			t.Errorf("Diff(showValues: %v) = %+v, want %+v", showValues, got, want)
		}
	}
}

func TestDiffOmitsFileIDs(t *testing.T) {
	snapshot := func(id string) Snapshot {
		return Snapshot{Spec: api.AppSpec{
			Services: map[string]api.Service{
				"built":     {Build: &api.BuildSpec{Context: &api.Archive{FileID: id}}},
				"process":   {Archive: &api.Archive{FileID: id}},
				"unchanged": {Archive: &api.Archive{FileID: "file_0"}},
			},
			Files: map[string]api.FileSource{"site": {Archive: &api.Archive{FileID: id}}, "data": {}},
		}}
	}
	next := snapshot("file_2")
	next.Spec.Files["data"], next.Spec.Files["extra"] = next.Spec.Files["site"], next.Spec.Files["site"]
	want := []api.Change{
		{Path: "files.data", Op: "change"},
		{Path: "files.extra", Op: "add"},
		{Path: "files.site", Op: "change"},
		{Path: "services.built.build.context", Op: "change"},
		{Path: "services.process.archive", Op: "change"},
	}
	if got := Diff(snapshot("file_1"), next, true); !slices.Equal(got, want) {
		t.Errorf("Diff() = %+v, want %+v", got, want)
	}
}

func TestChangedBuildSecretWarning(t *testing.T) {
	snapshot := func(value string) Snapshot {
		build := &api.BuildSpec{BuildSettings: api.BuildSettings{Secrets: map[string]string{"id": "token"}}}
		return Snapshot{Spec: api.AppSpec{
			Services:    map[string]api.Service{"web": {Build: build}},
			SecretFiles: map[string]api.InlineFile{"token": {Content: []byte(value)}},
		}}
	}
	for value, want := range map[string]bool{"old": false, "new": true} {
		p, err := Build([]Current{{Snapshot: snapshot("old")}}, snapshot(value), false)
		if err != nil || strings.Contains(strings.Join(p.Warnings, ""), "--no-cache") != want {
			t.Errorf("Build() with the %s value = %q, %v; want a warning: %t", value, p.Warnings, err, want)
		}
	}
}
