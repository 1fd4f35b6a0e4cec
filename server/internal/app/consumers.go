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

// Consumers finds the apps that use a secret set, a file or an image. It implements
// [secret.Consumers], [file.Consumers] and [registry.Consumer].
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
	payloads, err := unfinishedDeploys(tx, nodeID)
	return slices.ContainsFunc(payloads, func(p api.DeployPayload) bool {
		return slices.ContainsFunc(p.Spec.Archives(), func(a *api.Archive) bool { return a.FileID == fileID })
	}), err
}

// NodeImages returns the images in the built-in registry that are used by a node's
// active deployments and unfinished raw deploy commands.
func (Consumers) NodeImages(tx *store.Tx, nodeID string) (images []string, err error) {
	rows, err := tx.Query(`
		SELECT r.images FROM deployments d JOIN revisions r ON r.id = d.revision_id
		WHERE d.node_id = $1 AND `+deployment.IsActive, nodeID)
	if err != nil {
		return nil, fmt.Errorf("list images of deployments: %w", err)
	}
	deployed, err := store.Collect(rows, func(row store.Scanner) (byService map[string]string, err error) {
		err = row.Scan(store.JSON(&byService))
		return byService, err
	})
	if err != nil {
		return nil, err
	}
	for _, byService := range deployed {
		images = slices.AppendSeq(images, maps.Values(byService))
	}
	payloads, err := unfinishedDeploys(tx, nodeID)
	for _, p := range payloads {
		images = append(images, payloadImages(p)...)
	}
	return images, err
}

// unfinishedDeploys returns the payloads of a node's unfinished deploy commands. They
// include raw commands, which an operator sends directly instead of deploying an app.
func unfinishedDeploys(tx *store.Tx, nodeID string) ([]api.DeployPayload, error) {
	rows, err := tx.Query(`
		SELECT payload FROM commands
		WHERE node_id = $1 AND state IN ('queued', 'delivered', 'acked') AND kind = $2`,
		nodeID, api.Deploy.Name())
	if err != nil {
		return nil, fmt.Errorf("list unfinished deploy commands: %w", err)
	}
	return store.Collect(rows, func(row store.Scanner) (p api.DeployPayload, err error) {
		err = row.Scan(store.JSON(&p))
		return p, err
	})
}
