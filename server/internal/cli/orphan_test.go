package cli

import (
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

func TestOrphans(t *testing.T) {
	f := newFakeServer(t)
	web, stopped := webApp().Spec, deployment(idDep2, "web-2", api.DeploymentStopped, "")
	first := api.Orphan{
		ID: idDep1, AppID: idApp, App: "web", Node: "web-1", Revision: 4, Spec: &web, State: api.DeploymentRunning,
		Instances: []api.Instance{{State: api.InstanceRunning}}, FoundAt: *ago(5 * time.Second),
	}
	second := api.Orphan{
		ID: stopped.ID, App: "old", NodeID: idWeb2, Revision: 1, State: stopped.State, FoundAt: *ago(5 * time.Second),
	}
	stub(f, api.ListOrphans, api.Page[api.Orphan]{Items: []api.Orphan{first, second}}, api.Page[api.Orphan]{})
	stub(f, api.AdoptOrphan, api.Errorf(api.SpecUnknown, "the spec is unknown"),
		deployment(idDep1, "web-1", api.DeploymentRunning, ""))
	stub(f, api.RemoveOrphan,
		api.AppCommands{Items: []api.CommandStatus{restartCommand(idCmd1, "web-1", api.Succeeded)}})

	code, out, errOut := f.run("orphan list --node web-1")
	checkOutput(t, "orphan list", code, out, errOut, 0, lines(
		"ORPHAN                                    APP  REVISION  SOURCE                  NODE                                       STATE    READY  FOUND   MESSAGE",
		idDep1+"  web  4         registry.example/web:4  web-1                                      running  1/1    5s ago  -",
		idDep2+"  old  1         -                       "+idWeb2+"  stopped  -      5s ago  -"), "")
	code, out, errOut = f.run("orphan list")
	checkOutput(t, "empty orphan list", code, out, errOut, 0, "", "no orphans\n")
	code, out, errOut = f.run("orphan adopt " + idDep1)
	checkOutput(t, "orphan adopt", code, out, errOut, 5, "", "beckon: the spec is unknown\n")
	if code, out, _ = f.run("orphan adopt " + idDep1); code != 0 || out == "" {
		t.Errorf("orphan adopt: exit %d\n%s", code, out)
	}
	if code, out, _ = f.run("orphan remove " + idDep1); code != 0 || out == "" {
		t.Errorf("orphan remove: exit %d\n%s", code, out)
	}
	for i, want := range []string{
		"GET /api/v1/orphans?limit=100&node=web-1", "GET /api/v1/orphans?limit=100",
		"POST /api/v1/orphans/" + idDep1 + "/adopt {}",
		"POST /api/v1/orphans/" + idDep1 + "/adopt {}", "DELETE /api/v1/orphans/" + idDep1,
	} {
		if f.requests[i] != want {
			t.Errorf("sent %s, want %s", f.requests[i], want)
		}
	}
}
