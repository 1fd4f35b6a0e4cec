package backupschedule

import (
	"cmp"
	"strings"
	"time"
	_ "time/tzdata" // the server's host may have no time zone database

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/robfig/cron/v3"
)

// A run is overdue after a grace period, which is half the time until the following
// run, clamped to these limits.
const (
	minGrace = 10 * time.Minute
	maxGrace = 6 * time.Hour
)

// NextRun returns the first time after t at which a policy takes a backup. It
// returns [api.Invalid] for a bad expression or time zone.
func NextRun(p api.BackupPolicy, t time.Time) (time.Time, error) {
	zone, err := time.LoadLocation(p.TimeZone)
	if err != nil || zone == time.Local {
		return t, api.Errorf(api.Invalid, "unknown time zone %.64q (example: Europe/Berlin)", p.TimeZone)
	}
	// The parser accepts a TZ= prefix, and panics if nothing follows it.
	if strings.Contains(p.Cron, "=") {
		return t, api.Errorf(api.Invalid, "invalid cron expression %q: set the time zone separately", p.Cron)
	}
	schedule, err := cron.ParseStandard(normalizeSunday(p.Cron))
	if err != nil {
		return t, api.Errorf(api.Invalid, "invalid cron expression %q: %v (example: 0 3 * * *)", p.Cron, err)
	}
	if text, ok := strings.CutPrefix(p.Cron, "@every "); ok {
		// The parser would round it up to one second.
		if interval, _ := time.ParseDuration(text); interval < time.Second {
			return t, api.Errorf(api.Invalid, "invalid cron expression %q: the interval must be at least 1s",
				p.Cron)
		}
	}
	next := schedule.Next(t.In(zone))
	if next.IsZero() {
		return t, api.Errorf(api.Invalid, "the cron expression %q matches no date", p.Cron)
	}
	return next.UTC(), nil
}

// normalizeSunday rewrites day 7 of the week as day 0. Both mean Sunday in a
// crontab, but the parser accepts only 0.
func normalizeSunday(expr string) string {
	fields := strings.Fields(expr)
	if len(fields) != 5 {
		return expr
	}
	days := strings.Split(fields[4], ",")
	for i, day := range days {
		if day == "7" {
			days[i] = "0"
		} else if first, ok := strings.CutSuffix(day, "-7"); ok {
			days[i] = first + "-6,0"
		}
	}
	fields[4] = strings.Join(days, ",")
	return strings.Join(fields, " ")
}

// Overdue reports whether a backup, or its off-node copy, should have succeeded by
// now. summary must describe the schedule's backups.
func (s Schedule) Overdue(summary api.BackupSummary, now time.Time) (bool, error) {
	last := summary.LastCopyAt
	if s.LocalOnly {
		last = summary.LastBackupAt
	}
	due, err := NextRun(s.BackupPolicy, time.UnixMilli(max(store.Millis(last), s.ActiveSince)))
	following, followingErr := NextRun(s.BackupPolicy, due)
	if err = cmp.Or(err, followingErr); err != nil {
		return false, err
	}
	grace := min(max(following.Sub(due)/2, minGrace), maxGrace)
	return now.After(due.Add(grace)), nil
}
