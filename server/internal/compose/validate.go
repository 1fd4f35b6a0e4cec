package compose

import (
	"regexp"
	"strconv"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// validate runs the same checks that the server will run on the project. Files and
// build contexts have not been uploaded yet, so it uses placeholders for them.
func (c *converter) validate(p *Project) {
	spec := p.Spec.Clone()
	for key := range p.Uploads {
		source := spec.Files[key]
		source.Archive = &api.Archive{FileID: "pending"}
		spec.Files[key] = source
	}
	for _, s := range spec.Services {
		if b := s.Build; b != nil && b.Git == nil && b.Context == nil {
			b.Context = &api.Archive{FileID: "pending"}
		}
	}
	if err := spec.Validate(); err != nil {
		detail := api.AsError(err).Detail
		field, _, _ := strings.Cut(detail, ": ")
		if endsWithRange.MatchString(detail) { // state the unit, since the Compose key has no _s or _ms suffix
			detail += timeUnits[unitSuffix.FindString(field)]
		}
		c.problems = append(c.problems, composeKey(spec, field)+detail[len(field):])
	}
	if err := p.Placement.Validate(); err != nil {
		c.refuse("x-beckon.placement", "%s", api.AsError(err).Detail)
	}
	if err := p.Rollout.Validate(); err != nil {
		field, problem, _ := strings.Cut(api.AsError(err).Detail, ": ")
		c.refuse(joinKey(extensionKey, unitSuffix.ReplaceAllString(field, "")), "%s", problem)
	}
}

// HostAccess returns the settings in spec that give the app access to the host. It is
// like [api.AppSpec.HostAccess], but returns Compose keys for display. The key of a
// mount is followed by the mount's source in parentheses.
func HostAccess(spec api.AppSpec) (keys []string) {
	for _, field := range spec.HostAccess() {
		key := composeKey(spec, field)
		if m := serviceField.FindStringSubmatch(field); m != nil {
			if i, err := strconv.Atoi(m[4]); err == nil {
				key += " (" + spec.Services[m[2]].Mounts[i].Source + ")"
			}
		}
		keys = append(keys, key)
	}
	return keys
}

// Spec fields that have a different name in Compose. Each pair is a prefix of the
// field's path and the Compose key that replaces that prefix.
var (
	topLevelKeys = [][2]string{{"secret_files", "secrets"}, {"files", "x-beckon.files"}, {"source", "x-beckon.source"}}
	serviceKeys  = [][2]string{
		{"env", "environment"},
		{"health_check", "healthcheck"},
		{"max_restarts", "restart"},
		{"mounts", "volumes"},
		{"replicas", "deploy.replicas"},
		{"update_order", "deploy.update_config.order"},
		{"archive", "x-beckon.archive"},
		{"build.git.url", "build.context"},
		{"build.git.ref", "build.context"},
		{"build.git.dir", "build.context"},
		{"build.context.", "x-beckon.build.context."},
		{"build.strategy", "x-beckon.build.strategy"},
		{"build.install_cmd", "x-beckon.build.install_cmd"},
		{"build.build_cmd", "x-beckon.build.build_cmd"},
		{"build.output_dir", "x-beckon.build.output_dir"},
		{"build.spa", "x-beckon.build.spa"},
		{"build.nodejs_image", "x-beckon.build.nodejs_image"},
		{"build.server_image", "x-beckon.build.server_image"},
		{"build.builder_image", "x-beckon.build.builder_image"},
		{"build.timeout", "x-beckon.build.timeout"},
		{"drain_timeout", "x-beckon.drain_timeout"},
		{"job", "x-beckon.job"},
		{"min_ready", "x-beckon.min_ready"},
		{"node_env", "x-beckon.node_env"},
		{"readiness", "x-beckon.readiness"},
		{"ready_timeout", "x-beckon.ready_timeout"},
		{"routes", "x-beckon.routes"},
		{"secrets", "x-beckon.secrets"},
		{"databases", "x-beckon.databases"},
		{"container.name", "container_name"},
		{"container.device_requests", "deploy.resources.reservations.devices"},
		{"container.", ""},
		{"resources.cpu_cores", "cpus"},
		{"resources.mem_bytes", "mem_limit"},
		{"resources.mem_swap", "memswap_limit"},
		{"resources.pids", "pids_limit"},
		{"resources.", ""},
	}
)

var (
	// serviceField matches a path such as "services.web.mounts[0].source". Its groups
	// are "services.web.", "web", "mounts[0].source", "0" and ".source".
	serviceField = regexp.MustCompile(`^(services\.([^.]+)\.)((?:mounts\[(\d+)\])?(.*))$`)
	unitSuffix   = regexp.MustCompile(`_(s|ms|bytes)$`)

	endsWithRange = regexp.MustCompile(`\d+ to \d+$`)
	timeUnits     = map[string]string{"_s": " seconds", "_ms": " milliseconds"}
)

// composeKey translates the path of a spec field to a Compose key.
func composeKey(spec api.AppSpec, field string) string {
	m := serviceField.FindStringSubmatch(field)
	if m == nil {
		field = strings.NewReplacer(".subnets[", ".ipam.config[", "].cidr", "].subnet").Replace(field)
		return replacePrefix(field, topLevelKeys)
	}
	prefix, mounts := m[1], spec.Services[m[2]].Mounts
	if i, err := strconv.Atoi(m[4]); err == nil && i < len(mounts) {
		if kind := mounts[i].Type; kind == api.MountConfig || kind == api.MountSecret {
			return prefix + string(kind) + "s." + mounts[i].Source + m[5]
		}
	}
	return prefix + unitSuffix.ReplaceAllString(replacePrefix(m[3], serviceKeys), "")
}

func replacePrefix(s string, replacements [][2]string) string {
	for _, r := range replacements {
		if rest, ok := strings.CutPrefix(s, r[0]); ok {
			return r[1] + rest
		}
	}
	return s
}
