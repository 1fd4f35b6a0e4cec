package dbrecord

import (
	"errors"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// ResolveLinks returns the databases that an app's spec links to, which are all
// on one node. It returns [api.NotFound] for an unknown database,
// [api.InvalidState] for one that the app cannot link to now, and [api.Invalid]
// for databases on different nodes.
func ResolveLinks(tx *store.Tx, app string, spec api.AppSpec) (linked []Record, err error) {
	for _, name := range spec.Databases() {
		r, err := Find(tx, name)
		if errors.Is(err, api.NotFound) {
			err = api.Errorf(api.NotFound,
				"database %q not found; create it with `beckon db create %[1]s --allow %s`", name, app)
		}
		if err == nil {
			err = r.checkLink(app)
		}
		if err != nil {
			return nil, err
		}
		if len(linked) > 0 && linked[0].NodeID != r.NodeID {
			return nil, api.Errorf(api.Invalid,
				"an app's databases must be on one node, but %s is on %s and %s is on %s",
				linked[0].Name, linked[0].Node, r.Name, r.Node)
		}
		linked = append(linked, r)
	}
	return linked, nil
}

func (r Record) checkLink(app string) error {
	err := r.RequireState(api.DatabaseCreating, api.DatabaseStarting, api.DatabaseRunning,
		api.DatabaseStopping, api.DatabaseStopped, api.DatabaseRestoring, api.DatabaseImporting)
	switch {
	case err != nil:
		return err
	case !slices.Contains(r.AllowedApps, app):
		return api.Errorf(api.InvalidState,
			"app %s may not link to database %s; an admin can allow it with `%s`", app, r.Name,
			r.AllowCommand(app))
	case r.AwaitingRestore:
		return api.Errorf(api.InvalidState, "database %s is empty until its backup is restored; "+
			"wait for the restore, or retry it with `beckon db restore %[1]s BACKUP`", r.Name)
	case r.PasswordStale && r.CommandID == "": // no command that could apply the password is pending
		return api.Errorf(api.InvalidState,
			"database %s does not have its current password; apply it with `beckon db start %[1]s`", r.Name)
	}
	return nil
}

// AllowCommand returns the CLI command that allows app to link to the database, in
// addition to the apps that are already allowed.
func (r Record) AllowCommand(app string) string {
	command := "beckon db update " + r.Name
	for _, name := range append(slices.Clone(r.AllowedApps), app) {
		command += " --allow " + name
	}
	return command
}

// LinkCredentials returns the current credentials of the databases that an app
// links to, for delivery to a node. It returns the errors of [ResolveLinks], or
// [api.InvalidState] if the databases are on another node.
func LinkCredentials(
	tx *store.Tx, v *vault.Vault, nodeID, app string, spec api.AppSpec,
) (credentials []api.DatabaseCredential, err error) {
	linked, err := ResolveLinks(tx, app, spec)
	if err != nil {
		return nil, err
	}
	for _, r := range linked {
		if r.NodeID != nodeID {
			return nil, api.Errorf(api.InvalidState,
				"database %s is on node %s; run `beckon deploy %s` to move the app there", r.Name, r.Node, app)
		}
		credential, err := r.Credential(tx, v)
		if err != nil {
			return nil, err
		}
		credentials = append(credentials, credential)
	}
	return credentials, nil
}
