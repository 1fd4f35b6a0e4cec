package alert

import (
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/rollout"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// appUnhealthy detects deployments that are degraded, or whose state is unknown,
// for example because Docker is down. Alerts are keyed by app and node, so they
// persist across revisions. The stored state is not trusted while the node
// is offline, or has not reported since the server was restored from a backup.
type appUnhealthy struct{}

func (appUnhealthy) defaults() api.AlertRule {
	return api.AlertRule{
		Kind: api.AlertAppUnhealthy, Title: "App unhealthy", Enabled: true, DelayS: 120,
		Description: "An instance of a deployed app is down, failing its health checks or in an unknown state.",
	}
}

func (appUnhealthy) scan(tx *store.Tx, _ api.AlertRule) (map[target]finding, error) {
	rows, err := tx.Query(`
		SELECT d.app, n.id, n.name, d.state, d.services, d.instances
		FROM deployments d JOIN nodes n ON n.id = d.node_id
		WHERE d.state IN ('degraded', 'unknown') AND n.status = 'active' AND n.online
			AND (d.state = 'degraded' OR d.ran AND NOT EXISTS (
				SELECT 1 FROM deployments live WHERE live.node_id = d.node_id AND live.app = d.app
					AND live.state IN ('running', 'degraded', 'stopped')))
			AND NOT EXISTS (SELECT 1 FROM unreported_nodes u WHERE u.node_id = n.id)`)
	if err != nil {
		return nil, err
	}
	found := map[target]finding{}
	_, err = store.Collect(rows, func(row store.Scanner) (t target, err error) {
		var d deployment.Row
		err = row.Scan(&t.App, &t.ID, &d.Node, &d.State, store.JSON(&d.Services), store.JSON(&d.Instances))
		found[t] = finding{status: failing, node: d.Node, detail: failureDetail(d)}
		return t, err
	})
	return found, err
}

// failureDetail names the first of the deployment's services that has an instance with
// a problem. It returns "" if there is none, and "state unknown" if the deployment's
// state is unknown.
func failureDetail(d deployment.Row) string {
	if d.State == api.DeploymentUnknown {
		return "state unknown"
	}
	for _, i := range d.Instances {
		if deployment.Problem([]api.Instance{i}) != "" && slices.Contains(d.Services, i.Service) {
			return "service " + i.Service
		}
	}
	return ""
}

func (appUnhealthy) check(tx *store.Tx, _ api.AlertRule, t target) (finding, error) {
	f, err := checkNode(tx, t.ID)
	if err != nil || f.status == obsolete {
		return f, err
	}
	var stale bool
	err = tx.QueryRow(`SELECT COUNT(*) > 0 FROM unreported_nodes WHERE node_id = $1`, t.ID).Scan(&stale)
	if err != nil || stale {
		return finding{}, err
	}
	active, err := deployment.Active(tx, t.App, t.ID)
	if len(active) == 0 {
		return finding{status: obsolete, detail: "the app is no longer deployed on an affected node"}, err
	}
	for _, d := range active {
		if d.State == api.DeploymentStopped {
			return finding{status: obsolete, detail: "the app was stopped"}, err
		}
		if d.State == api.DeploymentRunning {
			return f, err
		}
	}
	return finding{}, err
}

func (appUnhealthy) describe(a api.Alert, detail string) (summary, remedy string) {
	return fmt.Sprintf("App %s is unhealthy on %s", a.App, describeNodes(a, detail)),
		fmt.Sprintf("Find the cause with `beckon app show %s` and `beckon logs %[1]s`.", a.App)
}

// rolloutFailed detects apps whose latest rollout was stopped or rolled back
// because of failures, and agent upgrades that were stopped. Each rollout is a
// separate target, so every failure is reported.
type rolloutFailed struct{}

func (rolloutFailed) defaults() api.AlertRule {
	return api.AlertRule{
		Kind: api.AlertRolloutFailed, Title: "Rollout failed", Enabled: true,
		Description: "A rollout has failed, been paused by failures or been rolled back automatically.",
	}
}

// latestRollouts returns the latest rollout of each app that should be running,
// if it matches an SQL condition. It sets only the fields that alerts need.
func latestRollouts(tx *store.Tx, condition string, args ...any) ([]rollout.Rollout, error) {
	rows, err := tx.Query(`
		SELECT o.id, a.name, o.version, o.undoes, o.state, o.message, o.restored
		FROM apps a JOIN rollouts o
			ON o.id = (SELECT id FROM rollouts WHERE subject_id = a.id ORDER BY seq DESC LIMIT 1)
		WHERE NOT a.removing AND NOT a.stopped AND o.seq > a.obsolete_rollout_seq AND `+condition, args...)
	if err != nil {
		return nil, err
	}
	return store.Collect(rows, func(row store.Scanner) (r rollout.Rollout, err error) {
		err = row.Scan(&r.ID, &r.Subject, &r.Version, &r.RollbackOf, &r.State, &r.Message, &r.Restored)
		return r, err
	})
}

// rolloutFailure returns the ID of the failed rollout and a description of the
// failure. detail is empty if r is neither a failure nor the rollback of one.
func rolloutFailure(r rollout.Rollout) (id, detail string) {
	stopped := r.State == api.RolloutFailed || r.PausedByFailures()
	switch {
	case stopped && r.RollbackOf > 0:
		return r.ID, fmt.Sprintf("revision %d failed, and so did its rollback: %s", r.RollbackOf, r.Message)
	case r.State == api.RolloutFailed:
		return r.ID, fmt.Sprintf("revision %d failed: %s", r.Version, r.Message)
	case stopped:
		return r.ID, fmt.Sprintf("revision %d is paused: %s", r.Version, r.Message)
	case r.RollbackOf > 0 && r.State != api.RolloutCanceled:
		return r.ID + "/cause",
			fmt.Sprintf("revision %d failed and triggered a rollback to revision %d", r.RollbackOf, r.Version)
	}
	return "", ""
}

func (rolloutFailed) scan(tx *store.Tx, _ api.AlertRule) (map[target]finding, error) {
	found, err := failedUpgrades(tx)
	if err != nil {
		return nil, err
	}
	latest, err := latestRollouts(tx, `(o.state IN ('failed', 'paused') OR o.undoes > 0)`)
	if err != nil || len(latest) == 0 {
		return found, err
	}
	pausedSince, err := fleetpause.Since(tx)
	for _, r := range latest {
		if id, detail := rolloutFailure(r); detail != "" {
			f := finding{status: failing, detail: detail}
			if r.Restored && !pausedSince.IsZero() { // it may have been fixed since the backup
				f.status = unknown
			}
			found[target{App: r.Subject, ID: id}] = f
		}
	}
	return found, err
}

func (rolloutFailed) check(tx *store.Tx, _ api.AlertRule, t target) (finding, error) {
	if t.App == "" {
		return checkUpgrade(tx, t.ID)
	}
	latest, err := latestRollouts(tx, `a.name = $1`, t.App)
	if len(latest) == 0 {
		return finding{status: obsolete, detail: "the app was stopped, removed or replaced"}, err
	}
	r := latest[0]
	switch _, detail := rolloutFailure(r); {
	case detail != "":
		return finding{status: obsolete, detail: "a newer alert replaces it"}, err
	case r.State == api.RolloutCanceled:
		return finding{status: obsolete, detail: "the rollout was canceled"}, err
	case r.State == api.RolloutCompleted:
		return finding{status: healthy}, err
	}
	return finding{}, err // another attempt is in progress
}

func (rolloutFailed) describe(a api.Alert, detail string) (summary, remedy string) {
	if a.App == "" {
		return "Rollout of " + detail,
			"Find the cause with `beckon rollout list --kind agent` and `beckon rollout status ID`, " +
				"then resume or cancel the rollout, or upgrade to another version."
	}
	return fmt.Sprintf("Rollout of %s %s", a.App, detail),
		fmt.Sprintf("Find the cause with `beckon rollout list --app %s` and `beckon rollout status ID`, "+
			"then deploy a fix or roll back.", a.App)
}
