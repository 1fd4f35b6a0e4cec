package backup

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/audit"
	"github.com/beckon-fleet/beckon/server/internal/signin"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// LostChanges describes the changes made after a backup was taken, which
// restoring it undoes.
type LostChanges struct {
	// AccessChanges lists the changes that may affect access control, oldest first.
	// Until an operator repeats them, revoked nodes, tokens and keys are valid again,
	// and removed labels grant secrets and SSH access again.
	AccessChanges []api.AuditEntry `json:"access_changes"`
	// NodeNames has the names of the restored machines and clusters that AccessChanges
	// mentions, by ID. It omits revoked nodes, whose names may have been reused.
	NodeNames map[string]string `json:"node_names,omitempty"`
	// OtherChanges counts the remaining changes, such as deploys and commands.
	OtherChanges int `json:"other_changes"`
	// IncompleteReason, if set, explains why there may be more changes.
	IncompleteReason string `json:"incomplete_reason,omitempty"`

	sameFleet bool // the existing database contains the backup's last audit entry
	caRotated bool // the existing database or the export records a CA rotation
}

// isCARotation reports whether e records a step of a CA rotation.
func isCARotation(e api.AuditEntry) bool {
	return e.Operation == api.StageCA.Method+" "+api.StageCA.Path ||
		e.Operation == api.FinishCA.Method+" "+api.FinishCA.Path
}

// routineEndpoints are known not to change access control or the fleet's
// configuration. The list cannot be derived from the endpoints' token scopes,
// because some requests need a higher scope than their endpoint declares.
var routineEndpoints = []api.AnyEndpoint{
	api.PutApp, api.DeleteApp, api.DeployApp, api.RollbackApp, api.UpdateAppEnv,
	api.StartApp, api.StopApp, api.RestartApp, api.DeliverWebhook, api.CancelBuild,
	api.PauseRollout, api.ResumeRollout, api.CancelRollout, api.ResumeFleet, api.UpgradeAgents,
	api.PutFile, api.DeleteFile, api.DeleteVolume, api.AdoptOrphan, api.RemoveOrphan,
	api.SendCommand, api.CancelCommand, api.AbandonCommand,
	api.CreateBatch, api.ResumeBatch, api.CancelBatch,
	api.StartDatabase, api.StopDatabase,
	api.CreateTransfer, api.DeleteTransfer, api.PutTransferContent, api.GetTransferContent,
	api.BackupDatabase, api.RestoreDatabase, api.ImportDatabase, api.ExportDatabase,
	api.BackupVolume, api.RestoreVolume, api.VerifyBackup, api.DeleteBackup, api.RunBackupSchedule,
	api.DeleteImage, api.PruneImages, // a restore does not change the registry
	api.AddAgentBinary, api.DeleteAgentRelease,
	api.TestAlertChannel,
	api.CreateSignInLink, api.RevokeSession, // a restore ends all sessions
}

// isRoutine reports whether an audit log operation is known not to affect access control,
// so that it is counted in OtherChanges instead of listed in AccessChanges. It returns
// false for an unknown operation, so that new kinds of revocation are listed by default.
func isRoutine(operation string) bool {
	switch operation {
	case "automatic pause", "automatic rollback", "deploy after build", "beckon server", "beckon restore":
		return true
	}
	_, path, _ := strings.Cut(operation, " ")
	return signin.IsSessionOperation(operation) || strings.HasPrefix(path, "/v2/") ||
		slices.ContainsFunc(routineEndpoints, func(e api.AnyEndpoint) bool {
			d := e.Describe()
			return d.Method+" "+d.Path == operation
		})
}

func (l *LostChanges) add(e api.AuditEntry, since time.Time) {
	switch {
	case e.At.Before(since) || e.Outcome != api.AuditOK:
	case isRoutine(e.Operation):
		l.OtherChanges++
	default:
		l.AccessChanges = append(l.AccessChanges, e)
		l.caRotated = l.caRotated || isCARotation(e)
	}
}

// findLostChanges lists changes from the audit log export, if there is one, or
// else from the database that is about to be replaced. It reads that database
// in either case, to find out whether the existing keys must be retained.
func (t Target) findLostChanges(ctx context.Context, m Manifest, existing, tables []string) (l LostChanges) {
	l.AccessChanges = []api.AuditEntry{}
	err := errors.New("the server's most recent audit log is not available")
	switch {
	case len(tables) > 0:
		err = l.readDatabase(ctx, t.Postgres, m)
	case slices.Contains(existing, DatabaseFile):
		err = l.readDatabase(ctx, "sqlite:"+filepath.Join(t.Dir, DatabaseFile), m)
	}
	if t.AuditFile != nil {
		l.AccessChanges, l.OtherChanges = []api.AuditEntry{}, 0
		err = l.readExport(t.AuditFile, m)
	}
	if err != nil {
		l.IncompleteReason = err.Error()
	}
	return l
}

// findNodeNames sets l.NodeNames from the restored database.
func (l *LostChanges) findNodeNames(tx *store.Tx) error {
	var mentions strings.Builder
	for _, e := range l.AccessChanges {
		fmt.Fprintln(&mentions, e.ActorID, e.Target, e.Summary)
	}
	l.NodeNames = map[string]string{}
	for _, id := range nodeIDPattern.FindAllString(mentions.String(), -1) {
		var name string
		err := tx.QueryRow(`SELECT name FROM nodes WHERE id = $1 AND status NOT IN ('revoked', 'left')`, id).Scan(&name)
		if err == nil {
			l.NodeNames[id] = name
		} else if !errors.Is(err, sql.ErrNoRows) {
			return fmt.Errorf("read node name: %w", err)
		}
	}
	return nil
}

var nodeIDPattern = regexp.MustCompile(`\bnode_[0-9a-f-]{36}\b`)

// checkpoints returns the checkpoint that any continuation of the backup's
// audit log must contain.
func (m Manifest) checkpoints() []api.AuditCheckpoint {
	if m.Audit.Seq == 0 {
		return nil
	}
	return []api.AuditCheckpoint{m.Audit}
}

func (l *LostChanges) readDatabase(ctx context.Context, url string, m Manifest) error {
	st, err := store.OpenUnchecked(url, time.Now)
	if err != nil {
		return err
	}
	defer st.Close()
	req := api.ListAuditRequest{
		PageRequest: api.PageRequest{Limit: api.MaxPage, After: strconv.FormatInt(m.Audit.Seq-1, 10)},
	}
	for {
		page, err := audit.List(ctx, st, req)
		if err != nil {
			return fmt.Errorf("read existing audit log: %w", err)
		}
		for _, e := range page.Items {
			l.sameFleet = l.sameFleet || e.Hash == m.Audit.Hash
			l.add(e, m.At)
		}
		if req.After = page.Next; page.Next == "" {
			return nil
		}
	}
}

// readExport verifies an audit log export and collects its changes. If the
// chain was tampered with, it still collects them but also returns an error.
func (l *LostChanges) readExport(file *os.File, m Manifest) error {
	report, err := seal.VerifyAudit(file, seal.Pin(m.CA), m.checkpoints()...)
	if err != nil {
		return err
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	dec := json.NewDecoder(file)
	if err := dec.Decode(new(api.AuditHead)); err != nil {
		return err
	}
	for dec.More() {
		var e api.AuditEntry
		if err := dec.Decode(&e); err != nil {
			return err
		}
		l.add(e, m.At)
	}
	if len(report.Problems) > 0 {
		return fmt.Errorf("%s was modified: %s", file.Name(), report.Problems[0])
	}
	return nil
}
