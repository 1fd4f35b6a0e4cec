package app

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
)

func specWithSecretFile() api.AppSpec {
	spec := webOnlySpec(api.Service{
		Image: "web", Env: map[string]string{"PASSWORD": "CANARY"},
		Mounts: []api.Mount{{Type: api.MountSecret, Source: "key", Target: "/run/secrets/key"}},
	})
	spec.SecretFiles = map[string]api.InlineFile{"key": {Content: []byte("CANARY")}}
	return spec
}

// wantPlaintextFiles checks how many files in the state directory have a secret.
func (f *fixture) wantPlaintextFiles(want int) {
	f.t.Helper()
	var found []string
	f.must(nil, filepath.WalkDir(f.dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		if strings.Contains(string(data), "CANARY") {
			found = append(found, path)
		}
		return err
	}))
	if len(found) != want {
		f.t.Errorf("files with plaintext = %q, want %d", found, want)
	}
}

func TestSecretsAreWiped(t *testing.T) {
	for name, wipe := range map[string]func(*fixture, *state.Dir){
		"remove":     func(f *fixture, _ *state.Dir) { f.must(f.Remove(f.ctx, api.RemovePayload{App: "shop"})) },
		"revocation": func(f *fixture, d *state.Dir) { f.must(nil, d.Revoke(f.nodeID)) },
		"leave":      func(f *fixture, d *state.Dir) { f.must(nil, d.Reset()) },
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				dir, err := state.Open(f.dir, time.Now, f.cfg.Log)
				f.must(nil, err)
				f.must(f.deploy(1, specWithSecretFile()))
				f.wantPlaintextFiles(1)
				wipe(f, dir)
				f.wantPlaintextFiles(0)
			})
		})
	}
}

func TestFirstDeployThatFailsEarlyLeavesNoSecrets(t *testing.T) {
	withFixture(t, func(f *fixture) {
		spec := editService(specWithSecretFile(), "web", func(s *api.Service) {
			s.Mounts = append(s.Mounts, api.Mount{Type: api.MountFile, Source: "site", Target: "/site"})
		})
		spec.Files = map[string]api.FileSource{"site": {Archive: f.archiveRef()}}
		_, err := f.deploy(1, spec)
		f.wantText(err, "archive is truncated")
		f.wantPlaintextFiles(0)
	})
}
