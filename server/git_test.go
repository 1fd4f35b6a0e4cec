package server

import (
	"net/http"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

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
