package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/internal/durable"
	"github.com/beckon-fleet/beckon/server/internal/cli/terminal"
	urfave "github.com/urfave/cli/v2"
)

func backupDatabaseCommand() *urfave.Command {
	c := databaseOperationCommand("backup", "Back up a database and copy the backup to the server",
		api.BackupDatabase, backupWaitFlags())
	c.Description = "The database keeps running.\n\n" + offNodeCopyHelp
	return c
}

func databaseBackupsCommand() *urfave.Command {
	backups := backupList("List a database's backups, newest first", func(inv *invocation) api.SubjectFilter {
		return api.SubjectFilter{Database: inv.Args().First()}
	})
	c := backups.commandWithArgs("backups", "DATABASE")
	c.Description = "The list includes the backups of removed databases that had the same name."
	c.Action = databaseAction(func(ctx context.Context, inv *invocation, name string) error {
		// Backups can outlast their database, so a missing database is an error
		// only if there are no backups.
		page, err := backups.collect(ctx, inv, "", 1)
		if err == nil && len(page.Items) == 0 {
			_, err = call(ctx, inv, api.GetDatabase, api.DatabaseRequest{Database: name})
		}
		if err != nil {
			return err
		}
		return backups.run(ctx, inv)
	})
	return c
}

func restoreDatabaseCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "restore",
		Usage: "Replace the contents of a database with a backup",
		Description: `BACKUP is a backup ID, "latest" for the database's newest backup, or OTHER:latest for
the newest backup of the database OTHER.

The current data is backed up first. "latest" never selects one of these automatic
safety backups; to restore one, pass its ID. If the restore fails, the database is
unchanged.`,
		ArgsUsage: "DATABASE BACKUP",
		Flags:     destructiveFlags(api.BackupSafety),
		Action: databaseAction(func(ctx context.Context, inv *invocation, name string) error {
			id, err := inv.resolveBackup(ctx, inv.Args().Get(1))
			if err != nil {
				return err
			}
			if err := inv.confirmSkipBackup(ctx, "replace the contents of database "+name); err != nil {
				return err
			}
			return runOperation(ctx, inv, api.RestoreDatabase, func(w api.WriteOptions) api.RestoreDatabaseRequest {
				return api.RestoreDatabaseRequest{
					DatabaseActionRequest: databaseActionRequest(w, name), Backup: id,
					SkipBackup: inv.Bool("skip-backup"),
				}
			})
		}),
	}
}

func importDatabaseCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "import",
		Usage: "Load a dump into a database",
		Description: `The dump is the output of pg_dump in plain, custom or tar format, and may be
compressed with gzip. FILE is uploaded, and "-" reads from stdin. An HTTP or HTTPS
URL is downloaded by the node. If the import fails, the database is unchanged.`,
		ArgsUsage: "DATABASE FILE|URL",
		Flags: append(waitFlags(dataTimeout), &urfave.BoolFlag{
			Name:  "replace",
			Usage: "Replace existing data after taking a safety backup; otherwise the database must be empty",
		}),
		Action: databaseAction(importDatabase),
	}
}

func importDatabase(ctx context.Context, inv *invocation, name string) (err error) {
	if _, err := inv.waitLimit(); err != nil {
		return err
	}
	req := api.ImportDatabaseRequest{Mode: api.ImportEmpty}
	if inv.Bool("replace") {
		req.Mode = api.ImportReplace
	}
	if source := inv.Args().Get(1); strings.Contains(source, "://") {
		req.URL = source
	} else if req.TransferID, err = inv.uploadDump(ctx, name, source); err != nil {
		return err
	}
	limit, op, err := startOperation(ctx, inv, api.ImportDatabase, func(w api.WriteOptions) api.ImportDatabaseRequest {
		req.DatabaseActionRequest = databaseActionRequest(w, name)
		return req
	})
	if _, rejected := errors.AsType[*api.Error](err); rejected && req.TransferID != "" {
		inv.discardTransfer(ctx, req.TransferID)
	}
	if err != nil {
		return err
	}
	return inv.finishOperation(ctx, limit, op)
}

// uploadDump uploads the file at path, or stdin for "-", and returns the transfer
// ID. It first checks that the database is running.
func (inv *invocation) uploadDump(ctx context.Context, database, path string) (string, error) {
	r, size := inv.App.Reader, int64(0)
	if path == "-" {
		path = "stdin"
	} else {
		file, err := os.Open(path)
		if err != nil {
			return "", cmdline.Usagef("%v", err)
		}
		defer file.Close()
		info, err := file.Stat()
		if err != nil {
			return "", err
		}
		if info.IsDir() {
			return "", cmdline.Usagef("%s is a directory; create the dump with pg_dump --format=custom", path)
		}
		r, size = file, info.Size()
	}
	db, err := call(ctx, inv, api.GetDatabase, api.DatabaseRequest{Database: database})
	if err != nil {
		return "", err
	}
	if state := db.Value.State; state != api.DatabaseRunning {
		return "", api.Errorf(api.InvalidState, "database %s is %s; an import needs it to be running",
			database, state)
	}
	defer inv.bar.Clear()
	transfer, err := client.UploadTransfer(ctx, inv.client, r, inv.transferProgress("uploading "+path, size))
	if err != nil {
		return "", cmdline.WithHint(err, "nothing was imported")
	}
	inv.infof("uploaded %s (%s)", path, formatSize(transfer.SizeBytes))
	return transfer.ID, nil
}

// transferProgress returns a function that displays the bytes transferred so far.
// The total is 0 if it is unknown.
func (inv *invocation) transferProgress(label string, total int64) func(int64) {
	var drawnAt time.Time
	return func(done int64) {
		if done != total && time.Since(drawnAt) < 100*time.Millisecond {
			return
		}
		drawnAt = time.Now()
		if total == 0 {
			inv.bar.SetText(label + ": " + formatSize(done))
			return
		}
		inv.bar.Set(done, total, fmt.Sprintf("%s: %s of %s", label, formatSize(done), formatSize(total)))
	}
}

// discardTransfer deletes a transfer (a dump stored temporarily on the server). It
// ignores errors because transfers expire automatically.
func (inv *invocation) discardTransfer(ctx context.Context, id string) {
	_, _ = call(ctx, inv, api.DeleteTransfer, api.DeleteTransferRequest{WriteOptions: writeOptions(0), ID: id})
}

func exportDatabaseCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "export",
		Usage: "Download a dump of a database",
		Description: `The dump is in pg_dump's custom format and is not encrypted. FILE gets mode 0600 and
appears only after its checksum has been verified. Use "-" to write to stdout.`,
		ArgsUsage: "DATABASE FILE",
		Flags: []urfave.Flag{
			&urfave.StringFlag{
				Name: "backup", Usage: "Export an existing `BACKUP`, or \"latest\"",
				DefaultText: "take a new backup",
			},
			&urfave.BoolFlag{Name: "replace", Usage: "Overwrite FILE if it already exists"},
			timeoutFlag(dataTimeout),
		},
		Action: databaseAction(exportDatabase),
	}
}

// exportResult is the JSON output of "db export".
type exportResult struct {
	File      string `json:"file"`
	BackupID  string `json:"backup_id"`
	SizeBytes int64  `json:"size_bytes"`
	SHA256    string `json:"sha256"`
}

func exportDatabase(ctx context.Context, inv *invocation, name string) error {
	var result exportResult
	path := inv.Args().Get(1)
	if path == "-" {
		if terminal.Interactive(inv.out) {
			return cmdline.Usagef("a dump is binary; redirect stdout or specify a file")
		}
		result, err := inv.downloadDump(ctx, name, pipeWriter{inv.out})
		if err == nil {
			inv.infof("exported backup %s (%s)", result.BackupID, formatSize(result.SizeBytes))
		}
		return err
	}
	var downloadErr error
	err := inv.writeOutputFile(path, func(w io.Writer) error {
		result, downloadErr = inv.downloadDump(ctx, name, w)
		return downloadErr
	})
	if err != nil {
		return cmp.Or(downloadErr, err)
	}
	result.File = path
	return inv.print(result, func() error {
		return inv.printf("backup %s of database %s exported to %s (%s)",
			result.BackupID, name, path, formatSize(result.SizeBytes))
	})
}

// downloadDump exports a database, writes the dump to w and verifies its digest.
func (inv *invocation) downloadDump(
	ctx context.Context, name string, w io.Writer,
) (result exportResult, err error) {
	limit, op, err := startOperation(ctx, inv, api.ExportDatabase, func(w api.WriteOptions) api.ExportDatabaseRequest {
		return api.ExportDatabaseRequest{
			DatabaseActionRequest: databaseActionRequest(w, name), Backup: inv.String("backup"),
		}
	})
	if err != nil {
		return result, err
	}
	if err := inv.waitForOperation(ctx, limit, &op); err != nil {
		return result, err
	}
	id := op.Value.TransferID
	retryHint := "to try again, run: " + exportCommandLine(op.Value)
	info, err := call(ctx, inv, api.GetTransfer, api.TransferRequest{ID: id})
	if err != nil {
		return result, cmdline.WithHint(err, retryHint)
	}
	defer inv.bar.Clear()
	defer inv.discardTransfer(ctx, id)
	progress := inv.transferProgress("downloading", info.Value.SizeBytes)
	transfer, err := client.DownloadTransfer(ctx, inv.client, id, w, progress)
	result = exportResult{BackupID: op.Value.BackupID, SizeBytes: transfer.SizeBytes, SHA256: transfer.SHA256}
	return result, cmdline.WithHint(err, retryHint)
}

// exportCommandLine returns the command line that downloads the same backup as the
// export operation op.
func exportCommandLine(op api.Operation) string {
	return "beckon db export " + op.Subject.Database + " FILE --backup " + op.BackupID
}

// pipeWriter returns an error if the reader of the stdout pipe has closed it.
// [cmdline.Run] normally ignores writes to a closed pipe.
type pipeWriter struct{ w io.Writer }

// Write implements [io.Writer].
func (p pipeWriter) Write(data []byte) (int, error) {
	n, err := p.w.Write(data)
	if err == nil && cmdline.PipeClosed(p.w) {
		return 0, cmdline.Failedf("stdout was closed before the dump was complete")
	}
	return n, err
}

// writeOutputFile atomically creates a file with mode 0600 and calls write to
// fill it. It replaces an existing file only with --replace.
func (inv *invocation) writeOutputFile(path string, write func(io.Writer) error) error {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return cmdline.Usagef("%s already exists and is not a regular file", path)
	} else if err == nil && !inv.Bool("replace") {
		return cmdline.WithHint(cmdline.Usagef("%s already exists", path),
			"choose another file, or overwrite it with --replace")
	}
	return durable.WriteWith(path, 0o600, func(temp string) error {
		f, err := os.OpenFile(temp, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		return errors.Join(write(f), f.Close())
	})
}
