// Package ingress stores the proxy settings of nodes and uploaded certificates,
// decides which app owns a route, serves each node its ingress configuration and
// summarizes what nodes report about it. See PROTOCOL.md, "Ingress".
//
// Routes are part of a revision. The owner of a route and the nodes that serve it
// are derived from rollouts and deployments, so ownership never has to be released
// explicitly. A mesh gateway also gets the routes of the nodes that it forwards
// traffic to. Package mesh determines which nodes those are.
package ingress

import (
	"context"
	"fmt"
	"reflect"
	"sync"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/nudge"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// Config holds the dependencies and settings of a [Service].
type Config struct {
	Store     *store.Store
	Hub       *nudge.Hub
	Authority *pki.Authority
	Vault     *vault.Vault
	Nodes     *node.Service
	// ServerURLs are the URLs of the console and the agent API. Apps cannot claim
	// their DNS names.
	ServerURLs []string
}

// Service implements the ingress endpoints. It is safe for concurrent use.
type Service struct {
	cfg Config

	sweepMu      sync.Mutex
	sweptDigests map[string]string // node ID of a mesh gateway -> digest of its routing table at the last sweep
}

// New returns a Service.
func New(cfg Config) *Service { return &Service{cfg: cfg} }

// proxy is the stored state of a node's reverse proxy.
type proxy struct {
	nodeID, node string
	offline      bool
	settings     api.IngressSettings
	reported     *api.IngressSettings // settings in the last report; nil if none since the server was last restored
}

// settingsApplied reports whether the node's last report is for its current settings.
func (p proxy) settingsApplied() bool {
	if p.reported == nil {
		return false
	}
	return !p.settings.Enabled && !p.reported.Enabled || reflect.DeepEqual(p.settings, *p.reported)
}

const (
	proxyColumns = `n.id, n.name, ` + deployment.IsOffline + `, i.settings, i.reported_settings`
	fromProxies  = ` FROM node_ingress i JOIN nodes n ON n.id = i.node_id WHERE n.status = 'active'`
)

// fields returns the scan destinations for proxyColumns.
func (p *proxy) fields() []any {
	return []any{&p.nodeID, &p.node, &p.offline, store.JSON(&p.settings), store.JSON(&p.reported)}
}

// queryProxies returns the proxies of the active nodes that match an SQL
// condition, sorted by node name.
func queryProxies(tx *store.Tx, condition string, args ...any) ([]proxy, error) {
	rows, err := tx.Query(`SELECT `+proxyColumns+fromProxies+` AND `+condition+` ORDER BY n.name`, args...)
	if err != nil {
		return nil, fmt.Errorf("read ingress settings: %w", err)
	}
	return store.Collect(rows, func(row store.Scanner) (p proxy, err error) {
		err = row.Scan(p.fields()...)
		return p, err
	})
}

// getProxy returns a node's proxy, which is disabled unless it was configured.
func getProxy(tx *store.Tx, nodeID string) (proxy, error) {
	found, err := queryProxies(tx, `n.id = $1`, nodeID)
	if len(found) == 0 {
		return proxy{nodeID: nodeID, reported: &api.IngressSettings{}}, err
	}
	return found[0], err
}

// Get implements [api.GetNodeIngress].
func (s *Service) Get(ctx context.Context, req api.NodeRequest) (res api.NodeIngress, err error) {
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		res, err = s.describe(tx, req.Node)
		return err
	})
	return res, err
}

func (s *Service) describe(tx *store.Tx, ref string) (res api.NodeIngress, err error) {
	n, err := s.cfg.Nodes.Load(tx, ref)
	if err != nil {
		return res, err
	}
	p, err := getProxy(tx, n.ID)
	if err != nil {
		return res, err
	}
	report, err := getReport(tx, n.ID)
	if err != nil {
		return res, err
	}
	res = api.NodeIngress{
		Node: n.Name, Settings: p.settings, Applied: p.settingsApplied(),
		Proxy: report.Proxy, InternalCA: report.InternalCA,
	}
	// Use the proxy health from the ingress report. The health in heartbeats may
	// describe the proxy under different settings than the current ones.
	if res.Applied && p.settings.Enabled && n.Presence != api.Offline {
		res.Health = report.Health
	}
	res.Paused, err = fleetpause.IsPaused(tx)
	return res, err
}

// Put implements [api.PutNodeIngress].
func (s *Service) Put(ctx context.Context, req api.PutNodeIngressRequest) (res api.NodeIngress, err error) {
	err = idempotency.Mutate(ctx, s.cfg.Store, &res, func(tx *store.Tx) error {
		n, err := node.FindMachine(tx, req.Node)
		if err != nil {
			return err
		}
		if err := s.checkNode(tx, n, req.Enabled); err != nil {
			return err
		}
		if err := s.saveSettings(tx, n.ID, req.IngressSettings); err != nil {
			return err
		}
		res, err = s.describe(tx, n.ID)
		return err
	})
	return res, err
}

func (s *Service) checkNode(tx *store.Tx, n node.Row, enable bool) error {
	switch {
	case n.Status != api.StatusActive:
		return api.Errorf(api.NodeInactive, "node %s has status %s; ingress requires an active node", n.Name, n.Status)
	case !enable:
		return checkNotGateway(tx, n)
	}
	if err := s.cfg.Nodes.CheckSupport(n, api.CapabilityIngress, "ingress"); err != nil {
		return err
	}
	t, err := getTable(tx, n.ID)
	if err != nil {
		return err
	}
	return t.checkSize(tx, n.Name)
}

func checkNotGateway(tx *store.Tx, n node.Row) error {
	gateways, err := queryGateways(tx, `n.id = $1`, n.ID)
	if len(gateways) > 0 {
		return api.Errorf(api.Conflict, "node %s is a mesh gateway, which requires ingress; "+
			"first run `beckon node set %[1]s --mesh-gateway=false`", n.Name)
	}
	return err
}

func (s *Service) saveSettings(tx *store.Tx, nodeID string, settings api.IngressSettings) error {
	digest, err := routesDigest(tx, nodeID)
	if err != nil {
		return err
	}
	tx.InvalidateCache()
	_, err = tx.Exec(`
		INSERT INTO node_ingress (node_id, settings, routes_digest) VALUES ($1, $2, $3)
		ON CONFLICT (node_id) DO UPDATE SET settings = $2, routes_digest = $3`,
		nodeID, store.JSON(settings), digest)
	if err == nil {
		_, err = tx.Exec(`UPDATE nodes SET ingress = $2 WHERE id = $1`, nodeID, settings.Enabled)
	}
	if err != nil {
		return fmt.Errorf("store ingress settings: %w", err)
	}
	if err := node.Routes.BumpCursor(tx, s.cfg.Hub, nodeID); err != nil {
		return err
	}
	return event.Record(tx, api.Event{Kind: "ingress_configured", NodeID: nodeID, Message: describeSettings(settings)})
}

func describeSettings(s api.IngressSettings) string {
	if !s.Enabled {
		return "disabled"
	}
	defaults := s.WithDefaults()
	text := fmt.Sprintf("enabled on %.60s and %.60s", defaults.HTTPAddress, defaults.HTTPSAddress)
	if s.Image != "" {
		text += fmt.Sprintf(" with image %.255s", s.Image)
	}
	return api.Printable(text)
}
