// Package agentbin creates agent binaries for upgrade tests: the real agent with a
// chosen version, and small fakes that misbehave. All of them have a version stamp,
// so beckon release add accepts them without --version.
package agentbin

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/build"
	"github.com/beckon-fleet/beckon/e2e/harness/repofile"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/internal/version"
)

const agentPackage = "./agent/cmd/beckon-agent"

// Real returns the path of the real agent with version v, in a file named
// beckon-agent that is alone in a temporary directory. The agent is linked once per
// length of version string, with a placeholder that is then replaced with v.
func Real(t testing.TB, v string) string {
	t.Helper()
	placeholder := strings.Repeat("x", len(v))
	binary := compile(t, agentPackage, "-ldflags=-s -w "+version.LinkerFlag(placeholder))
	return write(t, bytes.ReplaceAll(binary, stamp(placeholder), stamp(v)))
}

// Bundle returns a directory like the one that make build creates. It contains
// the server from binDir and the real agent with version v.
func Bundle(t testing.TB, binDir, v string) string {
	t.Helper()
	dir := filepath.Dir(Real(t, v))
	if out, err := exec.Command("cp", filepath.Join(binDir, "beckon"), dir).CombinedOutput(); err != nil {
		t.Fatalf("copy the server: %v: %s", err, out)
	}
	return dir
}

// Outdated is like [Real] for an agent whose requests have protocol version 0,
// which the server rejects with 426.
func Outdated(t testing.TB, v string) string {
	t.Helper()
	const file, current = "agent/internal/serverclient/client.go", "strconv.Itoa(api.Protocol)"
	source := repofile.Read(t, file)
	if !strings.Contains(source, current) {
		t.Fatalf("%s does not contain %s", file, current)
	}
	dir := t.TempDir()
	patched, overlay := filepath.Join(dir, "client.go"), filepath.Join(dir, "overlay.json")
	must(t, os.WriteFile(patched, []byte(strings.ReplaceAll(source, current, "strconv.Itoa(0)")), 0o600))
	must(t, os.WriteFile(overlay, fmt.Appendf(nil, `{"Replace": {%q: %q}}`, file, patched), 0o600))
	return write(t, compile(t, agentPackage, "-overlay="+overlay, "-ldflags=-s -w "+version.LinkerFlag(v)))
}

// Behavior describes a fake agent. The zero value passes the self-test, and then
// exits with code 1 when it is run.
type Behavior struct {
	Hang           bool           // run blocks forever and ignores SIGTERM
	HangInSelfTest bool           // self-test blocks forever and ignores SIGTERM
	SelfTest       map[string]any // replaces fields of the self-test's output
	Log            string         // file to which each start appends its subcommand and a newline
}

// Fake is like [Real] for a small binary that behaves as b describes.
func Fake(t testing.TB, v string, b Behavior) string {
	t.Helper()
	selfTest := map[string]any{
		"version": v, "os": runtime.GOOS, "arch": runtime.GOARCH, "protocol": api.Protocol, "state_formats": []int{1},
	}
	maps.Copy(selfTest, b.SelfTest)
	b.SelfTest = selfTest
	trailer, err := json.Marshal(b)
	must(t, err)
	binary := compile(t, "./e2e/harness/agentbin/fake", "-ldflags=-s -w")
	return write(t, bytes.Join([][]byte{binary, stamp(v), trailer}, []byte("\n")))
}

func stamp(v string) []byte {
	_, value, _ := strings.Cut(version.LinkerFlag(v), "=")
	return []byte(value)
}

// compiled maps the arguments of go build to a function that returns the binary.
var compiled sync.Map

func compile(t testing.TB, pkg string, flags ...string) []byte {
	t.Helper()
	testenv.SkipIfShort(t)
	result, _ := compiled.LoadOrStore(fmt.Sprint(pkg, flags), sync.OnceValues(func() ([]byte, error) {
		output := filepath.Join(t.TempDir(), "binary")
		if err := build.Compile(output, append(flags, pkg)...); err != nil {
			return nil, err
		}
		return os.ReadFile(output)
	}))
	binary, err := result.(func() ([]byte, error))()
	must(t, err)
	return binary
}

// write creates an executable in a child process. If this process wrote it, a
// concurrent fork could inherit the descriptor and make exec fail with ETXTBSY.
func write(t testing.TB, binary []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "beckon-agent")
	cmd := exec.Command("sh", "-c", `cat >"$0" && chmod 755 "$0"`, path)
	cmd.Stdin = bytes.NewReader(binary)
	must(t, cmd.Run())
	return path
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
