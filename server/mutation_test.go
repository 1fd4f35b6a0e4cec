package server

import (
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/e2e/harness/releasetest"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

// Every mutating route must make its change in Store.Mutate, which is what
// writes the audit entry and claims the idempotency key.
func TestEveryMutatingRouteIsAudited(t *testing.T) {
	t.Parallel()
	storetest.EachMigratedURL(t, func(t *testing.T, url string) {
		m := &mutationChecker{startServer(t, Config{Database: url}), map[string]bool{}}
		if !m.store.Bus().MultiServer() {
			m.requireResponseInCommit()
		}
		m.checkEnrollmentRoutes()
		nodeID, _ := m.join("web")
		m.checkCommandRoutes()
		m.checkAppRoutes(nodeID)
		m.checkBuildRoutes()
		m.checkAdminRoutes()
		m.checkPlanRoute()
		m.checkTransferRoutes()
		m.checkRegistryRoutes()
		m.checkDatabaseRoutes()
		m.checkBackupRoutes()
		m.checkGitRoutes()
		m.checkUpgradeRoute()
		for _, e := range api.OperatorEndpoints {
			if d := e.Describe(); d.Method != http.MethodGet && !m.covered[d.Method+" "+d.Path] {
				t.Errorf("%s %s is not covered by this test", d.Method, d.Path)
			}
		}
	})
}

// mutationChecker sends state-changing requests and checks that they are audited.
type mutationChecker struct {
	*testServer
	covered map[string]bool // routes checked so far, as "METHOD PATH"
}

// requireResponseInCommit installs a SQLite trigger that fails any request that commits
// an idempotency key without its response. If the response were stored later, a crash
// could lose it. The trigger relies on the audit entry being the last write of the
// transaction.
func (m *mutationChecker) requireResponseInCommit() {
	execSQL(m.t, m.store, `
		CREATE TRIGGER require_response BEFORE INSERT ON audit
		WHEN NEW.outcome = 'ok' AND EXISTS (SELECT 1 FROM idempotency_keys WHERE status = 0)
			AND NEW.operation NOT IN (
				-- These requests do their work after the commit.
				'POST `+api.TestAlertChannel.Path+`', 'POST `+api.RekeySecrets.Path+`')
		BEGIN SELECT RAISE(ABORT, 'the handler must call idempotency.Mutate or StoreResponse'); END`)
}

// wantAudited checks that send succeeds and appends exactly one audit entry.
func (m *mutationChecker) wantAudited(operation string, send func() response) response {
	m.t.Helper()
	lastSeq := int64(countRows(m.t, m.store, "audit"))
	resp := send()
	if resp.StatusCode >= 300 {
		m.t.Fatalf("%s = %d %s, want success", operation, resp.StatusCode, resp.body)
	}
	entries := m.auditAfter(lastSeq)
	if len(entries) != 1 || entries[0].Operation != operation || entries[0].Outcome != api.AuditOK {
		m.t.Errorf("%s: new audit entries = %+v, want one successful entry", operation, entries)
	}
	m.covered[operation] = true
	return resp
}

type mutationResult struct {
	ID, Token string
	Items     []api.Deployment
}

// checkRoute sends an operator request, with param as the route's path parameter, and
// checks its audit entry and idempotency key.
func (m *mutationChecker) checkRoute(method, route, param, body string) (result mutationResult) {
	m.t.Helper()
	route = "/api/v1" + route
	wantKeys := countRows(m.t, m.store, "idempotency_keys")
	header := http.Header{"Authorization": {"Bearer " + m.token}}
	if route != api.PutFile.Path && route != api.AddAgentBinary.Path { // uploads are deduplicated by content instead
		wantKeys++
		header.Set(api.HeaderIdempotencyKey, fmt.Sprint("key-", wantKeys))
	}
	resp := m.wantAudited(method+" "+route, func() response {
		return m.send(http.DefaultClient, method, m.operatorURL+pathParam.ReplaceAllString(route, param), body, header)
	})
	if got := countRows(m.t, m.store, "idempotency_keys"); got != wantKeys {
		m.t.Errorf("%s %s: got %d idempotency keys, want %d", method, route, got, wantKeys)
	}
	resp.decode(m.t, resp.StatusCode, &result)
	return result
}

func (m *mutationChecker) checkEnrollmentRoutes() {
	unused := m.checkRoute("POST", "/join-tokens", "", `{}`)
	m.checkRoute("DELETE", "/join-tokens/{id}", unused.ID, "")

	token := m.checkRoute("POST", "/join-tokens", "", `{"name": "db", "labels": {"role": "db"}}`)
	key, code := servertest.Key(m.t), seal.NewApprovalCode()
	body, err := json.Marshal(api.JoinRequest{
		Token:    token.Token,
		CSR:      servertest.CSR(m.t, key),
		Approval: code.Hash(key.Public().(ed25519.PublicKey)),
	})
	if err != nil {
		m.t.Fatal(err)
	}
	m.wantAudited("POST "+api.Join.Path, func() response {
		return m.send(m.client(http1, nil), "POST", m.agentURL+api.Join.Path, string(body), nil)
	})
	m.checkRoute("POST", "/nodes/{node}/approve", "db", fmt.Sprintf(`{"code": %q}`, code))

	_, certificate := m.join("leaving")
	m.wantAudited("POST "+api.Leave.Path, func() response {
		return m.send(m.client(http1, certificate), "POST", m.agentURL+api.Leave.Path, `{}`, nil)
	})
}

func (m *mutationChecker) checkDatabaseRoutes() {
	const password = "chosen-password"
	agent := (&servertest.Fleet{Store: m.store, Services: m.svc}).JoinDatabaseNode(m.t, "postgres")
	run := func(method, route, body string) {
		id := m.checkRoute(method, route, "orders", body).ID
		agent.Run(m.t, agent.Operation(m.t, id).CommandID, api.Result{Status: api.OutcomeSucceeded})
	}
	run("POST", "/databases", `{"name": "orders", "password": "`+password+`"}`)
	run("POST", "/databases/{database}/rotate-password", `{"password": "`+password+`"}`)
	run("PATCH", "/databases/{database}", `{"storage_bytes": 1073741824, "allowed_apps": ["shop"]}`)
	run("POST", "/databases/{database}/stop", `{}`)
	run("POST", "/databases/{database}/start", `{}`)
	run("DELETE", "/databases/{database}", "")
	m.wantNotStored(agent.Fleet, password)
}

func (m *mutationChecker) checkBackupRoutes() {
	const secret = "import-signature-or-passphrase"
	agent := (&servertest.Fleet{Store: m.store, Services: m.svc}).JoinDatabaseNode(m.t, "backups")
	db := agent.CreateDatabase(m.t, "ledger")
	execSQL(m.t, m.store,
		`INSERT INTO volumes VALUES ('vol_files', $1, 'files', 'data', '', 0, FALSE, FALSE, 1)`, agent.ID)
	// run completes an operation and returns the ID of its backup.
	run := func(route, param, body string) string {
		op := agent.Operation(m.t, m.checkRoute("POST", route, param, body).ID)
		var output api.BackupResult
		if op.Kind == api.OperationBackup {
			output.Backup = &api.LocalBackup{
				BackupID: op.BackupID, Subject: op.Subject, Version: db.Version, SizeBytes: 1,
				SHA256: strings.Repeat("0", 64),
			}
		}
		agent.Run(m.t, op.CommandID, servertest.Succeeded(m.t, output))
		return op.BackupID
	}
	backup := run("/databases/{database}/backups", db.Name, `{}`)
	run("/backups/{id}/verify", backup, `{}`)
	run("/databases/{database}/restore", db.Name, `{"backup": "latest"}`)
	run("/databases/{database}/import", db.Name, `{"url": "https://dumps.test/?`+secret+`"}`)
	run("/databases/{database}/export", db.Name, `{"backup": "latest"}`)
	m.checkRoute("DELETE", "/backups/{id}", backup, "")
	run("/volumes/restore", "", `{"backup": "`+run("/volumes/{id}/backups", "vol_files", `{}`)+`"}`)

	const schedule = "/backup-schedules/{name}"
	m.checkRoute("PUT", schedule, "server", `{"server": true, "cron": "@yearly", "passphrase": "`+secret+`"}`)
	m.checkRoute("PUT", schedule, "ledger", `{"database": "ledger", "cron": "@yearly"}`)
	run(schedule+"/run", "ledger", `{}`)
	m.checkRoute("DELETE", schedule, "ledger", "")
	m.wantNotStored(agent.Fleet, secret)
}

// wantNotStored checks that secret does not appear in the audit log, events, command
// payloads or stored responses.
func (m *mutationChecker) wantNotStored(f *servertest.Fleet, secret string) {
	m.t.Helper()
	for table, column := range map[string]string{
		"audit": "summary", "events": "message", "commands": "payload", "idempotency_keys": "response",
	} {
		if f.Count(m.t, "FROM "+table+" WHERE "+column+" LIKE $1", "%"+secret+"%") > 0 {
			m.t.Errorf("table %s contains the secret %q", table, secret)
		}
	}
}

func (m *mutationChecker) checkCommandRoutes() {
	queued := m.checkRoute("POST", "/commands", "", stopWebBody)
	m.checkRoute("POST", "/commands/{id}/cancel", queued.ID, `{}`)
	acked := m.checkRoute("POST", "/commands", "", stopWebBody)
	execSQL(m.t, m.store, `UPDATE commands SET state = 'acked' WHERE id = $1`, acked.ID)
	m.checkRoute("POST", "/commands/{id}/abandon", acked.ID, `{"reason": "test"}`)

	batch := m.checkRoute("POST", "/batches", "",
		`{"labels": {"role": "db"}, "kind": "stop", "payload": {"app_id": "app_1", "app": "web"}}`)
	execSQL(m.t, m.store, `UPDATE batches SET state = 'paused'`)
	m.checkRoute("POST", "/batches/{id}/resume", batch.ID, `{}`)
	m.checkRoute("POST", "/batches/{id}/cancel", batch.ID, `{}`)
}

func (m *mutationChecker) checkAppRoutes(nodeID string) {
	m.checkRoute("POST", "/releases", "", string(releasetest.Binary("9.0.0", "amd64")))
	m.checkRoute("DELETE", "/releases/{version}", "9.0.0", "")
	upload := m.checkRoute("PUT", "/files", "", "an archive")
	m.checkRoute("DELETE", "/files/{id}", upload.ID, "")

	m.checkRoute("PUT", "/apps/{app}", "shop", `{"image": "shop:1", "node": "web"}`)
	first := m.checkRoute("POST", "/apps/{app}/deployments", "shop", `{}`).Items[0]
	execSQL(m.t, m.store, `UPDATE revisions SET succeeded = TRUE`)
	m.checkRoute("POST", "/apps/{app}/env", "shop", `{"set": {"A": "1"}}`)
	m.checkRoute("POST", "/apps/{app}/start", "shop", `{}`)
	m.checkRoute("POST", "/apps/{app}/restart", "shop", `{}`)
	m.checkRoute("POST", "/apps/{app}/stop", "shop", `{}`)
	m.checkRoute("POST", "/apps/{app}/rollback", "shop", `{"revision": 1}`)
	m.checkRoute("POST", "/rollouts/{rollout}/pause", "shop", `{}`)
	m.checkRoute("POST", "/rollouts/{rollout}/resume", "shop", `{}`)
	m.checkRoute("POST", "/rollouts/{rollout}/cancel", "shop", `{}`)
	m.checkRoute("POST", "/fleet/resume", "", `{}`)
	m.checkRoute("DELETE", "/apps/{app}", "shop", "")

	// Turn the first deployment into an orphan (running on the node but unknown to
	// the server), as a restore would.
	ctx := auth.WithCaller(m.t.Context(), auth.Caller{
		Node: nodeID, Session: api.AgentSession{Epoch: "e1", Starts: 1, Random: "r1"},
	})
	ack, err := m.svc.Commands.Ack(ctx, api.AckRequest{ID: first.CommandID, Capabilities: api.Capabilities()})
	if err != nil {
		m.t.Fatal(err)
	}
	execSQL(m.t, m.store, `DELETE FROM deployments`)
	_, err = m.svc.Apps.Report(ctx, api.Report{UnexpectedDeployments: []api.UnexpectedDeployment{{
		DeploymentReport: api.DeploymentReport{DeploymentID: first.ID, State: api.DeploymentRunning},
		App:              "shop", RecoveryData: ack.Secrets.RecoveryData,
	}}})
	if err != nil {
		m.t.Fatal(err)
	}
	m.checkRoute("DELETE", "/orphans/{id}", first.ID, "")
	m.checkRoute("POST", "/orphans/{id}/adopt", first.ID, `{}`)

	execSQL(m.t, m.store, `INSERT INTO volumes VALUES ('vol_1', $1, 'shop', 'data', '', 0, FALSE, FALSE, 1)`, nodeID)
	m.checkRoute("DELETE", "/volumes/{id}", "vol_1", "")
}

// checkPlanRoute checks that a plan, although it is a POST, leaves no audit entry.
func (m *mutationChecker) checkPlanRoute() {
	lastSeq := int64(countRows(m.t, m.store, "audit"))
	m.asAdmin("POST", "/api/v1/apps/new/plan", `{"image": "x", "node": "db"}`).decode(m.t, 200, &api.Plan{})
	if entries := m.auditAfter(lastSeq); len(entries) > 0 {
		m.t.Errorf("audit entries for a plan = %+v, want none", entries)
	}
	m.covered["POST "+api.PlanApp.Path] = true
}

func (m *mutationChecker) checkBuildRoutes() {
	m.checkRoute("PUT", "/nodes/{node}/builder", "web", `{"enabled": false, "max_concurrent": 2}`)
	err := m.store.Update(m.t.Context(), func(tx *store.Tx) error {
		_, err := tx.Exec(`INSERT INTO builds (id, app, state, stage, created_by, created_at)
			VALUES ('bld_1', 'shop', 'running', 'tasks', '', 1)`)
		return err
	})
	if err != nil {
		m.t.Fatal(err)
	}
	m.checkRoute("POST", "/builds/{id}/cancel", "bld_1", `{}`)
}

func (m *mutationChecker) checkAdminRoutes() {
	certificate, _ := certificateBody(m.t)
	m.checkRoute("PUT", "/certificates/{name}", "site", certificate)
	m.checkRoute("DELETE", "/certificates/{name}", "site", "")
	m.checkRoute("PUT", "/nodes/{node}/ingress", "web", `{"enabled": true}`)
	m.checkRoute("PUT", "/nodes/{node}/mesh", "web", `{"enabled": true}`)
	m.checkRoute("PUT", "/mesh", "", `{"cidr": "10.240.0.0/20"}`)
	m.addCluster("prod")
	m.checkRoute("PATCH", "/clusters/{cluster}", "prod", `{"exclude_namespaces": ["shop"]}`)
	m.checkRoute("PUT", "/settings", "", `{"log_level": "debug"}`)
	m.checkRoute("PUT", "/nodes/{node}/settings", "web", `{"tier": 1}`)
	m.checkRoute("POST", "/nodes/{node}/allow-signed", "web", `{"allow": true}`)

	m.checkRoute("POST", "/secrets/{secret}", "db", `{"values": {"PASSWORD": "x"}}`)
	m.checkRoute("POST", "/secret-key", "", `{}`)
	m.checkRoute("PUT", "/registry-logins/{host}", "registry.test", `{"username": "ci", "password": "x"}`)
	m.checkRoute("DELETE", "/registry-logins/{host}", "registry.test", "")
	m.checkRoute("PATCH", "/alert-rules/{kind}", "node_offline", `{"delay_s": 60}`)
	m.checkRoute("PUT", "/alert-channels/{name}", "ops", `{"url": "ntfy://127.0.0.1:1/topic"}`)
	m.checkRoute("POST", "/alert-channels/{name}/test", "ops", `{}`)
	m.checkRoute("DELETE", "/alert-channels/{name}", "ops", "")
	m.checkRoute("DELETE", "/secrets/{secret}", "db", "")

	grant := m.checkRoute("POST", "/access", "", `{"user": "deploy", "all_nodes": true, "key": "`+sshKey+`"}`)
	m.checkRoute("DELETE", "/access/{grant}", grant.ID, "")

	m.wantAudited("POST "+api.CreateSignInLink.Path, func() response {
		return m.asAdmin("POST", api.CreateSignInLink.Path, "")
	})
	_, sessionID := m.signIn(m.token)
	m.checkRoute("DELETE", "/sessions/{id}", sessionID, "")

	m.checkRoute("POST", "/operator-tokens", "", `{"name": "ci", "scope": "read"}`)
	m.checkRoute("DELETE", "/operator-tokens/{token}", "ci", "")
	m.checkRoute("PATCH", "/nodes/{node}", "web", `{"set_labels": {"site": "a"}}`)
	m.checkRoute("POST", "/nodes/{node}/revoke", "web", `{}`)
	m.checkRoute("DELETE", "/nodes/{node}", "web", "")
	m.checkRoute("POST", "/ca/stage", "", `{}`)
	m.checkRoute("POST", "/ca/finish", "", `{"force": true}`)
}

func TestDeployAuditEntryListsSecretsAndHostAccess(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{})
	s.join("web")
	execSQL(t, s.store, `UPDATE node_keys SET encryption_key = identity_key`)
	s.asAdmin("POST", "/api/v1/secrets/db", `{"values": {"PASSWORD": "x"}}`)
	lastSeq := int64(countRows(t, s.store, "audit"))
	s.asAdmin("POST", "/api/v1/apps/shop/deployments",
		`{"spec": {"services": {"web": {"image": "x", "secrets": ["db"], "container": {"privileged": true}}}}}`)
	const want = "revision 1 of shop (secret sets: db v1) (host access: services.web.container.privileged)"
	if got := s.auditAfter(lastSeq)[0].Summary; !strings.Contains(got, want) {
		t.Errorf("audit summary = %q, want it to contain %q", got, want)
	}
}
