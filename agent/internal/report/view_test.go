package report

import (
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/app"
	"github.com/beckon-fleet/beckon/api"
)

func TestDiffReportsEachChangeOnce(t *testing.T) {
	var view serverView
	asOf := time.Now()
	view.reset([]string{"dep_1"}, asOf)
	for _, step := range []struct {
		name     string
		observed app.Observation
		want     int
	}{
		{"nothing known", app.Observation{}, 0},
		{"progress", app.Observation{Progress: []api.DeploymentReport{
			{DeploymentID: "dep_2", State: api.DeploymentStarting, Message: "pulling images"},
		}}, 1},
		{"volume created", app.Observation{Volumes: []api.VolumeStatus{{Key: "data"}}}, 1},
		{"volume deleted", app.Observation{Volumes: []api.VolumeStatus{}}, 1},
		{"deployment missing", app.Observation{Complete: true}, 1},
	} {
		for _, want := range []int{step.want, 0} {
			r := view.diff(asOf, step.observed)
			if itemCount(r) != want {
				t.Errorf("%s: diff() = %+v, want %d items", step.name, r, want)
			}
			view.markReported(r)
		}
	}
}
