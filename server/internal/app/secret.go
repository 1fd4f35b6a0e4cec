package app

import (
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// SealSecrets implements [command.SecretSealer]. It encrypts the secret sets of
// a deploy command for the calling agent and records their versions on the
// deployment. It returns nil if the command needs no secrets.
func (o *CommandObserver) SealSecrets(tx *store.Tx, c command.Command, to auth.Caller) ([]byte, error) {
	if c.Kind != api.Deploy.Name() {
		return nil, nil
	}
	var p api.DeployPayload
	if err := api.Unmarshal([]byte(c.Payload), &p); err != nil {
		return nil, fmt.Errorf("decode deploy payload: %w", err)
	}
	if len(p.Secrets) == 0 {
		return nil, nil
	}
	sealed, versions, err := o.secrets.SealForCommand(tx, to, c.ID, p.Secrets)
	if err != nil {
		return nil, err
	}
	if _, err := tx.Exec(`UPDATE deployments SET secrets = $2 WHERE command_id = $1`,
		c.ID, store.JSON(versions)); err != nil {
		return nil, fmt.Errorf("record secret versions: %w", err)
	}
	return sealed, nil
}

// SecretConsumers returns the apps that use a secret set in their spec or in a
// deployment in progress. It maps each app name to all the sets the app uses.
func (Consumers) SecretConsumers(tx *store.Tx, set string) (map[string][]string, error) {
	const takes = `spec LIKE '%"secrets":[%'`
	rows, err := tx.Query(`SELECT app, spec FROM deployments WHERE state IN ('waiting', 'starting') AND ` + takes + `
		UNION ALL SELECT name, spec FROM apps WHERE ` + takes)
	if err != nil {
		return nil, fmt.Errorf("list apps that use secrets: %w", err)
	}
	takers := map[string][]string{}
	_, err = store.Collect(rows, func(row store.Scanner) (app string, err error) {
		var spec api.AppSpec
		err = row.Scan(&app, store.JSON(&spec))
		if slices.Contains(spec.Secrets, set) {
			takers[app] = spec.Secrets
		}
		return app, err
	})
	return takers, err
}
