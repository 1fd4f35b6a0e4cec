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
func (s *testServer) exportAudit() string {
	s.t.Helper()
	got := s.send(http.DefaultClient, "GET", s.operatorURL+"/api/v1/audit", "", http.Header{
		"Authorization": {"Bearer " + s.token}, "Accept": {"application/x-ndjson"},
	})
	if got.StatusCode != 200 {
		s.t.Fatalf("export: %d %s", got.StatusCode, got.body)
	}
	return string(got.body)
}

// parseAudit returns the entries of an export whose sequence number is greater
// than afterSeq.
func parseAudit(t *testing.T, export string, afterSeq int64) (all []api.AuditEntry) {
	t.Helper()
	lines := bufio.NewScanner(strings.NewReader(export))
	for lines.Scan() {
		var e api.AuditEntry
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			t.Fatal(err)
		}
		if e.Seq > afterSeq {
			all = append(all, e)
		}
	}
	return all
}

func TestAuditRecordsChangesAndRejections(t *testing.T) {
	t.Parallel()
	storetest.EachMigratedURL(t, func(t *testing.T, url string) {
		s := startServer(t, Config{Database: url})
		id, _ := s.join("web")
		s.asAdmin("GET", "/api/v1/nodes/web", "")
		s.asAdmin("POST", "/api/v1/nodes/web/revoke", "")
		s.asAdmin("POST", "/api/v1/nodes/"+s.token+"/revoke", "")
		s.send(http.DefaultClient, "GET", s.operatorURL+"/api/v1/nodes",
			"", http.Header{"Authorization": {"Bearer bkn_op_x"}})
		export := s.exportAudit()
		report, err := seal.VerifyAudit(strings.NewReader(export), s.Pin())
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
		if strings.Contains(export, strings.TrimPrefix(s.token, "bkn_op_")) {
			t.Error("audit export contains the operator token")
		}
	})
}
