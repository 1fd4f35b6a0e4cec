package app_test

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// found is an instance as an agent tells of it.
func found(deployment, app, name string, revision int64) api.UnexpectedDeployment {
	return api.UnexpectedDeployment{
		DeploymentReport: api.DeploymentReport{
			DeploymentID: deployment,
			State:        api.DeploymentRunning,
			Instance:     &api.RunningInstance{ID: "c-" + deployment, Runtime: "docker"},
		},
		AppID:    app,
		App:      name,
		Revision: revision,
		Spec:     &api.AppSpec{Image: name + ":1", Env: map[string]string{"MODE": "fast"}},
	}
}

// tell reports instances that were found.
func tell(t *testing.T, a *servertest.Agent, all ...api.UnexpectedDeployment) error {
	t.Helper()
	r := api.Report{UnexpectedDeployments: all}
	if err := r.Validate(); err != nil {
		return err
	}
	_, err := a.Apps.Report(a.Context(t.Context()), r)
	return err
}

// orphans are the ids of those that are listed.
func orphans(t *testing.T, f *servertest.Fleet, req api.ListOrphansRequest) (ids []string) {
	t.Helper()
	page, err := f.Apps.ListOrphans(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	for _, o := range page.Items {
		ids = append(ids, o.ID)
	}
	return ids
}

func want(t *testing.T, what string, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s: want %v, got %v", what, want, got)
	}
}

// What no deployment stands for is an orphan, from when it is found until it is gone.
func TestUnknownInstancesBecomeOrphans(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a, b := f.Join(t, "node-1"), f.Join(t, "node-2")
		for range 2 { // the same again is the same
			if err := tell(t, a, found("dep_1", "app_1", "web", 3), found("dep_2", "app_2", "mail", 1)); err != nil {
				t.Fatal(err)
			}
		}
		if err := tell(t, b, found("dep_3", "app_1", "web", 3)); err != nil {
			t.Fatal(err)
		}
		want(t, "all", orphans(t, f, api.ListOrphansRequest{}), "dep_3", "dep_2", "dep_1")
		want(t, "of web", orphans(t, f, api.ListOrphansRequest{App: "web"}), "dep_3", "dep_1")
		want(t, "of node-1", orphans(t, f, api.ListOrphansRequest{Node: "node-1"}), "dep_2", "dep_1")
		want(t, "a page", orphans(t, f, api.ListOrphansRequest{
			PageRequest: api.PageRequest{Limit: 1, After: "dep_3"},
		}), "dep_2")
		want(t, "active", a.Heartbeat(t, api.HeartbeatRequest{Hello: &api.Hello{}}).ActiveDeployments, "dep_1", "dep_2")

		stopped := api.DeploymentReport{DeploymentID: "dep_1", State: api.DeploymentStopped}
		gone := api.DeploymentReport{DeploymentID: "dep_2", State: api.DeploymentRemoved, Message: "by hand"}
		if _, err := f.Apps.Report(a.Context(t.Context()),
			api.Report{Deployments: []api.DeploymentReport{stopped, gone}}); err != nil {
			t.Fatal(err)
		}
		page, err := f.Apps.ListOrphans(t.Context(), api.ListOrphansRequest{Node: a.ID})
		if err != nil || len(page.Items) != 1 || page.Items[0].State != api.DeploymentStopped ||
			page.Items[0].Instance.ID != "c-dep_1" || page.Items[0].Spec.Env["MODE"] != "fast" {
			t.Errorf("got %+v, %v", page.Items, err)
		}
		want(t, "events", f.EventKinds(t, "dep_2"), "orphan_found", "orphan_removed")
		_, err = f.Apps.Report(b.Context(t.Context()), api.Report{Deployments: []api.DeploymentReport{stopped}})
		servertest.WantCode(t, "another's orphan", err, api.NotOwner)
		servertest.WantCode(t, "another's orphan, found", tell(t, b, found("dep_1", "app_1", "web", 3)), api.NotOwner)
		if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: "node-1"}); err != nil {
			t.Fatal(err)
		}
		want(t, "after its node was revoked", orphans(t, f, api.ListOrphansRequest{}), "dep_3")
	})
}

// Whoever is root on a node can say much, of that node alone.
func TestOrphanReportsAffectOnlyReportingNode(t *testing.T) {
	testenv.SkipIfShort(t)
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := world(t, f)
		d := deploy(t, f)
		a.Run(t, d.CommandID, runs("c1"))
		hostile := f.Join(t, "hostile")
		servertest.WantCode(t, "a deployment of another node",
			tell(t, hostile, found(d.ID, d.AppID, "web", 9)), api.NotOwner)
		for what, bad := range map[string]func(*api.UnexpectedDeployment){
			"an app by its name": func(f *api.UnexpectedDeployment) { f.AppID = "web" },
			"no app":             func(f *api.UnexpectedDeployment) { f.AppID = "" },
			"a revision":         func(f *api.UnexpectedDeployment) { f.Revision = 1 << 40 },
			"a spec":             func(f *api.UnexpectedDeployment) { f.Spec.Image = "" },
			"a large spec": func(f *api.UnexpectedDeployment) {
				f.Spec.Env["MODE"] = strings.Repeat("x", api.MaxDocument)
			},
			"a large instance": func(f *api.UnexpectedDeployment) {
				f.Instance.Notes = []string{strings.Repeat("x", api.MaxOutput)}
			},
		} {
			one := found("dep_bad", "app_bad", "bad", 1)
			bad(&one)
			servertest.WantCode(t, what, tell(t, hostile, one), api.Invalid)
		}
		for i := range api.MaxOrphans + 5 {
			if err := tell(t, hostile, found(fmt.Sprintf("dep_%03d", i), "app_x", "x", 1)); err != nil {
				t.Fatal(err)
			}
		}
		if n := f.Count(t, `FROM orphans`); n != api.MaxOrphans {
			t.Errorf("%d orphans are kept", n)
		}
		for i := range 6 * api.MaxOrphans { // one that comes and goes
			one := found("dep_000", "app_x", "x", 1)
			one.State = []api.DeploymentState{api.DeploymentRemoved, api.DeploymentRunning}[i%2]
			if err := tell(t, hostile, one); err != nil {
				t.Fatal(err)
			}
		}
		if n := f.Count(t, `FROM events WHERE node_id = $1 AND kind LIKE 'orphan_%'`, hostile.ID); n != 500 {
			t.Errorf("it fills the events with %d", n)
		}
	})
}

// What a node has although it was over here is so again: nothing but the truth.
func TestFoundInstanceReactivatesDeployment(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := world(t, f)
		old := deploy(t, f)
		a.Run(t, old.CommandID, runs("c1"))
		asOf := f.Clock.Now()
		f.Clock.Advance(time.Second)
		now := deploy(t, f)
		a.Run(t, now.CommandID, runs("c2"))
		is(t, f, old.ID, api.DeploymentReplaced, "by revision 2")

		r := api.Report{AsOf: &asOf, UnexpectedDeployments: []api.UnexpectedDeployment{found(old.ID, old.AppID, "web", 1)}}
		for _, state := range []api.DeploymentState{api.DeploymentReplaced, api.DeploymentRunning} {
			if _, err := f.Apps.Report(a.Context(t.Context()), r); err != nil {
				t.Fatal(err)
			}
			is(t, f, old.ID, state, "")
			later := f.Clock.Now()
			r.AsOf = &later // the first was seen before the result of the newer one
		}
		is(t, f, old.ID, api.DeploymentRunning, "was marked replaced")
		if n := f.Count(t, `FROM commands`) + f.Count(t, `FROM orphans`); n != 2 {
			t.Errorf("there are %d commands and orphans", n)
		}
		act(t, a, f.Apps.Delete, api.Result{Status: api.OutcomeSucceeded})
		f.Clock.Advance(time.Second)
		if err := tell(t, a, found(old.ID, old.AppID, "web", 1)); err != nil { // its app is gone
			t.Fatal(err)
		}
		is(t, f, old.ID, api.DeploymentRemoved, "")
		want(t, "orphans", orphans(t, f, api.ListOrphansRequest{}), old.ID)
		d, err := f.Apps.Adopt(t.Context(), api.AdoptOrphanRequest{ID: old.ID})
		if err != nil || d.State != api.DeploymentRunning || d.AppID != old.AppID || d.Spec.Port != 80 {
			t.Errorf("adopted: %+v, %v", d, err)
		}
	})
}

// A node that says now this and now that is believed, and fills no events.
func TestFlappingReportsDoNotFloodEvents(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := world(t, f)
		d := deploy(t, f)
		a.Run(t, d.CommandID, runs("c1"))
		err := f.Store.Update(t.Context(), func(tx *store.Tx) error {
			_, err := tx.Exec(`
				INSERT INTO events (id, at, kind, node_id, app_id, subject, message)
				WITH RECURSIVE n (i) AS (SELECT 10001 UNION ALL SELECT i + 1 FROM n WHERE i < 11000)
				SELECT 'evt_' || i, CAST($1 AS BIGINT), 'deployment_failed', CAST($2 AS TEXT), '', '', '' FROM n`,
				tx.Now.UnixMilli(), a.ID)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		before := f.Count(t, `FROM events`)
		for i, state := range []api.DeploymentState{api.DeploymentStopped, api.DeploymentFailed} {
			r := api.Report{Deployments: []api.DeploymentReport{{DeploymentID: d.ID, State: state}}}
			if _, err := f.Apps.Report(a.Context(t.Context()), r); err != nil {
				t.Fatal(err)
			}
			is(t, f, d.ID, state, "")
			if n := f.Count(t, `FROM events`) - before; n != i { // the second is an hour later
				t.Errorf("report %d makes %d events", i, n)
			}
			f.Clock.Advance(time.Hour)
		}
	})
}

// Of a deployment that is known here a node says how it does, and not what it is.
func TestReportCannotChangeDeploymentSpec(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := world(t, f)
		old := deploy(t, f)
		a.Run(t, old.CommandID, runs("c1"))
		act(t, a, f.Apps.Delete, api.Result{Status: api.OutcomeSucceeded})
		f.Clock.Advance(time.Second)
		if err := tell(t, a, found(old.ID, "app_other", "other", 99)); err != nil {
			t.Fatal(err)
		}
		d, err := f.Apps.Adopt(t.Context(), api.AdoptOrphanRequest{ID: old.ID})
		if err != nil || d.AppID != old.AppID || d.Revision != 1 {
			t.Errorf("adopted: %+v, %v", d, err)
		}
		app, err := f.Apps.Get(t.Context(), api.AppRequest{App: "web"})
		if err != nil || app.ID != old.AppID || !reflect.DeepEqual(app.Spec, old.Spec) {
			t.Errorf("its app: %+v, %v; want %+v", app, err, old.Spec)
		}
	})
}

// From its adoption on an orphan is a deployment like any other.
func TestAdoptOrphan(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a, b := f.Join(t, "node-1"), f.Join(t, "node-2")
		lost := found("dep_4", "app_4", "lost", 1)
		lost.Spec = nil
		if err := tell(t, a, found("dep_1", "app_1", "web", 7), found("dep_2", "app_2", "web", 2), lost); err != nil {
			t.Fatal(err)
		}
		if err := tell(t, b, found("dep_3", "app_1", "web", 8)); err != nil {
			t.Fatal(err)
		}
		adopt := func(id, name string) (api.Deployment, error) {
			return f.Apps.Adopt(t.Context(), api.AdoptOrphanRequest{ID: id, Name: name})
		}
		d, err := adopt("dep_1", "")
		if err != nil || d.State != api.DeploymentRunning || d.Revision != 7 ||
			d.Instance.ID != "c-dep_1" || d.App != "web" || d.Node != "node-1" {
			t.Fatalf("adopted: %+v, %v", d, err)
		}
		_, err = adopt("dep_1", "")
		servertest.WantCode(t, "again", err, api.NotFound)
		_, err = adopt("dep_2", "")
		servertest.WantCode(t, "a name that is taken", err, api.NameTaken)
		_, err = adopt("dep_3", "other")
		servertest.WantCode(t, "another name for an app that is there", err, api.Invalid)
		_, err = adopt("dep_4", "")
		servertest.WantCode(t, "nobody knows how it was deployed", err, api.SpecUnknown)
		if d, err = adopt("dep_2", "web-2"); err != nil || d.App != "web-2" {
			t.Errorf("under another name: %+v, %v", d, err)
		}
		if d, err = adopt("dep_3", ""); err != nil || d.AppID != "app_1" {
			t.Errorf("of the same app: %+v, %v", d, err)
		}
		want(t, "left", orphans(t, f, api.ListOrphansRequest{}), "dep_4")
		want(t, "events", f.EventKinds(t, "dep_3"), "orphan_found", "orphan_adopted")

		app, err := f.Apps.Get(t.Context(), api.AppRequest{App: "web"})
		if err != nil || app.ID != "app_1" || app.Revision != 8 ||
			app.Placement.Node != "node-1" || app.Spec.Env["MODE"] != "fast" {
			t.Errorf("its app: %+v, %v", app, err)
		}
		next := deploy(t, f)
		if next.Revision != 9 {
			t.Errorf("the next revision is %d", next.Revision)
		}
		a.Run(t, next.CommandID, runs("c9"))
		is(t, f, "dep_1", api.DeploymentReplaced, "by revision 9")
		back, err := f.Apps.Rollback(t.Context(), api.RollbackAppRequest{App: "web", Revision: 7})
		if err != nil || back.Revision != 10 {
			t.Errorf("the way back: %+v, %v", back, err)
		}
		stop, err := f.Apps.Stop(t.Context(), api.ChangeAppRequest{App: "web"})
		if err != nil || len(stop.Items) != 2 {
			t.Errorf("stop: %+v, %v", stop, err)
		}
	})
}

// An orphan goes by a command that means it alone.
func TestRemoveOrphan(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := world(t, f)
		d := deploy(t, f)
		a.Run(t, d.CommandID, runs("c1"))
		if err := tell(t, a, found("dep_1", d.AppID, "web", 9), found("dep_2", d.AppID, "web", 8)); err != nil {
			t.Fatal(err)
		}
		_, err := f.Apps.RemoveOrphan(t.Context(), api.RemoveOrphanRequest{ID: d.ID})
		servertest.WantCode(t, "what is none", err, api.NotFound)
		res, err := f.Apps.RemoveOrphan(t.Context(), api.RemoveOrphanRequest{ID: "dep_1"})
		if err != nil || res.HTTPStatus() != 202 ||
			string(res.Items[0].Payload) != `{"app_id":"`+d.AppID+`","app":"web","deployment_id":"dep_1"}` {
			t.Fatalf("got %+v, %v", res, err)
		}
		want(t, "while it is under way", orphans(t, f, api.ListOrphansRequest{}), "dep_2", "dep_1")
		a.Run(t, res.Items[0].ID, api.Result{Status: api.OutcomeSucceeded})
		want(t, "after it", orphans(t, f, api.ListOrphansRequest{}), "dep_2")
		is(t, f, d.ID, api.DeploymentRunning, "")
		act(t, a, f.Apps.Delete, api.Result{Status: api.OutcomeSucceeded}) // takes all off the node
		want(t, "after its app", orphans(t, f, api.ListOrphansRequest{}))
	})
}

// A node gets no file of somebody else by saying that it runs it.
func TestAdoptionDoesNotGrantFileAccess(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "node-1")
		here, err := f.Files.Put(t.Context(), strings.NewReader("files"), "")
		if err != nil {
			t.Fatal(err)
		}
		process := func(id string, archive api.Archive) api.UnexpectedDeployment {
			one := found(id, "app_"+id, strings.ReplaceAll(id, "_", "-"), 1)
			one.Spec = &api.AppSpec{Archive: &archive, Command: []string{"./run"}}
			return one
		}
		other := strings.Repeat("ab", 32)
		err = tell(t, a,
			process("dep_same", api.Archive{FileID: "file_old", SHA256: here.SHA256, SizeBytes: 5}),
			process("dep_gone", api.Archive{FileID: "file_gone", SHA256: other, SizeBytes: 5}),
			process("dep_lies", api.Archive{FileID: here.ID, SHA256: other, SizeBytes: 5}))
		if err != nil {
			t.Fatal(err)
		}
		d, err := f.Apps.Adopt(t.Context(), api.AdoptOrphanRequest{ID: "dep_same"})
		if err != nil || d.Spec.Archive.FileID != here.ID {
			t.Errorf("what was uploaded again: %+v, %v", d.Spec.Archive, err)
		}
		_, err = f.Apps.Adopt(t.Context(), api.AdoptOrphanRequest{ID: "dep_lies"})
		servertest.WantCode(t, "another content", err, api.SpecUnknown)
		if _, err := f.Apps.Adopt(t.Context(), api.AdoptOrphanRequest{ID: "dep_gone"}); err != nil {
			t.Errorf("what runs needs no file: %v", err)
		}
		_, err = f.Apps.Deploy(t.Context(), api.ChangeAppRequest{App: "dep-gone"})
		servertest.WantCode(t, "the next deploy", err, api.FileMissing)
	})
}
