package app

import (
	"fmt"
	"maps"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/revision"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Consumers finds the apps that use a secret set or a file. It implements
// [secret.Consumers] and [file.Consumers].
type Consumers struct{}

// SecretConsumers returns the apps that use a secret set in their spec or in a
// deployment in progress. It maps each app name to all the sets the app uses.
func (Consumers) SecretConsumers(tx *store.Tx, set string) (map[string][]string, error) {
	deploying, err := deployment.InProgress(tx)
	if err != nil {
		return nil, err
	}
	consumers := map[string][]string{}
	for _, d := range deploying {
		if _, ok := d.Secrets[set]; ok {
			consumers[d.App] = slices.Sorted(maps.Keys(d.Secrets))
		}
	}
	rows, err := tx.Query(`SELECT name, spec FROM apps WHERE spec LIKE $1`, `%"`+set+`"%`)
	if err != nil {
		return nil, fmt.Errorf("list apps that use secret set: %w", err)
	}
	_, err = store.Collect(rows, func(row store.Scanner) (name string, err error) {
		var spec api.AppSpec
		err = row.Scan(&name, store.JSON(&spec))
		if sets := spec.SecretSets(); slices.Contains(sets, set) {
			consumers[name] = sets
		}
		return name, err
	})
	return consumers, err
}

// FileConsumers returns the sorted names of the apps that use a file in their
// spec or in a retained revision.
func (Consumers) FileConsumers(tx *store.Tx, fileID string) ([]string, error) {
	return revision.AppsUsingFile(tx, fileID)
}

// NodeNeedsFile reports whether a file is used by one of a node's active
// deployments or unfinished raw deploy commands.
func (Consumers) NodeNeedsFile(tx *store.Tx, nodeID, fileID string) (bool, error) {
	if used, err := deployment.UsesFile(tx, nodeID, fileID); err != nil || used {
		return used, err
	}
	rows, err := tx.Query(`
		SELECT payload FROM commands
		WHERE node_id = $1 AND state IN ('queued', 'delivered', 'acked') AND kind = $2`,
		nodeID, api.Deploy.Name())
	if err != nil {
		return false, fmt.Errorf("list unfinished deploy commands: %w", err)
	}
	uses, err := store.Collect(rows, func(row store.Scanner) (bool, error) {
		var p api.DeployPayload
		err := row.Scan(store.JSON(&p))
		return slices.ContainsFunc(p.Spec.Archives(), func(a *api.Archive) bool { return a.FileID == fileID }), err
	})
	return slices.Contains(uses, true), err
}
