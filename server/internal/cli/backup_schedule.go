package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func backupScheduleCommand() *urfave.Command {
	schedules := list[api.ListBackupsRequest, api.BackupSchedule]{
		usage:    "List backup schedules",
		flags:    subjectFlags(),
		endpoint: api.ListBackupSchedules,
		request: func(inv *invocation, pageReq api.PageRequest) api.ListBackupsRequest {
			return api.ListBackupsRequest{PageRequest: pageReq, SubjectFilter: subjectFilter(inv)}
		},
		header: "SCHEDULE | SUBJECT | NODE | CRON | KEEP | OPTIONS | LAST BACKUP | VERIFIED | NEXT | STATUS",
		row:    scheduleRow,
		emptyMessage: "no schedules; create one with: " +
			"beckon backup schedule set NAME --cron @daily --database DATABASE",
	}
	return &urfave.Command{
		Name:  "schedule",
		Usage: "Manage backup schedules",
		Subcommands: []*urfave.Command{
			setScheduleCommand(),
			schedules.command(),
			{
				Name:        "run",
				Usage:       "Run a scheduled backup now",
				Description: "The backup counts toward the number of backups that the schedule retains (--keep).",
				ArgsUsage:   "SCHEDULE",
				Flags:       backupWaitFlags(),
				Action: apiAction(func(ctx context.Context, inv *invocation) error {
					name, err := inv.nameArg()
					if err != nil {
						return err
					}
					return runOperation(ctx, inv, api.RunBackupSchedule, func(w api.WriteOptions) api.BackupScheduleRequest {
						return api.BackupScheduleRequest{WriteOptions: w, Name: name}
					})
				}),
			},
			{
				Name:      "remove",
				Usage:     "Remove a schedule, keeping its backups",
				ArgsUsage: "SCHEDULE",
				Action:    apiAction(removeSchedule),
			},
		},
	}
}

func scheduleRow(inv *invocation, s api.BackupSchedule) []string {
	var options []string
	if s.Verify {
		options = append(options, "verify")
	}
	if s.LocalOnly {
		options = append(options, "local-only")
	}
	if s.Live {
		options = append(options, "live")
	}
	status := "ok"
	switch {
	case s.Backups.Error != "":
		status = "failed: " + truncate(s.Backups.Error, 60)
	case s.Overdue:
		status = "overdue"
	case s.Backups.LastBackupAt == nil:
		status = "no backup yet"
	}
	return []string{
		s.Name, s.Subject.String(), s.Subject.Node, s.Cron + " " + s.TimeZone, formatNonzero(s.Keep),
		strings.Join(options, ", "), inv.relativeTime(s.Backups.LastBackupAt),
		inv.relativeTime(s.Backups.LastVerifiedAt), inv.relativeTime(&s.NextRunAt), status,
	}
}

func setScheduleCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "set",
		Usage: "Create or replace a backup schedule",
		Description: `Specify exactly one of --database, --volume and --server. Options that you omit are
reset to their defaults, except that an existing schedule keeps its passphrase.`,
		ArgsUsage: "SCHEDULE",
		Flags: []urfave.Flag{
			&urfave.StringFlag{
				Name: "cron", Required: true,
				Usage: "Run at the times given by `EXPR`, such as \"0 3 * * *\", @daily or \"@every 6h\"",
			},
			&urfave.StringFlag{
				Name: "time-zone", Usage: "Interpret --cron in the IANA time `ZONE`", DefaultText: "UTC",
			},
			&urfave.StringFlag{Name: "database", Usage: "Back up `DATABASE`"},
			&urfave.StringFlag{Name: "volume", Usage: "Back up an app's volume, given as `APP/VOLUME`"},
			&urfave.StringFlag{Name: "node", Usage: "Back up the volume on `NODE`, if several nodes have it"},
			&urfave.BoolFlag{Name: "server", Usage: "Back up the server itself; requires --passphrase-file"},
			passphraseFlag(),
			&urfave.IntFlag{
				Name: "keep", Value: api.DefaultBackupKeep, Usage: "Retain the latest `N` successful backups",
			},
			&urfave.BoolFlag{Name: "verify", Usage: "Verify each backup"},
			&urfave.BoolFlag{
				Name: "local-only",
				Usage: "Store backups only on the node, without " +
					"copying them to the server",
			},
			liveFlag(),
		},
		Action: apiAction(setSchedule),
	}
}

func setSchedule(ctx context.Context, inv *invocation) (err error) {
	req := api.PutBackupScheduleRequest{
		WriteOptions: writeOptions(0), Database: inv.String("database"), Server: inv.Bool("server"),
		BackupPolicy: api.BackupPolicy{
			Cron: inv.String("cron"), TimeZone: inv.String("time-zone"), Keep: inv.Int("keep"),
			Verify: inv.Bool("verify"), LocalOnly: inv.Bool("local-only"), Live: inv.Bool("live"),
		},
	}
	if req.Name, err = inv.nameArg(); err != nil {
		return err
	}
	isVolume := inv.IsSet("volume")
	app, key, _ := strings.Cut(inv.String("volume"), "/")
	switch {
	case req.Server == (isVolume || req.Database != ""), isVolume && req.Database != "":
		return cmdline.Usagef("specify exactly one of --database, --volume and --server")
	case req.Keep < 1:
		return cmdline.Usagef("--keep must be positive, got %d", req.Keep)
	case inv.IsSet("node") && !isVolume:
		return cmdline.Usagef("--node requires --volume")
	case isVolume && (app == "" || key == ""):
		return cmdline.Usagef("--volume: invalid value %q (expected APP/VOLUME)", inv.String("volume"))
	case isVolume:
		if req.VolumeID, err = inv.findVolumeID(ctx, app, key); err != nil {
			return err
		}
	}
	if req.Passphrase, err = inv.passphrase(); err != nil {
		return err
	}
	res, err := call(ctx, inv, api.PutBackupSchedule, req)
	if err != nil {
		return err
	}
	return inv.print(res, func() error {
		s := res.Value
		next := fmt.Sprintf("to take a backup now, run: beckon backup schedule run %s", s.Name)
		if req.Passphrase != "" {
			next += "\nstore the passphrase away from the server; the backups cannot be restored without it"
		}
		defer inv.infof("%s", next)
		return inv.printf("schedule %s saved; the next backup of %s is at %s",
			s.Name, s.Subject, inv.timestamp(&s.NextRunAt))
	})
}

func removeSchedule(ctx context.Context, inv *invocation) error {
	name, err := inv.nameArg()
	if err != nil {
		return err
	}
	req := api.BackupScheduleRequest{WriteOptions: writeOptions(0), Name: name}
	res, err := call(ctx, inv, api.DeleteBackupSchedule, req)
	if err != nil {
		return err
	}
	return inv.print(res, func() error { return inv.printf("schedule %s removed; its backups were kept", name) })
}
