package release_test

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/releasetest"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/release"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

func digest(data []byte) string { return fmt.Sprintf("%x", sha256.Sum256(data)) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantReleases checks a summary of each release, such as "1.0.0 amd64 bundled default".
// It reads one release per page.
func wantReleases(t *testing.T, f *servertest.Fleet, want ...string) {
	t.Helper()
	var got []string
	for next := (api.PageRequest{Limit: 1}); ; {
		page, err := f.Releases.List(t.Context(), api.ListAgentReleasesRequest{PageRequest: next})
		must(t, err)
		for _, r := range page.Items {
			s := r.Version
			for _, b := range r.Binaries {
				s += " " + b.Arch
			}
			if r.Bundled {
				s += " bundled"
			}
			if r.Default {
				s += " default"
			}
			got = append(got, s)
		}
		if next.After = page.Next; next.After == "" {
			break
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("releases = %q, want %q", got, want)
	}
}

func wantBlobs(t *testing.T, f *servertest.Fleet, want int) {
	t.Helper()
	entries, err := os.ReadDir(blobPath(f, ""))
	if len(entries) != want || err != nil {
		t.Errorf("stored files = %v, %v; want %d", entries, err, want)
	}
}

func blobPath(f *servertest.Fleet, sha256 string) string {
	return filepath.Join(string(f.Config.Blobs.(blob.Dir)), string(blob.Releases), sha256)
}

// download returns a public file after checking its digest.
func download(t *testing.T, f *servertest.Fleet, sha256 string) string {
	t.Helper()
	file, err := f.Releases.Open(t.Context(), sha256)
	must(t, err)
	defer file.Close()
	data, err := io.ReadAll(file)
	if err != nil || digest(data) != sha256 || file.Size != int64(len(data)) {
		t.Errorf("Open(%s) has size %d and content %q, %v", sha256, file.Size, data, err)
	}
	return string(data)
}

// restartWithVersion restarts the server with the given version and bundled
// agent binaries (contents by file name).
func restartWithVersion(t *testing.T, f *servertest.Fleet, version string, files map[string][]byte) {
	t.Helper()
	dir := t.TempDir()
	for name, data := range files {
		must(t, os.WriteFile(filepath.Join(dir, name), data, 0o600))
	}
	f.Reconfigure(func(cfg *wiring.Config) {
		cfg.Version, cfg.AgentBinaryDirs = version, []string{filepath.Join(dir, "missing"), dir}
	})
	f.Releases.Start(t.Context())
}

func bundle(version string) map[string][]byte {
	return map[string][]byte{"beckon-agent": releasetest.Binary(version, "amd64")}
}

// createToken creates a join token and returns the SHA-256 digest of the install
// script that the token's install command downloads.
func createToken(t *testing.T, f *servertest.Fleet, ttl time.Duration) string {
	t.Helper()
	token, err := f.Enroll.CreateToken(t.Context(), api.CreateJoinTokenRequest{ExpiresInS: int(ttl.Seconds())})
	must(t, err)
	if flags := strings.TrimPrefix(token.Command, "beckon-agent join"); !strings.HasSuffix(token.InstallCommand, flags) {
		t.Fatalf("install command = %q, want it to end with %q", token.InstallCommand, flags)
	}
	return regexp.MustCompile(`[0-9a-f]{64}`).FindString(token.InstallCommand)
}

func TestAdd(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		add := func(data []byte, req api.AddAgentBinaryRequest) (api.AddAgentBinaryResponse, error) {
			return f.Releases.Add(t.Context(), bytes.NewReader(data), req)
		}
		binary, unstamped := releasetest.Binary("v1.0.0", "arm64"), releasetest.Binary("", "amd64")
		want := api.AgentBinary{OS: "linux", Arch: "arm64", SHA256: digest(binary), SizeBytes: int64(len(binary))}
		if res, err := add(binary, api.AddAgentBinaryRequest{}); err != nil || !res.Created || res.Binary != want {
			t.Fatalf("Add() = %+v, %v; want %+v", res, err, want)
		}
		for name, tt := range map[string]struct {
			data []byte
			req  api.AddAgentBinaryRequest
			want api.Code
		}{
			"different binary": {append(slices.Clip(binary), 0), api.AddAgentBinaryRequest{}, api.Conflict},
			"wrong version":    {binary, api.AddAgentBinaryRequest{Version: "2.0.0"}, api.Invalid},
			"wrong digest":     {binary, api.AddAgentBinaryRequest{Digest: api.Digest(make([]byte, 32))}, api.Invalid},
			"no version":       {unstamped, api.AddAgentBinaryRequest{}, api.Invalid},
			"invalid version":  {unstamped, api.AddAgentBinaryRequest{Version: "1.0.0'; id"}, api.Invalid},
			"HTML":             {[]byte("<html>"), api.AddAgentBinaryRequest{Version: "2.0.0"}, api.Invalid},
		} {
			_, err := add(tt.data, tt.req)
			servertest.WantCode(t, name, err, tt.want)
		}
		_, err := f.Releases.Add(t.Context(),
			io.MultiReader(bytes.NewReader(unstamped), iotest.ErrReader(io.ErrUnexpectedEOF)),
			api.AddAgentBinaryRequest{Version: "2.0.0"})
		servertest.WantCode(t, "interrupted upload", err, api.Invalid)
		wantBlobs(t, f, 1)

		must(t, os.Truncate(blobPath(f, want.SHA256), 10))
		_, err = f.Releases.Open(t.Context(), want.SHA256)
		servertest.WantCode(t, "open a corrupt binary", err, api.NotFound)
		if res, err := add(binary, api.AddAgentBinaryRequest{}); err != nil || res.Created {
			t.Errorf("Add() again = %+v, %v; want the existing binary", res, err)
		}
		download(t, f, want.SHA256)

		_, err = add(unstamped, api.AddAgentBinaryRequest{Version: "v1.0.0"})
		must(t, err)
		f.AddRelease(t, "0.9.0")
		wantReleases(t, f, "0.9.0 amd64 default", "1.0.0 amd64 arm64")
		restartWithVersion(t, f, "1.0.0", nil)
		wantReleases(t, f, "0.9.0 amd64", "1.0.0 amd64 arm64 default")
		if got := f.EventKinds(t, "1.0.0"); !slices.Equal(got, []string{"release_binary_added", "release_binary_added"}) {
			t.Errorf("events = %q, want one for each binary", got)
		}
	})
}

// versionConsumer is a [release.Consumer] that prevents the deletion of one version.
type versionConsumer string

func (n versionConsumer) NeedsRelease(_ *store.Tx, version string) (bool, error) {
	return version == string(n), nil
}

func TestDelete(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		restartWithVersion(t, f, "1.0.0", bundle("1.0.0"))
		f.AddRelease(t, "1.1.0", "amd64", "arm64")
		remove := func(s *release.Service, version string) error {
			_, err := s.Delete(t.Context(), api.DeleteAgentReleaseRequest{Version: version})
			return err
		}
		inUse := release.New(release.Config{Store: f.Store, Consumers: []release.Consumer{versionConsumer("1.1.0")}})
		servertest.WantCode(t, "in use", remove(inUse, "1.1.0"), api.InvalidState)
		servertest.WantCode(t, "bundled", remove(f.Releases, "1.0.0"), api.InvalidState)
		must(t, remove(f.Releases, "v1.1.0"))
		servertest.WantCode(t, "again", remove(f.Releases, "1.1.0"), api.NotFound)
		wantReleases(t, f, "1.0.0 amd64 bundled default")
		wantBlobs(t, f, 1)
	})
}

func TestBundledImport(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		first := releasetest.Binary("1.0.0", "amd64")
		rebuilt := append(slices.Clip(first), 0)
		restartWithVersion(t, f, "1.0.0", map[string][]byte{
			"beckon-agent":                first,
			"beckon-agent-linux-amd64":    rebuilt, // the first file for a platform wins
			"beckon-agent-linux-arm":      []byte("corrupt"),
			"beckon-agent-linux-arm64":    releasetest.Binary("", "arm64"),
			"beckon-agent-linux-riscv64~": releasetest.Binary("1.0.0", "riscv64"),
		})
		wantReleases(t, f, "1.0.0 amd64 arm64 bundled default")
		wantBlobs(t, f, 2)
		download(t, f, digest(first))

		restartWithVersion(t, f, "1.0.0", map[string][]byte{"beckon-agent": rebuilt})
		must(t, f.Releases.Sweep(t.Context()))
		wantBlobs(t, f, 2)
		download(t, f, digest(rebuilt))

		// Starting repairs a bundled binary, but never replaces an uploaded one.
		must(t, os.WriteFile(blobPath(f, digest(rebuilt)), make([]byte, len(rebuilt)), 0o600))
		restartWithVersion(t, f, "1.0.0", map[string][]byte{"beckon-agent": rebuilt})
		download(t, f, digest(rebuilt))
		_, err := f.Releases.Add(t.Context(), bytes.NewReader(rebuilt), api.AddAgentBinaryRequest{})
		must(t, err)
		restartWithVersion(t, f, "1.0.0", bundle("1.0.0"))
		wantReleases(t, f, "1.0.0 amd64 arm64 default")
		download(t, f, digest(rebuilt))
	})
}

func TestServerUpgradePrunesBundledReleases(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		sweep := func() { must(t, f.Releases.Sweep(t.Context())) }
		f.AddRelease(t, "0.1.0")
		restartWithVersion(t, f, "0.9.0", bundle("0.9.0"))
		f.Exec(t, `INSERT INTO nodes (id, name, status, labels, created_at, agent_version)
			VALUES ('node_1', 'web', 'active', '{}', 1, '0.9.0')`)
		restartWithVersion(t, f, "1.0.0", bundle("1.0.0"))
		script, binary := createToken(t, f, 2*time.Hour), digest(releasetest.Binary("1.0.0", "amd64"))
		createToken(t, f, time.Minute) // must not shorten how long the script is retained

		restartWithVersion(t, f, "1.1.0", nil) // nothing supersedes the old releases
		sweep()
		wantReleases(t, f, "1.0.0 amd64 bundled default", "0.9.0 amd64 bundled", "0.1.0 amd64")

		restartWithVersion(t, f, "1.1.0", bundle("1.1.0"))
		current := createToken(t, f, time.Minute)
		f.Clock.Advance(time.Hour)
		sweep()
		wantReleases(t, f, "1.1.0 amd64 bundled default", "0.9.0 amd64 bundled", "0.1.0 amd64")
		if !strings.Contains(download(t, f, script), "amd64:"+binary) {
			t.Error("the script does not contain the digest of its binary")
		}
		download(t, f, binary)

		f.Clock.Advance(time.Hour)
		sweep()
		for _, sha256 := range []string{script, binary, "../secret.key"} {
			_, err := f.Releases.Open(t.Context(), sha256)
			servertest.WantCode(t, "open "+sha256, err, api.NotFound)
		}
		download(t, f, current)
		wantBlobs(t, f, 3)
	})
}

func TestStartDropsMissingBinaries(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		for _, r := range []api.AgentRelease{f.AddRelease(t, "1.0.0"), f.AddRelease(t, "1.1.0", "amd64", "arm64")} {
			must(t, os.Remove(blobPath(f, r.Binaries[0].SHA256)))
		}
		restartWithVersion(t, f, "1.1.0", nil)
		wantReleases(t, f, "1.1.0 arm64 default")
		if got := f.EventKinds(t, "1.0.0"); !slices.Contains(got, "release_binary_lost") {
			t.Errorf("events = %q, want release_binary_lost", got)
		}
		f.AddRelease(t, "1.1.0")
		wantReleases(t, f, "1.1.0 amd64 arm64 default")
	})
}

func TestServersKeepEachOthersBundledReleases(t *testing.T) {
	old, next := servertest.Pair(t)
	restartWithVersion(t, old, "1.0.0", bundle("1.0.0"))
	restartWithVersion(t, next, "1.1.0", bundle("1.1.0"))
	old.Clock.Advance(time.Hour)
	must(t, old.Releases.RenewBundled(t.Context()))
	must(t, next.Releases.RenewBundled(t.Context()))
	must(t, old.Releases.Sweep(t.Context()))
	must(t, next.Releases.Sweep(t.Context()))
	wantReleases(t, old, "1.1.0 amd64 bundled", "1.0.0 amd64 bundled default")
	download(t, old, digest(releasetest.Binary("1.1.0", "amd64")))
	_, err := old.Releases.Delete(t.Context(), api.DeleteAgentReleaseRequest{Version: "1.1.0"})
	servertest.WantCode(t, "deleting the other server's release", err, api.InvalidState)

	old.Clock.Advance(time.Hour) // the old server has stopped
	must(t, next.Releases.Sweep(t.Context()))
	wantReleases(t, next, "1.1.0 amd64 bundled default")
}
