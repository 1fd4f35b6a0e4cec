package app

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// intendedDifferences lists the fields in which Beckon may differ from Docker
// Compose, with the value that each tool sets. See docs/compose.md.
var intendedDifferences = map[string]struct{ compose, beckon string }{
	"HostConfig.PidsLimit":                 {"", "4096"},
	"HostConfig.RestartPolicy.Name":        {"always", "unless-stopped"},
	"HostConfig.LogConfig.Config.max-size": {"", "10m"},
	"HostConfig.LogConfig.Config.max-file": {"", "3"},
}

func TestMatchesDockerCompose(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	projects, err := filepath.Glob("testdata/differential/*")
	if err != nil || len(projects) == 0 {
		t.Fatalf("found no projects: %v", err)
	}
	for _, project := range projects {
		t.Run(filepath.Base(project), func(t *testing.T) {
			t.Parallel()
			b := testbed.New(t, suite.BinDir(t), engine.Docker26)
			if err := os.CopyFS(b.Dir, os.DirFS(project)); err != nil {
				t.Fatal(err)
			}
			b.Engine.Compose("--project-directory", b.Dir, "up", "--detach")
			want := inspectAll(t, b.Engine, "com.docker.compose.service", "com.docker.compose.container-number")
			b.Engine.Compose("--project-directory", b.Dir, "down", "--volumes", "--timeout", "0")
			b.Beckon("deploy")
			got := inspectAll(t, b.Engine, "beckon.service", "beckon.replica")

			all := maps.Clone(want)
			maps.Copy(all, got)
			for _, key := range slices.Sorted(maps.Keys(all)) {
				_, field, _ := strings.Cut(key, ": ")
				allowed := intendedDifferences[field]
				if got[key] != want[key] && (got[key] != allowed.beckon || want[key] != allowed.compose) {
					t.Errorf("%s = %q, want %q", key, got[key], want[key])
				}
			}
		})
	}
}

var (
	// generatedName matches Docker object IDs and the name prefixes of project "diff".
	generatedName = regexp.MustCompile(`\b[0-9a-f]{64}\b|\b[0-9a-f]{12}\b|(beckon-\w{6}_)?diff_`)
	// containerName matches the generated name of a container.
	containerName = regexp.MustCompile(`^(diff-|beckon-\w{6}_diff_)`)
	// toolLabel matches the labels that each tool adds for its own use.
	toolLabel = regexp.MustCompile(`Labels\.(beckon|com\.docker\.compose)\.`)
)

// inspectAll returns the settings of all containers, networks and named volumes
// as a map from "OBJECT: FIELD" to value. Generated names are removed.
func inspectAll(t *testing.T, e *engine.Engine, serviceLabel, replicaLabel string) map[string]string {
	t.Helper()
	var containers []struct {
		Config, HostConfig map[string]any
		Image, Path        string
		Args               []any
		Mounts             []map[string]any
		NetworkSettings    struct{ Networks map[string]map[string]any }
	}
	inspect(t, e, &containers, "container", "--all")
	if len(containers) == 0 {
		t.Fatal("the project has no containers")
	}
	fields := map[string]string{}
	for _, c := range containers {
		labels := c.Config["Labels"].(map[string]any)
		prefix := fmt.Sprintf("%s.%s: ", labels[serviceLabel], labels[replicaLabel])
		// Several fields can request the same mount, so compare the resulting mounts.
		for _, m := range c.Mounts {
			flatten(fields, fmt.Sprint(prefix, "Mounts.", m["Destination"]), pick(m, "Type", "RW", "Propagation"))
		}
		requested, _ := c.HostConfig["Mounts"].([]any)
		for _, item := range requested {
			m := item.(map[string]any)
			flatten(fields, fmt.Sprint(prefix, "Mounts.", m["Target"]), pick(m, "TmpfsOptions", "VolumeOptions"))
		}
		delete(c.HostConfig, "Mounts")
		delete(c.HostConfig, "Binds")
		delete(c.Config, "Volumes")
		delete(c.Config, "Image") // a name; the ID is compared instead
		fields[prefix+"Image"] = c.Image
		fields[prefix+"Command"] = fmt.Sprintf("%q %q", c.Path, c.Args)
		flatten(fields, prefix+"Config", c.Config)
		flatten(fields, prefix+"HostConfig", c.HostConfig)
		for name, n := range c.NetworkSettings.Networks {
			aliases, _ := n["Aliases"].([]any)
			n["Aliases"] = slices.DeleteFunc(aliases, func(a any) bool { return containerName.MatchString(a.(string)) })
			flatten(fields, prefix+"Networks."+name, pick(n, "Aliases", "IPAMConfig"))
		}
	}
	var networks, volumes []map[string]any
	inspect(t, e, &networks, "network", "--filter", "type=custom")
	inspect(t, e, &volumes, "volume", "--filter", "name=named")
	for _, object := range append(networks, volumes...) {
		settings := pick(object, "Driver", "Options", "Labels", "Internal", "Attachable", "EnableIPv6")
		if strings.Contains(fmt.Sprint(object["IPAM"]), "10.99.") { // other subnets are assigned by the engine
			settings["IPAM"] = object["IPAM"]
		}
		flatten(fields, fmt.Sprint(object["Name"], ": Settings"), settings)
	}
	return fields
}

// inspect decodes the details of the objects that "docker KIND ls" lists.
func inspect(t *testing.T, e *engine.Engine, into any, kind string, listFlags ...string) {
	t.Helper()
	ids := strings.Fields(e.Docker(append([]string{kind, "ls", "--quiet"}, listFlags...)...))
	if len(ids) == 0 {
		return
	}
	if err := json.Unmarshal([]byte(e.Docker(append([]string{kind, "inspect"}, ids...)...)), into); err != nil {
		t.Fatal(err)
	}
}

func pick(object map[string]any, keys ...string) map[string]any {
	picked := map[string]any{}
	for _, key := range keys {
		picked[key] = object[key]
	}
	return picked
}

// flatten stores each leaf of a JSON value under its dotted path. Lists are
// treated as sets, because Compose builds many of them from maps.
func flatten(fields map[string]string, path string, value any) {
	switch value := value.(type) {
	case nil:
	case map[string]any:
		if len(value) == 0 && strings.Contains(path, "ExposedPorts.") {
			fields[strings.TrimSuffix(path, "/tcp")] = "exposed" // TCP is the default
		}
		for key, item := range value {
			flatten(fields, path+"."+key, item)
		}
	case []any:
		var items []string
		for _, item := range value {
			text := strings.TrimPrefix(fmt.Sprint(item), "CAP_") // optional in capability names
			items = append(items, generatedName.ReplaceAllString(text, ""))
		}
		slices.Sort(items)
		flatten(fields, path, strings.TrimSpace(strings.Join(slices.Compact(items), " ")))
	default:
		if !toolLabel.MatchString(path) {
			fields[generatedName.ReplaceAllString(path, "")] = generatedName.ReplaceAllString(fmt.Sprint(value), "")
		}
	}
}
