package cli

import (
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

func TestCA(t *testing.T) {
	f := newFakeServer(t)
	idle := api.CA{
		SHA256:       "aa11",
		Generation:   1,
		ChangedAt:    *ago(time.Hour),
		ExpiresAt:    *ago(-48 * time.Hour),
		PendingNodes: []api.PendingNode{},
	}
	staged := idle
	staged.OldSHA256, staged.PendingCount = "bb22", 1
	staged.PendingNodes = []api.PendingNode{
		{
			NodeID:               idWeb1,
			Node:                 "web-1",
			Presence:             api.Offline,
			LastSeenAt:           ago(time.Minute),
			CertificateExpiresAt: ago(-time.Hour),
		},
	}
	forced := staged
	forced.OldSHA256 = ""
	stub(f, api.GetCA, idle, idle, staged)
	stub(f, api.StageCA, staged)
	stub(f, api.FinishCA, api.Errorf(api.CARotationIncomplete, "web-1 does not have the new keys"), forced)

	for _, c := range []struct {
		line, out, errOut string
		code              int
	}{
		{"ca status", lines(
			"fingerprint:  aa11",
			"updated:      2026-11-30 11:00:00 UTC (1h ago)",
			"expires:      2026-12-02 12:00:00 UTC (in 2d)"), "", 0},
		{
			"ca rotate --finish", lines(
				"fingerprint:  aa11",
				"updated:      2026-11-30 11:00:00 UTC (1h ago)",
				"expires:      2026-12-02 12:00:00 UTC (in 2d)"),
			"No rotation is in progress. Start one with --stage.\n", 0,
		},
		{
			"ca rotate --stage", lines(
				"fingerprint:      aa11",
				"old fingerprint:  bb22, in use until `beckon ca rotate --finish`",
				"updated:          2026-11-30 11:00:00 UTC (1h ago)",
				"expires:          2026-12-02 12:00:00 UTC (in 2d)",
				"pending nodes:    1",
				"",
				"NODE   PRESENCE  LAST SEEN  CERTIFICATE EXPIRES",
				"web-1  offline   1m ago     in 1h"),
			"Take a new backup now with `beckon backup`. Restoring an older one could lock out updated nodes.\n", 0,
		},
		{"ca rotate --finish", "", "beckon: web-1 does not have the new keys\n", 5},
		{
			"ca rotate --finish --force", lines(
				"fingerprint:       aa11",
				"updated:           2026-11-30 11:00:00 UTC (1h ago)",
				"expires:           2026-12-02 12:00:00 UTC (in 2d)",
				"locked-out nodes:  1",
				"",
				"NODE   PRESENCE  LAST SEEN  CERTIFICATE EXPIRES",
				"web-1  offline   1m ago     in 1h"),
			"Take a new backup now with `beckon backup`. Nodes no longer trust the old keys.\n", 0,
		},
	} {
		code, out, errOut := f.run(c.line)
		checkOutput(t, c.line, code, out, errOut, c.code, c.out, c.errOut)
	}
	if want := `POST /api/v1/ca/finish {"force":true}`; f.requests[len(f.requests)-1] != want {
		t.Errorf("sent %s, want %s", f.requests[len(f.requests)-1], want)
	}
	for _, line := range []string{"ca rotate", "ca rotate --stage --finish", "ca rotate --stage --force"} {
		if code, _, _ := f.run(line); code != 2 {
			t.Errorf("%s: exit %d, want 2", line, code)
		}
	}
}
