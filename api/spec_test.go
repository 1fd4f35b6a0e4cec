package api_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// secretValue stands for a confidential value.
const secretValue = "hunter2"

const baseSpec = `{
	"services": {
		"web": {"image": "nginx"},
		"My_db.1": {"image": "redis", "ports": [{"target": 1, "published": 6379, "host_ip": "127.0.0.1"}]}
	},
	"volumes": {"data": {}}, "networks": {"back": {}}, "configs": {".env": {}}, "secret_files": {"key": {}},
	"files": {"site": {}, "app.ini": {"single_file": true, "archive": {"file_id": "file_1"}}}
}`

// specWith returns baseSpec with the given top-level JSON fields merged in.
func specWith(t *testing.T, fields string) (spec api.AppSpec) {
	t.Helper()
	for _, text := range []string{baseSpec, "{" + fields + "}"} {
		if err := api.UnmarshalStrict([]byte(text), &spec); err != nil {
			t.Fatalf("%s: %v", text, err)
		}
	}
	return spec
}

// These helpers build JSON fragments of the service "web" for specWith.

func web(fields string) string       { return `"services": {"web": {` + fields + `}}` }
func container(fields string) string { return web(`"container": {` + fields + `}`) }
func mount(fields string) string     { return web(`"mounts": [{"target": "/x", ` + fields + `}]`) }
func port(fields string) string      { return `"ports": [{"target": 80, ` + fields + `}]` }

// wantInvalid checks that err is nil if want is empty, and otherwise that it is
// an Invalid error that contains want but no confidential value.
func wantInvalid(t *testing.T, input any, err error, want string) {
	t.Helper()
	if want == "" && err == nil {
		return
	}
	if want == "" || !errors.Is(err, api.Invalid) ||
		!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), secretValue) {
		t.Errorf("%+v: error = %v, want %q", input, err, want)
	}
}

func TestValidateSpec(t *testing.T) {
	for _, c := range [][2]string{
		{``, ""},
		{`"redacted": true`, "app export"},
		{`"services": null`, "1 to 50 services"},
		{`"services": {"..": {"image": "x"}}`, "invalid name"},
		{`"services": {"p": {"archive": {"file_id": "f"}}}`, "only to containers"},
		{`"volumes": {"a/b": {}}`, "volumes: invalid key"},
		{`"volumes": {"data": {"name": "/etc"}}`, "volumes.data.name"},
		{`"networks": {"back": {"subnets": [{"cidr": "hunter2"}]}}`, "networks.back.subnets[0].cidr"},
		{`"files": {"../x": {}}`, "clean relative path"},
		{`"files": {"site/a": {}}`, "inside another"},
		{`"files": {"site": {"archive": {"file_id": "f", "sha256": "../x"}}}`, "files.site.archive.sha256"},
		{`"secret_files": {"key": {"content": "eA==", "keep_existing": true}}`, "secret_files.key"},
		{web(`"env": {"discovery.type": "single-node"}`), ""},
		{web(`"env": {"A=hunter2": ""}`), "services.web.env"},
		{web(`"image": "a/../../containers"`), "services.web.image"},
		{web(`"secrets": ["db", "db"]`), "duplicate"},
		{web(`"databases": ["db", "db"]`), "duplicate"},
		{web(`"databases": ["db"], "container": {"network_mode": "none"}`), "cannot be combined with network_mode"},
		{web(`"databases": ["db"], "container": {"name": "other.db.internal"}`), "container.name: cannot contain a dot"},
		{web(`"databases": ["db"], "container": {"hostname": "a.test"}`), "container.hostname: cannot contain a dot"},
		{web(`"databases": ["db"], "container": {"name": "web", "hostname": "web", "domainname": "a.test"}`), ""},
		{web(`"container": {"name": "a.test", "hostname": "a.test"}`), ""},
		{web(`"depends_on": {"none": {}}`), `"none" is not defined`},
		{web(`"depends_on": {"web": {}}`), "cycle: web -> web"},
		{web(`"depends_on": {"My_db.1": {"condition": "x"}}`), "condition"},
		{web(`"job": true, "restart": "always"`), "a job"},
		{web(`"replicas": 99`), ""},
		{web(`"replicas": 100`), "101 instances"},
		{web(`"replicas": -1`), "web.replicas"},
		{web(`"replicas": 2, ` + port(`"published": 80`)), "fixed published port"},
		{web(`"replicas": 2, ` + port(`"published": 80, "published_end": 81`)), ""},
		{web(`"replicas": 3, ` + port(`"published": 80, "published_end": 81`)), "for each replica"},
		{web(`"replicas": 2, "networks": {"back": {"ipv4_address": "10.0.0.2"}}`), "static address"},
		{web(`"update_order": "start-first", "container": {"name": "web"}`), "container name"},
		{web(port(`"published": 6379`)), "more than once"},
		{web(port(`"published": 6379, "host_ip": "0.0.0.0"`)), "more than once"},
		{web(port(`"published": 6379, "host_ip": "::"`)), ""},
		{web(port(`"published": 6379, "protocol": "udp"`)), ""},
		{web(`"networks": {"default": {}, "none": {}}`), `"none" is not defined`},
		{web(`"readiness": {"http": "/"}`), "readiness.port"},
		{web(`"readiness": {"http": "@hunter2/", "port": 80}`), "readiness.http"},
		{web(`"health_check": {"test": ["hunter2"]}`), "health_check.test"},
		{container(`"network_mode": "service:My_db.1"`), ""},
		{container(`"network_mode": "beckon_other_default"`), "container.network_mode"},
		{container(`"pid": "service:none"`), "container.pid"},
		{container(`"extra_hosts": ["hunter2"]`), "extra_hosts"},
		{container(`"device_requests": [{"count": 1, "device_ids": ["0"]}]`), "device_requests[0]"},
		{container(`"tmpfs": {"/run": "", "/run/": ""}`), "same target"},
		{mount(`"type": "npipe"`), "mounts[0].type"},
		{mount(`"type": "volume", "source": "/etc"`), "not defined"},
		{mount(`"type": "volume", "source": "data", "subpath": "../x"`), "subpath"},
		{mount(`"type": "volume", "uid": 0`), "does not apply"},
		{mount(`"type": "file", "source": "site/a b"`), ""},
		{mount(`"type": "file", "source": "site/../../etc"`), "clean relative path"},
		{mount(`"type": "file", "source": "site/a:/b"`), "clean relative path"},
		{mount(`"type": "file", "source": "app.ini/x"`), "not defined"},
		{mount(`"type": "file", "source": "site", "selinux": "z,rshared"`), "selinux"},
		{mount(`"type": "config", "source": ".env", "mode": 2541`), "mode"},
		{mount(`"type": "bind", "source": "other_volume"`), "absolute path"},
		{web(`"mounts": [{"type": "volume", "target": "/etc:/host"}]`), "mounts[0].target"},
	} {
		wantInvalid(t, c[0], specWith(t, c[0]).Validate(), c[1])
	}
}

func TestProcessRefusesContainerSettings(t *testing.T) {
	for want, service := range map[string]api.Service{
		"":                   {Replicas: new(2), Ports: []api.Port{{Target: 80}}},
		"p.container":        {Container: api.ContainerOptions{User: "root"}},
		"p.mounts":           {Mounts: []api.Mount{{Type: api.MountTmpfs, Target: "/x"}}},
		"p.health_check":     {HealthCheck: new(api.HealthCheck)},
		"p.resources.cpuset": {Resources: api.Resources{CPUSet: "0"}},
	} {
		service.Archive, service.Command = &api.Archive{FileID: "file_1"}, []string{"./run"}
		wantInvalid(t, want, api.AppSpec{Services: map[string]api.Service{"p": service}}.Validate(), want)
	}
}

func TestDeployResultOfLargestSpecFitsOutputLimit(t *testing.T) {
	for replicas, minPorts := range map[int]int{1: 700, 100: 3} {
		service := api.Service{Image: "x", Replicas: &replicas}
		for (api.AppSpec{Services: map[string]api.Service{"web": service}}).Validate() == nil {
			service.Ports = append(service.Ports, api.Port{Target: 65535})
		}
		ports := len(service.Ports) - 1
		assigned := api.Port{Target: 65535, Published: 65535, HostIP: "0.0.0.0", Protocol: "tcp"}
		data, err := json.Marshal(api.DeployResult{Instances: slices.Repeat([]api.Instance{{
			Service: "web", Replica: 100, ID: strings.Repeat("f", 64), Name: strings.Repeat("n", 75),
			Runtime: api.RuntimeDocker, State: api.InstanceRunning, Health: api.Healthy, Restarts: 10,
			StartedAt: new(time.Unix(1, 1)), Ports: slices.Repeat([]api.Port{assigned}, ports),
		}}, replicas)})
		if err != nil || len(data) > api.MaxOutput || ports < minPorts {
			t.Errorf("%d replicas may have %d ports, and the result has %d bytes, %v", replicas, ports, len(data), err)
		}
	}
}

func TestStartOrder(t *testing.T) {
	spec := api.AppSpec{Services: map[string]api.Service{
		"a": {DependsOn: map[string]api.Dependency{"b": {}, "c": {}}},
		"b": {Container: api.ContainerOptions{NetworkMode: "service:c"}},
		"c": {},
	}}
	if order, err := spec.StartOrder(); err != nil || fmt.Sprint(order) != "[c b a]" {
		t.Errorf("StartOrder() = %v, %v; want [c b a]", order, err)
	}
	spec.Services["c"] = api.Service{DependsOn: map[string]api.Dependency{"b": {}}}
	_, err := spec.StartOrder()
	wantInvalid(t, "cycle", err, "cycle: b -> c -> b")
}

func TestClone(t *testing.T) {
	fields := web(`"entrypoint": [], "env": {"A": "1"}, "mounts": [{"type": "tmpfs", "mode": 1}]`)
	spec := specWith(t, fields)
	clone := spec.Clone()
	if !reflect.DeepEqual(clone, spec) {
		t.Errorf("Clone() = %+v, want %+v", clone, spec)
	}
	clone.Services["web"].Env["A"], *clone.Services["web"].Mounts[0].Mode = "2", 2
	clone.Archives()[0].SHA256 = "changed"
	if !reflect.DeepEqual(spec, specWith(t, fields)) {
		t.Errorf("changing the clone changed the original: %+v", spec)
	}
}

func TestInstanceConfigOmitsSettingsThatNeedNoRestart(t *testing.T) {
	base := specWith(t, "").Services["web"].InstanceConfig()
	for fields, want := range map[string]bool{
		`"replicas": 3, "depends_on": {"x": {}}, "readiness": {}, "min_ready_s": 1`: true,
		`"env": {"A": ""}`:    false,
		`"entrypoint": []`:    false,
		`"restart": "always"`: false,
	} {
		if same := reflect.DeepEqual(base, specWith(t, web(fields)).Services["web"].InstanceConfig()); same != want {
			t.Errorf("%s: unchanged = %v, want %v", fields, same, want)
		}
	}
}

func TestPortString(t *testing.T) {
	for want, p := range map[string]api.Port{
		"0.0.0.0:8080->80/tcp":  {Target: 80, Published: 8080},
		"[::1]:auto->53/udp":    {Target: 53, HostIP: "::1", Protocol: "udp"},
		"0.0.0.0:80-89->80/tcp": {Target: 80, Published: 80, PublishedEnd: 89},
	} {
		if got := p.String(); got != want {
			t.Errorf("String() = %q, want %q", got, want)
		}
	}
}

func FuzzDecodeAppSpec(f *testing.F) {
	f.Add(baseSpec)
	f.Add(`{"services": {"a": {"image": "x", "mounts": [{"type": "bind", "source": "/", "target": "/x"}]}}}`)
	f.Fuzz(func(t *testing.T, text string) {
		var spec api.AppSpec
		if api.UnmarshalStrict([]byte(text), &spec) != nil || spec.Validate() != nil {
			return
		}
		if order, err := spec.StartOrder(); err != nil || len(order) != len(spec.Services) {
			t.Errorf("StartOrder() = %v, %v; want every service", order, err)
		}
		if paths := spec.Redact().HostAccess(); len(paths) > len(spec.HostAccess()) {
			t.Errorf("redacting added host access: %v", paths)
		}
	})
}
