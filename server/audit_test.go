package server

import (
	"bufio"
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

// exportAudit downloads the audit log as NDJSON.
func (c *testServer) exportAudit() string {
	c.t.Helper()
	got := c.send(http.DefaultClient, "GET", c.operatorURL+"/api/v1/audit", "", http.Header{
		"Authorization": {"Bearer " + c.token}, "Accept": {"application/x-ndjson"},
	})
	if got.StatusCode != 200 {
		c.t.Fatalf("export: %d %s", got.StatusCode, got.body)
	}
	return string(got.body)
}

// parseAudit returns the entries of an export with a sequence number above
// after.
func parseAudit(t *testing.T, export string, after int64) (all []api.AuditEntry) {
	t.Helper()
	lines := bufio.NewScanner(strings.NewReader(export))
	for lines.Scan() {
		var e api.AuditEntry
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			t.Fatal(err)
		}
		if e.Seq > after {
			all = append(all, e)
		}
	}
	return all
}

func TestAuditRecordsChangesAndRejections(t *testing.T) {
	t.Parallel()
	storetest.EachURL(t, func(t *testing.T, url string) {
		c := startServer(t, Config{Database: url})
		id, _ := c.join("web")
		c.asAdmin("GET", "/api/v1/nodes/web", "")
		c.asAdmin("POST", "/api/v1/nodes/web/revoke", "")
		c.asAdmin("POST", "/api/v1/nodes/"+c.token+"/revoke", "")
		c.send(http.DefaultClient, "GET", c.operatorURL+"/api/v1/nodes",
			"", http.Header{"Authorization": {"Bearer bkn_op_x"}})
		export := c.exportAudit()
		report, err := seal.VerifyAudit(strings.NewReader(export), c.Pin())
		if err != nil || len(report.Problems) > 0 {
			t.Errorf("VerifyAudit() = %+v, %v; want no problems", report, err)
		}
		var got []string
		for _, e := range parseAudit(t, export, 0) {
			t.Logf("%+v", e)
			got = append(got, strings.Join([]string{e.Operation, e.Target, e.Outcome}, "|"))
		}
		want := []string{
			"beckon server||ok", "POST /api/v1/join-tokens||ok",
			"POST /agent/v1/join||ok", "POST /api/v1/nodes/{node}/revoke|web|ok",
			"POST /api/v1/nodes/{node}/revoke|bkn_op_…|not_found", "GET /api/v1/nodes||operator_token_invalid",
		}
		if strings.Join(got, "\n") != strings.Join(want, "\n") || !strings.Contains(export, "node_revoked "+id) {
			t.Errorf("audit entries = %q, want %q with a node_revoked summary", got, want)
		}
		if strings.Contains(export, strings.TrimPrefix(c.token, "bkn_op_")) {
			t.Error("audit export contains the operator token")
		}
	})
}
