package backupschedule

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/backuprecord"
)

func at(t testing.TB, text string) time.Time {
	t.Helper()
	parsed, err := time.Parse("2006-01-02 15:04", text)
	if err != nil {
		t.Fatal(err)
	}
	return parsed
}

func TestNextRun(t *testing.T) {
	for _, tt := range []struct{ cron, zone, after, want string }{
		{"0 3 * * *", "", "2026-06-01 03:00", "2026-06-02 03:00"},
		{"0 3 * * 7", "", "2026-06-01 03:00", "2026-06-07 03:00"},
		{"0 3 * * 1,5-7", "", "2026-06-06 03:00", "2026-06-07 03:00"},
		{"@daily", "Asia/Tokyo", "2026-06-01 12:00", "2026-06-01 15:00"},
		{"@every 6h", "", "2026-06-01 12:34", "2026-06-01 18:34"},
		{"0 4 * * *", "Europe/Berlin", "2026-03-27 12:00", "2026-03-28 03:00"},
		{"0 4 * * *", "Europe/Berlin", "2026-03-28 12:00", "2026-03-29 02:00"}, // summer time
	} {
		got, err := NextRun(api.BackupPolicy{Cron: tt.cron, TimeZone: tt.zone}, at(t, tt.after))
		if err != nil || !got.Equal(at(t, tt.want)) {
			t.Errorf("NextRun(%q, %q, %s) = %s, %v; want %s", tt.cron, tt.zone, tt.after, got, err, tt.want)
		}
	}
	for _, p := range []api.BackupPolicy{
		{Cron: "nightly"},
		{Cron: "0 0 3 * * *"},
		{Cron: "0 0 30 2 *"},
		{Cron: "TZ=UTC"},
		{Cron: "@every -1h"},
		{Cron: "@daily", TimeZone: "Local"},
		{Cron: "@daily", TimeZone: "Mars/Olympus"},
	} {
		if _, err := NextRun(p, at(t, "2026-06-01 12:00")); !errors.Is(err, api.Invalid) {
			t.Errorf("NextRun(%+v) error = %v, want invalid", p, err)
		}
	}
}

func FuzzNextRun(f *testing.F) {
	f.Add("*/5 1-3 * jan mon", "America/Santiago")
	f.Add("@every 1s", "")
	now := at(f, "2026-06-01 12:00")
	f.Fuzz(func(t *testing.T, cron, zone string) {
		if next, err := NextRun(api.BackupPolicy{Cron: cron, TimeZone: zone}, now); err == nil && !next.After(now) {
			t.Errorf("NextRun() = %s, want a time after %s", next, now)
		}
	})
}

func TestOverdue(t *testing.T) {
	first, second := at(t, "2026-06-02 03:01"), at(t, "2026-06-03 03:01")
	staleCopy := api.BackupSummary{LastBackupAt: &second, LastCopyAt: &first}
	for _, tt := range []struct {
		name      string
		summary   api.BackupSummary
		localOnly bool
		now       string
		want      bool
	}{
		{"first run within the grace period", api.BackupSummary{}, false, "2026-06-02 09:00", false},
		{"first run missed", api.BackupSummary{}, false, "2026-06-02 09:01", true},
		{"copy in progress", staleCopy, false, "2026-06-03 04:00", false},
		{"stale copy", staleCopy, false, "2026-06-03 10:00", true},
		{"no copy wanted", staleCopy, true, "2026-06-03 10:00", false},
	} {
		s := Schedule{
			BackupPolicy: api.BackupPolicy{Cron: "0 3 * * *", LocalOnly: tt.localOnly},
			ActiveSince:  at(t, "2026-06-01 12:00").UnixMilli(),
		}
		if got, err := s.Overdue(tt.summary, at(t, tt.now)); got != tt.want || err != nil {
			t.Errorf("%s: Overdue() = %t, %v; want %t", tt.name, got, err, tt.want)
		}
	}
}

var orders = api.Subject{Type: api.SubjectDatabase, DatabaseID: "db_1"}

// records builds backups, newest first, whose IDs are their positions. An empty
// description gives a successful local backup of the schedule "nightly". Each word
// in a description changes one property.
func records(descriptions ...string) (list []backuprecord.Record) {
	for i, description := range descriptions {
		r := backuprecord.Record{
			ID: strconv.Itoa(i), Subject: orders, Kind: api.BackupScheduled, Schedule: "nightly",
			State: api.BackupSucceeded, OnNode: true, NodeActive: true,
		}
		for word := range strings.FieldsSeq(description) {
			switch word {
			case "failed", "pending":
				r.State = api.BackupState(word)
			case "manual", "safety", "final", "recovered":
				r.Kind, r.Schedule = api.BackupKind(word), ""
			case "weekly":
				r.Schedule = word
			case "other-database":
				r.Subject.DatabaseID = "db_2"
			case "copied":
				r.Copy.State = api.BackupSucceeded
			case "uploading":
				r.UploadID = "xfer_1"
			case "verified":
				r.VerifiedAt = 1
			case "corrupt":
				r.Verification.State = api.BackupFailed
			case "gone":
				r.OnNode = false
			}
		}
		list = append(list, r)
	}
	return list
}

func TestExpired(t *testing.T) {
	for _, tt := range []struct {
		name    string
		backups []string
		policy  api.BackupPolicy
		inUse   string
		want    string
	}{
		{"oldest backups expire", []string{"", "", "", ""}, api.BackupPolicy{Keep: 2}, "", "2 3"},
		{
			"only the schedule's own backups count and expire",
			[]string{"manual", "weekly", "other-database", "", "", "weekly", "final", "recovered", "other-database"},
			api.BackupPolicy{Keep: 1},
			"", "4",
		},
		{"failures do not count", []string{"pending", "failed", "failed", ""}, api.BackupPolicy{Keep: 1}, "", ""},
		{"lost files do not count", []string{"gone", "", "gone"}, api.BackupPolicy{Keep: 1}, "", "2"},
		{"newest good one stays", []string{"corrupt", "corrupt", "", ""}, api.BackupPolicy{Keep: 1}, "", "1 3"},
		{"newest copy stays", []string{"", "", "copied", "copied"}, api.BackupPolicy{Keep: 1}, "", "1 3"},
		{"newest good copy stays", []string{"", "copied corrupt", "copied", ""}, api.BackupPolicy{Keep: 1}, "", "3"},
		{"newest verified one stays", []string{"", "verified", "verified"}, api.BackupPolicy{Keep: 1, Verify: true}, "", "2"},
		{"in use", []string{"", "", "uploading", ""}, api.BackupPolicy{Keep: 1}, "1", "3"},
		{"safety backups", slices.Repeat([]string{"safety"}, KeepSafety+1), api.BackupPolicy{Keep: 1}, "", "5"},
		{"failures", slices.Repeat([]string{"manual failed"}, KeepFailed+1), api.BackupPolicy{Keep: 1}, "", "10"},
	} {
		schedules := []Schedule{{Name: "nightly", Subject: orders, BackupPolicy: tt.policy}}
		var got []string
		for _, r := range Expired(records(tt.backups...), schedules, map[string]string{tt.inUse: "op_1"}) {
			got = append(got, r.ID)
		}
		if strings.Join(got, " ") != tt.want {
			t.Errorf("%s: Expired() = %v, want [%s]", tt.name, got, tt.want)
		}
	}
}
