package database

import (
	"errors"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/backuprecord"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/dbrecord"
	"github.com/beckon-fleet/beckon/server/internal/operation"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Observer applies the results of the commands that a [Service] queues. It
// implements [command.SecretObserver].
type Observer struct{ cfg Config }

// NewObserver returns the observer to pass to [operation.Service.Observe].
func NewObserver(cfg Config) *Observer { return &Observer{cfg: cfg} }

// Kinds implements [command.Observer].
func (*Observer) Kinds() []api.AnyKind {
	return []api.AnyKind{api.DBProvision, api.DBStop, api.DBRemove, api.DBPurge}
}

// payload has the payload fields of all the command kinds in [Observer.Kinds].
type payload struct {
	api.DBRemovePayload
	api.DatabaseSpec
}

// loadCommandTarget decodes the payload of c and returns the database that it names.
func loadCommandTarget(tx *store.Tx, c command.Command) (r dbrecord.Record, p payload, err error) {
	if err := api.Unmarshal([]byte(c.Payload), &p); err != nil {
		return r, p, fmt.Errorf("decode command payload: %w", err)
	}
	r, err = dbrecord.Find(tx, p.DatabaseID)
	return r, p, err
}

// CommandSecrets implements [command.SecretObserver].
func (o *Observer) CommandSecrets(tx *store.Tx, c command.Command) (*api.CommandSecrets, error) {
	if c.Kind != api.DBProvision.Name() {
		return nil, nil
	}
	r, _, err := loadCommandTarget(tx, c)
	if err != nil {
		return nil, err
	}
	if r.RemovedAt != 0 {
		return nil, r.RequireState()
	}
	credential, err := r.Credential(tx, o.cfg.Vault)
	secrets := &api.CommandSecrets{Databases: []api.DatabaseCredential{credential}}
	// Send registry credentials only for the image that the server is configured with.
	// If the database's record was recreated from a node's report (adopted), the node
	// chose r.Image, and must not be able to choose whose credentials it receives.
	if err == nil && r.Image == o.cfg.image(r.Version) {
		secrets.Registries, err = o.cfg.Images.Credentials(tx, api.AppSpec{
			Services: map[string]api.Service{r.Name: {Image: r.Image}},
		})
	}
	return secrets, err
}

// CommandChanged implements [command.Observer].
func (o *Observer) CommandChanged(tx *store.Tx, c command.Command, to api.State, result *api.Result) error {
	if !to.Terminal() {
		return nil
	}
	r, p, err := loadCommandTarget(tx, c)
	if errors.Is(err, api.NotFound) {
		return nil // the database has been purged
	} else if err != nil {
		return err
	}
	o.cfg.wake(tx)
	current := r.CommandID == c.ID // false for a late result
	if current {
		r.CommandID, r.CommandEndedAt, r.RetryAt = "", tx.Now.UnixMilli(), 0
		if to != api.Succeeded {
			r.RetryAt = tx.Now.Add(retryDelay).UnixMilli()
		}
	}
	_, failure := operation.Outcome(c, to, result)
	switch {
	case c.Kind == api.DBRemove.Name():
		err = applyRemoveResult(tx, &r, c, p.FinalBackupID, decodeOutput[api.BackupResult](result), failure)
	case c.Kind == api.DBPurge.Name() && failure == "":
		return purge(tx, r)
	case c.Kind == api.DBPurge.Name() || !current || r.RemovedAt != 0:
		// Nothing to apply. In particular, a late result is ignored, because the node's next
		// report is more recent.
	case failure != "":
		err = recordCommandFailure(tx, &r, c, failure)
	case c.Kind == api.DBStop.Name():
		r.WantStopped = true
		setStatus(tx, &r, false, decodeOutput[api.DatabaseStatus](result))
	default:
		r.DatabaseSpec, r.ProvisionedBy, r.PasswordStale, r.WantStopped = p.DatabaseSpec, c.ID, false, false
		setStatus(tx, &r, true, decodeOutput[api.DatabaseStatus](result))
	}
	if err != nil {
		return err
	}
	return dbrecord.Save(tx, r)
}

// decodeOutput returns the output of a result, or the zero value if it is missing
// or malformed.
func decodeOutput[R any](result *api.Result) (output R) {
	if result == nil || api.Unmarshal(result.Output, &output) != nil {
		return *new(R)
	}
	return output
}

// recordCommandFailure records why a provision or stop command failed. It does not
// change the state: a database that fails to start remains stopped, or failed if
// it has never run.
func recordCommandFailure(tx *store.Tx, r *dbrecord.Record, c command.Command, failure string) error {
	if !r.Running {
		r.Message = cleanMessage(failure)
	}
	if !r.PasswordStale || !r.Running || c.Kind != api.DBProvision.Name() {
		return nil
	}
	return addWarnings(tx, c.ID,
		"the server keeps trying to apply the new password, and then redeploys linked apps")
}

func applyRemoveResult(
	tx *store.Tx, r *dbrecord.Record, c command.Command, backupID string, output api.BackupResult, failure string,
) error {
	if err := backuprecord.Complete(tx, backupID, output.Backup, failure); err != nil {
		return err
	}
	if err := addWarnings(tx, c.ID, output.Warnings...); err != nil || failure != "" {
		return err
	}
	op, err := operation.ForCommand(tx, c.ID)
	if err == nil && op.ID != "" && output.Backup == nil { // the data was already gone
		op.BackupID = ""
		err = operation.Save(tx, op)
	}
	if err != nil {
		return err
	}
	warnings, err := deletedScheduleWarnings(tx, r.ID)
	if err == nil {
		err = addWarnings(tx, c.ID, warnings...)
	}
	if err != nil {
		return err
	}
	return markRemoved(tx, r)
}

// addWarnings adds a bounded number of warnings to the operation of a command.
func addWarnings(tx *store.Tx, commandID string, warnings ...string) error {
	const limit = 10
	op, err := operation.ForCommand(tx, commandID)
	if err != nil || op.ID == "" {
		return err
	}
	for _, warning := range warnings[:min(len(warnings), limit)] {
		op.Warnings = append(op.Warnings, cleanMessage(warning))
	}
	return operation.Save(tx, op)
}

// cleanMessage makes text from a node safe to store and display.
func cleanMessage(text string) string { return api.Truncate(api.Printable(text), api.MaxMessage) }
