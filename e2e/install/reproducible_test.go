package install

import (
	"debug/elf"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/build"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// TestReleaseIsReproducible runs make release for this machine's platform in two
// clones of HEAD. The second has an empty build cache and different settings.
func TestReleaseIsReproducible(t *testing.T) {
	testenv.SkipUnlessFull(t)
	testenv.Tools(t, "git", "make", "sha256sum")
	root, err := build.Root()
	if err != nil {
		t.Fatal(err)
	}
	release := func(name, setup string) (dist, sums string) {
		dir := filepath.Join(t.TempDir(), name)
		cmd := exec.Command("sh", "-ec", setup+`
git clone --quiet --config advice.detachedHead=false "$1" "$2"
make -C "$2" release PLATFORMS=linux/`+runtime.GOARCH+`
cd "$2/dist"
sha256sum --check --strict SHA256SUMS`, "sh", root, dir)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("make release: %v\n%s", err, out)
		}
		data, err := os.ReadFile(filepath.Join(dir, "dist", "SHA256SUMS"))
		if err != nil {
			t.Fatal(err)
		}
		return filepath.Join(dir, "dist"), string(data)
	}
	dist, first := release("first", "umask 022")
	_, second := release("second/checkout",
		"umask 077; export TZ=Asia/Tokyo GOAMD64=v2 GOFLAGS=-tags=faults GOCACHE='"+t.TempDir()+"'")
	if first != second {
		t.Errorf("checksums differ:\n%s\n%s", first, second)
	}
	// Each of the two binaries also has a package and two image archives. The
	// Kubernetes agent has two image archives and a chart.
	if got := strings.Count(first, "\n"); got != 11 {
		t.Errorf("SHA256SUMS lists %d files, want 11:\n%s", got, first)
	}

	for _, name := range []string{"beckon", "beckon-agent"} {
		path := filepath.Join(dist, name+"-linux-"+runtime.GOARCH)
		file, err := elf.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		if slices.ContainsFunc(file.Progs, func(p *elf.Prog) bool { return p.Type == elf.PT_INTERP }) {
			t.Errorf("%s is dynamically linked", name)
		}
		file.Close()
		out, err := exec.Command(path, "--version").Output()
		_, version, _ := strings.Cut(strings.TrimSpace(string(out)), " ")
		if want := name + "_" + version + ".oci.tar"; err != nil || !strings.Contains(first, want) {
			t.Errorf("%s --version = %q, %v, want the version in the file names:\n%s", name, out, err, first)
		}
	}
}
