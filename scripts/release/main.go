// Command release builds the binaries, Debian packages, container images, Helm
// chart and checksums of a release. Its output depends only on the source, the
// version, the commit time and the Go toolchain. See docs/install.md.
//
// It is a separate module so that its dependencies stay out of the main one.
// Run it from its directory, or through "make release".
package main

import (
	"crypto/sha256"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// root is the repository's root directory.
	root     = "../.."
	module   = "github.com/beckon-fleet/beckon"
	homepage = "https://" + module

	server    = "beckon"
	agent     = "beckon-agent"
	kubeAgent = "beckon-kube-agent"
)

var allPlatforms = []string{"linux/amd64", "linux/arm64", "linux/arm", "darwin/amd64", "darwin/arm64"}

// release describes one run of the command.
type release struct {
	version   string    // semantic version without a leading "v"
	time      time.Time // timestamp of every file in a package or image
	platforms []string
	prebuilt  string // directory of binaries to use instead of compiling
	images    bool
	out       string
	temp      string
}

func main() {
	log.SetFlags(0)
	log.SetPrefix("release: ")
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() (err error) {
	var r release
	version := flag.String("version", "", "semantic `version` (default: derived from git tags)")
	platforms := flag.String("platforms", "", "`list` of OS/ARCH pairs (default: all)")
	flag.StringVar(&r.out, "out", filepath.Join(root, "dist"), "empty output `directory`")
	flag.StringVar(&r.prebuilt, "prebuilt", "", "package the binaries in `directory`, for one platform")
	flag.BoolVar(&r.images, "images", true, "build container images and the Helm chart")
	flag.Parse()

	if r.version, err = releaseVersion(*version); err != nil {
		return err
	}
	if r.platforms, err = parsePlatforms(*platforms); err != nil {
		return err
	}
	if r.prebuilt != "" && len(r.platforms) != 1 {
		return fmt.Errorf("-prebuilt requires exactly one platform, got %d", len(r.platforms))
	}
	if r.time, err = sourceDate(); err != nil {
		return err
	}
	if r.out, err = filepath.Abs(r.out); err != nil {
		return err
	}
	if err := os.MkdirAll(r.out, 0o755); err != nil {
		return err
	}
	if entries, _ := os.ReadDir(r.out); len(entries) > 0 {
		return fmt.Errorf("output directory %s is not empty", r.out)
	}
	if r.temp, err = os.MkdirTemp("", "beckon-release-"); err != nil {
		return err
	}
	defer os.RemoveAll(r.temp)
	return r.build()
}

func (r release) build() error {
	for _, platform := range r.platforms {
		if err := r.writeBinaries(platform); err != nil {
			return fmt.Errorf("build for %s: %w", platform, err)
		}
	}
	for _, name := range []string{server, agent} {
		for _, arch := range r.linuxArchs() {
			if err := r.writePackage(name, arch); err != nil {
				return fmt.Errorf("package %s for %s: %w", name, arch, err)
			}
		}
		if r.images && len(r.linuxArchs()) > 0 {
			if err := r.writeImages(name); err != nil {
				return fmt.Errorf("image %s: %w", name, err)
			}
		}
	}
	if r.images && len(r.linuxArchs()) > 0 {
		if err := r.writeKubeAgent(); err != nil {
			return fmt.Errorf("%s: %w", kubeAgent, err)
		}
	}
	// The checksums come last, so that an incomplete release has none.
	if err := writeChecksums(r.out); err != nil {
		return err
	}
	log.Printf("wrote version %s to %s", r.version, r.out)
	return nil
}

// parsePlatforms parses a list separated by commas or spaces. The result is in a
// fixed order and has no duplicates.
func parsePlatforms(list string) ([]string, error) {
	names := strings.Fields(strings.ReplaceAll(list, ",", " "))
	for _, name := range names {
		if !slices.Contains(allPlatforms, name) {
			return nil, fmt.Errorf("unknown platform %q (expected %s)", name, strings.Join(allPlatforms, ", "))
		}
	}
	return slices.DeleteFunc(slices.Clone(allPlatforms), func(platform string) bool {
		return len(names) > 0 && !slices.Contains(names, platform)
	}), nil
}

func (r release) linuxArchs() (archs []string) {
	for _, platform := range r.platforms {
		if arch, ok := strings.CutPrefix(platform, "linux/"); ok {
			archs = append(archs, arch)
		}
	}
	return archs
}

// sourceDate returns $SOURCE_DATE_EPOCH, or else the time of the commit.
func sourceDate() (_ time.Time, err error) {
	text := os.Getenv("SOURCE_DATE_EPOCH")
	if text == "" {
		if text, err = git("log", "-1", "--no-show-signature", "--format=%ct"); err != nil {
			return time.Time{}, fmt.Errorf("%w; outside a git checkout, set SOURCE_DATE_EPOCH", err)
		}
	}
	seconds, err := strconv.ParseInt(text, 10, 64)
	if err != nil || seconds < 0 {
		return time.Time{}, fmt.Errorf("invalid SOURCE_DATE_EPOCH %q (expected Unix time in seconds)", text)
	}
	return time.Unix(seconds, 0).UTC(), nil
}

func git(args ...string) (string, error) {
	cmd := exec.Command("git", args...)
	cmd.Dir, cmd.Stderr = root, os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w", args[0], err)
	}
	return strings.TrimSpace(string(out)), nil
}

// writeChecksums writes SHA256SUMS for the files in dir.
func writeChecksums(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	var sums []byte
	for _, entry := range entries {
		data, err := os.ReadFile(filepath.Join(dir, entry.Name()))
		if err != nil {
			return err
		}
		sums = fmt.Appendf(sums, "%x  %s\n", sha256.Sum256(data), entry.Name())
	}
	return os.WriteFile(filepath.Join(dir, "SHA256SUMS"), sums, 0o644)
}
