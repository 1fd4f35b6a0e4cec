package compose

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/schema"
)

//go:generate go test -run TestSupportPageIsUpToDate . -update

var update = flag.Bool("update", false, "regenerate docs/compose-support.md")

func TestKeyTableMatchesComposeSchema(t *testing.T) {
	var root map[string]any
	must(t, json.Unmarshal([]byte(schema.Schema), &root))
	inSchema := map[string]bool{}
	var walk func(value any, parent string)
	walk = func(value any, parent string) {
		list, _ := value.([]any)
		for _, item := range list {
			walk(item, parent)
		}
		for keyword, child := range asMap(value) {
			switch keyword {
			case "$ref":
				walk(asMap(root["$defs"])[path.Base(child.(string))], parent)
			case "patternProperties":
				walk(slices.Collect(maps.Values(asMap(child))), parent+".*")
			case "additionalProperties":
				walk(child, parent+".*")
			case "properties":
				for key, property := range asMap(child) {
					inSchema[joinKey(parent, key)] = true
					if r, _, ok := findRule(parent, key); !ok {
						t.Errorf("keyTable does not classify %s", joinKey(parent, key))
					} else if r.support == honored || r.support == localOnly {
						walk(property, joinKey(parent, key))
					}
				}
			case "$defs":
			default:
				walk(child, parent)
			}
		}
	}
	walk(root, "")
	for parent := range keyTable {
		for _, key := range tableKeys(parent) {
			full := joinKey(parent, key)
			if !inSchema[full] && !strings.Contains(full, extensionKey) {
				t.Errorf("%s is listed twice or is not in the schema", full)
			}
			delete(inSchema, full)
		}
	}
}

func tableKeys(parent string) (keys []string) {
	for _, r := range keyTable[parent] {
		for entry := range strings.FieldsSeq(r.keys) {
			keys = append(keys, strings.Split(entry, "=")[0])
		}
	}
	slices.Sort(keys)
	return keys
}

const supportIntro = `<!-- Generated from server/internal/compose/keys.go by "make generate". Do not edit. -->

# Compose key support

How Beckon treats each key of the Compose specification. For a guide, see [Compose files](compose.md).

- **Honored** keys work as in Docker Compose, except as noted.
- **CLI only** keys are honored by the CLI and refused in a document that is sent to the API.
- **Ignored** keys cause a warning.
- **Refused** keys cause an error, as does any key that is not listed. Extension keys of other tools
  are allowed.

Ignoring or refusing a key covers everything below it. Some settings need
[host access](compose.md#host-access).
`

func TestSupportPageIsUpToDate(t *testing.T) {
	const file = "../../../docs/compose-support.md"
	labels := map[support]string{
		honored: "Honored", localOnly: "CLI only", ignored: "Ignored", refused: "Refused",
	}
	page := []byte(supportIntro)
	for _, parent := range slices.Sorted(maps.Keys(keyTable)) {
		page = fmt.Appendf(page, "\n## %s\n\n| Key | Support | Notes |\n| --- | --- | --- |\n",
			cmp.Or(strings.ReplaceAll(parent, "*", "NAME"), "Top level"))
		for _, key := range tableKeys(parent) {
			r, exempt, _ := findRule(parent, key)
			label := labels[r.support]
			if exempt != "" {
				label += " unless `" + exempt + "`"
			}
			page = fmt.Appendf(page, "| `%s` | %s | %s |\n", key, label, r.note)
		}
	}
	if *update {
		must(t, os.WriteFile(file, page, 0o644))
	}
	if got, err := os.ReadFile(file); err != nil || string(got) != string(page) {
		t.Errorf("%s is out of date (read error: %v); run make generate", file, err)
	}
}

func TestAllProblemsAreReportedAtOnce(t *testing.T) {
	_, err := LoadDocument(t.Context(), "app", `
x-beckon: {placement: {zone: a}, x-typo: 1}
services:
  a: {build: {ssh: [default]}, imgae: a, x-beckon: {readiness: {path: /}, job: [1]}}
  b:
    image: b
    pull_policy: build
    deploy: {x-beckon: {}}
    oom_kill_disable: true
    volumes: [{type: bind, source: /a, target: /a, bind: {recursive: disabled}}]
networks: {n: {enable_ipv4: false}}`, nil)
	wantError(t, err, "x-beckon.placement.zone: unknown key", "x-beckon.x-typo: unknown key",
		"services.a.build.ssh: a builder", "services.a.imgae: unknown key", "services.b.pull_policy:",
		"services.a.x-beckon.readiness.path: unknown key", "services.a.x-beckon: 'job'",
		"services.b.deploy.x-beckon: unknown key", "services.b.oom_kill_disable:",
		"services.b.volumes[0].bind.recursive:", "networks.n.enable_ipv4:")
}

func TestHarmlessKeysAreWarnings(t *testing.T) {
	p, err := LoadDocument(t.Context(), "app", `
version: "3"
x-anchors: {build: .}
services:
  a:
    image: a$SUFFIX${OTHER:-}
    oom_kill_disable: false
    ports: ["80:80"]
    deploy: {mode: replicated, placement: {constraints: [a]}, update_config: {order: start-first}}`, nil)
	must(t, err)
	wantWarnings(t, p, `"SUFFIX" variable is not set`, "services.a.deploy.placement: ignored",
		"services.a.deploy.update_config.order: ignored", "version: ignored")
}

func TestTyposAreReported(t *testing.T) {
	p, err := LoadDocument(t.Context(), "app", `
x-backend: {}
services:
  a: {image: a, x-becon: {}, volumes: ["/q:/q:r0", "/r:/r:ro,z"], network_mode: host}`, nil)
	must(t, err)
	wantWarnings(t, p, `mount at /q: ignored unknown option "r0"`, "services.a.x-becon: ignored: did you mean")
	wantSame(t, HostAccess(p.Spec),
		[]string{"services.a.network_mode", "services.a.volumes[0] (/q)", "services.a.volumes[1] (/r)"})

	_, err = LoadDocument(t.Context(), "app", `services: {a: {image: a, ports: ["99999:80"], volumes: ["d:/d"]}}`, nil)
	wantError(t, err, "services.a.ports: invalid hostPort", `services.a.volumes: the volume name "d"`)
}
