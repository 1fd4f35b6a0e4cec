package app

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/file"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// resolve fills in what the file holds that an archive names.
func resolve(tx *store.Tx, s api.AppSpec) (api.AppSpec, error) {
	if s.Archive == nil {
		return s, nil
	}
	f, err := file.Acquire(tx, s.Archive.FileID)
	if err != nil {
		return s, err
	}
	said := *s.Archive
	if said.SHA256 != "" && said.SHA256 != f.SHA256 || said.SizeBytes != 0 && said.SizeBytes != f.SizeBytes {
		return s, api.Errorf(api.Invalid, "archive: sha256 or size_bytes does not match file %s "+
			"(sha256 %s, %d bytes); omit both and the server fills them in", f.ID, f.SHA256, f.SizeBytes)
	}
	s.Archive = &api.Archive{FileID: f.ID, SHA256: f.SHA256, SizeBytes: f.SizeBytes}
	return s, nil
}

// needFile wants the file to be there that an app is to run from.
func needFile(tx *store.Tx, a api.App) error {
	if a.Spec.Archive == nil {
		return nil
	}
	_, err := file.Acquire(tx, a.Spec.Archive.FileID)
	if errors.Is(err, api.NotFound) {
		return api.Errorf(api.FileMissing,
			"app %s uses file %s, which no longer exists; upload it again and update the app",
			a.Name, a.Spec.Archive.FileID)
	}
	return err
}

// fileOf is the id of the file that a spec names, or "".
func fileOf(s api.AppSpec) string {
	if s.Archive == nil {
		return ""
	}
	return s.Archive.FileID
}

// FileConsumers returns the sorted names of the apps that use a file in their
// current spec, in a deployment that may be running, or in a revision retained
// for rollback.
func (Consumers) FileConsumers(tx *store.Tx, id string) ([]string, error) {
	rows, err := tx.Query(`
		SELECT name FROM apps WHERE file_id = $1
		UNION
		SELECT d.app FROM deployments d LEFT JOIN apps a ON a.id = d.app_id
		WHERE d.file_id = $1 AND (`+mayRun+` OR d.revision > a.revision - $2)
		ORDER BY 1`, id, api.RetainedRevisions)
	if err != nil {
		return nil, fmt.Errorf("list apps that use file: %w", err)
	}
	return store.Collect(rows, store.ScanText)
}

// NodeNeedsFile reports whether a file is used by one of the node's unfinished
// deploy commands or by a deployment that may have an instance there.
func (Consumers) NodeNeedsFile(tx *store.Tx, node, id string) (bool, error) {
	n := 0
	err := tx.QueryRow(`SELECT COUNT(*) FROM deployments d WHERE d.node_id = $1 AND d.file_id = $2 AND `+mayRun,
		node, id).Scan(&n)
	if err != nil || n > 0 {
		return n > 0, err
	}
	return sentByHand(tx, node, id)
}

// sentByHand looks for an open deploy that no deployment of ours stands for.
func sentByHand(tx *store.Tx, node, id string) (bool, error) {
	rows, err := tx.Query(`
		SELECT payload FROM commands WHERE node_id = $1 AND state IN ('queued', 'delivered', 'acked') AND kind = $2`,
		node, api.Deploy.Name())
	if err != nil {
		return false, fmt.Errorf("list unfinished deploy commands: %w", err)
	}
	payloads, err := store.Collect(rows, store.ScanText)
	if err != nil {
		return false, err
	}
	for _, text := range payloads {
		var p api.DeployPayload
		if json.Unmarshal([]byte(text), &p) == nil && fileOf(p.AppSpec) == id {
			return true, nil
		}
	}
	return false, nil
}
