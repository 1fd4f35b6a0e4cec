package server

import (
	"bytes"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/file"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

func TestRestorePausesGarbageCollectionUntilResumed(t *testing.T) {
	t.Parallel()
	original := startServer(t, Config{})
	nodeID, _ := original.join("node-1")
	_, err := original.svc.Files.Put(t.Context(), strings.NewReader("unused"), file.PutOptions{})
	err = errors.Join(err, original.store.Update(t.Context(), func(tx *store.Tx) error {
		_, fileErr := tx.Exec(`UPDATE files SET last_used_at = 1`)
		_, nodeErr := tx.Exec(`UPDATE nodes SET status = 'revoked', revoked_at = 1`)
		return errors.Join(fileErr, nodeErr)
	}))
	if err != nil {
		t.Fatal(err)
	}
	cfg := Config{DataDir: filepath.Join(t.TempDir(), "data")}
	data := createBackup(t, original.cfg, "")
	if _, err := Restore(t.Context(), cfg, bytes.NewReader(data), RestoreOptions{}); err != nil {
		t.Fatal(err)
	}
	s := startServer(t, cfg)
	s.token = original.token

	wantPaused := func(want bool) {
		t.Helper()
		if err := errors.Join(s.svc.Files.Sweep(t.Context()), s.svc.Enroll.Purge(t.Context())); err != nil {
			t.Fatal(err)
		}
		for path, text := range map[string]string{
			api.GetStatus.Path:        `"fleet_paused_at"`,
			api.GetMetrics.Path:       "beckon_fleet_paused 1",
			"/api/v1/files":           `"sha256"`,
			"/api/v1/nodes/" + nodeID: `"node-1"`,
		} {
			if got := strings.Contains(string(s.asAdmin("GET", path, "").body), text); got != want {
				t.Errorf("%s contains %s = %v, want %v", path, text, got, want)
			}
		}
	}
	wantPaused(true)
	s.asAdmin("POST", api.ResumeFleet.Path, `{}`).decode(t, 200, new(api.Fleet))
	wantPaused(false)
}
