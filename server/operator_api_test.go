package server

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// databaseHash hashes the database contents, excluding the audit log,
// idempotency keys, log leases (time-limited requests for an agent to send logs) and
// the times at which tokens were last used.
func (s *testServer) databaseHash() string {
	s.t.Helper()
	sum := sha256.New()
	err := s.store.View(s.t.Context(), func(tx *store.Tx) error {
		rows, err := tx.Query(`
			SELECT name FROM sqlite_master
			WHERE type = 'table' AND name NOT IN ('audit', 'idempotency_keys', 'log_leases')
			ORDER BY name`)
		if err != nil {
			return err
		}
		tables, err := store.Collect(rows, store.ScanText)
		if err != nil {
			return err
		}
		for _, name := range tables {
			rows, err := tx.Query(`SELECT * FROM ` + name + ` ORDER BY 1, 2`)
			if err != nil {
				return err
			}
			columns, err := rows.Columns()
			if err != nil {
				return err
			}
			lastUsedColumn := slices.Index(columns, "used_at")
			for rows.Next() {
				values := make([]any, len(columns))
				dest := make([]any, len(columns))
				for i := range values {
					dest[i] = &values[i]
				}
				if err := rows.Scan(dest...); err != nil {
					return err
				}
				if name == "operator_tokens" {
					values[lastUsedColumn] = nil
				}
				fmt.Fprintln(sum, name, values)
			}
			if err := rows.Close(); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		s.t.Fatal(err)
	}
	return string(sum.Sum(nil))
}

// auditAfter returns the audit entries that follow seq.
func (s *testServer) auditAfter(seq int64) []api.AuditEntry {
	s.t.Helper()
	page, err := s.svc.Audit.List(s.t.Context(), api.ListAuditRequest{
		PageRequest: api.PageRequest{After: fmt.Sprint(seq)},
	})
	if err != nil {
		s.t.Fatal(err)
	}
	return page.Items
}

// sampleBodies holds valid and invalid request bodies by route. Other routes
// use {}.
var sampleBodies = map[string][]string{
	"POST /api/v1/join-tokens": {
		`{"name": "web"}`, `{"name": "db", "auto_approve": true}`, `{"labels": {"a": "b"}}`, `{"nam": "x"}`,
	},
	"POST /api/v1/nodes/{node}/approve": {`{"code": "0000-0000"}`, `{}`},
	"PUT /api/v1/nodes/{node}/settings": {`{"tier": 1}`, `{"tier": 9}`},
	"PUT /api/v1/settings":              {`{"log_level": "debug"}`, `{"log_level": "loud"}`},
	"PUT /api/v1/apps/{app}":            {`{"image": "shop:1", "node": "web"}`, `{"image": ""}`, `{`},
	"POST /api/v1/commands":             {strings.Replace(stopWebBody, `"web"`, `"joined"`, 1), stopWebBody},
	"POST /api/v1/operator-tokens": {
		`{"name": "ci", "scope": "read"}`, `{"name": "ops", "scope": "admin", "expires_in_s": 60}`, `{"name": "ci"}`,
	},
	"POST /api/v1/secrets/{secret}": {
		`{"values": {"PASSWORD": "hunter2-secret"}}`, `{"values": {"": "hunter2-secret"}}`,
	},
	"PUT /api/v1/files":                      {"an archive", ""},
	"POST /api/v1/apps/{app}/deployments":    {`{}`, `{"x": "hunter2-secret"}`},
	"POST /api/v1/nodes/{node}/allow-signed": {`{"allow": true}`},
	"PUT /api/v1/nodes/{node}/builder":       {`{"enabled": true}`, `{"max_concurrent": 2}`},
	"PUT /api/v1/git-credentials":            {gitCredentialBody},
	"PUT /api/v1/apps/{app}/webhook":         {webhookBody},
}

// addBuildFixtures creates a build, a webhook, a git credential and an image. It
// returns the request target for each route that refers to one of them or to node.
func (s *testServer) addBuildFixtures(node string) map[string]string {
	s.t.Helper()
	build, webhook := "/api/v1/builds/"+s.startBuild("site", node), "/api/v1/apps/site/webhook"
	builder := "/api/v1/nodes/" + node + "/builder"
	s.mustSucceed("PUT", webhook, webhookBody)
	s.mustSucceed("PUT", builder, `{"enabled": true, "max_concurrent": 3}`)
	s.mustSucceed("PUT", api.PutGitCredential.Path, gitCredentialBody)
	s.pushImage("site")
	return map[string]string{
		"GET " + api.GetBuild.Path:               build,
		"GET " + api.GetBuildLog.Path:            build + "/log",
		"POST " + api.CancelBuild.Path:           build + "/cancel",
		"PUT " + api.PutNodeBuilder.Path:         builder,
		"GET " + api.GetWebhook.Path:             webhook,
		"PUT " + api.PutWebhook.Path:             webhook,
		"DELETE " + api.DeleteWebhook.Path:       webhook,
		"DELETE " + api.DeleteImage.Path:         api.DeleteImage.Path + "?reference=site",
		"DELETE " + api.DeleteGitCredential.Path: api.DeleteGitCredential.Path + "?url=" + gitCredentialURL,
	}
}

// For a random sequence of operator requests, the audit log records each change
// and each rejection exactly once. It does not record idempotent replays, successful
// GETs, or a GET for something that does not exist.
func TestEachRequestIsAuditedOnce(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	s := startServer(t, Config{Intervals: Intervals{Sweep: time.Hour, Flush: time.Hour}})
	s.join("joined")
	s.join("builder")
	targets := s.addBuildFixtures("builder")
	rng := rand.New(rand.NewPCG(6, 1)) // fixed for reproducibility; any seed should pass
	names := []string{"web", "db", "joined", "shop", "ci", "ops", "nobody"}
	lastSeq := int64(len(s.auditAfter(0)))
	before := s.databaseHash()
	changes, rejections := 0, 0
	sendAndCheck := func(what, method, target, body string, header http.Header) {
		got := s.send(http.DefaultClient, method, s.operatorURL+target, body, header)
		after, newEntries := s.databaseHash(), s.auditAfter(lastSeq)
		lastSeq += int64(len(newEntries))
		changed, outcome := before != after, api.AuditOK
		before = after
		if changed {
			changes++
		}
		rejected := got.StatusCode >= 400 && (method != "GET" || got.problem(t).Code != api.NotFound)
		if rejected {
			rejections++
			outcome = string(got.problem(t).Code)
			// A wrong approval code only increments the attempt count.
			changed = changed && outcome != string(api.ApprovalCodeWrong)
		}
		switch {
		case got.StatusCode >= 500, got.StatusCode >= 400 && changed, method == "GET" && changed:
			t.Errorf("%s: server error or unexpected write: status %d, changed %v: %s",
				what, got.StatusCode, changed, got.body)
		case len(newEntries) > 1,
			len(newEntries) == 0 && (changed || rejected),
			len(newEntries) == 1 && newEntries[0].Outcome != outcome,
			len(newEntries) == 1 && !changed && !rejected &&
				(method == "GET" || got.Header.Get(api.HeaderReplayed) != ""):
			t.Errorf("%s: status %d, changed %v, but new audit entries are %+v", what, got.StatusCode, changed, newEntries)
		}
	}
	// Request every endpoint twice.
	for i, n := range rng.Perm(2 * len(api.OperatorEndpoints)) {
		endpoint := api.OperatorEndpoints[n/2].Describe()
		if endpoint.Public {
			continue
		}
		name := endpoint.Method + " " + endpoint.Path
		target := pathParam.ReplaceAllStringFunc(endpoint.Path, func(string) string { return names[rng.IntN(len(names))] })
		target = cmp.Or(targets[name], target)
		body := "{}"
		if all := sampleBodies[name]; len(all) > 0 {
			body = all[rng.IntN(len(all))]
		}
		header := http.Header{"Authorization": {"Bearer " + s.token}}
		switch rng.IntN(20) {
		case 0:
			header.Set("Authorization", "Bearer bkn_op_x")
		case 1, 2, 3, 4, 5:
			header.Set("Idempotency-Key", fmt.Sprint("k", i))
			sendAndCheck(name+", first", endpoint.Method, target, body, header.Clone())
		}
		sendAndCheck(name, endpoint.Method, target, body, header)
		for range 10 { // simulate ten minutes, to stay under the rate limit for rejections
			if err := s.svc.Audit.Tick(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
	if changes < 10 || rejections < 10 {
		t.Errorf("got %d changes and %d rejections, want at least 10 of each", changes, rejections)
	}
	export := s.exportAudit()
	report, err := seal.VerifyAudit(strings.NewReader(export), s.Pin())
	if err != nil || len(report.Problems) > 0 || report.Entries != lastSeq {
		t.Errorf("VerifyAudit() = %+v, %v; want %d entries and no problems", report, err, lastSeq)
	}
	if strings.Contains(export, "hunter2") {
		t.Error("audit export contains a secret")
	}
}

func TestReadTokenCannotWriteOrSeeSecrets(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{Intervals: Intervals{Sweep: time.Hour, Flush: time.Hour}})
	_, certificate := s.join("web")
	var posted api.DiagnosisResponse
	s.send(s.client(http2, certificate), "POST", s.agentURL+"/agent/v1/diagnosis", `{"findings": []}`, nil).
		decode(t, 200, &posted)
	create := func(method, target, body string) (res struct{ ID, Token string }) {
		s.asAdmin(method, target, body).decode(t, 201, &res)
		return res
	}
	join := create("POST", "/api/v1/join-tokens", `{"name": "db"}`)
	other := create("POST", "/api/v1/operator-tokens", `{"name": "other", "scope": "admin"}`)
	reader := create("POST", "/api/v1/operator-tokens", `{"name": "reader", "scope": "read"}`)
	ids := map[string]string{
		"join-tokens":     join.ID,
		"operator-tokens": other.ID,
		"nodes":           "web",
		"apps":            "shop",
		"secrets":         "db",
		"commands":        create("POST", "/api/v1/commands", stopWebBody).ID,
		"files":           create("PUT", "/api/v1/files", "an archive").ID,
	}
	var deployed api.DeployAppResponse
	s.asAdmin("POST", "/api/v1/apps/shop/deployments", `{"image": "shop:1", "env": {"A": "hunter2"}}`).
		decode(t, 201, &deployed)
	// Cancel the deploy, because reading a deployed app's logs would block.
	s.asAdmin("POST", "/api/v1/commands/"+deployed.Items[0].CommandID+"/cancel", `{}`)
	ids["deployments"] = deployed.Items[0].ID
	s.asAdmin("POST", "/api/v1/secrets/db", `{"values": {"PASSWORD": "hunter2-secret"}}`)
	targets := s.addBuildFixtures("web")
	secrets := []string{"hunter2", join.Token, other.Token, reader.Token, s.token, "PRIVATE KEY"}

	before, successes := s.databaseHash(), 0
	for _, e := range api.OperatorEndpoints {
		endpoint := e.Describe()
		if endpoint.Path == api.CreateSignInLink.Path {
			continue // every token may sign in to the console
		}
		resource := strings.Split(endpoint.Path+"///", "/")[3]
		id, exists := ids[resource]
		target := pathParam.ReplaceAllString(endpoint.Path, cmp.Or(id, "none"))
		if fixture, ok := targets[endpoint.Method+" "+endpoint.Path]; ok {
			target, exists = fixture, true
		}
		var body string
		if samples := sampleBodies[endpoint.Method+" "+endpoint.Path]; len(samples) > 0 {
			body = samples[0]
		}
		for _, accept := range append([]string{"application/json"}, endpoint.AltContentTypes...) {
			if endpoint.Path == api.ListEvents.Path && accept == "text/event-stream" {
				continue // this stream never ends
			}
			got := s.send(http.DefaultClient, endpoint.Method, s.operatorURL+target, body,
				http.Header{"Authorization": {"Bearer " + reader.Token}, "Accept": {accept}})
			if got.StatusCode == 200 {
				successes++
			}
			allowed := endpoint.Public || endpoint.Scope == api.ScopeRead
			if allowed != (got.StatusCode != 403) || allowed && exists && got.StatusCode != 200 {
				t.Errorf("%s %s = %d, %s; want allowed: %v", endpoint.Method, target, got.StatusCode, got.body, allowed)
			}
			for _, secret := range secrets {
				if strings.Contains(string(got.body), secret) {
					t.Errorf("%s %s: response contains a secret", endpoint.Method, target)
				}
			}
		}
	}
	if successes < 15 || s.databaseHash() != before {
		t.Errorf("%d requests succeeded, database changed: %v; want at least 15 and no change",
			successes, s.databaseHash() != before)
	}
	data, err := json.Marshal(parseAudit(t, s.exportAudit(), 0))
	leaked := func(secret string) bool { return strings.Contains(string(data), secret) }
	if err != nil || slices.ContainsFunc(secrets, leaked) {
		t.Errorf("audit log contains a secret or cannot be encoded (error: %v)", err)
	}
}
