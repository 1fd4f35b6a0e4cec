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
	"github.com/beckon-fleet/beckon/e2e/harness/repofile"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

const vectorDir = "../../schema/vectors"

// An independent Python implementation of the protocol must accept the test
// vectors and reject corrupted copies.
func TestVectorsWithPython(t *testing.T) {
	testenv.SkipUnlessFull(t)
	testenv.Tools(t, "/usr/bin/python3")
	probe := exec.CommandContext(t.Context(), "/usr/bin/python3", "-c", "import argon2, cryptography")
	if out, err := probe.CombinedOutput(); err != nil {
		testenv.SkipOrFailInCI(t, "install python3-argon2 and python3-cryptography: "+string(out))
	}
	check := filepath.Join(vectorDir, "check.py")
	if out, err := exec.CommandContext(t.Context(), check).CombinedOutput(); err != nil {
		t.Errorf("check.py: %v\n%s", err, out)
	}
	files, err := filepath.Glob(vectorDir + "/*.json")
	if err != nil || len(files) == 0 {
		t.Fatalf("no vectors: %v", err)
	}
	corrupt := strings.NewReplacer(`"node_id": "node_0`, `"node_id": "node_1`, `"pin": "2`, `"pin": "3`, "2M9X", "2M9Y",
		`"x-protocol": "1"`, `"x-protocol": "2"`, `"status": 200`, `"status": 201`)
	corruptDir := t.TempDir()
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err == nil {
			corrupted := []byte(corrupt.Replace(string(data)))
			err = os.WriteFile(filepath.Join(corruptDir, filepath.Base(file)), corrupted, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	out, err := exec.CommandContext(t.Context(), check, corruptDir).CombinedOutput()
	for _, file := range files {
		name := strings.TrimSuffix(filepath.Base(file), ".json")
		if err == nil || !regexp.MustCompile(`(?m)^`+name+`: .*, want None$`).Match(out) {
			t.Errorf("check.py did not reject the corrupted %s vector (error: %v):\n%s", name, err, out)
		}
	}
}

// The documented openssl commands must reproduce the request vector's
// signature.
func TestSignedRequestOpenSSLExample(t *testing.T) {
	testenv.Tools(t, "bash", "openssl", "basenc", "base64")
	text := repofile.Read(t, "PROTOCOL.md")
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
		t.Errorf("example printed %q, want the signature in %s (error: %v)", out, headers["signature"], err)
	}
	for _, name := range []string{"content-digest", "signature-input", "signature"} {
		if !strings.Contains(text, ": "+headers[name]+"\n") {
			t.Errorf("PROTOCOL.md does not show the header %s: %s", name, headers[name])
		}
	}
}
