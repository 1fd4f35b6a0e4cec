package alert

import (
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// buildFailed detects apps whose latest build failed and that have not been deployed
// since. Each build is a separate target, so every failure is reported.
type buildFailed struct{}

func (buildFailed) defaults() api.AlertRule {
	return api.AlertRule{
		Kind: api.AlertBuildFailed, Title: "Build failed", Enabled: true,
		Description: "The latest build of an existing app has failed, so the app was not updated.",
	}
}

// deployedSince tests whether the app a has a revision that is newer than the build b.
const deployedSince = `EXISTS (SELECT 1 FROM revisions r WHERE r.app_id = a.id AND r.created_at > b.created_at)`

func (buildFailed) scan(tx *store.Tx, _ api.AlertRule) (map[target]finding, error) {
	rows, err := tx.Query(`
		SELECT a.name, b.id FROM apps a JOIN builds b ON b.id = (
			SELECT id FROM builds WHERE app = a.name AND state IN ('succeeded', 'failed') ORDER BY id DESC LIMIT 1)
		WHERE b.state = 'failed' AND NOT a.removing AND NOT ` + deployedSince)
	if err != nil {
		return nil, err
	}
	found := map[target]finding{}
	_, err = store.Collect(rows, func(row store.Scanner) (t target, err error) {
		err = row.Scan(&t.App, &t.ID)
		found[t] = finding{status: failing, detail: t.ID}
		return t, err
	})
	return found, err
}

func (buildFailed) check(tx *store.Tx, _ api.AlertRule, t target) (finding, error) {
	var deployed bool
	err := tx.QueryRow(`
		SELECT COUNT(*) > 0 FROM builds b JOIN apps a ON a.name = b.app WHERE b.id = $1 AND `+deployedSince, t.ID).
		Scan(&deployed)
	if deployed {
		return finding{status: healthy}, err
	}
	return finding{status: obsolete, detail: "a newer alert replaces it, or the app was removed"}, err
}

func (buildFailed) describe(a api.Alert, buildID string) (summary, remedy string) {
	return fmt.Sprintf("Build of %s failed", a.App),
		fmt.Sprintf("Find the cause with `beckon build show %s`, then deploy a fix.", buildID)
}
