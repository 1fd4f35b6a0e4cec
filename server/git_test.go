package server

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

const (
	gitCredentialURL  = "https://git.example/team"
	gitCredentialBody = `{"url": "` + gitCredentialURL + `", "password": "hunter2-git-password"}`
	webhookBody       = `{"secret": "hunter2-webhook-secret"}`
)

// startBuild gives an app a git source, deploys it and returns the build's ID.
// The git server never responds, so the build stays active without writing to
// the database.
func (s *testServer) startBuild(app, node string) string {
	s.t.Helper()
	fetching := make(chan struct{}, 1)
	git := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		fetching <- struct{}{}
		select {
		case <-r.Context().Done():
		case <-s.t.Context().Done():
		}
	}))
	s.t.Cleanup(git.Close)
	// Only a node with an encryption key can build.
	execSQL(s.t, s.store, `UPDATE node_keys SET encryption_key = identity_key
		WHERE node_id IN (SELECT id FROM nodes WHERE name = $1)`, node)
	s.mustSucceed("PUT", "/api/v1/apps/"+app, `{"node": "`+node+`", "spec": {"services": {"web": {
		"build": {"git": {"url": "`+git.URL+`/repo"}},
		"platform": "linux/amd64", "env": {"A": "hunter2"}}}}}`)
	var deployed api.DeployAppResponse
	s.asAdmin("POST", "/api/v1/apps/"+app+"/deployments", `{}`).decode(s.t, 201, &deployed)
	select {
	case <-fetching:
	case <-time.After(time.Minute):
		s.t.Fatalf("the build of %s did not contact the git server", app)
	}
	return deployed.Build.ID
}

// checkGitRoutes checks the endpoints for git credentials and webhooks.
func (m *mutationChecker) checkGitRoutes() {
	m.checkRoute("PUT", "/git-credentials", "", `{"url": "https://git.example/team", "password": "token"}`)
	m.wantAudited("DELETE "+api.DeleteGitCredential.Path, func() response {
		return m.asAdmin("DELETE", api.DeleteGitCredential.Path+"?url=https://git.example/team", "")
	})

	const secret = "a-secret-for-the-webhook"
	m.join("edge")
	m.checkRoute("PUT", "/apps/{app}", "site", `{"build": {"git": {"url": "http://127.0.0.1:1/site"}}, "node": "edge"}`)
	hook := m.checkRoute("PUT", "/apps/{app}/webhook", "site", `{"secret": "`+secret+`"}`)
	deliver := func(token, body string) response {
		return m.send(http.DefaultClient, "POST", m.operatorURL+"/api/v1/webhooks/"+hook.ID, body,
			http.Header{"X-Gitlab-Token": {token}, "X-Gitlab-Event": {"Note Hook"}})
	}
	// A push event can be larger than other requests.
	m.wantAudited("POST "+api.DeliverWebhook.Path, func() response {
		return deliver(secret, strings.Repeat(" ", 2<<20))
	})
	if resp := deliver("wrong", "{}"); resp.StatusCode != http.StatusUnauthorized {
		m.t.Errorf("delivery with a wrong secret = %d %s, want 401", resp.StatusCode, resp.body)
	}
	m.checkRoute("DELETE", "/apps/{app}/webhook", "site", "")
}
