package server

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/backuprecord"
	"github.com/beckon-fleet/beckon/server/internal/dbrecord"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

// scrapeResult holds sample values, keyed by `name{label="value"}`, and the
// label names of each metric.
type scrapeResult struct {
	values map[string]float64
	labels map[string][]string
}

// scrape fetches and parses /metrics.
func (s *testServer) scrape() scrapeResult {
	s.t.Helper()
	got := s.asAdmin("GET", "/metrics", "")
	contentType := got.Header.Get("Content-Type")
	if got.StatusCode != 200 || !strings.HasPrefix(contentType, "text/plain; version=0.0.4") {
		s.t.Fatalf("GET /metrics = %d, %s: %s; want the text format", got.StatusCode, contentType, got.body)
	}
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(strings.NewReader(string(got.body)))
	if err != nil {
		s.t.Fatal(err)
	}
	scraped := scrapeResult{map[string]float64{}, map[string][]string{}}
	for name, family := range families {
		if family.GetHelp() == "" {
			s.t.Errorf("%s has no help text", name)
		}
		scraped.labels[name] = nil
		for _, m := range family.GetMetric() {
			var pairs []string
			for _, l := range m.GetLabel() {
				pairs = append(pairs, fmt.Sprintf("%s=%q", l.GetName(), l.GetValue()))
				if !slices.Contains(scraped.labels[name], l.GetName()) {
					scraped.labels[name] = append(scraped.labels[name], l.GetName())
				}
			}
			key := name
			if len(pairs) > 0 {
				key += "{" + strings.Join(pairs, ",") + "}"
			}
			scraped.values[key] = m.GetGauge().GetValue() +
				m.GetCounter().GetValue() + float64(m.GetHistogram().GetSampleCount())
		}
	}
	return scraped
}

// populateFleet creates a node that runs an app, a node that reports an unknown
// transport, and a pending node. Values that contain "canary" must not become
// labels.
func (s *testServer) populateFleet() {
	s.t.Helper()
	do := func(method, target, body string, status int) response {
		got := s.asAdmin(method, target, body)
		if got.StatusCode != status {
			s.t.Fatalf("%s %s: %s", method, target, got.body)
		}
		return got
	}
	var token api.CreatedJoinToken
	const tokenBody = `{"name": "web", "auto_approve": true, "labels": {"site": "berlin", "a.b": "1", "a/b": "2"}}`
	do("POST", "/api/v1/join-tokens", tokenBody, 201).decode(s.t, 201, &token)
	_, certificate := s.joinWithToken(token.Token)
	do("PUT", "/api/v1/apps/shop", deployBodyWithRoute("shop", "web"), 201)
	do("PUT", "/api/v1/nodes/web/ingress", `{"enabled": true}`, 200)
	var deployed api.DeployAppResponse
	do("POST", "/api/v1/apps/shop/deployments", `{}`, 201).decode(s.t, 201, &deployed)
	do("POST", "/api/v1/apps/shop/deployments", `{}`, 201)
	s.execSQL(`UPDATE deployments SET state = 'running', instances = $2 WHERE id = $1`, deployed.Items[0].ID, `[
		{"service": "shop", "state": "running"}, {"service": "shop", "state": "failed"},
		{"service": "shop", "state": "stopped"}, {"service": "canary", "state": "running"}]`)
	s.execSQL(`INSERT INTO volumes VALUES ('vol_1', $1, 'shop', 'canary', '', 700, TRUE, FALSE, 1)`,
		deployed.Items[0].NodeID)
	err := s.store.Update(s.t.Context(), func(tx *store.Tx) error {
		done := backuprecord.Step{State: api.BackupSucceeded}
		err := backuprecord.Save(tx, backuprecord.Record{
			ID: "bk_1", Subject: api.Subject{Type: api.SubjectDatabase, DatabaseID: "db_1"}, Schedule: "yearly",
			State: api.BackupSucceeded, Copy: done, Verification: done, CreatedAt: 5000, VerifiedAt: 6000,
		})
		if err != nil {
			return err
		}
		return dbrecord.Save(tx, dbrecord.Record{
			ID: "db_1", DatabaseSpec: api.DatabaseSpec{Name: "orders"}, NodeID: deployed.Items[0].NodeID,
			Running: true, ReportedAt: tx.Now.UnixMilli(),
			Usage: api.DatabaseUsage{UsedBytes: new(int64(900)), Connections: new(3), ReadOnly: true},
		})
	})
	if err != nil {
		s.t.Fatal(err)
	}
	do("PUT", "/api/v1/backup-schedules/yearly", `{"database": "orders", "cron": "@yearly"}`, 200)
	usage := `"deployment_id": "` + deployed.Items[0].ID + `", "cpu_cores": 0.5, "mem_bytes": 300, "restarts": 4`
	heartbeat := func(client *http.Client, extraFields string) {
		s.t.Helper()
		got := s.send(client, "POST", s.agentURL+"/agent/v1/heartbeat",
			`{"cpu_cores": 2, "mem_bytes": 1000, "disk_bytes": 2000`+extraFields+`}`, nil)
		if got.StatusCode != 200 {
			s.t.Fatalf("status = %d, want 200: %s", got.StatusCode, got.body)
		}
	}
	heartbeat(s.client(http1, certificate), `,
		"transport_status": {"transport": "long_poll", "reason": "canary-reason", "since": "2026-12-17T09:00:00Z"},
		"clock_skew_s": 60,
		"metrics": {
			"node": {"cpu_pct": 25, "mem_used": 400, "disk_used": 500},
			"traffic": [
				{"host": "shop.test", "requests": 15, "r2xx": 5, "r3xx": 4, "r4xx": 3, "r5xx": 2,
					"dur_sum_ms": 9500, "slow": 6},
				{"host": "canary.test", "requests": 1}
			],
			"traffic_omitted": 7,
			"instances": [
				{"service": "shop", "replica": 1, `+usage+`},
				{"service": "shop", "replica": 1, `+usage+`},
				{"service": "canary", "replica": 1, `+usage+`}
			]
		}`)
	s.send(s.client(http1, certificate), "POST", s.agentURL+api.PostIngressReport.Path, `{
		"settings": {"enabled": true},
		"health": {"ready": true, "reason": "Serving"},
		"routes": [{"app": "shop", "host": "shop.test", "path": "/", "state": "active"}],
		"certificates": [
			{"host": "shop.test", "state": "valid", "expires_at": "2100-01-01T00:00:00Z"},
			{"host": "canary.test", "state": "valid", "expires_at": "2100-01-01T00:00:00Z"}
		]}`, nil).decode(s.t, 200, &struct{}{})
	_, otherCertificate := s.join("odd")
	do("PUT", "/api/v1/nodes/web/mesh", `{"enabled": true, "gateway": true}`, 200)
	do("PUT", "/api/v1/nodes/odd/mesh", `{"enabled": true}`, 200)
	s.send(s.client(http1, certificate), "POST", s.agentURL+api.PostMeshReport.Path, `{
		"settings": {"enabled": true, "gateway": true},
		"health": {"ready": true}}`, nil).decode(s.t, 200, &struct{}{})
	heartbeat(s.client(http1, otherCertificate), `, "transport_status": {"transport": "canary-transport"}`)
	do("POST", "/api/v1/join-tokens", `{"name": "new"}`, 201)
	s.addCluster("prod")
	s.send(http.DefaultClient, "GET", s.operatorURL+"/canary-path", "", nil)
	s.send(http.DefaultClient, "canary-method", s.operatorURL+"/healthz", "", nil)
}

func (s *testServer) execSQL(statement string, args ...any) {
	s.t.Helper()
	err := s.store.Update(s.t.Context(), func(tx *store.Tx) error {
		tx.MarkAllChanged()
		_, err := tx.Exec(statement, args...)
		return err
	})
	if err != nil {
		s.t.Fatal(err)
	}
}

func TestMetrics(t *testing.T) {
	t.Parallel()
	storetest.EachMigratedURL(t, func(t *testing.T, url string) {
		s := startServer(t, Config{Database: url, Version: "1.2.3"})
		s.populateFleet()
		scraped := s.scrape()
		for name, want := range map[string]float64{
			`beckon_build_info{version="1.2.3"}`:                                                   1,
			`beckon_nodes{presence="online",status="active"}`:                                      2,
			`beckon_nodes{presence="offline",status="active"}`:                                     0,
			`beckon_nodes{presence="unknown",status="pending"}`:                                    1,
			`beckon_nodes_by_availability{availability="draining"}`:                                0,
			`beckon_nodes_by_transport{transport="stream"}`:                                        0,
			`beckon_nodes_by_transport{transport="long_poll"}`:                                     1,
			`beckon_nodes_by_transport{transport="interval"}`:                                      0,
			`beckon_node_online{node="web"}`:                                                       1,
			`beckon_node_transport_since_timestamp_seconds{node="web",transport="long_poll"}`:      1797498000,
			`beckon_node_condition{node="web",type="ClockSynchronized"}`:                           0,
			`beckon_node_condition{node="web",type="Connected"}`:                                   1,
			`beckon_node_condition{node="web",type="DuplicateIdentity"}`:                           0,
			`beckon_node_cpu_ratio{node="web"}`:                                                    0.25,
			`beckon_node_memory_bytes{node="web"}`:                                                 1000,
			`beckon_node_memory_used_bytes{node="web"}`:                                            400,
			`beckon_node_disk_used_bytes{node="web"}`:                                              500,
			`beckon_deployments{app="shop",node="web",state="running"}`:                            1,
			`beckon_deployments{app="shop",node="web",state="waiting"}`:                            1,
			`beckon_app_cpu_cores{app="shop",node="web",replica="1",service="shop"}`:               0.5,
			`beckon_app_memory_bytes{app="shop",node="web",replica="1",service="shop"}`:            300,
			`beckon_app_restarts_total{app="shop",node="web",replica="1",service="shop"}`:          4,
			`beckon_app_state{app="shop",state="deploying"}`:                                       1,
			`beckon_app_instances_ready{app="shop",node="web",service="shop"}`:                     1,
			`beckon_app_instances_desired{app="shop",node="web",service="shop"}`:                   2,
			`beckon_app_volume_bytes{app="shop",node="web"}`:                                       700,
			`beckon_database_state{database="orders",node="web",state="running"}`:                  1,
			`beckon_database_used_bytes{database="orders"}`:                                        900,
			`beckon_database_connections{database="orders"}`:                                       3,
			`beckon_database_read_only{database="orders"}`:                                         1,
			`beckon_backup_last_success_timestamp_seconds{database="orders",schedule=""}`:          5,
			`beckon_backup_last_copy_timestamp_seconds{database="orders",schedule="yearly"}`:       5,
			`beckon_backup_last_verified_timestamp_seconds{database="orders",schedule="yearly"}`:   6,
			`beckon_backup_failing{database="orders",schedule="yearly"}`:                           0,
			`beckon_backup_overdue{database="orders",schedule="yearly"}`:                           0,
			`beckon_routes{app="shop",state="active"}`:                                             1,
			`beckon_route_certificate_expires_timestamp_seconds{host="shop.test",tls="acme"}`:      4102444800,
			`beckon_ingress_requests_total{code="2xx",host="shop.test"}`:                           5,
			`beckon_ingress_requests_total{code="3xx",host="shop.test"}`:                           4,
			`beckon_ingress_requests_total{code="4xx",host="shop.test"}`:                           3,
			`beckon_ingress_requests_total{code="5xx",host="shop.test"}`:                           2,
			`beckon_ingress_requests_total{code="other",host="shop.test"}`:                         1,
			`beckon_ingress_request_duration_seconds_total{host="shop.test"}`:                      9.5,
			`beckon_ingress_slow_requests_total{host="shop.test"}`:                                 6,
			`beckon_ingress_omitted_hosts_total`:                                                   7,
			`beckon_mesh_nodes`:                                                                    2,
			`beckon_mesh_nodes_ready`:                                                              1,
			`beckon_mesh_nodes_pending`:                                                            2,
			`beckon_mesh_tunnels{state="connected"}`:                                               0,
			`beckon_mesh_tunnels{state="connecting"}`:                                              1,
			`beckon_inventory_current{node="prod"}`:                                                0,
			`beckon_inventory_resources{kind="Pod",node="prod"}`:                                   2,
			`beckon_inventory_collector_failing{collector="pods",node="prod"}`:                     0,
			`beckon_commands{state="queued"}`:                                                      2,
			`beckon_commands{state="acked"}`:                                                       0,
			`beckon_events_total{kind="node_joined"}`:                                              3,
			`beckon_events_total{kind="command_lost"}`:                                             0,
			`beckon_http_requests_total{route="POST /agent/v1/heartbeat",status="200"}`:            2,
			`beckon_http_request_duration_seconds{route="POST /agent/v1/heartbeat"}`:               2,
			`beckon_http_requests_total{route="POST /api/v1/apps/{app}/deployments",status="201"}`: 2,
			`beckon_http_requests_total{route="unmatched",status="404"}`:                           1,
			`beckon_http_requests_total{route="unmatched",status="405"}`:                           1,
		} {
			if got, ok := scraped.values[name]; !ok || got != want {
				t.Errorf("%s: want %v, got %v (present: %v)", name, want, got, ok)
			}
		}
		since := scraped.values[`beckon_oldest_command_timestamp_seconds{state="queued"}`]
		if since < float64(s.startedAt().Unix()) {
			t.Errorf("oldest queued command time = %v, want after the server started", since)
		}
		for name := range scraped.values {
			if strings.Contains(name, "canary") ||
				strings.Contains(name, "_condition") && strings.Contains(name, "DockerAvailable") {
				t.Errorf("unexpected series %s: it has a client-controlled label or an unknown condition", name)
			}
		}
		got := scraped.labels["beckon_node_info"]
		if !slices.Contains(got, "label_site") || !slices.Contains(got, "label_a_b") {
			t.Errorf("beckon_node_info labels = %v, want label_site and label_a_b", got)
		}
	})
}

// The tables in docs/monitoring.md must list exactly the exported metrics and
// labels, and examples there and in the README must use only metrics that exist.
func TestMetricsAreDocumented(t *testing.T) {
	t.Parallel()
	certFile, keyFile := writeCertificate(t, "console")
	s := startServer(t, Config{TLSCertFile: certFile, TLSKeyFile: keyFile})
	s.populateFleet()
	scraped := s.scrape()
	doc, err := os.ReadFile("../docs/monitoring.md")
	if err != nil {
		t.Fatal(err)
	}
	readme, err := os.ReadFile("../README.md")
	if err != nil {
		t.Fatal(err)
	}
	documented := map[string]bool{}
	examples := string(readme) + string(doc)
	quoted := regexp.MustCompile("`([^`]+)`")
	for _, table := range strings.Split(string(doc), "<!-- metrics -->\n")[1:] {
		table, _, _ = strings.Cut(table, "\n\n")
		examples = strings.Replace(examples, table, "", 1)
		for _, row := range strings.Split(table, "\n")[2:] {
			cells := strings.Split(row, "|")
			var labels []string
			for _, label := range quoted.FindAllStringSubmatch(cells[2], -1) {
				labels = append(labels, label[1])
			}
			slices.Sort(labels)
			for _, name := range quoted.FindAllStringSubmatch(cells[1], -1) {
				documented[name[1]] = true
				got := slices.DeleteFunc(slices.Clone(scraped.labels[name[1]]), func(l string) bool {
					return strings.HasPrefix(l, "label_")
				})
				slices.Sort(got)
				if want := slices.DeleteFunc(labels, func(l string) bool { return l == "label_…" }); !slices.Equal(got, want) {
					t.Errorf("%s has labels %v, but docs/monitoring.md lists %v", name[1], got, want)
				}
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(scraped.labels)) {
		if strings.HasPrefix(name, "beckon_") && !documented[name] {
			t.Errorf("docs/monitoring.md does not list %s", name)
		}
	}
	for name := range documented {
		if _, ok := scraped.labels[name]; !ok {
			t.Errorf("docs/monitoring.md lists unknown metric %s", name)
		}
	}
	mentioned := regexp.MustCompile(`\bbeckon_[a-z_]+`).FindAllString(examples, -1)
	for _, name := range mentioned {
		if !documented[name] {
			t.Errorf("an example uses unknown metric %s", name)
		}
	}
	if len(mentioned) < 5 {
		t.Errorf("examples use metrics %v, want at least 5", mentioned)
	}
}

func TestMetricsContentNegotiation(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{})
	const openMetrics, protobuf = "application/openmetrics-text", "application/vnd.google.protobuf"
	for accept, want := range map[string]string{
		openMetrics + ";version=1.0.0,text/plain;q=0.5":                          openMetrics + "; version=1.0.0",
		protobuf + ";proto=io.prometheus.client.MetricFamily;encoding=delimited": protobuf,
		"text/html": "text/plain",
	} {
		got := s.send(http.DefaultClient, "GET", s.operatorURL+"/metrics", "", http.Header{
			"Authorization": {"Bearer " + s.token}, "Accept": {accept},
		})
		contentType := got.Header.Get("Content-Type")
		if got.StatusCode != 200 || !strings.HasPrefix(contentType, want) || len(got.body) == 0 {
			t.Errorf("Accept %s: got %d, %s; want 200, %s", accept, got.StatusCode, contentType, want)
		}
		if strings.HasPrefix(want, openMetrics) && !strings.HasSuffix(string(got.body), "# EOF\n") {
			t.Errorf("OpenMetrics response does not end with # EOF")
		}
	}
}
