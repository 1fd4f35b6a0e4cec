// Package helm gives tests access to the beckon-kube-agent chart. Under make
// test-full they can run Helm, which scripts/setup.sh builds. In other test runs they
// can read checked-in manifests that Helm rendered earlier.
package helm

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/util/yaml"

	"github.com/beckon-fleet/beckon/e2e/harness/build"
	"github.com/beckon-fleet/beckon/e2e/harness/repofile"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// ChartPath is the chart's directory, relative to the repository root.
const ChartPath = "agent/chart/beckon-kube-agent"

// The values with which the checked-in manifests were rendered.
const (
	Namespace = "beckon"
	Release   = "beckon-kube-agent"
	ServerURL = "https://beckon.example.com:8443"
	CASHA256  = "cafecafecafecafecafecafecafecafecafecafecafecafecafecafecafecafe"
	Token     = "bkn_join_placeholder"
)

// ChartDir returns the absolute path of the chart's directory.
func ChartDir(t testing.TB) string {
	t.Helper()
	root, err := build.Root()
	if err != nil {
		t.Fatal(err)
	}
	return filepath.Join(root, ChartPath)
}

// Binary returns the path of Helm. It skips the test unless it runs under make
// test-full.
func Binary(t testing.TB) string {
	t.Helper()
	testenv.SkipUnlessFull(t)
	return testenv.SetupFile(t, "kube", "helm/helm")
}

// Run runs [Binary] and returns its standard output. An error includes both output
// streams. Helm has an empty home directory, so it has no access to a cluster
// unless args include --kubeconfig.
func Run(t testing.TB, args ...string) (string, error) {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.Command(Binary(t), args...)
	cmd.Env, cmd.Stderr = []string{"HOME=" + t.TempDir(), "PATH=" + os.Getenv("PATH")}, &stderr
	out, err := cmd.Output()
	if err != nil {
		return string(out), fmt.Errorf("helm %s: %w\n%s%s", args[0], err, out, &stderr)
	}
	return string(out), nil
}

// ManifestPath returns the path of the checked-in manifests for an access tier,
// relative to the repository root.
func ManifestPath(tier int) string {
	return fmt.Sprintf("e2e/harness/helm/testdata/tier%d.yaml", tier)
}

// ManifestText returns the checked-in manifests for an access tier as YAML.
func ManifestText(t testing.TB, tier int) string {
	t.Helper()
	return repofile.Read(t, ManifestPath(tier))
}

// Manifests returns the objects in the checked-in manifests for an access tier.
func Manifests(t testing.TB, tier int) []map[string]any {
	t.Helper()
	return Parse(t, ManifestText(t, tier))
}

// Parse returns the objects in a stream of YAML documents, with the types that
// encoding/json uses.
func Parse(t testing.TB, text string) (objects []map[string]any) {
	t.Helper()
	for decoder := yaml.NewYAMLToJSONDecoder(strings.NewReader(text)); ; {
		var object map[string]any
		if err := decoder.Decode(&object); errors.Is(err, io.EOF) {
			return objects
		} else if err != nil {
			t.Fatalf("parse manifests: %v\n%s", err, text)
		}
		if object != nil {
			objects = append(objects, object)
		}
	}
}
