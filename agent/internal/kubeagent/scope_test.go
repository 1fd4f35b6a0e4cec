package kubeagent

import (
	"log/slog"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

type scopeRecorder struct{ last *api.InventoryScope }

func (r *scopeRecorder) SetScope(scope api.InventoryScope) { r.last = &scope }

func newEnforcer(maxTier int) (*scopeEnforcer, *scopeRecorder) {
	r := new(scopeRecorder)
	return &scopeEnforcer{maxTier: maxTier, inventory: r, log: slog.New(slog.DiscardHandler)}, r
}

func applyConfig(t *testing.T, e *scopeEnforcer, document string) {
	t.Helper()
	var config api.Config
	if err := api.Unmarshal([]byte(document), &config); err != nil {
		t.Fatal(err)
	}
	e.ObserveConfig(api.Config{}, config)
}

func TestCollectionNeedsApprovalAndConfig(t *testing.T) {
	e, inventory := newEnforcer(1)
	applyConfig(t, e, `{"digest": "a", "tier": 2}`)
	if inventory.last != nil {
		t.Errorf("scope before approval = %+v, want none", inventory.last)
	}
	if e.approve(); inventory.last == nil || inventory.last.Tier != 1 {
		t.Errorf("scope after approval = %+v, want the maximum tier, 1", inventory.last)
	}

	e, inventory = newEnforcer(1)
	if e.approve(); inventory.last != nil || e.enforcedDigest() != "" {
		t.Errorf("scope without a config = %+v, digest %q; want neither", inventory.last, e.enforcedDigest())
	}
}

func TestUnreadableScopeCollectsNothing(t *testing.T) {
	e, inventory := newEnforcer(2)
	e.approve()
	for _, field := range []string{`"tier": 9`, `"paused_collectors": "pods"`, `"excluded_namespaces": [1]`} {
		applyConfig(t, e, `{"digest": "a", "log_level": "unknown"}`)
		if inventory.last.Tier != 2 || e.enforcedDigest() != "a" {
			t.Fatalf("scope = %+v, digest %q; want tier 2 and a", inventory.last, e.enforcedDigest())
		}
		applyConfig(t, e, `{"digest": "b", `+field+`}`)
		if inventory.last.Tier != 0 || e.enforcedDigest() != "" {
			t.Errorf("%s: scope = %+v, digest %q; want tier 0 and none", field, inventory.last, e.enforcedDigest())
		}
	}
}
