package docs

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/dockerenv"
	"github.com/beckon-fleet/beckon/e2e/harness/markdown"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/repofile"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
)

// TestCurlExamples runs each command of every code block marked "test: curl".
// Each Markdown file gets its own server, with Docker and an active node named web-1.
//
// A shell comment may name a field in parentheses or backquotes, such as (token),
// that the next command's response must contain. A JSON block right after the
// example shows the shape of the last response. A block marked "test: file NAME"
// becomes a file in the working directory.
func TestCurlExamples(t *testing.T) {
	testenv.Tools(t, "bash", "curl", "jq", "tar")
	if len(parseExamples(repofile.Read(t, "README.md"))) == 0 {
		t.Error("README.md has no runnable example")
	}
	image := suite.Image(t)
	for _, document := range repofile.Docs(t) {
		// Use the test image, so that a demo on this machine is not affected.
		text := strings.ReplaceAll(repofile.Read(t, document), "beckon-demo", image)
		blocks := parseExamples(text)
		if len(blocks) == 0 {
			continue
		}
		t.Run(document, func(t *testing.T) {
			t.Parallel()
			fleet := suite.NewFleet(t)
			if strings.Contains(text, "(install_command)") { // the field requires an agent release
				fleet.Env = append(fleet.Env, "BECKON_AGENT_BINARIES="+fleet.BinDir)
			}
			fleet.Start("")
			n := fleet.Join("web-1")
			t.Cleanup(func() {
				n.Process.Kill()
				if err := dockerenv.RemoveResources(n.ID); err != nil {
					t.Error(err)
				}
			})
			n.Start("")
			dir := writeExampleFiles(t, text)
			for _, b := range blocks {
				b.run(t, fleet, dir)
			}
		})
	}
}

var filePattern = regexp.MustCompile("(?m)^<!-- test: file (\\S+) -->\n```\\w+\n((?s:.*?))^```\n")

// writeExampleFiles writes each code block in text that is marked "test: file NAME"
// to a file in a new directory, and returns the directory.
func writeExampleFiles(t *testing.T, text string) string {
	t.Helper()
	dir, files := t.TempDir(), fstest.MapFS{}
	for _, m := range filePattern.FindAllStringSubmatch(text, -1) {
		files[m[1]] = &fstest.MapFile{Data: []byte(m[2])}
	}
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}
	return dir
}

// TestBackupExample runs the blocks marked "test: backup" and "test: restore"
// with temporary paths.
func TestBackupExample(t *testing.T) {
	t.Parallel()
	testenv.Tools(t, "bash", "openssl")
	text := repofile.Read(t, repofile.Docs(t)...)
	fleet := suite.NewFleet(t)
	fleet.Start("")
	localPaths := strings.NewReplacer(
		"/var/lib/beckon", fleet.DataDir,
		"/etc", t.TempDir(),
		"/var/backups", t.TempDir(),
		"$(date +%F)", "today",
	)
	for _, name := range []string{"backup", "restore"} {
		script := markdown.Document(text).Block("test: " + name)
		if script == "" {
			t.Fatalf("no document has a block marked <!-- test: %s -->", name)
		}
		cmd := exec.CommandContext(t.Context(), "bash", "-euo", "pipefail", "-c", localPaths.Replace(script))
		cmd.Env = proc.Environ("PATH=" + fleet.BinDir + ":" + os.Getenv("PATH"))
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", name, err, out)
		}
		fleet.Stop()
	}
	fleet.Start("") // the original admin token must still work
	testfleet.Must(fleet, api.GetStatus, api.StatusRequest{})
}

// example is a runnable code block.
type example struct {
	script string
	shape  string // sample JSON of the last response, if any
}

var examplePattern = regexp.MustCompile(
	"(?m)^<!-- test: curl -->\n```sh\n((?s:.*?))^```\n(?:\n*```json\n((?s:.*?))^```\n)?")

func parseExamples(text string) (all []example) {
	for _, m := range examplePattern.FindAllStringSubmatch(text, -1) {
		all = append(all, example{m[1], m[2]})
	}
	return all
}

var fieldPattern = regexp.MustCompile("[(`]([a-z_]+(?:\\.[a-z_]+)*)[)`]")

// run executes each line separately and checks its response. A trailing
// backslash or pipe continues a line.
func (e example) run(t *testing.T, fleet *testfleet.Fleet, dir string) {
	t.Helper()
	var fields []string
	var resp any
	for line := range strings.Lines(strings.NewReplacer("\\\n", "", "|\n", "|").Replace(e.script)) {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			for _, m := range fieldPattern.FindAllStringSubmatch(line, -1) {
				fields = append(fields, m[1])
			}
			continue
		}
		resp = runLine(t, fleet, dir, line)
		for _, field := range fields {
			if !hasField(resp, strings.Split(field, ".")) {
				t.Errorf("%s\nresponse has no field %s: %v", line, field, resp)
			}
		}
		fields = nil
	}
	if e.shape == "" {
		return
	}
	var shape any
	if err := json.Unmarshal([]byte(e.shape), &shape); err != nil {
		t.Fatalf("sample response is not valid JSON: %v\n%s", err, e.shape)
	}
	for _, mismatch := range shapeMismatches("response", shape, resp) {
		t.Error(mismatch)
	}
}

// unsuccessfulState matches a deployment or command that has not succeeded,
// which the HTTP status does not reveal.
var unsuccessfulState = regexp.MustCompile(
	`"state":\s*"(waiting|starting|degraded|unknown|queued|delivered|acked|failed|rejected|canceled)"`)

// runLine runs a shell command and returns its decoded JSON output, or nil if
// the output is plain text.
func runLine(t *testing.T, fleet *testfleet.Fleet, dir, line string) (resp any) {
	t.Helper()
	cmd := exec.Command("bash", "-o", "pipefail", "-c", line)
	cmd.Dir = dir
	cmd.Env = proc.Environ("BECKON_URL="+fleet.URL, "BECKON_TOKEN="+fleet.Token, "no_proxy=*")
	out, err := cmd.Output()
	if err != nil {
		t.Errorf("%s\n%v: %s", line, err, out)
	}
	if len(bytes.TrimSpace(out)) == 0 {
		t.Errorf("%s\nno output", line)
	}
	if strings.Contains(line, "Prefer: wait") && unsuccessfulState.Match(out) {
		t.Errorf("%s\noperation did not succeed: %s", line, out)
	}
	if !bytes.HasPrefix(out, []byte("{")) {
		return nil
	}
	var all []any // more than one for NDJSON
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		resp = nil
		if err := d.Decode(&resp); err != nil {
			t.Fatalf("%s\nresponse is not valid JSON: %v: %s", line, err, out)
		}
		all = append(all, resp)
	}
	if len(all) > 1 {
		return all
	}
	if problem, ok := resp.(map[string]any); ok && problem["code"] != nil && problem["detail"] != nil {
		t.Errorf("%s\nrequest failed: %v", line, problem["detail"])
	}
	return resp
}

// hasField reports whether v contains the field path at any depth.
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

// shapeMismatches lists the fields of want that are missing from got or have a
// different type. It ignores values and additional fields.
func shapeMismatches(path string, want, got any) (mismatches []string) {
	switch want := want.(type) {
	case map[string]any:
		object, ok := got.(map[string]any)
		if !ok {
			return []string{path + " is not an object"}
		}
		for name, field := range want {
			if found, ok := object[name]; ok {
				mismatches = append(mismatches, shapeMismatches(path+"."+name, field, found)...)
			} else {
				mismatches = append(mismatches, path+"."+name+" is missing")
			}
		}
	case []any:
		list, ok := got.([]any)
		if !ok || len(list) == 0 && len(want) > 0 {
			return []string{path + " is empty or not an array"}
		}
		for i := range min(len(want), 1) {
			mismatches = append(mismatches, shapeMismatches(fmt.Sprintf("%s[%d]", path, i), want[i], list[i])...)
		}
	default:
		if reflect.TypeOf(want) != reflect.TypeOf(got) {
			return []string{fmt.Sprintf("%s has type %T, want %T", path, got, want)}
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
		if mismatches := shapeMismatches("response", shape, got); (len(mismatches) > 0) != wantMismatch {
			t.Errorf("shapeMismatches(%s) = %v, want mismatch: %v", want, mismatches, wantMismatch)
		}
		if !hasField(got, []string{"b", "c"}) || hasField(got, []string{"a", "c"}) {
			t.Error("hasField() must find b.c and must not find a.c")
		}
	}
	blocks := parseExamples("<!-- test: curl -->\n```sh\ncurl x\n```\n\n```json\n{}\n```\n" +
		"<!-- test: curl -->\n```sh\ncurl y\n```\ntext\n")
	if want := []example{{"curl x\n", "{}\n"}, {"curl y\n", ""}}; !slices.Equal(blocks, want) {
		t.Errorf("parseExamples() = %+v, want %+v", blocks, want)
	}
}
