package app

import (
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// SealSecrets seals what an app takes to the process that is about to run its deploy,
// and notes on the deployment which versions it gets.
func (o *CommandObserver) SealSecrets(tx *store.Tx, c command.Command, to auth.Caller) ([]byte, error) {
	if c.Kind != api.Deploy.Name() {
		return nil, nil
	}
	var p api.DeployPayload
	if err := api.Unmarshal([]byte(c.Payload), &p); err != nil {
		return nil, fmt.Errorf("read deploy: %w", err)
	}
	if len(p.Secrets) == 0 {
		return nil, nil
	}
	sealed, versions, err := o.secrets.SealForCommand(tx, to, c.ID, p.Secrets)
	if err != nil {
		return nil, err
	}
	if _, err := tx.Exec(`UPDATE deployments SET secrets = $2 WHERE command_id = $1`, c.ID, store.JSON(versions)); err != nil {
		return nil, fmt.Errorf("note versions of secrets: %w", err)
	}
	return sealed, nil
}

// SecretConsumers are the apps that take a secret set, or are being deployed with it, and all
// sets that each of them takes.
func (Consumers) SecretConsumers(tx *store.Tx, set string) (map[string][]string, error) {
	const takes = `spec LIKE '%"secrets":[%'`
	rows, err := tx.Query(`SELECT app, spec FROM deployments WHERE state IN ('waiting', 'starting') AND ` + takes + `
		UNION ALL SELECT name, spec FROM apps WHERE ` + takes)
	if err != nil {
		return nil, fmt.Errorf("look for apps that take secrets: %w", err)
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
