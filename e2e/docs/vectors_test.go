package docs

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/markdown"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

const vectorDir = "../../schema/vectors"

// The vectors are what PROTOCOL.md says to a program that has no line of ours,
// and it notices when one of them is not.
func TestVectorsWithPython(t *testing.T) {
	testenv.Tools(t, "/usr/bin/python3")
	if out, err := exec.CommandContext(t.Context(), "/usr/bin/python3", "-c", "import argon2, cryptography").CombinedOutput(); err != nil {
		testenv.Missing(t, "run scripts/setup.sh test: "+string(out))
	}
	check := filepath.Join(vectorDir, "check.py")
	if out, err := exec.CommandContext(t.Context(), check).CombinedOutput(); err != nil {
		t.Errorf("%v:\n%s", err, out)
	}
	files, err := filepath.Glob(vectorDir + "/*.json")
	if err != nil || len(files) == 0 {
		t.Fatalf("no vectors: %v", err)
	}
	corrupt := strings.NewReplacer(`"node_id": "node_0`, `"node_id": "node_1`, `"pin": "2`, `"pin": "3`, "2M9X", "2M9Y",
		`"x-protocol": "1"`, `"x-protocol": "2"`, `"status": 200`, `"status": 201`)
	corruptDir := t.TempDir()
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err == nil {
			err = os.WriteFile(filepath.Join(corruptDir, filepath.Base(file)), []byte(corrupt.Replace(string(text))), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	out, err := exec.CommandContext(t.Context(), check, corruptDir).CombinedOutput()
	for _, file := range files {
		name := strings.TrimSuffix(filepath.Base(file), ".json")
		if err == nil || !regexp.MustCompile(`(?m)^`+name+`: .*, not None$`).Match(out) {
			t.Errorf("%s: the check does not notice other bytes (%v):\n%s", name, err, out)
		}
	}
}

// A request is signed with openssl and a shell, as PROTOCOL.md shows it.
func TestSignedRequestOpenSSLExample(t *testing.T) {
	testenv.Tools(t, "bash", "openssl", "basenc", "base64")
	text, err := os.ReadFile("../../PROTOCOL.md")
	if err != nil {
		t.Fatal(err)
	}
	file, err := os.ReadFile(vectorDir + "/request.json")
	if err != nil {
		t.Fatal(err)
	}
	var vectors []struct {
		Request struct{ Headers map[string]string }
	}
	if err := json.Unmarshal(file, &vectors); err != nil {
		t.Fatal(err)
	}
	out, err := runScript(t, markdown.Document(text).Block("test: openssl request"))
	headers := vectors[0].Request.Headers
	if err != nil || out == "" || headers["signature"] != "beckon=:"+out+":" {
		t.Errorf("the example prints %q and not %s (%v)", out, headers["signature"], err)
	}
	for _, name := range []string{"content-digest", "signature-input", "signature"} {
		if !strings.Contains(string(text), ": "+headers[name]+"\n") {
			t.Errorf("section 3.4 shows another %s than %s", name, headers[name])
		}
	}
}
