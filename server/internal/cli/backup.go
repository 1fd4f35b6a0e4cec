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

// shortest is how many characters a new passphrase has at least.
const shortest = 12

func backupCommand() *urfave.Command {
	return &urfave.Command{
		Name:      "backup",
		ArgsUsage: "FILE",
		Usage:     "write all that the server is into one file, on its own machine",
		Description: "The server may be running, and goes on. The file holds database, keys and uploaded files;\n" +
			"with FILE as - it goes to stdout. Whoever has it is the server, unless it is encrypted.",
		Flags: append(dataFlags(), passphraseFlag(),
			&urfave.BoolFlag{Name: "replace", Usage: "write over a FILE that is there"},
		),
		Action: local(writeBackup),
	}
}

func restoreCommand() *urfave.Command {
	return &urfave.Command{
		Name:      "restore",
		ArgsUsage: "FILE",
		Usage:     "put back all that a backup holds, on the server's own machine",
		Description: "The server must not be running. Whatever happens meanwhile, there is then the old server or\n" +
			"the new one, whole. A backup of a server with SQLite can be restored into PostgreSQL, and the\n" +
			"other way.",
		Flags: append(dataFlags(), passphraseFlag(),
			&urfave.BoolFlag{Name: "replace", Usage: "put aside what is there; nothing of it is deleted"},
			&urfave.StringFlag{Name: "audit", Usage: "say by an export of the audit in `FILE` what was changed after the backup (by the old data folder unless said)"},
		),
		Action: local(restoreBackup),
	}
}

func checkCommand() *urfave.Command {
	return &urfave.Command{
		Name:        "check",
		Usage:       "read all that the server keeps, and say what is damaged",
		Description: "On the server's own machine. The server may be running. The exit code is 1 where something failed.",
		Flags:       dataFlags(),
		Action:      local(checkServer),
	}
}

func passphraseFlag() urfave.Flag {
	return &urfave.StringFlag{Name: "passphrase-file", Usage: "the `FILE` whose one line encrypts the backup; age can open it, too"}
}

// passphrase is what the file says, "" where none is named.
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
		return "", cmdline.Usagef("--passphrase-file: %s does not hold one line of text", path)
	}
	return line, nil
}

// written is what JSON says of a backup.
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
		return cmdline.Usagef("--passphrase-file: a passphrase of %d characters can be guessed; take %d or more", n, shortest)
	}
	if path == "-" {
		m, err := server.Backup(ctx, beside(op.Context), op.out, passphrase)
		if err == nil && cmdline.PipeClosed(op.out) {
			err = cmdline.Failedf("whoever read the backup went away before its end")
		}
		if err == nil {
			op.tellOf(written{"stdout", passphrase != "", m})
		}
		return err
	}
	if info, err := os.Stat(path); err == nil && (info.IsDir() || !op.Bool("replace")) {
		return cmdline.WithHint(cmdline.Usagef("%s is there already", path), "name another file, or write over one with --replace")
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

// tellOf says what a backup holds, and what it is worth to others.
func (op *operator) tellOf(w written) {
	op.tell("Backed up to %s: all until %s (%s).", w.File, w.At.Format(timeInUTC), holds(w.Manifest))
	for _, id := range w.Damaged {
		op.tell("File %s is damaged on the server and left out: upload the same archive again, which mends it.", id)
	}
	if !w.Encrypted {
		op.tell("It is not encrypted: whoever has it holds the whole fleet. Keep it like a key, or give a --passphrase-file.")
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
			return cmdline.Usagef("there is no file %s", path)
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
	err := op.say("%s is what the server was at %s (%s)", op.String("data"), m.At.Format(timeInUTC), holds(m))
	if res.PreviousDir != "" {
		op.tell("What was there is kept in %s.", res.PreviousDir)
	}
	if path := op.String("secret-key-file"); path != "" {
		op.tell("The key of the secrets has come into the data folder, as secret.key: put it in the place of %s.", path)
	}
	if res.PreviousSchema != "" {
		op.tell("What was in the database is kept in its schema %s.", res.PreviousSchema)
	}
	switch res.Keys {
	case backup.KeysRetained:
		op.tell("The keys were changed after the backup. Those that were there stay: the nodes trust no others.")
	case backup.KeysLost:
		op.tell("The keys were changed after the backup, and the newer ones are lost: nodes that know them must join again.")
	}
	return errors.Join(err, op.lost(res.LostChanges))
}

// lost shows what operators have to do again.
func (op *operator) lost(l backup.LostChanges) error {
	if l.IncompleteReason != "" {
		op.tell("Who and what was shut out after the backup is in again, and not all of it is known: %s. "+
			"Think of nodes, tokens, access and secrets, or look into an export of the audit (--audit).", l.IncompleteReason)
	}
	if l.OtherChanges > 0 {
		op.tell("Other changes that are gone, of apps, deployments and the like: %d. What nodes run all the same shows in: beckon orphan list", l.OtherChanges)
	}
	if len(l.AccessChanges) == 0 {
		return nil
	}
	fmt.Fprint(op.out, "\nThis was changed after the backup, and is as before. Do it again:\n\n")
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
	return op.table("AT (UTC) | BY | CALL | WHAT IT DID", rows)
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
	if err := op.print(all, func() error { return op.table("PART | VERDICT | DETAIL", rows) }); err != nil {
		return err
	}
	if len(broken) > 0 {
		return cmdline.Failedf("%s: not as it should be", strings.Join(broken, ", "))
	}
	return nil
}
