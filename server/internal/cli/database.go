package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/bytesize"
	urfave "github.com/urfave/cli/v2"
)

func databaseCommand() *urfave.Command {
	databases := list[api.ListDatabasesRequest, api.Database]{
		usage: "List databases",
		flags: []urfave.Flag{
			&urfave.StringFlag{Name: "node", Usage: "Filter by `NODE`"},
			&urfave.BoolFlag{Name: "all", Usage: "Include removed databases whose backups have not expired"},
		},
		endpoint: api.ListDatabases,
		request: func(inv *invocation, pageReq api.PageRequest) api.ListDatabasesRequest {
			return api.ListDatabasesRequest{PageRequest: pageReq, Node: inv.String("node"), All: inv.Bool("all")}
		},
		header: "DATABASE | VERSION | NODE | STATE | STORAGE | APPS | LAST BACKUP | WARNINGS",
		row: func(inv *invocation, db api.Database) []string {
			return []string{
				db.Name, formatNonzero(db.Version), db.Node, databaseState(db), databaseStorage(db),
				strings.Join(db.LinkedApps, ", "), inv.relativeTime(db.Backups.LastBackupAt),
				truncate(strings.Join(db.Warnings, "\n"), 50),
			}
		},
		emptyMessage: "no databases; create one with: beckon db create NAME",
	}
	return &urfave.Command{
		Name:    "db",
		Aliases: []string{"database"},
		Usage:   "Manage PostgreSQL databases",
		Description: `A database runs in a container on one node and stays there. Only the apps that link
to it (for example, with "beckon deploy --build DIR --database NAME") can connect, and
they are placed on the same node.`,
		Subcommands: []*urfave.Command{
			createDatabaseCommand(),
			databases.command(),
			{Name: "show", Usage: "Show a database", ArgsUsage: "DATABASE", Action: databaseAction(showDatabase)},
			databaseOperationCommand("start", "Start a stopped database, or retry creating a failed one",
				api.StartDatabase, waitFlags(lifecycleTimeout)),
			databaseOperationCommand("stop", "Stop a database, keeping its data",
				api.StopDatabase, waitFlags(lifecycleTimeout)),
			updateDatabaseCommand(),
			{
				Name:      "rotate-password",
				Usage:     "Change a database's password and redeploy the linked apps",
				ArgsUsage: "DATABASE",
				Flags:     append(waitFlags(lifecycleTimeout), passwordFlag()),
				Action:    databaseAction(rotateDatabasePassword),
			},
			databaseLogsCommand(),
			backupDatabaseCommand(),
			databaseBackupsCommand(),
			restoreDatabaseCommand(),
			importDatabaseCommand(),
			exportDatabaseCommand(),
			{
				Name:  "remove",
				Usage: "Take a final backup and delete a database",
				Description: `Nothing is deleted if the final backup fails or an app still links to the database.
The database's backups are deleted 7 days after it is removed.`,
				ArgsUsage: "DATABASE",
				Flags:     destructiveFlags(api.BackupFinal),
				Action:    databaseAction(removeDatabase),
			},
		},
	}
}

// databaseAction adapts a command whose first argument is a database.
func databaseAction(fn func(ctx context.Context, inv *invocation, name string) error) urfave.ActionFunc {
	return apiAction(func(ctx context.Context, inv *invocation) error {
		name, err := inv.nameArg()
		if err != nil {
			return err
		}
		return fn(ctx, inv, name)
	})
}

func databaseActionRequest(w api.WriteOptions, name string) api.DatabaseActionRequest {
	return api.DatabaseActionRequest{WriteOptions: w, Database: name}
}

// databaseOperationCommand returns a command for an operation without parameters.
func databaseOperationCommand(
	name, usage string, e api.Endpoint[api.DatabaseActionRequest, api.OperationResponse], flags []urfave.Flag,
) *urfave.Command {
	return &urfave.Command{
		Name: name, Usage: usage, ArgsUsage: "DATABASE", Flags: flags,
		Action: databaseAction(func(ctx context.Context, inv *invocation, name string) error {
			return runOperation(ctx, inv, e, func(w api.WriteOptions) api.DatabaseActionRequest {
				return databaseActionRequest(w, name)
			})
		}),
	}
}

func createDatabaseCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "create",
		Usage: "Create a database",
		Description: `By default, the database is placed on the eligible node with the fewest databases.
With --from-backup, the version and limits default to those of the backed-up database.`,
		ArgsUsage: "NAME",
		Flags: append([]urfave.Flag{
			&urfave.IntFlag{
				Name: "version",
				Usage: fmt.Sprintf("Use PostgreSQL major version `N`, from %d to %d",
					api.MinPostgresVersion, api.MaxPostgresVersion),
				DefaultText: fmt.Sprint(api.MaxPostgresVersion),
			},
			&urfave.StringFlag{
				Name: "storage", Usage: storageUsage, DefaultText: formatSize(api.DefaultDatabaseStorageBytes),
			},
			&urfave.StringFlag{
				Name: "memory", Usage: memoryUsage, DefaultText: formatSize(api.DefaultDatabaseMemBytes),
			},
			&urfave.StringFlag{Name: "node", Usage: "Place the database on `NODE`"},
			labelFlag("Place the database on a node that matches every given `KEY=VALUE` label"),
			&urfave.StringSliceFlag{Name: "allow", Usage: "Allow `APP` to link to the database"},
			passwordFlag(),
			&urfave.StringFlag{
				Name:  "from-backup",
				Usage: "Load `BACKUP`, which is a backup ID, or DATABASE:latest for a database's newest backup",
			},
		}, waitFlags(dataTimeout)...),
		Action: databaseAction(createDatabase),
	}
}

const (
	storageUsage = "Make the database read-only when it reaches `SIZE`, such as 20g"
	memoryUsage  = "Limit the database's memory to `SIZE`, such as 1g"
)

func createDatabase(ctx context.Context, inv *invocation, name string) (err error) {
	req := api.CreateDatabaseRequest{
		Name: name, Version: inv.Int("version"), Node: inv.String("node"), AllowedApps: inv.StringSlice("allow"),
	}
	if req.StorageBytes, req.MemBytes, err = inv.databaseLimits(); err != nil {
		return err
	}
	if req.Labels, err = inv.keyValues("label"); err != nil {
		return err
	}
	if req.Password, err = inv.databasePassword(); err != nil {
		return err
	}
	if inv.String("from-backup") == api.LatestBackup {
		return cmdline.Usagef("--from-backup: specify the source database, as in orders:latest")
	}
	if req.FromBackup, err = inv.resolveBackup(ctx, inv.String("from-backup")); err != nil {
		return err
	}
	err = runOperation(ctx, inv, api.CreateDatabase, func(w api.WriteOptions) api.CreateDatabaseRequest {
		req.WriteOptions = w
		return req
	})
	if err == nil && len(req.AllowedApps) == 0 {
		inv.infof("no app may link to it yet; to allow one, run: beckon db update %s --allow APP", name)
	}
	return err
}

// databaseLimits parses --storage and --memory. An omitted limit is 0.
func (inv *invocation) databaseLimits() (storageBytes, memBytes int64, err error) {
	var sizes [2]int64
	for i, flag := range []string{"storage", "memory"} {
		if !inv.IsSet(flag) {
			continue
		}
		if sizes[i], err = bytesize.Parse(inv.String(flag)); err != nil || sizes[i] < 1<<20 {
			return 0, 0, cmdline.Usagef("--%s: invalid size %q (examples: 512m, 20g)", flag, inv.String(flag))
		}
	}
	limits := api.CreateDatabaseRequest{Name: "db", StorageBytes: sizes[0], MemBytes: sizes[1]}
	if err := limits.Validate(); err != nil {
		flagNames := strings.NewReplacer("storage_bytes", "--storage", "mem_bytes", "--memory")
		return 0, 0, cmdline.Usagef("%s", flagNames.Replace(api.AsError(err).Detail))
	}
	return sizes[0], sizes[1], nil
}

func passwordFlag() urfave.Flag {
	return &urfave.StringFlag{
		Name: "password-file", Usage: "Read the password from `FILE`, or from stdin for \"-\"",
		DefaultText: "random",
	}
}

// databasePassword reads --password-file. It returns "" if the flag is not set.
func (inv *invocation) databasePassword() (string, error) {
	if !inv.IsSet("password-file") {
		return "", nil
	}
	data, err := inv.readInput(inv.String("password-file"))
	password := trimSingleLine(string(data))
	if err == nil && password == "" {
		err = cmdline.Usagef("--password-file: %s is empty", inv.String("password-file"))
	}
	return password, err
}

func updateDatabaseCommand() *urfave.Command {
	settings := []urfave.Flag{
		&urfave.StringFlag{Name: "storage", Usage: storageUsage},
		&urfave.StringFlag{Name: "memory", Usage: memoryUsage + "; restarts the database"},
		cmdline.AllowEmptyItems(&urfave.StringSliceFlag{
			Name:  "allow",
			Usage: "Allow `APP` to link to the database; replaces the previous list, and \"\" allows none",
		}),
	}
	return &urfave.Command{
		Name:      "update",
		Usage:     "Change a database's limits or allowed apps",
		ArgsUsage: "DATABASE",
		Flags:     slices.Concat(settings, waitFlags(lifecycleTimeout)),
		Action: databaseAction(func(ctx context.Context, inv *invocation, name string) error {
			if !inv.anySet(settings) {
				return cmdline.Usagef("nothing to change; specify --storage, --memory or --allow")
			}
			var req api.UpdateDatabaseRequest
			storageBytes, memBytes, err := inv.databaseLimits()
			if err != nil {
				return err
			}
			if storageBytes > 0 {
				req.StorageBytes = &storageBytes
			}
			if memBytes > 0 {
				req.MemBytes = &memBytes
			}
			if inv.IsSet("allow") {
				req.AllowedApps = append([]string{}, inv.nonemptyItems("allow")...)
			}
			return runOperation(ctx, inv, api.UpdateDatabase, func(w api.WriteOptions) api.UpdateDatabaseRequest {
				req.DatabaseActionRequest = databaseActionRequest(w, name)
				return req
			})
		}),
	}
}

func rotateDatabasePassword(ctx context.Context, inv *invocation, name string) error {
	password, err := inv.databasePassword()
	if err != nil {
		return err
	}
	return runOperation(ctx, inv, api.RotateDatabasePassword, func(w api.WriteOptions) api.RotatePasswordRequest {
		return api.RotatePasswordRequest{DatabaseActionRequest: databaseActionRequest(w, name), Password: password}
	})
}

func removeDatabase(ctx context.Context, inv *invocation, name string) error {
	if err := inv.confirmSkipBackup(ctx, "delete database "+name); err != nil {
		return err
	}
	return runOperation(ctx, inv, api.DeleteDatabase, func(w api.WriteOptions) api.DeleteDatabaseRequest {
		return api.DeleteDatabaseRequest{
			DatabaseActionRequest: databaseActionRequest(w, name), SkipBackup: inv.Bool("skip-backup"),
		}
	})
}

// databaseState returns the state, with a suffix if the node is offline or the
// database is read-only.
func databaseState(db api.Database) string {
	switch {
	case db.State == api.DatabaseLost || db.State == api.DatabaseRemoved:
	case !db.NodeOnline:
		return string(db.State) + " (node offline)"
	case db.ReadOnly:
		return string(db.State) + " (read-only)"
	}
	return string(db.State)
}

func databaseStorage(db api.Database) string {
	if db.UsedBytes == nil {
		return "limit " + formatSize(db.StorageBytes)
	}
	return formatSize(*db.UsedBytes) + " of " + formatSize(db.StorageBytes)
}

func showDatabase(ctx context.Context, inv *invocation, name string) error {
	res, err := call(ctx, inv, api.GetDatabase, api.DatabaseRequest{Database: name})
	if err != nil {
		return err
	}
	db := res.Value
	last := func(t *time.Time) string {
		if t == nil {
			return "never"
		}
		return inv.timestamp(t)
	}
	return inv.print(res, func() error {
		return inv.printFields(omitEmpty([]field{
			{"name", db.Name},
			{"id", db.ID},
			{"state", databaseState(db)},
			{"message", db.Message},
			{"node", db.Node},
			{"postgresql", fmt.Sprintf("%d (image %s)", db.Version, shortenDigest(db.Image))},
			{"address", fmt.Sprintf("%s:%d", db.Host, api.PostgresPort)},
			{"storage", databaseStorage(db)},
			{"memory limit", formatSize(db.MemBytes)},
			{"connections", formatOptional(db.Connections, func(n int) string { return fmt.Sprint(n) })},
			{"linked apps", cmp.Or(strings.Join(db.LinkedApps, ", "), "none")},
			{"allowed apps", cmp.Or(strings.Join(db.AllowedApps, ", "), "none")},
			{"last backup", last(db.Backups.LastBackupAt)},
			{"last off-node copy", last(db.Backups.LastCopyAt)},
			{"last verified", last(db.Backups.LastVerifiedAt)},
			{"created", inv.timestamp(&db.CreatedAt)},
			{"reported", inv.timestamp(db.ReportedAt)},
			{"backups expire", inv.timestamp(db.PurgeAt)},
			{"warnings", cmp.Or(strings.Join(db.Warnings, "\n"), db.Backups.Error)},
		})...)
	})
}
