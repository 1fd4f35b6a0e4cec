package server

import (
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// listPaths returns the path of every paginated operator endpoint.
func listPaths(t *testing.T) (paths []string) {
	t.Helper()
	for _, e := range api.OperatorEndpoints {
		if slices.Contains(e.(interface{ QueryParams() []string }).QueryParams(), "limit") {
			path := strings.Replace(e.Describe().Path, "{cluster}", "cluster-web", 1)
			paths = append(paths, pathParam.ReplaceAllString(path, "web"))
		}
	}
	if len(paths) < 14 {
		t.Fatalf("list endpoints = %v, want at least 14", paths)
	}
	return paths
}

func TestListCursors(t *testing.T) {
	t.Parallel()
	// Stop the clock. Otherwise a background job could add an event, such as a node going
	// offline, between two listings.
	now := time.Now()
	s := startServer(t, Config{Clock: func() time.Time { return now }})
	for _, name := range []string{"web", "db"} {
		nodeID, _ := s.join(name)
		s.asAdmin("PUT", "/api/v1/apps/"+name, deployBodyWithRoute(name, "web"))
		s.asAdmin("POST", "/api/v1/apps/"+name+"/deployments", `{}`)
		s.asAdmin("POST", "/api/v1/secrets/"+name, `{"values": {"A": "1"}}`)
		s.asAdmin("POST", "/api/v1/operator-tokens", `{"name": "`+name+`", "scope": "read"}`)
		s.asAdmin("PUT", "/api/v1/registry-logins/"+name+".test", `{"username": "ci", "password": "x"}`)
		s.asAdmin("PUT", "/api/v1/alert-channels/"+name, `{"url": "ntfy://127.0.0.1:1/topic"}`)
		execSQL(t, s.store, `INSERT INTO alerts (id, kind, started_at, fired_at) VALUES ($1, 'node_offline', 1, 1)`,
			"alr_"+name)
		certificate, _ := certificateBody(t)
		s.asAdmin("PUT", "/api/v1/certificates/"+name, certificate)
		s.upload(name, nil)
		s.signIn(s.token)

		execSQL(t, s.store, `UPDATE nodes SET labels = '{"site": "a"}'`)
		s.asAdmin("POST", "/api/v1/batches",
			`{"labels": {"site": "a"}, "kind": "stop", "payload": {"app_id": "app_1", "app": "x"}}`)
		var grant api.Grant
		s.asAdmin("POST", "/api/v1/access", `{"user": "deploy", "all_nodes": true, "key": "`+sshKey+`"}`).
			decode(t, 201, &grant)
		execSQL(t, s.store, `
			INSERT INTO grant_uses (id, node_id, entry_id, grant_id, at, received_at)
			VALUES ($1, $2, $1, $3, 1, $4)`, "use_"+name, nodeID, grant.ID, grant.CreatedAt.UnixMilli())
		execSQL(t, s.store, `
			INSERT INTO orphans (id, node_id, app_id, app, revision, spec, state, message, instances, found_at)
			VALUES ($1, $2, 'app_1', 'x', 1, '', 'running', '', '', 1)`, "dep_"+name, nodeID)
		execSQL(t, s.store, `INSERT INTO volumes VALUES ($1, $2, 'x', 'data', '', 0, FALSE, FALSE, 1)`,
			"vol_"+name, nodeID)
		s.asAdmin("POST", "/api/v1/apps/web/deployments", `{"labels": {"site": "a"}}`)
		s.asAdmin("POST", "/api/v1/volumes/vol_"+name+"/backups", `{}`)
		s.asAdmin("PUT", "/api/v1/backup-schedules/"+name, `{"volume_id": "vol_`+name+`", "cron": "@yearly"}`)
		(&servertest.Fleet{Store: s.store, Services: s.svc}).JoinDatabaseNode(t, "postgres-"+name).CreateDatabase(t, name)

		(&servertest.Fleet{Store: s.store, Services: s.svc}).AddRelease(t, "1.0.0-"+name, "amd64")
		s.pushImage(name)
		s.startBuild("site-"+name, name)
		s.mustSucceed("PUT", "/api/v1/nodes/"+name+"/builder", `{"enabled": true}`)
		s.mustSucceed("PUT", api.PutGitCredential.Path, `{"url": "https://git.example/`+name+`", "password": "x"}`)

		s.join("mesh-" + name)
		s.mustSucceed("PUT", "/api/v1/nodes/mesh-"+name+"/mesh", `{"enabled": true}`)
		s.mustSucceed("PUT", "/api/v1/nodes/"+name+"/ingress", `{"enabled": true}`)
		s.mustSucceed("PUT", "/api/v1/nodes/"+name+"/mesh", `{"enabled": true, "gateway": true}`)
	}
	s.addCluster("cluster-web")
	s.addCluster("cluster-db")
	get := func(target string) (page api.Page[struct{ ID, Name, Seq, Node, URL, Repository, Version any }]) {
		s.asAdmin("GET", target, "").decode(t, 200, &page)
		return page
	}

	cursors := map[string]string{} // a valid cursor for each endpoint path
	for _, path := range listPaths(t) {
		want := get(path + "?limit=200").Items
		page := get(path + "?limit=1")
		got := page.Items
		for page.Next != "" && len(got) <= len(want) {
			if cursors[path] = page.Next; url.QueryEscape(page.Next) != page.Next {
				t.Errorf("%s: cursor %q is not URL-safe", path, page.Next)
			}
			page = get(path + "?limit=1&after=" + page.Next)
			got = append(got, page.Items...)
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: paged items = %v, want %v", path, got, want)
		}
		if cursors[path] == "" && path != api.ListServers.Path { // SQLite has only one server
			t.Errorf("%s returned no cursor; this test must give it at least two items", path)
		}
	}

	for _, path := range listPaths(t) {
		queries := []string{
			"after=garbage!", "after=Z2FyYmFnZQ", "after=evt_zzz", "after=-1",
			"limit=-1", "limit=0", "limit=x", "limit=1&limit=2",
		}
		for source, cursor := range cursors {
			if source == path {
				cursor = cursor[:len(cursor)-1]
			}
			queries = append(queries, "after="+cursor)
		}
		for _, query := range queries {
			target := path + "?" + query
			s.asAdmin("GET", target, "").wantError(t, target, api.Invalid)
		}
	}
}

func TestEventsAndAuditResumeFromLastItem(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{})
	s.join("web")
	s.join("db")
	var events, laterEvents api.Page[api.Event]
	s.asAdmin("GET", "/api/v1/events", "").decode(t, 200, &events)
	s.asAdmin("GET", "/api/v1/events?after="+events.Items[0].ID, "").decode(t, 200, &laterEvents)
	if want := events.Items[1:]; !reflect.DeepEqual(laterEvents.Items, want) {
		t.Errorf("events after the first = %v, want %v", laterEvents.Items, want)
	}
	var audit api.Page[api.AuditEntry]
	s.asAdmin("GET", "/api/v1/audit?after=2", "").decode(t, 200, &audit)
	if got := audit.Items[0].Seq; got != 3 {
		t.Errorf("first audit entry after 2 = %d, want 3", got)
	}
}

func TestEventStreamRejectsInvalidPosition(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{})
	for _, position := range []string{"42", "zzz", "evt_zzz", "\xff"} {
		after := "?follow=true&after=" + url.QueryEscape(position)
		for _, tt := range []struct{ accept, query, lastEventID string }{
			{"application/x-ndjson", after, ""},
			{"text/event-stream", after, ""},
			{"text/event-stream", "", position},
		} {
			got := s.send(http.DefaultClient, "GET", s.operatorURL+"/api/v1/events"+tt.query, "", http.Header{
				"Authorization": {"Bearer " + s.token}, "Accept": {tt.accept}, "Last-Event-Id": {tt.lastEventID},
			})
			got.wantError(t, tt.accept+" from "+strconv.Quote(position), api.Invalid)
		}
	}
}

func TestInvalidRequestsNameTheProblem(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{})
	_, certificate := s.join("web")
	node := s.client(http2, certificate)
	heartbeat := func(field string) string { return "{" + field + ", " + heartbeatJSON[1:] }
	for _, tt := range []struct{ method, path, body, want string }{
		{"POST", "/api/v1/operator-tokens", `{"name": "x", "scope": "read", "SCOPE": "admin"}`, `"SCOPE"`},
		{"POST", "/api/v1/operator-tokens", `{"name": "x", "scope": "read", "scope": "admin"}`, `"scope"`},
		{"POST", "/api/v1/join-tokens", `{"auto_approve": false, "AUTO_APPROVE": true}`, `"AUTO_APPROVE"`},
		{"POST", "/api/v1/join-tokens", `null`, "JSON object"},
		{"PUT", "/api/v1/nodes/web/settings", `null`, "JSON object"},
		{"PUT", "/api/v1/nodes/web/settings", "", "body is required"},
		{"PUT", "/api/v1/settings", " \n", "body is required"},
		{"PUT", "/api/v1/apps/web", "", "body is required"},
		{"POST", "/api/v1/secrets/db", `{"values": {"P": null}}`, `"values.P" must not be null`},
		{"PUT", "/api/v1/apps/web", `{"env": {"A": null}}`, `"env.A" must not be null`},
		{"PUT", "/api/v1/apps/web", `{"command": ["a", null]}`, `"command.1" must not be null`},
		{"POST", "/api/v1/operator-tokens", `{"name": "x", "scope": "read", "expires_in_s": 0}`, "expires_in_s"},
		// This many seconds overflows a time.Duration.
		{"POST", "/api/v1/join-tokens", `{"expires_in_s": 18446744074}`, "expires_in_s"},
		{"POST", "/api/v1/commands", `{"node": "web", "kind": "stop", "expires_in_s": 18446744074}`, "expires_in_s"},
		{"POST", "/api/v1/nodes/web/allow-signed", "", "body is required"},
		{"POST", "/agent/v1/diagnosis", "", "body is required"},
		{"GET", "/api/v1/apps/web/logs?tail=1&tail=2", "", `"tail"`},
		{"POST", "/agent/v1/heartbeat", heartbeat(`"cpu_cores": 1`), `"cpu_cores"`},
		{"POST", "/agent/v1/heartbeat", heartbeat(`"CPU_CORES": 1`), `"CPU_CORES"`},
		{"POST", "/agent/v1/heartbeat", heartbeat(`"hello": {"Tier": 2}`), `"hello.Tier"`},
		{"POST", "/agent/v1/heartbeat", heartbeat("\"hello\": {\"os\": \"\xff\"}"), `"hello.os"`},
		{"POST", "/agent/v1/heartbeat", `{"cpu_cores": "x", "mem_bytes": 1, "disk_bytes": 1}`, "cpu_cores"},
		{"POST", "/agent/v1/commands/x/result", `{"status": "failed", "Status": "succeeded"}`, `"Status"`},
		{"POST", "/agent/v1/report", `null`, "JSON object"},
		{"GET", "/agent/v1/commands?limit=-1", "", "limit"},
	} {
		var got response
		if strings.HasPrefix(tt.path, "/agent/") {
			got = s.send(node, tt.method, s.agentURL+tt.path, tt.body, nil)
		} else {
			got = s.asAdmin(tt.method, tt.path, tt.body)
		}
		if got.StatusCode != 400 || !strings.Contains(got.problem(t).Detail, tt.want) {
			t.Errorf("%s %s %s = %d, %s; want 400 naming %s",
				tt.method, tt.path, tt.body, got.StatusCode, got.body, tt.want)
		}
	}
}
