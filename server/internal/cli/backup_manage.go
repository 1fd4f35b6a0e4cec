package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func backupSubcommands() []*urfave.Command {
	backups := backupList("List backups, newest first", subjectFilter)
	backups.flags = subjectFlags()
	return []*urfave.Command{
		backups.command(),
		{Name: "show", Usage: "Show a backup", ArgsUsage: "BACKUP", Action: apiAction(showBackup)},
		{
			Name:  "verify",
			Usage: "Check that a backup can be restored",
			Description: `A database backup is restored into a temporary database, and other backups are read
in full. If the server has a copy of the backup (the off-node copy), that copy is checked.`,
			ArgsUsage: "BACKUP",
			Flags:     waitFlags(dataTimeout),
			Action: apiAction(func(ctx context.Context, inv *invocation) error {
				id, err := inv.nameArg()
				if err != nil {
					return err
				}
				return runOperation(ctx, inv, api.VerifyBackup, func(w api.WriteOptions) api.BackupActionRequest {
					return api.BackupActionRequest{WriteOptions: w, ID: id}
				})
			}),
		},
		{
			Name:      "remove",
			Usage:     "Delete a backup from its node and from the server's backup storage",
			ArgsUsage: "BACKUP",
			Flags:     []urfave.Flag{&urfave.BoolFlag{Name: "yes", Usage: "Do not ask for confirmation"}},
			Action:    apiAction(removeBackup),
		},
	}
}

// backupList returns the definition of a command that lists the backups that filter
// selects.
func backupList(
	usage string, filter func(*invocation) api.SubjectFilter,
) list[api.ListBackupsRequest, api.Backup] {
	return list[api.ListBackupsRequest, api.Backup]{
		usage:    usage,
		endpoint: api.ListBackups,
		request: func(inv *invocation, pageReq api.PageRequest) api.ListBackupsRequest {
			return api.ListBackupsRequest{PageRequest: pageReq, SubjectFilter: filter(inv)}
		},
		header: "BACKUP | SUBJECT | NODE | KIND | STATE | SIZE | STORED | VERIFIED | CREATED",
		row: func(inv *invocation, b api.Backup) []string {
			verified := formatOptional(b.Verification, func(step api.BackupStep) string {
				if step.State == api.BackupSucceeded {
					return inv.relativeTime(step.EndedAt)
				}
				return string(step.State)
			})
			return []string{
				b.ID, b.Subject.String(), b.Subject.Node, string(b.Kind), string(b.State), formatSize(b.SizeBytes),
				backupLocations(b), verified, inv.relativeTime(&b.CreatedAt),
			}
		},
		emptyMessage: "no backups",
	}
}

// hasCopy reports whether the backup has a complete off-node copy, that is, a copy in
// the server's backup storage.
func hasCopy(b api.Backup) bool { return b.Copy != nil && b.Copy.State == api.BackupSucceeded }

// backupLocations describes where a backup's data is, such as "node, off-node".
func backupLocations(b api.Backup) string {
	switch {
	case b.State != api.BackupSucceeded:
		return ""
	case b.Subject.Type == api.SubjectServer:
		return "backup storage"
	case b.OnNode && hasCopy(b):
		return "node, off-node"
	case hasCopy(b):
		return "off-node"
	case !b.OnNode:
		return "unavailable"
	case b.Copy != nil:
		return "node (copy " + string(b.Copy.State) + ")"
	}
	return "node"
}

func (inv *invocation) fetchBackupFromArg(ctx context.Context) (b withRawJSON[api.Backup], err error) {
	id, err := inv.nameArg()
	if err != nil {
		return b, err
	}
	return call(ctx, inv, api.GetBackup, api.BackupRequest{ID: id})
}

func showBackup(ctx context.Context, inv *invocation) error {
	res, err := inv.fetchBackupFromArg(ctx)
	if err != nil {
		return err
	}
	step := func(s *api.BackupStep) string {
		switch {
		case s == nil:
			return "none"
		case s.EndedAt == nil:
			return string(s.State) + reasonSuffix(s.Error)
		}
		return string(s.State) + " " + inv.timestamp(s.EndedAt) + reasonSuffix(s.Error)
	}
	b, duration := res.Value, ""
	if b.DurationMS > 0 {
		duration = (time.Duration(b.DurationMS) * time.Millisecond).String()
	}
	return inv.print(res, func() error {
		return inv.printFields(omitEmpty([]field{
			{"id", b.ID},
			{"subject", b.Subject.String()},
			{"node", b.Subject.Node},
			{"kind", string(b.Kind)},
			{"schedule", b.Schedule},
			{"state", string(b.State)},
			{"error", b.Error},
			{"postgresql", formatNonzero(b.Version)},
			{"size", formatSize(b.SizeBytes)},
			{"sha256", b.SHA256},
			{"stored", backupLocations(b)},
			{"off-node copy", step(b.Copy)},
			{"verification", step(b.Verification)},
			{"created", inv.timestamp(&b.CreatedAt)},
			{"duration", duration},
		})...)
	})
}

func removeBackup(ctx context.Context, inv *invocation) error {
	res, err := inv.fetchBackupFromArg(ctx)
	if err != nil {
		return err
	}
	b := res.Value
	if !inv.Bool("yes") {
		err := inv.confirm(ctx, fmt.Sprintf("this would delete every copy of the backup of %s taken at %s",
			b.Subject, inv.timestamp(&b.CreatedAt)))
		if err != nil {
			return err
		}
	}
	res, err = call(ctx, inv, api.DeleteBackup, api.BackupActionRequest{WriteOptions: writeOptions(0), ID: b.ID})
	if err != nil {
		return err
	}
	return inv.print(res, func() error { return inv.printf("backup %s removed", b.ID) })
}

// resolveBackup returns the ID of the backup that DATABASE:latest refers to: the
// newest one that can be restored, ignoring the safety backups that are taken before
// a restore or import. It returns any other reference unchanged.
func (inv *invocation) resolveBackup(ctx context.Context, ref string) (string, error) {
	database, ok := strings.CutSuffix(ref, ":"+api.LatestBackup)
	if !ok || database == "" {
		return ref, nil
	}
	backups, err := collectAll(ctx, inv, api.ListBackups, func(pageReq api.PageRequest) api.ListBackupsRequest {
		return api.ListBackupsRequest{PageRequest: pageReq, SubjectFilter: api.SubjectFilter{Database: database}}
	})
	if err != nil {
		return "", err
	}
	for _, b := range backups {
		switch {
		case b.State != api.BackupSucceeded, b.Kind == api.BackupSafety:
		case b.OnNode || hasCopy(b):
			inv.infof("using backup %s, taken at %s", b.ID, inv.timestamp(&b.CreatedAt))
			return b.ID, nil
		default:
			inv.warn(fmt.Sprintf("skipping backup %s, which was lost with node %s", b.ID, b.Subject.Node))
		}
	}
	return "", cmdline.WithHint(api.Errorf(api.NotFound, "database %s has no backup that can be restored", database),
		"see: beckon db backups "+database)
}

const offNodeCopyHelp = `The command also waits until an encrypted copy has reached the server.
If the backup succeeds but the copy fails, the command prints a warning and exits
with 0, and the server retries the copy.`

func noWaitCopyFlag() urfave.Flag {
	return &urfave.BoolFlag{
		Name: "no-wait-copy",
		Usage: "Do not wait for the backup to be copied " +
			"from the node to the server's backup storage",
	}
}

func backupWaitFlags() []urfave.Flag { return append(waitFlags(dataTimeout), noWaitCopyFlag()) }

// finishBackup waits until the backup that op created has been copied to the server,
// and reports where it is stored. The JSON output is op with an added "backup" field.
func (inv *invocation) finishBackup(ctx context.Context, limit waitLimit, op withRawJSON[api.Operation]) error {
	req, statusCmd := api.BackupRequest{ID: op.Value.BackupID}, "beckon backup show "+op.Value.BackupID
	res, err := call(ctx, inv, api.GetBackup, req)
	if err != nil {
		return cmdline.WithHint(err, "the backup was taken; check its off-node copy with: "+statusCmd)
	}
	b := &res.Value
	copying := func() bool { return b.Copy != nil && b.Copy.State == api.BackupPending && b.Copy.Error == "" }
	var waitErr error
	if copying() && limit.timeout > 0 && !inv.Bool("no-wait-copy") {
		inv.infof("copying the backup off node %s", b.Subject.Node)
		_, err := inv.poll(ctx, limit, func(ctx context.Context) (bool, error) {
			latest, err := call(ctx, inv, api.GetBackup, req)
			if err == nil {
				res = latest
			}
			return !copying(), err
		})
		if copying() {
			waitErr = cmp.Or(cmdline.WithHint(err, backgroundHint(statusCmd)),
				limit.timeoutError("the off-node copy", statusCmd))
		}
	}
	var document map[string]json.RawMessage
	if err := json.Unmarshal(op.raw, &document); err != nil {
		return err
	}
	document["backup"] = res.raw
	return cmp.Or(inv.print(document, func() error {
		where := "on node " + b.Subject.Node + " only"
		switch {
		case b.Subject.Type == api.SubjectServer:
			where = "in backup storage"
		case hasCopy(*b):
			where = "on node " + b.Subject.Node + " and off-node"
		case copying():
			defer inv.infof("the off-node copy is not finished; check with: %s", statusCmd)
		case b.Copy != nil:
			defer inv.warn("the off-node copy failed and will be retried" + reasonSuffix(b.Copy.Error))
		}
		return inv.printf("backup %s of %s (%s) is stored %s", b.ID, b.Subject, formatSize(b.SizeBytes), where)
	}), waitErr)
}
