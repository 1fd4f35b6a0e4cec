package cli

import (
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

func TestOrphans(t *testing.T) {
	f := newFar(t)
	web, lost := webApp().Spec, deployment(idDep2, "web-2", api.DeploymentStopped, "")
	one := api.Orphan{
		ID: idDep1, AppID: idApp, App: "web", Node: "web-1", Revision: 4, Spec: &web, State: api.DeploymentRunning,
		Instance: &api.RunningInstance{ID: "4f1c9a", StartedAt: before(3 * time.Minute)}, FoundAt: *before(5 * time.Second),
	}
	other := api.Orphan{ID: lost.ID, App: "old", NodeID: idWeb2, Revision: 1, State: lost.State, FoundAt: *before(5 * time.Second)}
	answers(f, api.ListOrphans, api.Page[api.Orphan]{Items: []api.Orphan{one, other}}, api.Page[api.Orphan]{})
	answers(f, api.AdoptOrphan, api.Errorf(api.NameTaken, "app web already exists"), deployment(idDep1, "web-1", api.DeploymentRunning, ""))
	answers(f, api.RemoveOrphan, api.AppCommands{Items: []api.CommandStatus{restart(idCmd1, "web-1", api.Succeeded)}})

	code, out, note := f.run("orphan list --node web-1")
	expect(t, "orphan list", code, out, note, 0, lines(
		"ORPHAN                                    APP  REVISION  SOURCE                  NODE                                       STATE    STARTED  FOUND   MESSAGE",
		idDep1+"  web  4         registry.example/web:4  web-1                                      running  3m ago   5s ago  -",
		idDep2+"  old  1         -                       "+idWeb2+"  stopped  -        5s ago  -"), "")
	code, out, note = f.run("orphan list")
	expect(t, "empty orphan list", code, out, note, 0, "", "no orphans\n")
	code, out, note = f.run("orphan adopt " + idDep1)
	expect(t, "orphan adopt", code, out, note, 5, "", "beckon: app web already exists\n")
	if code, out, _ = f.run("orphan adopt " + idDep1 + " --name web-2"); code != 0 || out == "" {
		t.Errorf("orphan adopt: exit %d\n%s", code, out)
	}
	if code, out, _ = f.run("orphan remove " + idDep1); code != 0 || out == "" {
		t.Errorf("orphan remove: exit %d\n%s", code, out)
	}
	for i, want := range []string{
		"GET /api/v1/orphans?limit=100&node=web-1", "GET /api/v1/orphans?limit=100", "POST /api/v1/orphans/" + idDep1 + "/adopt {}",
		"POST /api/v1/orphans/" + idDep1 + `/adopt {"name":"web-2"}`, "DELETE /api/v1/orphans/" + idDep1,
	} {
		if f.sent[i] != want {
			t.Errorf("sent %s, want %s", f.sent[i], want)
		}
	}
}
