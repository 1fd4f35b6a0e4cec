package sim

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/fakedocker"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
)

const stackCompose = `
services:
  db:
    image: db:1
    restart: always
    volumes: [data:/data]
    healthcheck: {test: [CMD, check]}
  migrate:
    image: job:1
    depends_on: {db: {condition: service_healthy}}
  web:
    image: ${WEB_IMAGE}
    container_name: shop-web
    networks: [default, front]
    depends_on: {migrate: {condition: service_completed_successfully}}
    healthcheck: {test: [CMD, check]}
    x-beckon: {readiness: {http: /healthz, port: 80}}
volumes: {data: {}}
networks: {front: {}}
`

func deployStack(sim *simfleet.Fleet, webImage string) api.Deployment {
	sim.T.Helper()
	return sim.DeployDefinition("shop", api.AppDefinition{
		Compose: stackCompose, Variables: map[string]string{"WEB_IMAGE": webImage},
	})
}

// runWithStack runs test in parallel, on a fleet whose node runs the app in
// stackCompose. Whatever the test does, the app's migrate job must run only
// once.
func runWithStack(t *testing.T, test func(*testing.T, *simfleet.Fleet, api.Deployment)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sim, cfg := newFleetWithDocker(t)
		sim.StartAgent(cfg)
		d := deployStack(sim, "web:1")
		expectRunning(sim, "db:1", "web:1")
		test(t, sim, d)
		if starts := sim.Docker.SoleContainer(t, "job:1").Starts; len(starts) != 1 {
			t.Errorf("job started at %v, want once", starts)
		}
	})
}

func expectDeployment(sim *simfleet.Fleet, id string, state api.DeploymentState, message string) {
	sim.T.Helper()
	d := simfleet.Must(sim, api.GetDeployment, api.DeploymentRequest{ID: id})
	if d.State != state || !strings.Contains(d.Message, message) {
		sim.T.Errorf("revision %d is %s (%s), want %s (%s)", d.Revision, d.State, d.Message, state, message)
	}
}

func TestStackHealsWithoutServer(t *testing.T) {
	runWithStack(t, func(t *testing.T, sim *simfleet.Fleet, d api.Deployment) {
		sim.StopServer()
		expectHealed := func(after string) {
			time.Sleep(time.Minute)
			got := slices.Sorted(slices.Values(sim.Docker.RunningImages()))
			if !slices.Equal(got, []string{"db:1", "web:1"}) {
				t.Errorf("running images after %s = %v, want db:1 and web:1", after, got)
			}
		}
		sim.Docker.Restart()
		expectHealed("an engine restart")
		for _, image := range []string{"db:1", "job:1", "web:1"} {
			sim.Docker.DeleteContainers(image)
		}
		sim.Docker.DeleteNetworks()
		expectHealed("deleting everything")
		sim.StartServer()
		time.Sleep(2 * time.Minute)
		expectDeployment(sim, d.ID, api.DeploymentRunning, "")
	})
}

func TestStoppedStackStartsAfterNetworkPrune(t *testing.T) {
	runWithStack(t, func(_ *testing.T, sim *simfleet.Fleet, _ api.Deployment) {
		simfleet.Must(sim, api.StopApp, api.ChangeAppRequest{App: "shop"})
		expectRunning(sim)
		sim.Docker.DeleteNetworks()
		sim.Docker.Restart()
		expectRunning(sim)
		simfleet.Must(sim, api.StartApp, api.ChangeAppRequest{App: "shop"})
		expectRunning(sim, "db:1", "web:1")
	})
}

func TestFailingChecksDegradeStack(t *testing.T) {
	runWithStack(t, func(_ *testing.T, sim *simfleet.Fleet, d api.Deployment) {
		for _, step := range []struct {
			change func(*fakedocker.Container)
			want   api.DeploymentState
		}{
			{func(c *fakedocker.Container) { c.State.Health.Status = "unhealthy" }, api.DeploymentDegraded},
			{func(c *fakedocker.Container) { c.State.Health.Status = "healthy" }, api.DeploymentRunning},
			{func(c *fakedocker.Container) { c.RefusesProbes = true }, api.DeploymentDegraded},
			{func(c *fakedocker.Container) { c.RefusesProbes = false }, api.DeploymentRunning},
		} {
			sim.Docker.Modify("web:1", step.change)
			expectRunning(sim, "db:1", "web:1")
			expectDeployment(sim, d.ID, step.want, "")
		}
	})
}

func TestFailedDeployRestoresStack(t *testing.T) {
	runWithStack(t, func(t *testing.T, sim *simfleet.Fleet, d api.Deployment) {
		for image, message := range map[string]string{
			"missing:2": "not found", "crash:2": "code 1", "unhealthy:2": "health",
		} {
			failed := deployStack(sim, image)
			expectRunning(sim, "db:1", "web:1")
			expectDeployment(sim, failed.ID, api.DeploymentFailed, message)
			expectDeployment(sim, d.ID, api.DeploymentRunning, "")
		}
		if name := sim.Docker.SoleContainer(t, "web:1").Name; name != "/shop-web" {
			t.Errorf("name of the restored container = %s, want /shop-web", name)
		}
		if stops := sim.Docker.SoleContainer(t, "db:1").Stops; len(stops) != 0 {
			t.Errorf("the unchanged service was stopped at %v", stops)
		}
	})
}

func TestVolumeOutlivesStack(t *testing.T) {
	runWithStack(t, func(t *testing.T, sim *simfleet.Fleet, _ api.Deployment) {
		simfleet.Must(sim, api.DeleteApp, api.DeleteAppRequest{App: "shop"})
		expectRunning(sim)
		volumes := simfleet.Must(sim, api.ListVolumes, api.ListVolumesRequest{}).Items
		if len(volumes) != 1 || volumes[0].Key != "data" || volumes[0].InUse ||
			volumes[0].SizeBytes == nil || *volumes[0].SizeBytes != fakedocker.VolumeSizeBytes {
			t.Fatalf("volumes = %+v, want data, unused and measured", volumes)
		}
		simfleet.Must(sim, api.DeleteVolume, api.DeleteVolumeRequest{ID: volumes[0].ID})
		time.Sleep(time.Minute)
		if left := append(sim.Docker.Networks(), sim.Docker.Volumes()...); len(left) != 0 {
			t.Errorf("networks and volumes = %v, want none", left)
		}
	})
}
