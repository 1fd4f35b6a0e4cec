package server

import (
	"bytes"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/releasetest"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// addBinary uploads an agent binary and returns the path from which to download it.
func (s *testServer) addBinary(binary []byte) string {
	s.t.Helper()
	var res api.AddAgentBinaryResponse
	s.asAdmin("POST", api.AddAgentBinary.Path, string(binary)).decode(s.t, 201, &res)
	return pathParam.ReplaceAllString(api.GetPublicFile.Path, res.Binary.SHA256)
}

func TestOnlyAgentBinariesArePublic(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{AllowSigned: true})
	_, certificate := s.join("web")
	binary := releasetest.Binary("1.0.0", "amd64")
	path, anonymous := s.addBinary(binary), s.client(http1, nil)

	if got := s.send(anonymous, "GET", s.agentURL+path, "", nil); got.StatusCode != 200 || !bytes.Equal(got.body, binary) {
		t.Errorf("GET = %s %q, want the binary", got.Status, got.body)
	}
	// An agent whose protocol version is no longer supported must still be able to
	// download a binary, so that it can upgrade.
	oldAgent := http.Header{"Range": {"bytes=1-3"}, api.HeaderProtocol: {"0"}}
	signed, _ := s.sendAndVerifySignature(anonymous, s.sign(certificate, "GET", path, "", "Range", "bytes=1-3"))
	for _, got := range []response{
		signed, s.send(s.client(http2, certificate), "GET", s.agentURL+path, "", oldAgent),
	} {
		if got.StatusCode != http.StatusPartialContent || string(got.body) != "ELF" {
			t.Errorf("GET with %v = %s %q, want a range", got.Request.Header, got.Status, got.body)
		}
	}

	// Other uploads are not public.
	var file api.PutFileResponse
	s.asAdmin("PUT", api.PutFile.Path, archive).decode(t, 201, &file)
	path = pathParam.ReplaceAllString(api.GetPublicFile.Path, file.SHA256)
	s.send(anonymous, "GET", s.agentURL+path, "", nil).wantError(t, "uploaded archive", api.NotFound)
}

func TestAnonymousDownloadsAreLimited(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	s := startServer(t, Config{})
	_, certificate := s.join("web")
	_, revoked := s.join("revoked")
	s.mustSucceed("POST", "/api/v1/nodes/revoked/revoke", "")
	// The binary exceeds the client's HTTP/2 window, so an unread download stalls.
	url := s.agentURL + s.addBinary(append(releasetest.Binary("1.0.0", "amd64"), make([]byte, 16<<20)...))
	for range 8 {
		resp, err := s.client(http2, nil).Get(url)
		if err != nil || resp.StatusCode != 200 {
			t.Fatalf("GET = %v, %v; want 200", resp, err)
		}
		defer resp.Body.Close()
	}
	for name, client := range map[string]*http.Client{
		"anonymous": s.client(http2, nil), "revoked": s.client(http2, revoked),
	} {
		got := s.send(client, "GET", url, "", nil)
		if got.wantError(t, name, api.Unavailable); got.Header.Get("Retry-After") == "" {
			t.Errorf("%s: response has no Retry-After", name)
		}
	}
	if got := s.send(s.client(http2, certificate), "GET", url, "", nil); got.StatusCode != 200 {
		t.Errorf("GET by a node = %s, want 200", got.Status)
	}
}

func TestRestoreReportsMissingAgentBinaries(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	bundleDir := t.TempDir()
	if err := os.WriteFile(filepath.Join(bundleDir, "beckon-agent"), releasetest.Binary("1.0.0", "amd64"), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg := Config{DataDir: t.TempDir(), Log: slog.New(slog.DiscardHandler), AgentBinaryDirs: []string{bundleDir}}
	var backup []byte
	t.Run("back up", func(t *testing.T) {
		startServer(t, cfg).addBinary(releasetest.Binary("1.1.0", "arm64"))
		backup = createBackup(t, cfg, "")
	})
	for name, tt := range map[string]struct {
		dir             string
		missing, listed []string
		check           CheckStatus
	}{
		"same machine": {cfg.DataDir, nil, []string{"1.1.0", "1.0.0"}, CheckOK},
		"new machine":  {t.TempDir(), []string{"1.1.0 linux/arm64", "1.0.0 linux/amd64"}, []string{"1.0.0"}, CheckWarning},
	} {
		t.Run(name, func(t *testing.T) {
			target := cfg
			target.DataDir = tt.dir
			res, err := Restore(t.Context(), target, bytes.NewReader(backup), RestoreOptions{Replace: true})
			if err != nil || res.Manifest.OmittedAgentBinaries != 2 || !slices.Equal(res.MissingAgentBinaries, tt.missing) {
				t.Fatalf("Restore() = %+v, %v; want 2 omitted binaries and %q missing", res, err, tt.missing)
			}
			wantReleasesCheck(t, target, tt.check)
			page, err := startServer(t, target).svc.Releases.List(t.Context(), api.ListAgentReleasesRequest{})
			var listed []string
			for _, r := range page.Items {
				listed = append(listed, r.Version)
			}
			if err != nil || !slices.Equal(listed, tt.listed) {
				t.Errorf("List() = %q, %v; want %q", listed, err, tt.listed)
			}
			wantReleasesCheck(t, target, CheckOK)
		})
	}
}

func wantReleasesCheck(t *testing.T, cfg Config, want CheckStatus) {
	t.Helper()
	results, err := Check(t.Context(), cfg)
	if err != nil || !slices.ContainsFunc(results, func(r CheckResult) bool {
		return r.Component == "releases" && r.Status == want && strings.HasPrefix(r.Detail, "agent binaries")
	}) {
		t.Errorf("Check() = %v, %v; want releases to be %s", results, err, want)
	}
}
