package alert

import (
	"database/sql"
	"errors"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/presence"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// checkNode returns a healthy finding for a node that is online. The finding's
// status is unknown if the node is offline, and obsolete if it is no longer an
// active node.
func checkNode(tx *store.Tx, id string) (f finding, err error) {
	var online bool
	err = tx.QueryRow(`SELECT name, online FROM nodes WHERE id = $1 AND status = 'active'`, id).
		Scan(&f.node, &online)
	if errors.Is(err, sql.ErrNoRows) {
		return finding{status: obsolete, detail: "an affected node was removed"}, nil
	}
	if online {
		f.status = healthy
	}
	return f, err
}

// nodeOffline detects approved nodes that have stopped sending heartbeats.
type nodeOffline struct{}

// clusterDetail is the detail of a finding whose offline node is a Kubernetes cluster.
// It makes describe suggest a different remedy.
const clusterDetail = "Kubernetes cluster"

func (nodeOffline) defaults() api.AlertRule {
	return api.AlertRule{
		Kind: api.AlertNodeOffline, Title: "Node offline", Enabled: true, DelayS: 120,
		Description: "A node has stopped sending heartbeats.",
	}
}

func (nodeOffline) scan(tx *store.Tx, _ api.AlertRule) (map[target]finding, error) {
	rows, err := tx.Query(`SELECT id, name, kind FROM nodes WHERE status = 'active' AND NOT online AND seen_at > 0`)
	if err != nil {
		return nil, err
	}
	found := map[target]finding{}
	_, err = store.Collect(rows, func(row store.Scanner) (t target, err error) {
		f := finding{status: failing}
		var kind api.NodeKind
		err = row.Scan(&t.ID, &f.node, &kind)
		if kind == api.NodeKindKubernetes {
			f.detail = clusterDetail
		}
		found[t] = f
		return t, err
	})
	return found, err
}

func (nodeOffline) check(tx *store.Tx, _ api.AlertRule, t target) (finding, error) {
	return checkNode(tx, t.ID)
}

func (nodeOffline) describe(a api.Alert, detail string) (summary, remedy string) {
	if detail == clusterDetail {
		return fmt.Sprintf("Node %s is offline", a.Nodes[0]),
			"This node is a Kubernetes cluster. Check the status and log of the agent's pod."
	}
	if a.NodeCount == 1 {
		return fmt.Sprintf("Node %s is offline", a.Nodes[0]),
			"Check the machine's power and network, then run `beckon-agent doctor` on it."
	}
	return fmt.Sprintf("%d nodes are offline", a.NodeCount),
		"Check any network or proxy that they share, then run `beckon-agent doctor` on one of them."
}

// diskHysteresis is how many percentage points below the threshold a disk's usage
// must fall for its alert to resolve.
const diskHysteresis = 5

// diskNearlyFull detects high usage of the file system that holds an agent's state.
type diskNearlyFull struct{ presence *presence.Tracker }

func (diskNearlyFull) defaults() api.AlertRule {
	return api.AlertRule{
		Kind: api.AlertDiskNearlyFull, Title: "Disk nearly full", Enabled: true, DelayS: 300,
		Description: "A node's disk usage has reached the threshold.", ThresholdPercent: 90,
	}
}

func (d diskNearlyFull) scan(tx *store.Tx, rule api.AlertRule) (found map[target]finding, err error) {
	found = map[target]finding{}
	for _, id := range d.presence.FullDisks(rule.ThresholdPercent, tx.Now) {
		t := target{ID: id}
		if found[t], err = d.check(tx, rule, t); err != nil {
			return nil, err
		}
	}
	return found, nil
}

func (d diskNearlyFull) check(tx *store.Tx, rule api.AlertRule, t target) (finding, error) {
	f, err := checkNode(tx, t.ID)
	if err != nil || f.status != healthy {
		return f, err
	}
	switch percent, known := d.presence.DiskPercent(t.ID, tx.Now); {
	case !known:
		f.status = unknown
	case percent >= rule.ThresholdPercent-diskHysteresis:
		f.status, f.detail = failing, fmt.Sprintf("%d%% used", percent)
	}
	return f, nil
}

func (diskNearlyFull) describe(a api.Alert, detail string) (summary, remedy string) {
	return "Disk is nearly full on " + describeNodes(a, detail),
		"Free up space or enlarge the disk. `beckon volume list` shows app data, including unused volumes."
}
