package compose

import (
	"strings"
	"testing"
)

// withService returns a Compose file whose service web has the given keys.
func withService(keys string) string {
	return `
services:
  web: {image: web, ` + keys + `}
  db: {image: db, volumes: ["data:/data"]}
  cache: {image: cache, volumes: [/anonymous]}
  debug: {build: ., profiles: [debug]}
volumes: {data: }
networks: {back: }
configs: {conf: {content: text}}
secrets: {key: {environment: NUM}, both: {environment: NUM, x-beckon: {keep_existing: true}}, none: {}}`
}

// conversions maps Compose keys to spec fields. It covers the syntax that Export
// does not write; TestExportRoundTrips covers the rest.
var conversions = map[string]string{
	`command: "a 'b c'", entrypoint: ""`:      `command: [a, b c], entrypoint: []`,
	`environment: [NUM, UNSET, E=, A=$$x]`:    `env: {NUM: "3", E: "", A: $x}`,
	`environment: {NUM: , x-a: true, F: 1.5}`: `env: {NUM: "3", x-a: "true", F: "1.5"}`,
	`restart: "on-failure:3", scale: $NUM`:    `restart: on-failure, max_restarts: 3, replicas: 3`,
	`pull_policy: if_not_present`:             `pull_policy: missing`,
	`stop_grace_period: 1500ms`:               `stop_grace_period_s: 2`,
	`cpu_quota: 5000, cpu_period: 20000`:      `resources: {cpu_cores: 0.25}`,
	`healthcheck: {disable: true}`:            `health_check: {test: [NONE]}`,
	`healthcheck: {test: ok, retries: $NUM}`:  `health_check: {test: [CMD-SHELL, ok], retries: 3}`,
	`mac_address: "02:00:00:00:00:01"`:        `networks: {default: {mac_address: "02:00:00:00:00:01"}}`,
	`networks: [default], ports: [], dns: ""`: ``,
	`gpus: all`:                                `container: {device_requests: [{count: -1, capabilities: [gpu]}]}`,
	`tmpfs: "/run/:size=1m", expose: [80]`:     `container: {tmpfs: {/run: size=1m}, expose: ["80"]}`,
	`ulimits: {nofile: 9}, group_add: [44]`:    `container: {ulimits: {nofile: {soft: 9, hard: 9}}, group_add: ["44"]}`,
	`extra_hosts: {b: "::1", a: host-gateway}`: `container: {extra_hosts: ["a:host-gateway", "b:::1"]}`,

	`devices: [/dev/dri, a.com/gpu=0]`: `container: {
		devices: [{source: /dev/dri, target: /dev/dri, permissions: rwm}],
		device_requests: [{driver: cdi, device_ids: [a.com/gpu=0]}]}`,

	`ports: [80, "[::1]:53-54:63-64/udp", "9000-9009:90"]`: `ports: [{target: 80},
		{target: 63, published: 53, host_ip: "::1", protocol: udp},
		{target: 64, published: 54, host_ip: "::1", protocol: udp},
		{target: 90, published: 9000, published_end: 9009}]`,

	`deploy: {resources: {limits: {cpus: "0.1", memory: 8M, pids: 9}, reservations: {memory: 1k}}}`: `
		resources: {cpu_cores: 0.1, mem_bytes: 8388608, pids: 9, mem_reservation_bytes: 1024}`,

	`restart: always, deploy: {restart_policy: {condition: on-failure, max_attempts: 2}}`: `
		restart: on-failure, max_restarts: 2`,

	`depends_on: {debug: {condition: service_healthy, required: false}}`: ``,

	`volumes_from: ["db:ro"]`: `depends_on: {db: {condition: service_started}},
		mounts: [{type: volume, source: data, target: /data, read_only: true}]`,

	`volumes: ["/srv/:/a/:ro,z", /b], configs: [conf], secrets: [{source: key, target: k, mode: 0400}]`: `
		mounts: [{type: bind, source: /srv, target: /a, read_only: true, selinux: z, create_host_path: true},
		{type: volume, target: /b}, {type: config, source: conf, target: /conf, read_only: true},
		{type: secret, source: key, target: /run/secrets/k, mode: 256, read_only: true}]`,

	`x-beckon: {databases: [orders, users]}`: `
		databases: [orders, users]`,
	`x-beckon: {secrets: [pay], readiness: {http: /up, port: $NUM}, min_ready: 5s, ready_timeout: 2m}`: `
		secrets: [pay], readiness: {http: /up, port: 3}, min_ready_s: 5, ready_timeout_s: 120`,
	`x-beckon: {routes: [{host: a$NUM.test, path: /a, strip_path: "true", port: $NUM}], drain_timeout: 0}`: `
		routes: [{host: a3.test, path: /a, strip_path: true, port: 3}], drain_timeout_s: 0`,
}

func TestServiceConversion(t *testing.T) {
	for keys, fields := range conversions {
		t.Run(keys, func(t *testing.T) {
			p, err := LoadDocument(t.Context(), "app", withService(keys), map[string]string{"NUM": "3"})
			must(t, err)
			wantYAML(t, p.Spec.Services["web"], "{image: web, "+fields+"}")
		})
	}
}

func TestLinksBecomeAliasesAndDependencies(t *testing.T) {
	p, err := LoadDocument(t.Context(), "app", withService(`links: ["db:sql", "db:pg"]`), nil)
	must(t, err)
	wantYAML(t, p.Spec.Services["web"].DependsOn, `db: {condition: service_started, restart: true}`)
	wantYAML(t, p.Spec.Services["db"].Networks, `default: {aliases: [sql, pg]}`)
}

func TestErrorsNameComposeKeys(t *testing.T) {
	for keys, want := range map[string]string{
		`mem_limit: 1k`:                          "services.web.mem_limit: must be at least",
		`x-beckon: {ready_timeout: 2h}`:          "x-beckon.ready_timeout: must be 0 to 3600 seconds",
		`cpus: NaN`:                              "NaN",
		`container_name: "ab cd"`:                "services.web.container_name:",
		`stop_grace_period: 9h`:                  "services.web.stop_grace_period:",
		`x-beckon: {min_ready: 9h}`:              "services.web.x-beckon.min_ready:",
		`x-beckon: {min_ready: 5}`:               "services.web.x-beckon: 'min_ready'",
		`x-beckon: {drain_timeout: 9h}`:          "services.web.x-beckon.drain_timeout:",
		`x-beckon: {routes: [{host: a}]}`:        "services.web.x-beckon.routes[0].port: required",
		`x-beckon: {routes: [{domain: a}]}`:      "services.web.x-beckon.routes[0].domain: unknown key",
		`x-beckon: {routes: [a]}`:                "services.web.x-beckon: 'routes[0]'",
		`x-beckon: 5`:                            "services.web.x-beckon:",
		`volumes: ["other:/a"]`:                  `services.web.volumes[0].source: volume "other" is not defined`,
		`volumes: ['C:\data:/a']`:                "services.web.volumes[0]: the source must be",
		`volumes: [{type: npipe, target: /a}]`:   "services.web.volumes[0].type:",
		`configs: [{source: conf, mode: 04755}]`: "services.web.configs.conf.mode:",
		`configs: [other]`:                       "configs.other: used by a service but not defined",
		`secrets: [key]`:                         "secrets.key.environment: variable NUM is not set",
		`secrets: [both]`:                        "mutually exclusive",
		`secrets: [none]`:                        "secrets.none: has no content",
		`depends_on: [debug]`:                    "services.web.depends_on.debug: the service is disabled",
		`depends_on: [1]`:                        "services.web.depends_on",
		`networks: [other]`:                      "services.web.networks:",
		`links: ["db:cache"]`:                    "refers to two services",
		`links: ["db:a", "cache:a"]`:             "refers to two services",
		`links: [db], networks: [back]`:          "shares none of the app's networks",
		`volumes_from: [cache]`:                  "anonymous volume",
		`volumes_from: ["container:db"]`:         "services.web.volumes_from: only",
		`scale: 2, deploy: {replicas: 3}`:        "services.web.scale: conflicts",
		`cpus: 1, cpu_quota: 5000`:               "services.web.cpu_quota: conflicts",
		`user: [a]`:                              "services.web.user must be a string",
		`user: "${NAME:?set it}"`:                "set it",
		`volumes: ["$DIR:/a"]`:                   `"DIR" variable is not set`,
		`environment: {A: "hunter2${"}`:          "services.web.environment.A",
	} {
		_, err := LoadDocument(t.Context(), "app", withService(keys), nil)
		wantError(t, err, want)
		if err != nil && strings.Contains(err.Error(), "hunter2") {
			t.Errorf("error %q quotes a value", err)
		}
	}
}
