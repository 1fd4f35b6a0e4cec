package api_test

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

// fieldClasses classifies every field of a spec. It maps a class and the path of a
// parent field to the names of that parent's fields, separated by spaces.
//
// A field is "public" if Redact retains it, and otherwise "confidential". It is
// also "host" if setting it to an arbitrary value needs host access. A name that
// ends in * covers all the fields below it, and is allowed only in the most
// restrictive class, "confidential host".
var fieldClasses = map[string]map[string]string{
	"public": {
		"services": `image archive.file_id archive.sha256 archive.size_bytes platform pull_policy secrets databases
			replicas job depends_on.condition depends_on.restart min_ready_s ready_timeout_s restart
			max_restarts update_order stop_signal stop_grace_period_s node_env drain_timeout_s`,
		"services.build": `context.file_id context.sha256 context.size_bytes git.url git.ref git.dir platforms
			timeout_s strategy secrets no_cache pull network dockerfile target builder_image
			output_dir spa nodejs_image server_image`,
		"source":             "url ref dir files profiles",
		"":                   "mirror",
		"services.routes":    "host path strip_path port redirect tls certificate",
		"services.ports":     "target published published_end host_ip protocol",
		"services.mounts":    "source target read_only no_copy subpath create_host_path selinux size_bytes mode uid gid",
		"services.resources": "cpu_cores cpu_shares cpuset mem_bytes mem_reservation_bytes mem_swap_bytes",
		"services.container": "init read_only tty stdin_open shm_size_bytes cap_drop",
		"networks":           "internal attachable enable_ipv6",
		"files":              "archive.file_id archive.sha256 archive.size_bytes single_file",
	},
	"public host": {
		"services": "mounts.type mounts.propagation resources.pids",
		"services.container": `name ulimits.soft ulimits.hard oom_score_adj network_mode pid ipc uts cgroup
			privileged cap_add`,
		"volumes":  "name external driver",
		"networks": "name external driver",
	},
	"confidential": {
		"services":              "entrypoint command env readiness.http readiness.port readiness.disable",
		"services.networks":     "aliases ipv4_address ipv6_address mac_address priority",
		"services.health_check": "test interval_ms timeout_ms start_period_ms start_interval_ms retries",
		"services.container":    "hostname domainname user group_add working_dir expose dns dns_search dns_opt extra_hosts",
		"services.build":        "args labels extra_hosts dockerfile_inline install_cmd build_cmd",
		"source":                "variables",
		"configs":               "content keep_existing",
		"secret_files":          "content keep_existing",
	},
	"confidential host": {
		"services.container": `labels tmpfs sysctls logging.* userns_mode security_opt runtime devices.*
			device_cgroup_rules device_requests.*`,
		"volumes":  "driver_opts labels",
		"networks": "driver_opts labels subnets.*",
	},
}

func classOf(path string) string {
	for class, groups := range fieldClasses {
		for parent, names := range groups {
			for name := range strings.FieldsSeq(names) {
				prefix, wildcard := strings.CutSuffix(strings.TrimPrefix(parent+"."+name, "."), "*")
				if path == prefix || wildcard && class == "confidential host" && strings.HasPrefix(path, prefix) {
					return class
				}
			}
		}
	}
	return "unclassified"
}

// singleFieldValues maps the path of each scalar field reachable from typ to a
// value of type typ in which only that field is set. If set is false, the values
// have the same structure, but the field is zero.
func singleFieldValues(typ reflect.Type, set bool) map[string]reflect.Value {
	values := map[string]reflect.Value{}
	wrap := func(prefix string, inner reflect.Type, store func(outer, inner reflect.Value)) {
		for path, value := range singleFieldValues(inner, set) {
			outer := reflect.New(typ).Elem()
			if m, ok := outer.Addr().Interface().(*api.Mount); ok {
				m.Type = api.MountVolume
			}
			store(outer, value)
			values[prefix+path] = outer
		}
	}
	switch typ.Kind() {
	case reflect.Struct:
		for field := range typ.Fields() {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			if !field.Anonymous {
				name = "." + name
			}
			wrap(name, field.Type, func(outer, v reflect.Value) { outer.FieldByIndex(field.Index).Set(v) })
		}
	case reflect.Pointer:
		wrap("", typ.Elem(), func(outer, v reflect.Value) { outer.Set(v.Addr()) })
	case reflect.Slice:
		wrap("", typ.Elem(), func(outer, v reflect.Value) { outer.Set(reflect.Append(outer, v)) })
	case reflect.Map:
		wrap("", typ.Elem(), func(outer, v reflect.Value) {
			outer.Set(reflect.MakeMap(typ))
			outer.SetMapIndex(reflect.ValueOf("beckon.app"), v)
		})
	default:
		values[""] = reflect.New(typ).Elem()
		for _, sample := range []any{true, -1.0, "beckon_other"} {
			if v := reflect.ValueOf(sample); set && v.CanConvert(typ) {
				values[""].Set(v.Convert(typ))
			}
		}
		if set && values[""].CanUint() {
			values[""].SetUint(1)
		}
	}
	return values
}

// Whoever adds a field must decide how Redact and HostAccess treat it.
func TestEverySpecFieldIsClassified(t *testing.T) {
	unset := singleFieldValues(reflect.TypeFor[api.AppSpec](), false)
	for path, value := range singleFieldValues(reflect.TypeFor[api.AppSpec](), true) {
		spec, got := value.Interface().(api.AppSpec), "public"
		if reflect.DeepEqual(spec.Redact(), unset[path].Interface().(api.AppSpec).Redact()) {
			got = "confidential"
		}
		if len(spec.HostAccess()) > 0 {
			got += " host"
		}
		if want := classOf(path[1:]); got != want && !spec.Redacted {
			t.Errorf("%s is treated as %q, but fieldClasses has it as %q", path[1:], got, want)
		}
	}
}

func TestRedactRetainsVariableNames(t *testing.T) {
	spec := specWith(t, web(`"env": {"PASSWORD": "hunter2"}`))
	if value, ok := spec.Redact().Services["web"].Env["PASSWORD"]; !ok || value != "" {
		t.Errorf("redacted PASSWORD = %q, %v; want an empty value", value, ok)
	}
	if spec.Services["web"].Env["PASSWORD"] != secretValue {
		t.Error("Redact() changed the original")
	}
}

func TestHostAccessDependsOnValues(t *testing.T) {
	check := func(fields string, want ...string) {
		t.Helper()
		if got := specWith(t, fields).HostAccess(); !slices.Equal(got, want) {
			t.Errorf("%s: HostAccess() = %v, want %v", fields, got, want)
		}
	}
	// The first value of each option needs no host access. All other values do.
	for field, values := range map[string][]string{
		"name":          {`"db"`, `"beckon-0a1b2c_shop_web"`, `"3f2a9c3f2a9c"`},
		"labels":        {`{"traefik.enable": ""}`, `{"beckon.app": ""}`, `{"com.docker.compose.project": ""}`},
		"tmpfs":         {`{"/a": "", "/b": "exec,size=64m,mode=1777"}`, `{"/a": "size=1,dev"}`, `{"/a": "rbind"}`},
		"ulimits":       {`{"nofile": {}, "memlock": {"soft": -1, "hard": -1}}`, `{"rtprio": {}}`},
		"sysctls":       {`{"net.core.somaxconn": ""}`, `{"kernel.core_pattern": ""}`, `{"net./../vm": ""}`},
		"logging":       {`{"options": {"max-size": ""}}`, `{"driver": "syslog"}`, `{"options": {"syslog-address": ""}}`},
		"cap_add":       {`["chown", "CAP_SETUID"]`, `["CHOWN", "NET_ADMIN"]`, `["ALL"]`},
		"security_opt":  {`["no-new-privileges:true"]`, `["no-new-privileges=false"]`, `["seccomp=unconfined"]`},
		"network_mode":  {`"none"`, `"host"`, `"bridge"`, `"container:x"`},
		"pid":           {`"service:My_db.1"`, `"host"`},
		"ipc":           {`"shareable"`, `"host"`},
		"cgroup":        {`"private"`, `"host"`},
		"oom_score_adj": {`500`, `-1`},
	} {
		check(container(`"` + field + `": ` + values[0]))
		for _, value := range values[1:] {
			check(container(`"`+field+`": `+value), "services.web.container."+field)
		}
	}
	check(`"volumes": {"data": {"driver": "local"}}, "networks": {"back": {"driver": "bridge"}}`)
	check(web(`"resources": {"pids": 10000}`))
	check(web(`"resources": {"pids": 4000000}`), "services.web.resources.pids")
	check(mount(`"type": "bind", "source": "/etc/localtime", "read_only": true`), "services.web.mounts[0]")

	const inner = `"mounts": [{"type": "file", "source": "site/a/b", "read_only": true}, {"type": "file", `
	check(web(inner + `"source": "site/a/b"}]`))
	check(web(inner + `"source": "site", "read_only": true}]`))
	check(web(inner+`"source": "site"}]`), "services.web.mounts[0]")
	check(web(inner+`"source": "."}]`), "services.web.mounts[0]")
}
