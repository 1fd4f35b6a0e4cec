package alert

import (
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// scanProxies returns a failing finding for each online node with ingress whose
// current report on its reverse proxy matches an SQL condition. detail is an SQL
// expression for the finding's detail text.
func scanProxies(tx *store.Tx, detail, condition string, args ...any) (map[target]finding, error) {
	rows, err := tx.Query(`
		SELECT n.id, n.name, `+detail+` FROM node_ingress i JOIN nodes n ON n.id = i.node_id
		WHERE n.status = 'active' AND n.online AND n.ingress AND i.reported_settings <> '' AND `+condition, args...)
	if err != nil {
		return nil, err
	}
	found := map[target]finding{}
	_, err = store.Collect(rows, func(row store.Scanner) (t target, err error) {
		f := finding{status: failing}
		err = row.Scan(&t.ID, &f.node, &f.detail)
		found[t] = f
		return t, err
	})
	return found, err
}

// checkProxy is like checkNode, but the finding is healthy only if the node's current
// report shows that its reverse proxy is ready. It is obsolete if ingress is disabled.
func checkProxy(tx *store.Tx, id string) (finding, error) {
	f, err := checkNode(tx, id)
	if err != nil || f.status == obsolete {
		return f, err
	}
	var enabled, ready bool
	err = tx.QueryRow(`
		SELECT n.ingress, i.ready AND i.reported_settings <> ''
		FROM node_ingress i JOIN nodes n ON n.id = i.node_id WHERE n.id = $1`, id).Scan(&enabled, &ready)
	if !enabled {
		return finding{status: obsolete, detail: "ingress was disabled on an affected node"}, err
	}
	if !ready {
		f.status = unknown
	}
	return f, err
}

// ingressDown detects nodes whose proxy is not serving its configuration.
type ingressDown struct{}

func (ingressDown) defaults() api.AlertRule {
	return api.AlertRule{
		Kind: api.AlertIngressDown, Title: "Ingress down", Enabled: true, DelayS: 120,
		Description: "A node's reverse proxy is not running or has rejected its configuration.",
	}
}

func (ingressDown) scan(tx *store.Tx, _ api.AlertRule) (map[target]finding, error) {
	return scanProxies(tx, `''`, `NOT i.ready`)
}

func (ingressDown) check(tx *store.Tx, _ api.AlertRule, t target) (finding, error) {
	return checkProxy(tx, t.ID)
}

func (ingressDown) describe(a api.Alert, detail string) (summary, remedy string) {
	node := "NODE"
	if len(a.Nodes) > 0 {
		node = a.Nodes[0]
	}
	return "Ingress is down on " + describeNodes(a, detail),
		"Find the cause in the IngressReady condition of `beckon node show " + node + "`."
}

// certificateFailing detects nodes with a route certificate that needs attention.
// Package ingress determines which certificates do.
type certificateFailing struct{}

func (certificateFailing) defaults() api.AlertRule {
	return api.AlertRule{
		Kind: api.AlertCertificateFailing, Title: "Certificate failing", Enabled: true, DelayS: 600,
		Description: "A route's certificate cannot be issued, or expires within 14 days and is not being renewed.",
	}
}

func (certificateFailing) scan(tx *store.Tx, _ api.AlertRule) (map[target]finding, error) {
	return scanProxies(tx, `i.certificate_alert_host`,
		`i.certificate_alert_host <> '' AND i.certificate_alert_at <= $1`, tx.Now.UnixMilli())
}

func (certificateFailing) check(tx *store.Tx, _ api.AlertRule, t target) (finding, error) {
	return checkProxy(tx, t.ID)
}

func (certificateFailing) describe(a api.Alert, detail string) (summary, remedy string) {
	return "A certificate is missing or expiring on " + describeNodes(a, detail),
		"Find the cause with `beckon route list`. Check the host's DNS records, or upload a new certificate."
}
