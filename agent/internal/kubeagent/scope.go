package kubeagent

import (
	"log/slog"
	"slices"
	"sync"

	"github.com/beckon-fleet/beckon/api"
)

// scopeFields are the config fields that narrow the inventory scope, which determines
// the Kubernetes resources that the agent collects.
var scopeFields = []string{"tier", "paused_collectors", "excluded_namespaces"}

// scopeSetter is implemented by the inventory syncer. After SetScope returns, the
// syncer sends nothing outside the scope.
type scopeSetter interface{ SetScope(api.InventoryScope) }

// scopeEnforcer passes the inventory scope from the server's signed config to the
// inventory syncer once the cluster is approved. It does not use the stored config,
// which may be out of date. It is safe for concurrent use.
type scopeEnforcer struct {
	maxTier   int // highest access tier that the Helm release allows
	inventory scopeSetter
	log       *slog.Logger

	mu       sync.Mutex
	approved bool
	scope    *api.InventoryScope // nil until this process has verified a config
	digest   string
}

// ObserveConfig implements docsync.ConfigObserver.
func (e *scopeEnforcer) ObserveConfig(_, config api.Config) {
	scope, digest := config.InventoryScope(e.maxTier), config.Digest
	if slices.ContainsFunc(config.Dropped, func(name string) bool { return slices.Contains(scopeFields, name) }) {
		e.log.Error("cannot read the inventory scope, so nothing is collected; upgrade the agent with `helm upgrade`",
			"fields", config.Dropped)
		scope, digest = api.InventoryScope{Tier: api.KubeTierIdentity}, ""
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.scope, e.digest = &scope, digest
	if e.approved {
		e.inventory.SetScope(scope)
	}
}

// approve records that the cluster is approved, which allows collection to start.
func (e *scopeEnforcer) approve() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.approved = true
	if e.scope != nil {
		e.inventory.SetScope(*e.scope)
	}
}

// enforcedDigest returns the digest of the config whose scope is enforced, or "".
func (e *scopeEnforcer) enforcedDigest() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.digest
}
