package docs

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/build"
	"github.com/beckon-fleet/beckon/e2e/harness/cluster"
	"github.com/beckon-fleet/beckon/e2e/harness/dockerenv"
	"github.com/beckon-fleet/beckon/e2e/harness/markdown"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// What the documents tell a reader to type works as it stands there: each line
// of a block under <!-- test: curl --> is run, in order, against a server with
// an active node web-1 and an engine. A comment may name in parentheses, as in
// (instance.publish), what the answer of the next line holds; a block of json
// that follows is the shape of the last answer.
func TestCurlExamples(t *testing.T) {
	testenv.Tools(t, "bash", "curl")
	dockerenv.Require(t)
	root, err := build.Root()
	if err != nil {
		t.Fatal(err)
	}
	name := suite.Image(t)
	for _, document := range []string{"README.md", "PROTOCOL.md"} {
		t.Run(document, func(t *testing.T) {
			t.Parallel()
			text, err := os.ReadFile(filepath.Join(root, document))
			if err != nil {
				t.Fatal(err)
			}
			blocks := parseExamples(string(text))
			if len(blocks) == 0 {
				t.Fatalf("%s has no block to run", document)
			}
			c := suite.NewCluster(t)
			c.Start("")
			n := c.Join("web-1")
			t.Cleanup(func() {
				n.Process.Kill()
				if err := dockerenv.RemoveContainers(n.ID); err != nil {
					t.Error(err)
				}
			})
			n.Start("")
			for _, b := range blocks {
				// The demo's image has another name here, which a demo on the
				// same machine does not use.
				b.script = strings.ReplaceAll(b.script, `"beckon-demo"`, `"`+name+`"`)
				b.run(t, c)
			}
		})
	}
}

// What README.md says of backups works as it stands there, but for where things are.
func TestBackupExample(t *testing.T) {
	t.Parallel()
	testenv.Tools(t, "bash", "openssl")
	text, err := os.ReadFile("../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	c := suite.NewCluster(t)
	c.Start("")
	localPaths := strings.NewReplacer("/var/lib/beckon", c.DataDir, "/etc", t.TempDir(), "/var/backups", t.TempDir(), "$(date +%F)", "today")
	for _, name := range []string{"backup", "restore"} {
		script := markdown.Document(text).Block("test: " + name)
		if script == "" {
			t.Fatalf("README.md does not say how to %s", name)
		}
		cmd := exec.CommandContext(t.Context(), "bash", "-euo", "pipefail", "-c", localPaths.Replace(script))
		cmd.Env = proc.Environ("PATH=" + c.BinDir + ":" + os.Getenv("PATH"))
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", name, err, out)
		}
		c.Stop()
	}
	c.Start("") // with the operator's token of before
	cluster.Must(c, api.GetStatus, api.StatusRequest{})
}

// example is a runnable block of a document.
type example struct {
	script string
	shape  string // of the last answer; "" is not said
}

var examplePattern = regexp.MustCompile("(?m)^<!-- test: curl -->\n```sh\n((?s:.*?))^```\n(?:\n*```json\n((?s:.*?))^```\n)?")

func parseExamples(text string) (all []example) {
	for _, m := range examplePattern.FindAllStringSubmatch(text, -1) {
		all = append(all, example{m[1], m[2]})
	}
	return all
}

var fieldPattern = regexp.MustCompile(`\(([a-z_]+(?:\.[a-z_]+)*)\)`)

// run runs a block line by line: a comment is about the line that follows it.
func (b example) run(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	var fields []string
	var resp any
	for line := range strings.Lines(b.script) {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			for _, m := range fieldPattern.FindAllStringSubmatch(line, -1) {
				fields = append(fields, m[1])
			}
			continue
		}
		resp = runLine(t, c, line)
		for _, field := range fields {
			if !hasField(resp, strings.Split(field, ".")) {
				t.Errorf("%s\nthe answer holds no %s: %v", line, field, resp)
			}
		}
		fields = nil
	}
	if b.shape == "" {
		return
	}
	var shape any
	if err := json.Unmarshal([]byte(b.shape), &shape); err != nil {
		t.Fatalf("the answer shown is no JSON: %v\n%s", err, b.shape)
	}
	for _, mismatch := range shapeMismatches("answer", shape, resp) {
		t.Error(mismatch)
	}
}

// runLine runs one line and returns the JSON that it wrote, or nil for text.
func runLine(t *testing.T, c *cluster.Cluster, line string) (resp any) {
	t.Helper()
	cmd := exec.Command("bash", "-c", line)
	cmd.Dir = t.TempDir()
	cmd.Env = proc.Environ("BECKON_URL="+c.URL, "BECKON_TOKEN="+c.Token, "no_proxy=*")
	out, err := cmd.Output()
	if err != nil {
		t.Errorf("%s\n%v: %s", line, err, out)
	}
	if len(bytes.TrimSpace(out)) == 0 {
		t.Errorf("%s\nit wrote nothing", line)
	}
	if !bytes.HasPrefix(out, []byte("{")) {
		return nil
	}
	var all []any // a document, or a line for each of a list
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		resp = nil
		if err := d.Decode(&resp); err != nil {
			t.Fatalf("%s\nthe answer is no JSON: %v: %s", line, err, out)
		}
		all = append(all, resp)
	}
	if len(all) > 1 {
		return all
	}
	if problem, ok := resp.(map[string]any); ok && problem["code"] != nil && problem["detail"] != nil {
		t.Errorf("%s\nit was refused: %v", line, problem["detail"])
	}
	return resp
}

// hasField reports whether v holds a member with this path, at any depth.
func hasField(v any, path []string) bool {
	switch v := v.(type) {
	case []any:
		return slices.ContainsFunc(v, func(item any) bool { return hasField(item, path) })
	case map[string]any:
		if field, ok := v[path[0]]; ok && (len(path) == 1 || hasField(field, path[1:])) {
			return true
		}
		for _, field := range v {
			if hasField(field, path) {
				return true
			}
		}
	}
	return false
}

// shapeMismatches says where got has not the shape of want: each member that is shown
// is there and of the same type. More members, and other values, are fine.
func shapeMismatches(path string, want, got any) (mismatches []string) {
	switch want := want.(type) {
	case map[string]any:
		object, ok := got.(map[string]any)
		if !ok {
			return []string{path + " is no object"}
		}
		for name, field := range want {
			if found, ok := object[name]; ok {
				mismatches = append(mismatches, shapeMismatches(path+"."+name, field, found)...)
			} else {
				mismatches = append(mismatches, path+"."+name+" is not there")
			}
		}
	case []any:
		list, ok := got.([]any)
		if !ok || len(list) == 0 && len(want) > 0 {
			return []string{path + " is no list, or an empty one"}
		}
		for i := range min(len(want), 1) {
			mismatches = append(mismatches, shapeMismatches(fmt.Sprintf("%s[%d]", path, i), want[i], list[i])...)
		}
	default:
		if reflect.TypeOf(want) != reflect.TypeOf(got) {
			return []string{fmt.Sprintf("%s is %T, and %T is shown", path, got, want)}
		}
	}
	return mismatches
}

func TestExampleParsingAndMatching(t *testing.T) {
	for want, wantMismatch := range map[string]bool{
		`{"a": 1, "b": {"c": ["x"]}}`: false,
		`{"b": {}}`:                   false,
		`{"a": "1"}`:                  true,
		`{"d": 1}`:                    true,
		`{"b": {"c": [1]}}`:           true,
		`[]`:                          true,
	} {
		var shape, got any
		if err := json.Unmarshal([]byte(want), &shape); err != nil {
			t.Fatal(err)
		}
		if err := json.Unmarshal([]byte(`{"a": 2, "b": {"c": ["y", "z"]}, "more": null}`), &got); err != nil {
			t.Fatal(err)
		}
		if mismatches := shapeMismatches("it", shape, got); (len(mismatches) > 0) != wantMismatch {
			t.Errorf("%s: %v", want, mismatches)
		}
		if !hasField(got, []string{"b", "c"}) || hasField(got, []string{"a", "c"}) {
			t.Error("holds finds what is not there, or not what is")
		}
	}
	blocks := parseExamples("<!-- test: curl -->\n```sh\ncurl x\n```\n\n```json\n{}\n```\n<!-- test: curl -->\n```sh\ncurl y\n```\ntext\n")
	if want := []example{{"curl x\n", "{}\n"}, {"curl y\n", ""}}; !slices.Equal(blocks, want) {
		t.Errorf("found %+v", blocks)
	}
}
