package server

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// These tests store ("plant") recognizable canary values in a server, and then check
// that no response leaks them. Every planted value contains one of these markers.
const (
	writeOnlyMarker = "canary-write-only" // no token may read it
	appValueMarker  = "canary-app-value"  // tokens that can deploy its app may read it
	// otherAppName is an app that the limited token cannot access. The names of all
	// its resources contain this name.
	otherAppName = "payroll"
	// hostileText is what the node reports wherever it can send text.
	hostileText = `"><hostile-node>`
)

// canaryFleet is a server that stores every kind of confidential value.
type canaryFleet struct {
	*testServer
	agent     *servertest.Agent
	writeOnly []string // values that no response may contain
	// params holds the values of path parameters, keyed by the preceding path segment.
	params map[string][]string
}

func startCanaryFleet(t *testing.T) *canaryFleet {
	s := startServer(t, Config{})
	f := &canaryFleet{
		testServer: s, agent: (&servertest.Fleet{Store: s.store, Services: s.svc}).JoinDatabaseNode(t, "web"),
		params: map[string][]string{"apps": {"shop", otherAppName}, "secrets": {"payroll-keys"}},
	}
	f.plantCredentials()
	f.plantApp("shop", "")
	f.plantApp(otherAppName, `"secrets": ["payroll-keys"], "databases": ["payroll-db"],`)
	f.join("builder")
	for _, app := range []string{"shop-site", "payroll-site"} {
		f.startBuild(app, "builder")
		f.mustSucceed("PUT", "/api/v1/apps/"+app+"/webhook", `{"secret": "`+writeOnlyMarker+`"}`)
		f.params["apps"] = append(f.params["apps"], app)
	}
	f.addCluster("prod")
	for _, kind := range []string{
		"nodes", "clusters", "deployments", "commands", "rollouts", "builds", "batches", "databases", "operations", "backups",
	} {
		var page api.Page[struct{ ID string }]
		f.asAdmin("GET", "/api/v1/"+kind, "").decode(t, 200, &page)
		for _, item := range page.Items {
			f.params[kind] = append(f.params[kind], item.ID)
		}
	}
	return f
}

func (f *canaryFleet) plantCredentials() {
	certificate, key := certificateBody(f.t)
	var token api.CreatedJoinToken
	f.asAdmin("POST", api.CreateJoinToken.Path, `{}`).decode(f.t, 201, &token)
	f.writeOnly = []string{writeOnlyMarker, key, token.Token, f.token}
	create := func(method, path, body string) (res struct{ ID string }) {
		got := f.asAdmin(method, "/api/v1"+path, strings.ReplaceAll(body, "SECRET", writeOnlyMarker))
		if got.StatusCode >= 300 {
			f.t.Fatalf("%s %s = %d %s, want success", method, path, got.StatusCode, got.body)
		}
		got.decode(f.t, got.StatusCode, &res)
		return res
	}
	create("PUT", "/certificates/site", certificate)
	create("POST", "/secrets/payroll-keys", `{"values": {"KEY": "SECRET"}, "allowed_apps": ["payroll"]}`)
	create("PUT", "/registry-logins/registry.test", `{"username": "ci", "password": "SECRET"}`)
	create("PUT", "/git-credentials", `{"url": "https://git.example/team", "password": "SECRET"}`)
	create("PUT", "/alert-channels/ops", `{"url": "ntfy://user:SECRET@127.0.0.1:1/SECRET"}`)
	create("POST", "/alert-channels/ops/test", `{}`)
	create("PUT", "/backup-schedules/server", `{"server": true, "cron": "@yearly", "passphrase": "SECRET"}`)
	create("PUT", "/nodes/web/ingress", `{"enabled": true}`)
	create("PATCH", "/nodes/web", `{"set_labels": {"role": "web"}}`)
	run := func(result api.Result, path, body string) {
		f.agent.Run(f.t, f.agent.Operation(f.t, create("POST", path, body).ID).CommandID, result)
	}
	failed := api.Result{Status: api.OutcomeFailed, Error: hostileText}
	run(api.Result{Status: api.OutcomeSucceeded}, "/databases",
		`{"name": "payroll-db", "password": "SECRET", "allowed_apps": ["payroll"]}`)
	run(failed, "/databases/payroll-db/backups", `{}`)
	run(failed, "/databases/payroll-db/import", `{"url": "https://dumps.test/SECRET?SECRET"}`)
}

// plantApp deploys a revision that succeeds and one that fails.
func (f *canaryFleet) plantApp(name, links string) {
	value := appValueMarker + "-" + name
	body := strings.NewReplacer(
		"NAME", name, "LINKS", links, "VALUE", value,
		"CONFIG", base64.StdEncoding.EncodeToString([]byte(value)),
		"SECRET", base64.StdEncoding.EncodeToString([]byte(writeOnlyMarker)),
	).Replace(`{"node": "web", "spec": {
		"configs": {"config": {"content": "CONFIG"}}, "secret_files": {"key": {"content": "SECRET"}},
		"services": {"NAME": {
			"image": "beckon.internal/NAME", LINKS "env": {"A": "VALUE"}, "command": ["run", "VALUE"],
			"container": {"labels": {"note": "VALUE"}}, "routes": [{"host": "NAME.example.com", "port": 80}],
			"mounts": [
				{"type": "config", "source": "config", "target": "/config"},
				{"type": "secret", "source": "key", "target": "/key"}]}}}}`)
	f.pushImage(name)
	var res api.DeployAppResponse
	f.asAdmin("POST", "/api/v1/apps/"+name+"/deployments", body).decode(f.t, 201, &res)
	f.agent.Run(f.t, res.Items[0].CommandID, servertest.Succeeded(f.t, api.DeployResult{
		Instances: []api.Instance{{Service: name, Replica: 1, State: api.InstanceRunning, Message: hostileText}},
		Warnings:  []string{hostileText},
	}))
	f.asAdmin("POST", "/api/v1/apps/"+name+"/env", `{"set": {"A": "`+value+`-2"}}`).decode(f.t, 201, &res)
	f.agent.Run(f.t, res.Items[0].CommandID, api.Result{Status: api.OutcomeFailed, Error: hostileText})
	f.mustSucceed("POST", "/api/v1/batches",
		`{"labels": {"role": "web"}, "kind": "stop", "payload": {"app": "`+name+`", "app_id": "`+res.Items[0].AppID+`"}}`)
	_, err := f.svc.Apps.Report(f.agent.Context(f.t.Context()), api.Report{
		Volumes: []api.VolumeStatus{{App: "shop", Key: "data", Location: hostileText}, {App: name, Key: "logs"}},
		Events:  []api.EventReport{{Kind: "note", Message: hostileText}},
	})
	if err != nil {
		f.t.Fatal(err)
	}
}

// canaryReader checks that the responses to one token contain no forbidden text.
type canaryReader struct {
	*canaryFleet
	name, token string
	forbidden   []string
	seen        bytes.Buffer // all responses
}

// fetch sends a request and returns the response, or the start of it for a stream.
func (r *canaryReader) fetch(method, target, body string, header http.Header) string {
	ctx, cancel := context.WithCancel(r.t.Context())
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, r.operatorURL+target, strings.NewReader(body))
	if err != nil {
		r.t.Fatal(err)
	}
	req.Header = header
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		r.t.Fatalf("%s %s as %s: %v", method, target, r.name, err)
	}
	defer resp.Body.Close()
	if kind := resp.Header.Get("Content-Type"); strings.Contains(kind, "stream") || strings.Contains(target, "/logs") {
		defer time.AfterFunc(300*time.Millisecond, cancel).Stop()
	}
	data, _ := io.ReadAll(resp.Body) // reading a stream ends with an error
	r.seen.Write(data)
	for _, secret := range r.forbidden {
		// An error response may repeat a value from the request URL, which is not a
		// leak. To find the secret in base64, encode only its complete 3-byte groups,
		// because the encoding of the rest depends on the bytes that follow.
		encoded := base64.StdEncoding.EncodeToString([]byte(secret[:len(secret)/3*3]))
		quoted := strings.Contains(target, secret) && resp.StatusCode >= 400
		if !quoted && bytes.Contains(data, []byte(secret)) || bytes.Contains(data, []byte(encoded)) {
			r.t.Errorf("%s %s as %s reveals %q: %s", method, target, r.name, secret, data)
		}
	}
	return string(data)
}

// readAPI calls each GET endpoint for each resource, and plans changes to each app.
func (r *canaryReader) readAPI() {
	call := func(method, target, body, accept string) {
		r.fetch(method, target, body, http.Header{"Authorization": {"Bearer " + r.token}, "Accept": {accept}})
	}
	for _, endpoint := range api.OperatorEndpoints {
		e := endpoint.Describe()
		if e.Method != http.MethodGet || e.Public {
			continue
		}
		values := []string{""}
		if pathParam.MatchString(e.Path) {
			values = r.params[strings.Split(e.Path, "/")[3]]
		}
		if len(values) == 0 && e.Scope != api.ScopeAdmin {
			r.t.Errorf("GET %s is not covered by this test", e.Path)
		}
		for _, value := range values {
			call(e.Method, pathParam.ReplaceAllString(e.Path, value), "", "*/*")
		}
	}
	call("GET", api.ListEvents.Path, "", "application/x-ndjson")
	call("GET", api.ListEvents.Path, "", "text/event-stream")
	call("GET", "/v2/_catalog", "", "*/*")
	for _, app := range r.params["apps"] {
		call("GET", "/api/v1/apps/"+app+"/export?format=compose", "", "*/*")
		call("GET", "/api/v1/apps/"+app+"/diff?to=1", "", "*/*")
		for _, body := range []string{
			`{"show_values": true}`, `{"show_values": true, "rollback_to": 1}`, `{"show_values": true, "image": "x"}`,
		} {
			call("POST", "/api/v1/apps/"+app+"/plan", body, "*/*")
		}
	}
}

// consoleLink matches the pages and dialogs that a console page leads to.
var consoleLink = regexp.MustCompile(`(?:href|action|data-[a-z-]+)="(/[^"#]*)`)

// readConsole signs in and follows every link.
func (r *canaryReader) readConsole() {
	w := httptest.NewRecorder()
	if err := r.svc.SignIn.WithToken(w, httptest.NewRequest("POST", r.operatorURL+"/sign-in", nil), r.token); err != nil {
		r.t.Fatal(err)
	}
	cookie := w.Result().Cookies()[0]
	queue, queued := []string{"/"}, map[string]bool{"/": true}
	for i := 0; i < len(queue); i++ {
		header := http.Header{"Cookie": {cookie.Name + "=" + cookie.Value}}
		if strings.HasPrefix(queue[i], "/actions/") {
			header.Set("Console-Request", "1")
		}
		page := r.fetch("GET", queue[i], "", header)
		if strings.HasPrefix(strings.TrimSpace(page), "<") && strings.Contains(page, hostileText) {
			r.t.Errorf("GET %s as %s does not escape text from a node", queue[i], r.name)
		}
		for _, match := range consoleLink.FindAllStringSubmatch(page, -1) {
			if link := html.UnescapeString(match[1]); !queued[link] && !strings.HasPrefix(link, "/static/") {
				queue, queued[link] = append(queue, link), true
			}
		}
	}
	if !queued["/apps/shop/revisions"] {
		r.t.Errorf("%s reached only these console pages: %q", r.name, queue)
	}
}

// No response of the API or the console contains a value that its token may not read.
func TestResponsesRevealNoConfidentialValues(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	f := startCanaryFleet(t)
	for i, tt := range []struct {
		token     string
		forbidden []string // besides the write-only values
		want      string   // must appear in a response, to prove that the test reads the data
	}{
		{`"scope": "read"`, []string{appValueMarker}, "payroll-keys"},
		{`"scope": "operate"`, []string{appValueMarker}, "payroll-keys"},
		{`"scope": "deploy", "apps": ["shop", "shop-site"]`, []string{otherAppName}, appValueMarker + "-shop"},
		{`"scope": "admin"`, nil, appValueMarker + "-" + otherAppName},
	} {
		var created api.CreatedOperatorToken
		f.asAdmin("POST", api.CreateOperatorToken.Path, fmt.Sprintf(`{"name": "t%d", %s}`, i, tt.token)).
			decode(t, 201, &created)
		r := &canaryReader{
			canaryFleet: f, name: tt.token, token: created.Token, forbidden: slices.Concat(tt.forbidden, f.writeOnly),
		}
		r.readAPI()
		r.readConsole()
		for _, want := range []string{tt.want, html.EscapeString(hostileText)} {
			if !bytes.Contains(r.seen.Bytes(), []byte(want)) {
				t.Errorf("no response to %s contains %q", r.name, want)
			}
		}
	}
}
