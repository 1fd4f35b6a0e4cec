package database

import (
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/dbrecord"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// A link is a deployment that uses a database. It can also be an orphan: an app
// that a restored server found on the node but has no record of.
type link struct {
	app, deploymentID, revisionID string // revisionID is empty for an orphan
}

// loadLinks returns the links on the database's node, including deploys that are
// in progress.
func loadLinks(tx *store.Tx, r dbrecord.Record) ([]link, error) {
	rows, err := tx.Query(`
		SELECT d.app, d.id, r.id, r.spec FROM deployments d JOIN revisions r ON r.id = d.revision_id
		WHERE d.node_id = $1 AND `+deployment.IsActive+` AND r.spec LIKE $2
		UNION ALL SELECT app, id, '', spec FROM orphans WHERE node_id = $1 AND spec LIKE $2
		ORDER BY 1, 2`, r.NodeID, `%"`+r.Name+`"%`)
	if err != nil {
		return nil, fmt.Errorf("list linked apps: %w", err)
	}
	var links []link
	_, err = store.Collect(rows, func(row store.Scanner) (l link, err error) {
		var spec api.AppSpec
		err = row.Scan(&l.app, &l.deploymentID, &l.revisionID, store.JSON(&spec))
		if slices.Contains(spec.Databases(), r.Name) {
			links = append(links, l)
		}
		return l, err
	})
	return links, err
}

func appNames(links []link) (names []string) {
	for _, l := range links {
		names = append(names, l.app)
	}
	return sortedSet(names)
}

// hasOldPassword reports whether the deployment predates the current password.
func (l link) hasOldPassword(r dbrecord.Record) bool { return l.deploymentID < r.PasswordCutoffID }

// rotationBlocker returns why the app cannot be given a new password, or "" if it
// can. An app can be blocked only after a server restore.
func (l link) rotationBlocker(r dbrecord.Record) string {
	switch {
	case l.revisionID == "":
		return fmt.Sprintf("app %s is an orphan and cannot get a new password; see `beckon orphan list`", l.app)
	case !slices.Contains(r.AllowedApps, l.app):
		return fmt.Sprintf("app %s is linked but not allowed, and cannot get a new password; run `%s`",
			l.app, r.AllowCommand(l.app))
	}
	return ""
}

// redeployFailure returns why redeploying the link's revision with the current
// password failed, or "" if it has not.
func (l link) redeployFailure(tx *store.Tx, r dbrecord.Record) (string, error) {
	var filter store.Filter
	filter.Add("d.node_id = ?", r.NodeID)
	filter.Add("d.revision_id = ?", l.revisionID)
	filter.Add("d.state = ?", string(api.DeploymentFailed))
	filter.Add("d.id > ?", r.PasswordCutoffID)
	failed, err := deployment.List(tx, filter, api.PageRequest{Limit: 1})
	if len(failed) == 0 {
		return "", err
	}
	return fmt.Sprintf("app %s could not be redeployed (%s); run `beckon deploy %[1]s`",
		l.app, failed[0].Message), nil
}
