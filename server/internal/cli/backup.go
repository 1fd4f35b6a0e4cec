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
	"strings"
	"unicode/utf8"

	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/internal/durable"
	"github.com/beckon-fleet/beckon/server"
	"github.com/beckon-fleet/beckon/server/internal/backup"
	urfave "github.com/urfave/cli/v2"
)

// minPassphraseLen is the minimum passphrase length for a new backup, in
// characters.
const shortest = 12

func backupCommand() *urfave.Command {
	return &urfave.Command{
		Name:      "backup",
		ArgsUsage: "FILE",
		Usage:     "Back up the database, keys and uploads",
		Description: `Run this on the server host. The server can keep running. Use "-" as FILE to write
to stdout. Anyone with an unencrypted backup can impersonate the server.`,
		Flags: append(dataFlags(), passphraseFlag(),
			&urfave.BoolFlag{Name: "replace", Usage: "Overwrite FILE if it exists"},
		),
		Action: local(writeBackup),
	}
}

func restoreCommand() *urfave.Command {
	return &urfave.Command{
		Name:      "restore",
		ArgsUsage: "FILE",
		Usage:     "Restore the server from a backup",
		Description: `Run this on the server host with the server stopped. The restore is atomic: if it
is interrupted, either the old or the restored data is intact. A SQLite backup can
be restored to PostgreSQL and vice versa. Use "-" as FILE to read from stdin.`,
		Flags: append(dataFlags(), passphraseFlag(),
			&urfave.BoolFlag{Name: "replace", Usage: "Replace existing data, which is moved aside rather than deleted"},
			&urfave.StringFlag{Name: "audit", Usage: "List changes made since the backup using the audit export `FILE` (default: the existing audit log)"},
		),
		Action: local(restoreBackup),
	}
}

func checkCommand() *urfave.Command {
	return &urfave.Command{
		Name:        "check",
		Usage:       "Check the integrity of the server's data",
		Description: "Run this on the server host. The server can keep running. The exit code is 1 if any\ncheck fails.",
		Flags:       dataFlags(),
		Action:      local(checkServer),
	}
}

func passphraseFlag() urfave.Flag {
	return &urfave.StringFlag{Name: "passphrase-file", Usage: "Read the backup's encryption passphrase from `FILE`; encrypted backups use the age format"}
}

// passphrase reads --passphrase-file. It returns "" if the flag is not set.
func (op *operator) passphrase() (string, error) {
	path := op.String("passphrase-file")
	if path == "" {
		return "", nil
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return "", cmdline.Usagef("--passphrase-file: %v", err)
	}
	line := strings.TrimRight(string(text), "\r\n")
	if line == "" || strings.Contains(line, "\n") || !utf8.ValidString(line) {
		return "", cmdline.Usagef("--passphrase-file: %s must contain exactly one line of text", path)
	}
	return line, nil
}

// backupResult is the JSON output of the backup command.
type written struct {
	File      string `json:"file"`
	Encrypted bool   `json:"encrypted"`
	backup.Manifest
}

func writeBackup(ctx context.Context, op *operator) error {
	path := op.Args().First()
	passphrase, err := op.passphrase()
	if err != nil {
		return err
	}
	if n := utf8.RuneCountInString(passphrase); n > 0 && n < shortest {
		return cmdline.Usagef("--passphrase-file: passphrase is too short (%d characters, minimum %d)", n, shortest)
	}
	if path == "-" {
		m, err := server.Backup(ctx, beside(op.Context), op.out, passphrase)
		if err == nil && cmdline.PipeClosed(op.out) {
			err = cmdline.Failedf("stdout was closed before the backup was complete")
		}
		if err == nil {
			op.tellOf(written{"stdout", passphrase != "", m})
		}
		return err
	}
	if info, err := os.Stat(path); err == nil && (info.IsDir() || !op.Bool("replace")) {
		return cmdline.WithHint(cmdline.Usagef("%s already exists", path), "choose another file, or overwrite it with --replace")
	}
	var m backup.Manifest
	err = durable.WriteWith(path, 0o600, func(temp string) error {
		to, err := os.OpenFile(temp, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		m, err = server.Backup(ctx, beside(op.Context), to, passphrase)
		return errors.Join(err, to.Close())
	})
	if err != nil {
		return err
	}
	w := written{path, passphrase != "", m}
	return op.print(w, func() error {
		op.tellOf(w)
		return nil
	})
}

// printBackupSummary prints the backup's contents and any warnings to stderr.
func (op *operator) tellOf(w written) {
	op.tell("Backed up to %s as of %s (%s).", w.File, w.At.Format(timeInUTC), holds(w.Manifest))
	for _, id := range w.Damaged {
		op.tell("Skipped corrupt file %s. Upload the same archive again to repair it.", id)
	}
	if !w.Encrypted {
		op.tell("The backup is not encrypted and grants full control of the cluster. Store it securely or use --passphrase-file.")
	}
}

func holds(m backup.Manifest) string {
	return several(m.Rows["nodes"], "node") + ", " + several(m.Rows["apps"], "app") + ", " + several(m.Rows["files"], "file")
}

func restoreBackup(ctx context.Context, op *operator) error {
	passphrase, err := op.passphrase()
	if err != nil {
		return err
	}
	var from io.Reader = op.App.Reader
	if path := op.Args().First(); path != "-" {
		file, err := os.Open(path)
		if errors.Is(err, fs.ErrNotExist) {
			return cmdline.Usagef("file %s does not exist", path)
		}
		if err != nil {
			return err
		}
		defer file.Close()
		from = file
	}
	res, err := server.Restore(ctx, beside(op.Context), from, server.RestoreOptions{
		Passphrase: passphrase, Replace: op.Bool("replace"), AuditFile: op.String("audit"),
	})
	if err != nil {
		return err
	}
	return op.print(res, func() error { return op.restored(res) })
}

func (op *operator) restored(res backup.RestoreResult) error {
	m := res.Manifest
	err := op.say("restored %s from the backup taken at %s (%s)", op.String("data"), m.At.Format(timeInUTC), holds(m))
	if res.PreviousDir != "" {
		op.tell("The previous data was moved to %s.", res.PreviousDir)
	}
	if path := op.String("secret-key-file"); path != "" {
		op.tell("The secret encryption key was restored to secret.key in the data directory. Move it to %s.", path)
	}
	if res.PreviousSchema != "" {
		op.tell("The previous database tables were moved to schema %s.", res.PreviousSchema)
	}
	switch res.Keys {
	case backup.KeysRetained:
		op.tell("The CA was rotated after the backup. The current keys were kept because nodes trust only those.")
	case backup.KeysLost:
		op.tell("The CA was rotated after the backup and the new keys are lost. Nodes that use them must join again.")
	}
	return errors.Join(err, op.lost(res.LostChanges))
}

// printLostChanges lists the changes made after the backup, which the operator
// must reapply.
func (op *operator) lost(l backup.LostChanges) error {
	if l.IncompleteReason != "" {
		op.tell("Revocations made after the backup were undone and cannot all be listed: %s. "+
			"Review nodes, tokens, access grants and secrets, or supply an audit export with --audit.", l.IncompleteReason)
	}
	if l.OtherChanges > 0 {
		op.tell("Other lost changes, such as to apps and deployments: %d. To find untracked instances, run: beckon orphan list", l.OtherChanges)
	}
	if len(l.AccessChanges) == 0 {
		return nil
	}
	fmt.Fprint(op.out, "\nThese changes were made after the backup and must be reapplied:\n\n")
	var rows [][]string
	for _, e := range l.AccessChanges {
		call := e.Operation
		for _, target := range strings.Fields(e.Target) {
			if at := inBraces.FindStringIndex(call); at != nil {
				call = call[:at[0]] + target + call[at[1]:]
			}
		}
		rows = append(rows, []string{e.At.Format("2006-01-02 15:04:05"), cmp.Or(e.Actor, e.ActorID), call, brief(e.Summary, 80)})
	}
	return op.table("TIME (UTC) | ACTOR | OPERATION | SUMMARY", rows)
}

var inBraces = regexp.MustCompile(`\{\w+\}`)

func checkServer(ctx context.Context, op *operator) error {
	all, err := server.Check(ctx, beside(op.Context))
	if err != nil {
		return err
	}
	var broken []string
	var rows [][]string
	for _, f := range all {
		rows = append(rows, []string{f.Component, string(f.Status), f.Detail})
		if f.Status == server.CheckFailure {
			broken = append(broken, f.Component)
		}
	}
	if err := op.print(all, func() error { return op.table("COMPONENT | STATUS | DETAIL", rows) }); err != nil {
		return err
	}
	if len(broken) > 0 {
		return cmdline.Failedf("integrity check failed: %s", strings.Join(broken, ", "))
	}
	return nil
}
