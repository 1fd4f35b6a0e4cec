package app

import (
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/file"
	"github.com/beckon-fleet/beckon/server/internal/revision"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// requireAdmin returns [api.InsufficientScope], with the given reason, unless
// the caller is an admin.
func requireAdmin(tx *store.Tx, format string, args ...any) error {
	if auth.HasScope(tx.CallerContext(), api.ScopeAdmin) {
		return nil
	}
	return api.Errorf(api.InsufficientScope, "%s; use a token with the admin scope",
		fmt.Sprintf(format, args...))
}

// authorizeChange checks that the caller may change an app or read its confidential
// values. Only admins may do so if the app has host access (root-equivalent
// settings such as privileged).
func authorizeChange(tx *store.Tx, a appRecord) error {
	if !a.HostAccess {
		return nil
	}
	return requireAdmin(tx, "app %s has host access", a.Name)
}

// AuthorizeChange returns [api.InsufficientScope] if the app with the given ID or name
// has host access and the caller is not an admin, or [api.NotFound].
func AuthorizeChange(tx *store.Tx, ref string) error {
	_, err := findForChange(tx, ref, false)
	return err
}

// authorizeSpec checks that the caller may deploy spec.
func authorizeSpec(tx *store.Tx, spec api.AppSpec) error {
	paths := spec.HostAccess()
	if len(paths) == 0 {
		return nil
	}
	return requireAdmin(tx, "these settings need host access: %s", strings.Join(paths, ", "))
}

// authorizeVolumesAndOrphans checks that the caller may take over or delete a node's
// retained volumes and orphans that have the given app name. They can belong to an
// app with host access that no longer exists. An empty node ID means every node.
func authorizeVolumesAndOrphans(tx *store.Tx, appName, nodeID string) error {
	if auth.HasScope(tx.CallerContext(), api.ScopeAdmin) {
		return nil
	}
	var filter store.Filter
	filter.Add("app = ?", appName)
	filter.Add("node_id = ?", nodeID)
	clause, args := filter.Clause("AND host_access")
	var nodeName string
	err := tx.QueryRow(`
		SELECT name FROM nodes
		WHERE id IN (SELECT node_id FROM volumes `+clause+` UNION SELECT node_id FROM orphans `+clause+`)
		LIMIT 1`, args...).Scan(&nodeName)
	if errors.Is(err, sql.ErrNoRows) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("check for host access: %w", err)
	}
	return requireAdmin(tx,
		"node %s has volumes or an orphan from a deployment of %s that may have had host access",
		nodeName, appName)
}

// authorizeUpload checks that the caller may use a file in an app, which amounts
// to reading it. File IDs are visible to every token.
func authorizeUpload(tx *store.Tx, appName, fileID string) error {
	users, err := revision.AppsUsingFile(tx, fileID)
	if err != nil || slices.Contains(users, appName) {
		return err
	}
	if err := file.CheckAccess(tx, fileID); err != nil {
		return err
	}
	if uploaded, err := file.UploadedByCaller(tx, fileID); err != nil || uploaded {
		return err
	}
	for _, name := range users {
		if a, err := findAppOrPlaceholder(tx, name); err != nil {
			return err
		} else if a.HostAccess {
			return requireAdmin(tx, "file %s belongs to app %s, which has host access", fileID, name)
		}
	}
	return nil
}

// commandTarget holds the payload fields that identify an app.
type commandTarget struct {
	AppID string `json:"app_id"`
	App   string `json:"app"`
}

// AuthorizeCommand applies the authorization rules of the app endpoints to a raw
// command, which an operator sends directly to one node or in a batch. It implements
// [command.Authorizer].
func (h *CommandHooks) AuthorizeCommand(tx *store.Tx, kind api.AnyKind, payload json.RawMessage) error {
	if !slices.ContainsFunc(h.Kinds(), func(k api.AnyKind) bool { return k.Name() == kind.Name() }) {
		return nil
	}
	if err := kind.Check(payload); err != nil {
		return err
	}
	target, err := decodePayload[commandTarget](string(payload))
	if err != nil {
		return api.Errorf(api.Invalid, "payload: app and app_id must be strings").WithCause(err)
	}
	a, err := findAppOrPlaceholder(tx, target.App)
	if err != nil {
		return err
	}
	if target.AppID != "" && target.AppID != a.ID {
		others, err := queryAppRecords(tx, `WHERE id = $1`, target.AppID)
		if err != nil {
			return err
		}
		if a.ID != "" || len(others) > 0 {
			return api.Errorf(api.Invalid, "app_id %q is not the ID of app %s", target.AppID, target.App)
		}
	}
	switch kind.Name() {
	case api.Deploy.Name():
		return authorizeRawDeploy(tx, payload)
	case api.Remove.Name(), api.RemoveVolume.Name():
		if err := authorizeChange(tx, a); err != nil {
			return err
		}
		return authorizeVolumesAndOrphans(tx, a.Name, "")
	}
	return nil
}

func authorizeRawDeploy(tx *store.Tx, payload json.RawMessage) error {
	if err := requireAdmin(tx, "a raw deploy command bypasses the app's revisions"); err != nil {
		return err
	}
	p, err := decodePayload[api.DeployPayload](string(payload))
	if err == nil && len(p.Spec.Routes(p.App)) > 0 {
		return api.Errorf(api.Invalid, "a raw deploy command cannot claim routes; use `beckon deploy`")
	}
	if err == nil && len(p.Spec.Databases()) > 0 {
		return api.Errorf(api.Invalid, "a raw deploy command cannot link to databases; use `beckon deploy`")
	}
	if err != nil {
		return err
	}
	for _, image := range payloadImages(p) {
		repository, digest, _ := strings.Cut(strings.TrimPrefix(image, api.RegistryHost+"/"), "@")
		if err := auth.RequireApp(tx.CallerContext(), api.RepositoryApp(repository), repository); err != nil {
			return err
		}
		if !api.ValidDigest(digest) {
			return api.Errorf(api.Invalid, "a raw deploy command must specify the digest of %s/%s; "+
				"see `beckon image list`, or use `beckon deploy`", api.RegistryHost, repository)
		}
	}
	return nil
}

// auditSpec adds the privileges that a spec uses to the request's audit entry.
// versions maps the names of secret sets to their versions, and may be nil.
func auditSpec(tx *store.Tx, subject string, spec api.AppSpec, versions map[string]int64) {
	if sets := spec.SecretSets(); len(sets) > 0 {
		for i, name := range sets {
			if versions[name] > 0 {
				sets[i] = fmt.Sprintf("%s v%d", name, versions[name])
			}
		}
		subject += " (secret sets: " + strings.Join(sets, ", ") + ")"
	}
	if names := spec.Databases(); len(names) > 0 {
		subject += " (databases: " + strings.Join(names, ", ") + ")"
	}
	if paths := spec.HostAccess(); len(paths) > 0 {
		subject += " (host access: " + strings.Join(paths, ", ") + ")"
	}
	tx.AddAuditNote(subject)
}
