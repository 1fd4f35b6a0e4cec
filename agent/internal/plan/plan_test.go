package plan

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/desired"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

type services = map[string]api.Service

// revision returns a revision that uses each service's image name as its config
// hash, so changing the image changes the configuration.
func revision(t *testing.T, s services) *desired.Revision {
	t.Helper()
	rev := &desired.Revision{Spec: api.AppSpec{Services: s}}
	var err error
	if rev.Slots, err = Slots(rev.Spec, PortUsage{}, func(api.Port) bool { return true }); err != nil {
		t.Fatal(err)
	}
	for i, slot := range rev.Slots {
		rev.Slots[i].ConfigHash = s[slot.Service].Image
	}
	return rev
}

func running(rev *desired.Revision) (o Observed) {
	for _, slot := range rev.Slots {
		o.Instances = append(o.Instances, Instance{Uptime: time.Hour, Instance: workload.Instance{
			Identity: slot.Identity(), ID: slot.Name(), Ports: slot.Ports, State: workload.Running,
		}})
	}
	return o
}

// formatSteps formats each step as "ACTION SERVICE.REPLICA", such as "stop a.1".
func formatSteps(steps []Step) string {
	var parts []string
	for _, s := range steps {
		parts = append(parts, string(s.Action)+" "+s.Slot.Name())
	}
	return strings.Join(parts, ", ")
}

func TestPlanFirstStepsOfADeploy(t *testing.T) {
	data := []api.Mount{{Type: api.MountVolume, Source: "data"}}
	dir := []api.Mount{{Type: api.MountFile, Source: "site"}}
	inDir := []api.Mount{{Type: api.MountFile, Source: "site/conf", ReadOnly: true}}
	port := []api.Port{{Target: 80, Published: 80}}
	udp := []api.Port{{Target: 80, Published: 80, Protocol: "udp"}}
	named := api.ContainerOptions{Name: "x"}
	fixedIP := map[string]api.NetworkAttachment{"default": {IPv4Address: "10.0.0.2"}}
	afterB := map[string]api.Dependency{"b": {Condition: api.ServiceCompleted}}
	const stopOldFirst = "stop a.1, wait b.1"
	for name, tc := range map[string]struct {
		old, next services
		want      string
	}{
		"unchanged":   {services{"a": {}}, services{"a": {}}, ""},
		"independent": {services{}, services{"a": {}, "b": {}}, "create a.1, create b.1"},
		"stop-first":  {services{"a": {}}, services{"a": {Image: "2"}}, "stop a.1, wait a.1"},
		"start-first": {services{"a": {}}, services{"a": {Image: "2", UpdateOrder: api.StartFirst}}, "create a.1"},
		"scale down":  {services{"a": {Replicas: new(2)}}, services{"a": {}}, ""},
		"job first": {
			services{"a": {}}, services{"a": {Image: "2", DependsOn: afterB}, "b": {}}, "create b.1, wait a.1",
		},
		"renamed": {services{"a": {}}, services{"b": {}}, "create b.1"},
		"volume":  {services{"a": {Mounts: data}}, services{"b": {Mounts: data}}, stopOldFirst},
		"shared": {
			services{"a": {Mounts: data}}, services{"a": {Mounts: data}, "b": {Mounts: data}}, "create b.1",
		},
		"subdirectory of the old mount": {
			services{"a": {Mounts: dir}}, services{"b": {Mounts: inDir}}, stopOldFirst,
		},
		"port":     {services{"a": {Ports: port}}, services{"b": {Ports: port}}, stopOldFirst},
		"protocol": {services{"a": {Ports: port}}, services{"b": {Ports: udp}}, "create b.1"},
		"name":     {services{"a": {Container: named}}, services{"b": {Container: named}}, stopOldFirst},
		"address":  {services{"a": {Networks: fixedIP}}, services{"b": {Networks: fixedIP}}, stopOldFirst},
	} {
		app := desired.App{Current: revision(t, tc.old), Pending: revision(t, tc.next)}
		if got := formatSteps(Plan(app, running(app.Current))); got != tc.want {
			t.Errorf("%s: Plan() = %q, want %q", name, got, tc.want)
		}
		if got := Plan(desired.App{}, running(app.Current)); got != nil {
			t.Errorf("%s: Plan() without desired state = %q, want no steps", name, formatSteps(got))
		}
	}
}

func TestPlanFollowsDependenciesThroughCompletedJobs(t *testing.T) {
	rev := revision(t, services{
		"db":      {},
		"migrate": {DependsOn: map[string]api.Dependency{"db": {Condition: api.ServiceHealthy}}},
		"seed":    {DependsOn: map[string]api.Dependency{"migrate": {Condition: api.ServiceCompleted}}},
		"web":     {DependsOn: map[string]api.Dependency{"seed": {Condition: api.ServiceCompleted}}},
	})
	rev.Slots[1].Completed, rev.Slots[2].Completed = true, true
	o := running(rev)
	o.Instances = slices.Delete(o.Instances, 1, 3)
	db, web := &o.Instances[0], &o.Instances[1]
	expect := func(want string) {
		t.Helper()
		if got := formatSteps(Plan(desired.App{Current: rev}, o)); got != want {
			t.Errorf("Plan() = %q, want %q", got, want)
		}
	}
	db.State, web.State = workload.Created, workload.Created
	expect("start db.1, wait web.1")
	db.State, db.Health = workload.Running, api.HealthStarting
	expect("wait db.1, wait web.1")
	db.Health = api.Healthy
	expect("start web.1")
	web.State, rev.Slots[0].Stopped, rev.Slots[3].Stopped = workload.Running, true, true
	expect("wait db.1, stop web.1")
}

func TestPlanAfterExit(t *testing.T) {
	for name, tc := range map[string]struct {
		service api.Service
		code    int
		bootID  string
		want    string
	}{
		"completed":         {},
		"crashed":           {code: 1, want: "fail a.1"},
		"never listened":    {service: api.Service{Ports: []api.Port{{Target: 80}}}, want: "fail a.1"},
		"stopped by hand":   {service: api.Service{Restart: api.RestartAlways}, want: "start a.1"},
		"reboot":            {bootID: "new", want: "start a.1"},
		"job before reboot": {service: api.Service{Job: true}, bootID: "new"},
		"job interrupted":   {service: api.Service{Job: true}, code: 255, bootID: "new", want: "start a.1"},
	} {
		rev := revision(t, services{"a": tc.service})
		o := running(rev)
		o.BootID, o.Instances[0].State, o.Instances[0].Exit = tc.bootID, workload.Exited, &workload.Exit{Code: tc.code}
		if got := formatSteps(Plan(desired.App{Current: rev}, o)); got != tc.want {
			t.Errorf("%s: Plan() = %q, want %q", name, got, tc.want)
		}
	}
}

func TestSlotsAssignsPorts(t *testing.T) {
	hostPort := func(n int) []api.Port { return []api.Port{{Target: 80, Published: n}} }
	spec := api.AppSpec{Services: services{
		"a": {Replicas: new(2), Ports: []api.Port{{Target: 80, Published: 1, PublishedEnd: 4}}},
	}}
	isFree := func(p api.Port) bool { return p.Published != 1 }
	for name, tc := range map[string]struct {
		usage PortUsage
		want  []int
	}{
		"new": {PortUsage{}, []int{2, 3}},
		"previous port is free": {
			PortUsage{Previous: map[string][]api.Port{"a.2": hostPort(2)}}, []int{3, 2},
		},
		"previous port is bound by this app": {
			PortUsage{Previous: map[string][]api.Port{"a.2": hostPort(1)}, BoundByApp: hostPort(1)}, []int{2, 1},
		},
		"previous port is bound by another process": {
			PortUsage{Previous: map[string][]api.Port{"a.2": hostPort(1)}}, []int{2, 3},
		},
		"port is assigned to another app": {
			PortUsage{Reserved: hostPort(2)}, []int{3, 4},
		},
		"exhausted": {PortUsage{Reserved: append(hostPort(2), hostPort(3)...)}, nil},
	} {
		slots, err := Slots(spec, tc.usage, isFree)
		var got []int
		for _, slot := range slots {
			got = append(got, slot.Ports[0].Published)
		}
		if !slices.Equal(got, tc.want) || (err != nil) != (tc.want == nil) {
			t.Errorf("%s: Slots() assigned %v, %v, want %v", name, got, err, tc.want)
		}
	}
}
