// Package nodeconfig lets operators change node settings and serves the result
// to agents as a signed document. See PROTOCOL.md, "Configuration".
package nodeconfig

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/inventory"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/nudge"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Service implements the settings and config endpoints.
type Service struct {
	store     *store.Store
	hub       *nudge.Hub
	authority *pki.Authority
	nodes     *node.Service
}

// New returns a Service that signs configs with authority's current key.
func New(st *store.Store, hub *nudge.Hub, authority *pki.Authority, nodes *node.Service) *Service {
	return &Service{store: st, hub: hub, authority: authority, nodes: nodes}
}

// Config implements [api.GetConfig].
//
// The envelope's sequence number is the current Unix time in milliseconds, so
// agents accept it even after the server is restored from a backup. It is also
// always greater than req.After, in case the clock has moved backward.
func (s *Service) Config(ctx context.Context, req api.DocumentRequest) (api.Envelope, error) {
	nodeID := auth.CallerFrom(ctx).Node
	var config api.Config
	var seq int64
	err := s.store.View(ctx, func(tx *store.Tx) (err error) {
		seq = max(tx.Now.UnixMilli(), req.After+1)
		config, err = node.DesiredConfig(tx, nodeID)
		return err
	})
	if err != nil {
		return api.Envelope{}, err
	}
	data, err := json.Marshal(config)
	if err != nil {
		return api.Envelope{}, fmt.Errorf("encode config: %w", err)
	}
	return s.authority.Signer().Sign(seal.TagConfig, nodeID, seq, data), nil
}

// Settings implements [api.GetSettings].
func (s *Service) Settings(ctx context.Context, _ api.SettingsRequest) (settings api.Settings, err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		settings, err = node.GlobalSettings(tx)
		return err
	})
	return settings, err
}

// PutSettings implements [api.PutSettings]. It does not notify the nodes: agents
// pick up the change with their next heartbeat, which spreads out their requests.
func (s *Service) PutSettings(ctx context.Context, req api.PutSettingsRequest) (api.Settings, error) {
	if hasClusterSettings(req.Settings) {
		return req.Settings, api.Errorf(api.Invalid,
			"paused_collectors and excluded_namespaces must be set for each cluster; use `beckon cluster update`")
	}
	data, err := json.Marshal(req.Settings)
	if err != nil {
		return req.Settings, fmt.Errorf("encode settings: %w", err)
	}
	return req.Settings, idempotency.Mutate(ctx, s.store, &req.Settings, func(tx *store.Tx) error {
		_, err := tx.Exec(`
			INSERT INTO settings (name, value) VALUES ('nodes', $1)
			ON CONFLICT (name) DO UPDATE SET value = excluded.value`, string(data))
		if err != nil {
			return fmt.Errorf("store settings: %w", err)
		}
		tx.InvalidateKeyedCaches() // every node's config digest changes
		return event.Record(tx, api.Event{Kind: "settings_stored", Message: "all nodes: " + string(data)})
	})
}

// PutNodeSettings implements [api.PutNodeSettings]. It returns the errors of
// [Service.Replace], or [api.Invalid] if the request would change the inventory scope
// of a Kubernetes cluster (its tier, paused collectors or excluded namespaces).
func (s *Service) PutNodeSettings(ctx context.Context, req api.PutNodeSettingsRequest) (n api.Node, err error) {
	err = idempotency.Mutate(ctx, s.store, &n, func(tx *store.Tx) error {
		if n, err = s.nodes.Load(tx, req.Node); err != nil {
			return err
		}
		settings := req.Settings
		if n.Kind == api.NodeKindKubernetes {
			if settings, err = withStoredScope(n, settings); err != nil {
				return err
			}
		}
		if err := s.Replace(tx, n, settings); err != nil {
			return err
		}
		n, err = s.nodes.Load(tx, n.ID)
		return err
	})
	return n, err
}

// withStoredScope returns s with the cluster's stored inventory scope settings. s may
// omit those settings or repeat their current values, so that a client can send back
// what it has read. Any other value is an error.
func withStoredScope(cluster api.Node, s api.Settings) (api.Settings, error) {
	stored, scope := cluster.Settings, inventory.Scope(cluster)
	requested := s.InventoryScope(api.KubeTierWorkloads)
	sameTier := s.Tier == nil || *s.Tier == scope.Tier || stored.Tier != nil && *s.Tier == *stored.Tier
	if !sameTier ||
		s.PausedCollectors != nil && !slices.Equal(requested.PausedCollectors, scope.PausedCollectors) ||
		s.ExcludedNamespaces != nil && !slices.Equal(requested.ExcludedNamespaces, scope.ExcludedNamespaces) {
		return s, api.Errorf(api.Invalid, "tier, paused_collectors and excluded_namespaces must be omitted or match "+
			"the scope of cluster %s; to change it, use `beckon cluster update` or PATCH /api/v1/clusters/%[1]s",
			cluster.Name)
	}
	s.Tier, s.PausedCollectors, s.ExcludedNamespaces = stored.Tier, stored.PausedCollectors, stored.ExcludedNamespaces
	return s, nil
}

// Replace replaces a node's settings on behalf of an operator. It returns
// [api.NodeInactive] for a removed node, [api.WrongNodeKind] if a machine is given
// the settings of a cluster, and the errors of [CheckTier] if the tier changes.
func (s *Service) Replace(tx *store.Tx, n api.Node, settings api.Settings) error {
	switch {
	case n.Status == api.StatusLeft, n.Status == api.StatusRevoked:
		return api.Errorf(api.NodeInactive, "node %s has status %s and cannot be configured", n.Name, n.Status)
	case n.Kind != api.NodeKindKubernetes && hasClusterSettings(settings):
		return api.Errorf(api.WrongNodeKind,
			"node %s is a machine; paused_collectors and excluded_namespaces apply only to clusters", n.Name)
	case settings.Tier != nil && (n.Settings.Tier == nil || *settings.Tier != *n.Settings.Tier):
		if err := CheckTier(n, *settings.Tier); err != nil {
			return err
		}
	}
	if err := settings.Validate(); err != nil {
		return err
	}
	data, err := json.Marshal(settings)
	if err != nil {
		return fmt.Errorf("encode settings: %w", err)
	}
	if err := s.save(tx, n, settings, n.Tier); err != nil {
		return err
	}
	return event.Record(tx, api.Event{Kind: "settings_stored", NodeID: n.ID, Message: string(data)})
}

// CheckTier returns [api.TierTooLow] if tier exceeds the tier that the node's agent
// was installed with.
func CheckTier(n api.Node, tier int) error {
	switch {
	case n.Tier == nil || tier <= *n.Tier:
		return nil
	case n.Kind == api.NodeKindKubernetes:
		return api.Errorf(api.TierTooLow,
			"the Helm release of cluster %s allows only tier %d; first raise access.tier with `helm upgrade`",
			n.Name, *n.Tier)
	}
	return api.Errorf(api.TierTooLow,
		"node %s was installed with tier %d, which can only be raised on the node itself", n.Name, *n.Tier)
}

// SetMaxTier stores the highest access tier that a cluster's Helm release allows.
// Only an operator can raise the effective tier of an approved cluster, so if the
// new maximum would raise it, the current tier is stored as the cluster's tier
// setting.
func (s *Service) SetMaxTier(tx *store.Tx, n api.Node, maxTier int) error {
	settings, current := n.Settings, inventory.Scope(n).Tier
	if n.Status != api.StatusAwaitingApproval && settings.InventoryScope(maxTier).Tier > current {
		settings.Tier = &current
	}
	return s.save(tx, n, settings, &maxTier)
}

// save stores a node's settings and tier, applies them to a cluster's inventory and
// notifies the agent. n is the node before the change.
func (s *Service) save(tx *store.Tx, n api.Node, settings api.Settings, tier *int) error {
	_, err := tx.Exec(`UPDATE nodes SET settings = $2, tier = $3 WHERE id = $1`, n.ID, store.JSON(settings), tier)
	if err != nil {
		return fmt.Errorf("store settings: %w", err)
	}
	node.Invalidate(tx, n.ID)
	tx.AfterCommit(func() { s.hub.Nudge(n.ID) })
	if n.Kind != api.NodeKindKubernetes {
		return nil
	}
	return inventory.ApplyScope(tx, n.ID, inventory.Scope(n))
}

func hasClusterSettings(s api.Settings) bool {
	return len(s.PausedCollectors) > 0 || len(s.ExcludedNamespaces) > 0
}
