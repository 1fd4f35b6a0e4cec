package cli

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

// dataTimeout is the default --timeout of an operation that copies data.
const dataTimeout = 2 * time.Hour

func operationCommand() *urfave.Command {
	operations := list[api.ListOperationsRequest, api.Operation]{
		usage:    "List operations, newest first",
		flags:    subjectFlags(),
		endpoint: api.ListOperations,
		request: func(inv *invocation, pageReq api.PageRequest) api.ListOperationsRequest {
			return api.ListOperationsRequest{PageRequest: pageReq, SubjectFilter: subjectFilter(inv)}
		},
		header: "OPERATION | KIND | SUBJECT | NODE | STATE | CREATED | DETAIL",
		row: func(inv *invocation, op api.Operation) []string {
			return []string{
				op.ID, string(op.Kind), op.Subject.String(), op.Subject.Node, string(op.State),
				inv.relativeTime(&op.CreatedAt), truncate(cmp.Or(op.Error, op.WaitingOn), 60),
			}
		},
		emptyMessage: "no operations",
	}
	return &urfave.Command{
		Name:  "operation",
		Usage: "Track long-running database, volume and backup operations",
		Description: `An operation tracks one request, such as a restore. It continues even if you use
--detach or interrupt the CLI.`,
		Subcommands: []*urfave.Command{
			operations.command(),
			{
				Name: "show", Usage: "Show an operation", ArgsUsage: "OPERATION",
				Action: apiAction(func(ctx context.Context, inv *invocation) error {
					op, err := inv.fetchOperationFromArg(ctx)
					if err != nil {
						return err
					}
					return inv.print(op, func() error { return inv.printOperation(op.Value) })
				}),
			},
			{
				Name: "wait", Usage: "Wait for an operation to finish", ArgsUsage: "OPERATION",
				Description: "The exit code is 1 if the operation failed or its outcome is unknown.",
				Flags:       []urfave.Flag{timeoutFlag(dataTimeout), noWaitCopyFlag()},
				Action: apiAction(func(ctx context.Context, inv *invocation) error {
					limit, err := inv.waitLimit()
					if err != nil {
						return err
					}
					op, err := inv.fetchOperationFromArg(ctx)
					if err != nil {
						return err
					}
					return inv.finishOperation(ctx, limit, op)
				}),
			},
		},
	}
}

// subjectFlags returns the flags that filter by subject: the database, volume or server
// that an operation or backup applies to. [subjectFilter] reads them.
func subjectFlags() []urfave.Flag {
	return []urfave.Flag{
		&urfave.StringFlag{Name: "type", Usage: "Filter by `TYPE`: database, volume or server"},
		&urfave.StringFlag{Name: "database", Usage: "Filter by `DATABASE`"},
		&urfave.StringFlag{Name: "app", Usage: "Filter by the `APP` that owns the volume"},
		&urfave.StringFlag{Name: "node", Usage: "Filter by `NODE`"},
	}
}

func subjectFilter(inv *invocation) api.SubjectFilter {
	return api.SubjectFilter{
		Type: api.SubjectType(inv.String("type")), Database: inv.String("database"),
		App: inv.String("app"), Node: inv.String("node"),
	}
}

func (inv *invocation) fetchOperationFromArg(ctx context.Context) (op withRawJSON[api.Operation], err error) {
	id, err := inv.nameArg()
	if err != nil {
		return op, err
	}
	return call(ctx, inv, api.GetOperation, api.OperationRequest{ID: id})
}

func (inv *invocation) printOperation(op api.Operation) error {
	return inv.printFields(omitEmpty([]field{
		{"id", op.ID},
		{"kind", string(op.Kind)},
		{"subject", op.Subject.String()},
		{"node", op.Subject.Node},
		{"state", string(op.State)},
		{"waiting on", op.WaitingOn},
		{"error", operationFailure(op)},
		{"warnings", strings.Join(op.Warnings, "\n")},
		{"backup", op.BackupID},
		{"safety backup", op.SafetyBackupID},
		{"dump", formatDump(op.Import)},
		{"command", op.CommandID},
		{"requested by", op.RequestedBy},
		{"created", inv.timestamp(&op.CreatedAt)},
		{"ended", inv.timestamp(op.EndedAt)},
	})...)
}

// startOperation sends the request that starts an operation.
func startOperation[Req any](
	ctx context.Context, inv *invocation, e api.Endpoint[Req, api.OperationResponse],
	request func(api.WriteOptions) Req,
) (limit waitLimit, op withRawJSON[api.Operation], err error) {
	if limit, err = inv.waitLimit(); err != nil {
		return limit, op, err
	}
	op, err = call(ctx, inv, api.Endpoint[Req, api.Operation](e), request(writeOptions(limit.firstRequestWait())))
	return limit, op, withInterruptHint(ctx, err, "beckon operation list")
}

// runOperation starts an operation, waits for it and prints its outcome.
func runOperation[Req any](
	ctx context.Context, inv *invocation, e api.Endpoint[Req, api.OperationResponse],
	request func(api.WriteOptions) Req,
) error {
	limit, op, err := startOperation(ctx, inv, e, request)
	if err != nil {
		return err
	}
	return inv.finishOperation(ctx, limit, op)
}

// finishOperation waits for op and prints its outcome.
func (inv *invocation) finishOperation(ctx context.Context, limit waitLimit, op withRawJSON[api.Operation]) error {
	outcome := inv.waitForOperation(ctx, limit, &op)
	if op.Value.Kind == api.OperationBackup && op.Value.State == api.OperationSucceeded {
		return inv.finishBackup(ctx, limit, op)
	}
	return cmp.Or(inv.print(op, func() error {
		switch {
		case outcome != nil:
			return nil
		case op.Value.State == api.OperationSucceeded:
			return inv.printSuccess(op.Value)
		}
		defer inv.infof("for the result, run: beckon operation wait %s", op.Value.ID)
		return inv.printf("%s is %s as operation %s", operationName(op.Value), op.Value.State, op.Value.ID)
	}), outcome)
}

// waitForOperation updates op until it finishes. It returns nil only if op succeeded,
// or is in progress and the command is not supposed to wait.
func (inv *invocation) waitForOperation(
	ctx context.Context, limit waitLimit, op *withRawJSON[api.Operation],
) error {
	id, name := op.Value.ID, operationName(op.Value)
	statusCmd := "beckon operation wait " + id
	if limit.timeout > 0 && !op.Value.State.Terminal() {
		_, err := inv.poll(ctx, limit, func(ctx context.Context) (bool, error) {
			progress := string(op.Value.State)
			if op.Value.WaitingOn != "" {
				progress += " (waiting on " + op.Value.WaitingOn + ")"
			}
			inv.reportIfChanged(name, progress, progress)
			latest, err := call(ctx, inv, api.GetOperation, api.OperationRequest{
				ID: id, Wait: longPollWait(time.Now()),
			})
			if err == nil {
				*op = latest
			}
			return op.Value.State.Terminal(), err
		})
		if err != nil {
			return cmdline.WithHint(err, backgroundHint(statusCmd))
		}
	}
	inv.warn(op.Value.Warnings...)
	switch reason := reasonSuffix(operationFailure(op.Value)); op.Value.State {
	case api.OperationPending, api.OperationRunning:
		return limit.timeoutError(name, statusCmd)
	case api.OperationSucceeded:
		return nil
	case api.OperationFailed:
		err := cmdline.Failedf("%s failed%s", name, reason)
		if op.Value.Kind == api.OperationCreate {
			err.Hint = "to free the name and start over, run: beckon db remove " + op.Value.Subject.Database
		}
		return err
	default:
		err := cmdline.Failedf("the outcome of the %s is unknown%s", name, reason)
		err.Code = "outcome_unknown"
		return cmdline.WithHint(err, "it may or may not have taken effect; check the data before you try again")
	}
}

// operationWording holds the noun for each operation kind and the phrase that
// reports its success.
var operationWording = map[api.OperationKind]struct{ noun, done string }{
	api.OperationCreate:         {"creation", "created"},
	api.OperationUpdate:         {"update", "updated"},
	api.OperationStart:          {"start", "started"},
	api.OperationStop:           {"stop", "stopped"},
	api.OperationRemove:         {"removal", "removed"},
	api.OperationRotatePassword: {"password rotation", "has a new password"},
	api.OperationVerify:         {"backup verification", ""},
}

// operationName returns text such as "removal of database orders".
func operationName(op api.Operation) string {
	if op.Kind == api.OperationImport {
		return "import into " + op.Subject.String()
	}
	return cmp.Or(operationWording[op.Kind].noun, string(op.Kind)) + " of " + op.Subject.String()
}

// operationFailure returns op's error, including the failing line of a dump.
func operationFailure(op api.Operation) string {
	if op.Import != nil && op.Import.ErrorLine > 0 {
		if line := fmt.Sprintf("line %d", op.Import.ErrorLine); !strings.Contains(op.Error, line) {
			return line + ": " + op.Error
		}
	}
	return op.Error
}

// printSuccess prints what a successful operation did, and what to do next.
func (inv *invocation) printSuccess(op api.Operation) error {
	subject, next := op.Subject.String(), ""
	text := subject + " " + operationWording[op.Kind].done
	switch op.Kind {
	case api.OperationCreate:
		text += " on node " + op.Subject.Node
		if op.BackupID != "" {
			text += " from backup " + op.BackupID
		}
		next = fmt.Sprintf("to use it in an app, add `x-beckon: {databases: [%s]}` to a service and deploy\n"+
			"to back it up daily, run: beckon backup schedule set %[1]s --database %[1]s --cron @daily --verify",
			op.Subject.Database)
	case api.OperationRemove:
		if op.BackupID != "" {
			next = fmt.Sprintf("its backups are deleted in 7 days; to undo, run: beckon db create %s --from-backup %s",
				op.Subject.Database, op.BackupID)
		}
	case api.OperationRestore:
		text = fmt.Sprintf("%s on node %s restored from backup %s", subject, op.Subject.Node, op.BackupID)
	case api.OperationImport:
		text = "dump imported into " + subject + reasonSuffix(formatDump(op.Import))
	case api.OperationVerify:
		text = fmt.Sprintf("backup %s of %s verified", op.BackupID, subject)
	case api.OperationExport:
		text, next = operationName(op)+" succeeded", "to download it, run: "+exportCommandLine(op)
	case api.OperationUpdate, api.OperationStart, api.OperationStop, api.OperationRotatePassword:
	default:
		text = operationName(op) + " succeeded"
	}
	if op.SafetyBackupID != "" && next == "" {
		next = "the previous data is in backup " + op.SafetyBackupID
	}
	if next != "" {
		defer inv.infof("%s", next)
	}
	return inv.printf("%s", text)
}

// formatDump returns text such as "plain+gzip format, 2 MiB, from PostgreSQL 15.4".
func formatDump(dump *api.ImportSummary) string {
	if dump == nil || dump.Format == "" {
		return ""
	}
	text := dump.Format + " format, " + formatSize(dump.ReadBytes)
	if dump.SourceVersion != "" {
		text += ", from PostgreSQL " + dump.SourceVersion
	}
	if dump.SkippedStatements > 0 {
		text += ", " + pluralize(dump.SkippedStatements, "statement") +
			" skipped (such as grants and owner changes)"
	}
	return text
}

// destructiveFlags returns the flags of an operation that takes a backup of the
// given kind before it destroys data.
func destructiveFlags(kind api.BackupKind) []urfave.Flag {
	return append(waitFlags(dataTimeout),
		&urfave.BoolFlag{Name: "skip-backup", Usage: "Do not take a " + string(kind) + " backup first"},
		&urfave.BoolFlag{Name: "yes", Usage: "With --skip-backup, do not prompt before continuing without a backup"})
}

// confirmSkipBackup asks before an action that --skip-backup makes irreversible.
func (inv *invocation) confirmSkipBackup(ctx context.Context, action string) error {
	if !inv.Bool("skip-backup") || inv.Bool("yes") {
		return nil
	}
	return inv.confirm(ctx, "this would "+action+" without taking a backup")
}
