package server

import (
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

// Although its status is 503, no_eligible_node means that the server refused the
// deploy, not that it is unavailable. It is audited and has no Retry-After.
func TestNoEligibleNodeIsARejection(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{})
	s.join("web")
	lastSeq := int64(countRows(t, s.store, "audit"))
	// A dry run does not store its idempotency key or add an audit entry.
	for _, body := range []string{`{"availability": "cordoned", "dry_run": true}`, `{"availability": "cordoned"}`} {
		s.sendWithKey("k1", "PATCH", "/api/v1/nodes/web", body).decode(t, 200, &api.NodeUpdate{})
	}

	got := s.asAdmin("POST", "/api/v1/apps/shop/deployments", `{"image": "shop:1", "count": 1}`)
	got.wantError(t, "deploy to a cordoned fleet", api.NoEligibleNode)
	if got.Header.Get("Retry-After") != "" || !strings.Contains(string(got.body), "web: cordoned") {
		t.Errorf("response = %v %s, want the reason and no Retry-After", got.Header, got.body)
	}
	if entries := s.auditAfter(lastSeq); len(entries) != 2 || entries[1].Outcome == api.AuditOK {
		t.Errorf("audit entries = %+v, want the cordon and the rejection", entries)
	}
}
