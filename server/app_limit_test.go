package server

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

// No route lets an app-limited token see or change anything but its own apps.
func TestAppLimitedTokenOnEveryRoute(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	storetest.EachMigratedURL(t, func(t *testing.T, url string) {
		s := startServer(t, Config{Database: url})
		_, agent := s.join("node-1")
		var token api.CreatedOperatorToken
		s.asAdmin("POST", "/api/v1/operator-tokens",
			`{"name": "ci", "scope": "deploy", "apps": ["shop"]}`).decode(t, 201, &token)
		asCI := func(method, path, body string) response {
			header := http.Header{"Authorization": {"Bearer " + token.Token}}
			return s.send(http.DefaultClient, method, s.operatorURL+path, body, header)
		}
		const spec = `{"spec": {"services": {"web": {"image": "x", "pull_policy": "never"}}}}`
		var other api.DeployAppResponse
		asCI("POST", "/api/v1/apps/shop/deployments", deployBodyWithRoute("shop", "node-1")).
			decode(t, 201, new(api.DeployAppResponse))
		s.asAdmin("POST", "/api/v1/apps/payroll/deployments", deployBodyWithRoute("payroll", "node-1")).
			decode(t, 201, &other)
		s.send(s.client(http2, agent), "POST", s.agentURL+api.PostReport.Path,
			`{"volumes": [{"app": "shop", "key": "data"}, {"app": "payroll", "key": "data"}]}`,
			http.Header{api.HeaderProtocol: {"1"}, api.HeaderAgentSession: {"e1.1.r1"}}).decode(t, 200, &struct{}{})
		s.pushImage("shop/web")
		s.pushImage("payroll/web")
		var volumes api.Page[api.Volume]
		s.asAdmin("GET", "/api/v1/volumes?app=payroll", "").decode(t, 200, &volumes)
		var batch api.Batch
		s.asAdmin("PATCH", "/api/v1/nodes/node-1", `{"set_labels": {"role": "web"}}`).decode(t, 200, &struct{}{})
		s.asAdmin("POST", "/api/v1/batches", `{"labels": {"role": "web"}, "kind": "stop",
			"payload": {"app": "payroll", "app_id": "`+other.Items[0].AppID+`"}}`).decode(t, 201, &batch)
		s.startBuild("shop", "node-1")
		buildID := s.startBuild("payroll", "node-1")
		s.mustSucceed("PUT", "/api/v1/apps/payroll/webhook", webhookBody)

		d := other.Items[0]
		// Names or IDs of the other app's resources, keyed by the first path segment
		// of the routes that take them.
		refs := map[string][]string{
			"apps": {d.App, d.AppID}, "deployments": {d.ID}, "commands": {d.CommandID},
			"volumes": {volumes.Items[0].ID}, "rollouts": {other.Rollout.ID, d.App, d.AppID},
			"batches": {batch.ID}, "builds": {buildID},
		}
		bodies := map[string]string{
			"PUT " + api.PutApp.Path:          spec,
			"POST " + api.UpdateAppEnv.Path:   `{"set": {"A": "1"}}`,
			"POST " + api.AbandonCommand.Path: `{"reason": "test"}`,
			"PUT " + api.PutWebhook.Path:      webhookBody,
		}
		for _, endpoint := range api.OperatorEndpoints {
			e := endpoint.Describe()
			route := e.Method + " " + e.Path
			switch {
			case e.Public, route == "PUT "+api.PutFile.Path: // an upload belongs to no app
			case e.Path == api.CreateSignInLink.Path: // the console session is limited to the same apps
				asCI(e.Method, e.Path, "").decode(t, 201, new(api.SignInLink))
			case route == "DELETE "+api.DeleteImage.Path:
				asCI(e.Method, e.Path+"?reference=payroll/web", "").wantError(t, route, api.InsufficientScope)
			case !e.AllowAppLimitedTokens:
				asCI(e.Method, pathParam.ReplaceAllString(e.Path, "shop"), "").wantError(t, route, api.InsufficientScope)
			case !pathParam.MatchString(e.Path):
				got := string(asCI(e.Method, e.Path, "").body)
				if !strings.Contains(got, "shop") || strings.Contains(got, d.App) || strings.Contains(got, d.AppID) {
					t.Errorf("%s = %s, want only the app shop", route, got)
				}
			default:
				targets := refs[strings.Split(e.Path, "/")[3]]
				if e.Method == http.MethodPut {
					targets = []string{d.App, "new"} // PUT takes a name
				}
				if len(targets) == 0 {
					t.Errorf("%s is not covered by this test", route)
				}
				for _, ref := range targets {
					got := asCI(e.Method, pathParam.ReplaceAllString(e.Path, ref), bodies[route])
					got.wantError(t, route+" with "+ref, api.InsufficientScope)
					body := string(got.body)
					if !strings.Contains(body, ref) || ref != d.App && strings.Contains(body, d.App) {
						t.Errorf("%s = %s, want an error that names only %s", route, body, ref)
					}
				}
			}
		}

		var tokens api.Page[api.OperatorToken]
		s.asAdmin("GET", "/api/v1/operator-tokens", "").decode(t, 200, &tokens)
		if got := tokens.Items[0].Apps; !slices.Equal(got, []string{"shop"}) {
			t.Errorf("listed token has apps %v, want [shop]", got)
		}
	})
}
