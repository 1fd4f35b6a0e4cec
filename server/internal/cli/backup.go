package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server"
	"github.com/beckon-fleet/beckon/server/internal/backup"
	"github.com/beckon-fleet/beckon/server/internal/cli/servercli"
	urfave "github.com/urfave/cli/v2"
)

// minPassphraseLen is the minimum passphrase length for a new backup, in
// characters.
const minPassphraseLen = 12

func backupCommand() *urfave.Command {
	return &urfave.Command{
		Name:      "backup",
		ArgsUsage: "FILE",
		Usage:     "Back up the server to a file, or manage backups and their schedules",
		Description: `With FILE, back up the server's database, keys and uploads. Run this on the server
host. The server can keep running. Use "-" as FILE to write to stdout. Anyone with
an unencrypted backup can impersonate the server.

The subcommands use the API to manage backups of databases, volumes and the server.
To take one, use "beckon db backup", "beckon volume backup" or a schedule.
Database and volume backups are written on the node. The server stores a second,
encrypted copy (the off-node copy) in its --backup-storage.`,
		Subcommands: append(backupSubcommands(), backupScheduleCommand()),
		Flags: append(slices.Concat(servercli.DataFlags(false), servercli.StorageFlags()), passphraseFlag(),
			&urfave.BoolFlag{Name: "replace", Usage: "Overwrite the backup file if it already exists"},
		),
		Action: servercli.MaintenanceAction(localAction(writeBackup)),
	}
}

func restoreCommand() *urfave.Command {
	return &urfave.Command{
		Name:      "restore",
		ArgsUsage: "FILE",
		Usage:     "Restore the server from a backup",
		Description: `Run this on a server host with all servers stopped. The restore is atomic: if it
is interrupted, either the old or the restored data is intact. A SQLite backup can
be restored to PostgreSQL and vice versa. Use "-" as FILE to read from stdin.

To restore a scheduled backup from backup storage, pass "latest" as FILE. To choose a
specific backup, pass its name or ID as FILE and set --backup-storage, or only --storage
if the backups are in its backups/ directory. Both forms require --passphrase-file.`,
		Flags: append(slices.Concat(servercli.DataFlags(false), servercli.StorageFlags()), passphraseFlag(),
			&urfave.BoolFlag{
				Name:  "replace",
				Usage: "Restore even if the server already has data; the old data is moved aside, not deleted",
			},
			&urfave.StringFlag{
				Name: "audit",
				Usage: "List the changes that were made after the backup, and are therefore lost, by " +
					"reading `FILE`, the output of \"beckon audit export\" (default: read the audit log " +
					"of the data being replaced)",
			},
		),
		Action: servercli.MaintenanceAction(localAction(restoreBackup)),
	}
}

func checkCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "check",
		Usage: "Check the integrity of the server's data",
		Description: `Run this on the server host. The server can keep running. The exit code is 1 if any
check fails.`,
		Flags:  slices.Concat(servercli.DataFlags(false), servercli.StorageFlags()),
		Action: servercli.MaintenanceAction(localAction(checkServer)),
	}
}

func passphraseFlag() urfave.Flag {
	return &urfave.StringFlag{
		Name:  "passphrase-file",
		Usage: "Read the backup's encryption passphrase from `FILE`; encrypted backups use the age format",
	}
}

// passphrase reads --passphrase-file. It returns "" if the flag is not set.
func (inv *invocation) passphrase() (string, error) {
	path := inv.String("passphrase-file")
	if path == "" {
		return "", nil
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return "", cmdline.Usagef("--passphrase-file: %v", err)
	}
	line := strings.TrimRight(string(data), "\r\n")
	if line == "" || strings.Contains(line, "\n") || !utf8.ValidString(line) {
		return "", cmdline.Usagef("--passphrase-file: %s must contain exactly one line of text", path)
	}
	return line, nil
}

// backupResult is the JSON output of the backup command.
type backupResult struct {
	File      string `json:"file"`
	Encrypted bool   `json:"encrypted"`
	backup.Manifest
}

func writeBackup(ctx context.Context, inv *invocation) error {
	path := inv.Args().First()
	passphrase, err := inv.passphrase()
	if err != nil {
		return err
	}
	if n := utf8.RuneCountInString(passphrase); n > 0 && n < minPassphraseLen {
		return cmdline.Usagef("--passphrase-file: passphrase is too short (%d characters, minimum %d)",
			n, minPassphraseLen)
	}
	write := func(w io.Writer) (backup.Manifest, error) {
		return servercli.AsDataOwner(inv.Context, func() (backup.Manifest, error) {
			return server.Backup(ctx, servercli.MaintenanceConfig(inv.Context), w, passphrase)
		})
	}
	if path == "-" {
		m, err := write(inv.out)
		if err == nil && cmdline.PipeClosed(inv.out) {
			err = cmdline.Failedf("stdout was closed before the backup was complete")
		}
		if err == nil {
			inv.printBackupSummary(backupResult{"stdout", passphrase != "", m})
		}
		return err
	}
	var m backup.Manifest
	err = inv.writeOutputFile(path, func(w io.Writer) (err error) {
		m, err = write(w)
		return err
	})
	if err != nil {
		return err
	}
	result := backupResult{path, passphrase != "", m}
	return inv.print(result, func() error {
		inv.printBackupSummary(result)
		return nil
	})
}

// printBackupSummary prints the backup's contents and any warnings to stderr.
func (inv *invocation) printBackupSummary(result backupResult) {
	inv.infof("Backed up to %s as of %s (%s).",
		result.File, result.At.Format(timestampLayout), backupContents(result.Manifest))
	for _, id := range result.DamagedUploads {
		inv.infof("Skipped corrupt file %s. Upload the same archive again to repair it.", id)
	}
	if result.OmittedCopies > 0 {
		inv.infof("The backup contains the keys of %s, but not the data, which stays in backup storage.",
			pluralize(result.OmittedCopies, "off-node backup"))
	}
	if result.OmittedImages {
		inv.infof("The backup does not contain the images in the built-in registry. " +
			"To keep them, also copy registry/ from the data directory.")
	}
	if result.OmittedAgentBinaries > 0 {
		inv.infof("The backup does not contain agent binaries. " +
			"To keep those that you uploaded, also copy releases/ from the data directory.")
	}
	if !result.Encrypted {
		inv.infof("The backup is not encrypted and grants full control of the fleet. " +
			"Store it securely or use --passphrase-file.")
	}
}

func backupContents(m backup.Manifest) string {
	return fmt.Sprintf("%s, %s, %s",
		pluralize(m.Rows["nodes"], "node"), pluralize(m.Rows["apps"], "app"), pluralize(m.Rows["files"], "file"))
}

func restoreBackup(ctx context.Context, inv *invocation) error {
	passphrase, err := inv.passphrase()
	if err != nil {
		return err
	}
	r, err := inv.openServerBackup(ctx, passphrase != "")
	if err != nil {
		return err
	}
	defer r.Close()
	options := server.RestoreOptions{Passphrase: passphrase, Replace: inv.Bool("replace")}
	if path := inv.String("audit"); path != "" {
		if options.AuditFile, err = os.Open(path); err != nil {
			return cmdline.Usagef("--audit: %v", err)
		}
		defer options.AuditFile.Close()
	}
	res, err := servercli.AsDataOwner(inv.Context, func() (backup.RestoreResult, error) {
		return server.Restore(ctx, servercli.MaintenanceConfig(inv.Context), r, options)
	})
	if err != nil {
		return err
	}
	return inv.print(res, func() error { return inv.printRestoreSummary(res) })
}

func (inv *invocation) printRestoreSummary(res backup.RestoreResult) error {
	m := res.Manifest
	err := inv.printf("restored %s from the backup taken at %s (%s)",
		inv.String("data"), m.At.Format(timestampLayout), backupContents(m))
	if res.PreviousDir != "" {
		inv.infof("The previous data was moved to %s.", res.PreviousDir)
	}
	if path := inv.String("secret-key-file"); path != "" && !res.SecretKeyRetained {
		inv.infof("The secret key was restored to secret.key in the data directory. Move it to %s.", path)
	}
	if res.PreviousSchema != "" {
		inv.infof("The previous database tables were moved to schema %s.", res.PreviousSchema)
	}
	if m.OmittedCopies > 0 {
		inv.infof("The backup does not contain the data of %s. Start the server with the same backup storage.",
			pluralize(m.OmittedCopies, "off-node backup"))
	}
	if res.ImagesMissing {
		inv.infof("The backup does not contain the images in the built-in registry. " +
			"Copy registry/ from the old data directory, or push and build the images again.")
	}
	if len(res.MissingAgentBinaries) > 0 {
		inv.infof("The backup does not contain these agent binaries: %s. The server adds its bundled "+
			"release at startup. Add the others again with: beckon release add",
			strings.Join(res.MissingAgentBinaries, ", "))
	}
	switch res.Keys {
	case backup.KeysRetained:
		inv.infof("The CA was rotated after the backup. " +
			"The current keys were kept because nodes trust only those.")
	case backup.KeysLost:
		inv.infof("The CA was rotated after the backup and the new keys are lost. " +
			"Nodes that use them must join again.")
	}
	inv.infof("Rollouts and other automatic changes are paused, because nodes may run newer revisions. " +
		"Start the server, review `beckon fleet diff`, then run: beckon fleet resume")
	return errors.Join(err, inv.printLostChanges(res.LostChanges))
}

// printLostChanges lists the changes made after the backup, which the operator
// must reapply.
func (inv *invocation) printLostChanges(lost backup.LostChanges) error {
	if lost.IncompleteReason != "" {
		inv.infof("Revocations made after the backup were undone and cannot all be listed: %s. "+
			"Review nodes, tokens, access grants and secrets, or supply an audit export with --audit.",
			lost.IncompleteReason)
	}
	err := inv.printAccessChanges(lost.AccessChanges, lost.NodeNames)
	if lost.OtherChanges > 0 {
		inv.infof("The restore undid %s unrelated to access control (apps, deployments, commands). "+
			"To find untracked instances, run: beckon orphan list", pluralize(lost.OtherChanges, "change"))
	}
	return err
}

func (inv *invocation) printAccessChanges(changes []api.AuditEntry, nodeNames map[string]string) error {
	if len(changes) == 0 {
		return nil
	}
	fmt.Fprint(inv.out, "\nThese changes were made after the backup and must be reapplied:\n\n")
	var pairs []string
	for id, name := range nodeNames {
		pairs = append(pairs, id, name)
	}
	withNames := strings.NewReplacer(pairs...).Replace
	var rows [][]string
	for _, e := range changes {
		operation := e.Operation
		for _, target := range strings.Fields(e.Target) {
			if loc := pathParamPattern.FindStringIndex(operation); loc != nil {
				operation = operation[:loc[0]] + target + operation[loc[1]:]
			}
		}
		rows = append(rows, []string{
			e.At.Format("2006-01-02 15:04:05"), withNames(cmp.Or(e.Actor, e.ActorID)),
			withNames(operation), withNames(e.Summary),
		})
	}
	return inv.printTable("TIME (UTC) | ACTOR | OPERATION | SUMMARY", rows)
}

var pathParamPattern = regexp.MustCompile(`\{\w+\}`)

func checkServer(ctx context.Context, inv *invocation) error {
	results, err := servercli.AsDataOwner(inv.Context, func() ([]server.CheckResult, error) {
		return server.Check(ctx, servercli.MaintenanceConfig(inv.Context))
	})
	if err != nil {
		return err
	}
	var failed []string
	var rows [][]string
	for _, result := range results {
		rows = append(rows, []string{result.Component, string(result.Status), result.Detail})
		if result.Status == server.CheckFailure {
			failed = append(failed, result.Component)
		}
	}
	err = inv.print(results, func() error { return inv.printTable("COMPONENT | STATUS | DETAIL", rows) })
	if err != nil {
		return err
	}
	if len(failed) > 0 {
		return cmdline.Failedf("integrity check failed: %s", strings.Join(failed, ", "))
	}
	return nil
}

// openServerBackup opens the backup named by the restore command's argument: stdin, a
// local file, or a backup in backup storage. An existing file takes precedence, because
// backup storage may be set by an environment variable and not meant for this command.
func (inv *invocation) openServerBackup(ctx context.Context, hasPassphrase bool) (io.ReadCloser, error) {
	arg := inv.Args().First()
	if arg == "-" {
		return io.NopCloser(inv.App.Reader), nil
	}
	file, err := os.Open(arg)
	switch {
	case !errors.Is(err, fs.ErrNotExist):
		return file, err
	case arg != api.LatestBackup && inv.String("backup-storage") == "" && inv.String("storage") == "":
		return nil, cmdline.Usagef("file %s does not exist", arg)
	case !hasPassphrase:
		// Decrypting with the passphrase also proves that the backup was not forged
		// by someone who can write to the storage.
		return nil, cmdline.Usagef("file %s does not exist, and restoring from backup storage requires "+
			"--passphrase-file", arg)
	}
	name, content, err := server.OpenStoredBackup(ctx, servercli.MaintenanceConfig(inv.Context), arg)
	if err == nil {
		inv.infof("Restoring %s from backup storage.", name)
	}
	return content, err
}
