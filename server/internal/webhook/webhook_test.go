package webhook_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/revision"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

const (
	signingKey = "0123456789abcdef01234567"
	secret     = "whsec_MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3" // signingKey as a GitLab signing token
)

type fixture struct {
	*servertest.Fleet
	t  *testing.T
	id string
}

// newFixture stores the app shop, built from a repository's default branch, with a
// webhook.
func newFixture(t *testing.T, fleet *servertest.Fleet) *fixture {
	f := &fixture{Fleet: fleet, t: t}
	f.Join(t, "web")
	f.putApp("shop", api.SingleService{Build: &api.BuildSpec{Git: &api.GitSource{URL: "git@host:Team/shop.git"}}})
	f.id = f.putWebhook(false).ID
	return f
}

func (f *fixture) check(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) putApp(name string, service api.SingleService) {
	f.t.Helper()
	_, err := f.Apps.Put(servertest.Admin(f.t), api.PutAppRequest{App: name, SingleService: service})
	f.check(err)
}

func (f *fixture) putWebhook(allowHostAccess bool) api.Webhook {
	f.t.Helper()
	w, err := f.Webhooks.Put(servertest.Admin(f.t),
		api.PutWebhookRequest{App: "shop", Secret: secret, AllowHostAccess: allowHostAccess})
	f.check(err)
	return w
}

func (f *fixture) deliver(body string, header ...string) (api.WebhookDelivery, error) {
	h := http.Header{}
	for i := 0; i < len(header); i += 2 {
		h.Set(header[i], header[i+1])
	}
	return f.Webhooks.Deliver(f.t.Context(), f.id, h, strings.NewReader(body))
}

// wantDelivery delivers a request and checks that the message of the resulting delivery
// starts with want.
func (f *fixture) wantDelivery(want, body string, header ...string) api.WebhookDelivery {
	f.t.Helper()
	d, err := f.deliver(body, header...)
	if err != nil || !strings.HasPrefix(d.Message, want) || (d.BuildID != "") != (want == "started") {
		f.t.Errorf("Deliver(%s, %q) = %+v, %v, want %q", body, header, d, err, want)
	}
	return d
}

func mac(key, text string) []byte {
	h := hmac.New(sha256.New, []byte(key))
	h.Write([]byte(text))
	return h.Sum(nil)
}

func githubHeaders(event, body string) []string {
	return []string{"X-GitHub-Event", event, "X-Hub-Signature-256", "sha256=" + hex.EncodeToString(mac(secret, body))}
}

func pushEventBody(name, ref, after string) string {
	return fmt.Sprintf(`{"ref": %q, "after": %q, "repository": {"full_name": %q, "default_branch": "main"}}`,
		ref, after, name)
}

func TestDeliveriesFromEachGitProvider(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, fleet *servertest.Fleet) {
		f := newFixture(t, fleet)
		body := pushEventBody("team/shop", "refs/heads/main", "1")
		f.wantDelivery("started", body, githubHeaders("push", body)...)
		f.wantDelivery("ignored: this push was already", body,
			append(githubHeaders("push", body), "X-GitHub-Delivery", "new")...)
		form := "payload=" + url.QueryEscape(pushEventBody("team/shop", "refs/heads/main", "2"))
		f.wantDelivery("started", form, githubHeaders("push", form)...)
		for _, host := range []string{"Gitea", "Forgejo"} {
			body := pushEventBody("team/shop", "refs/heads/main", host)
			f.wantDelivery("started", body, "X-"+host+"-Event", "push",
				"X-"+host+"-Signature", hex.EncodeToString(mac(secret, body)))
		}
		const gitlab = `{"ref": "refs/heads/x", "project": {"path_with_namespace": "team/shop", "default_branch": "x"}}`
		f.wantDelivery("started", gitlab, "X-Gitlab-Event", "Push Hook", "X-Gitlab-Token", secret)
		f.wantDelivery("started", gitlab, "X-Gitlab-Event", "Push Hook", "Webhook-Id", "a", "Webhook-Timestamp", "1",
			"Webhook-Signature", "v1,b3RoZXI= v1,"+base64.StdEncoding.EncodeToString(mac(signingKey, "a.1."+gitlab)))

		for want, body := range map[string]string{
			`the push is to "refs/heads/dev"`: pushEventBody("team/shop", "refs/heads/dev", "3"),
			"the app does not use":            pushEventBody("am/shop", "refs/heads/main", "3"),
			`"refs/heads/main" was deleted`:   pushEventBody("team/shop", "refs/heads/main", "0000"),
			"the body is not a push event":    "{",
		} {
			f.wantDelivery("ignored: "+want, body, githubHeaders("push", body)...)
		}
		f.wantDelivery(`ignored: the event is "issues"`, body, githubHeaders("issues", body)...)
		last := f.wantDelivery("ignored: received a ping", "{}", githubHeaders("ping", "{}")...)

		for _, header := range [][]string{
			nil, githubHeaders("push", body+" "),
			{"X-Gitlab-Token", secret[1:]},
			{"X-Gitea-Signature", secret},
			{"Webhook-Signature", "v1," + base64.StdEncoding.EncodeToString(mac("", ".."+body))},
		} {
			_, err := f.deliver(body, header...)
			servertest.WantCode(t, fmt.Sprint(header), err, api.SignatureInvalid)
		}
		w, err := f.Webhooks.Get(servertest.Admin(t), api.AppRequest{App: "shop"})
		if err != nil || w.LastDelivery.Message != last.Message {
			t.Errorf("Get() = %+v, %v, want the ping as the last delivery", w, err)
		}
		if got, want := fmt.Sprint(f.Webhooks.Counts()), "map[ignored:7 refused:0 rejected:5 started:6]"; got != want {
			t.Errorf("Counts() = %s, want %s", got, want)
		}
	})
}

func TestRefusedPushCanBeDeliveredAgain(t *testing.T) {
	f := newFixture(t, servertest.New(t, servertest.SQLite(t)))
	body := pushEventBody("team/shop", "refs/heads/main", "1")
	f.check(f.Store.Update(t.Context(), fleetpause.Set))
	f.wantDelivery("refused: the fleet is paused", body, githubHeaders("push", body)...)
	f.check(f.Store.Update(t.Context(), fleetpause.Clear))
	started := f.wantDelivery("started", body, githubHeaders("push", body)...)

	_, err := f.Webhooks.Delete(servertest.Admin(t), api.DeleteWebhookRequest{App: "shop"})
	f.check(err)
	if f.Count(t, `FROM builds WHERE id = $1 AND state = 'canceled'`, started.BuildID) != 1 {
		t.Error("deleting the webhook did not cancel its build")
	}
	if f.Count(t, `FROM vault WHERE id LIKE 'webhook/%'`)+f.Count(t, `FROM webhook_deliveries`) > 0 {
		t.Error("deleting the webhook left its secret or deliveries")
	}
	_, err = f.deliver(body, githubHeaders("push", body)...)
	servertest.WantCode(t, "Deliver()", err, api.NotFound)
}

func TestPermissions(t *testing.T) {
	f := newFixture(t, servertest.New(t, servertest.SQLite(t)))
	f.putApp("blog", api.SingleService{Image: "blog:1"})
	deployer := servertest.Operator(t, api.ScopeDeploy, "blog", "gone")
	for app, want := range map[string]api.Code{
		"shop": api.InsufficientScope, "blog": api.InvalidState, "gone": api.NotFound,
	} {
		_, err := f.Webhooks.Put(deployer, api.PutWebhookRequest{App: app, Secret: secret})
		servertest.WantCode(t, "Put "+app, err, want)
	}
	_, err := f.Webhooks.Put(servertest.Operator(t, api.ScopeDeploy),
		api.PutWebhookRequest{App: "shop", Secret: secret, AllowHostAccess: true})
	servertest.WantCode(t, "Put with host access", err, api.InsufficientScope)
	if w := f.putWebhook(true); w.ID != f.id || !w.AllowHostAccess || w.URL != "/api/v1/webhooks/"+f.id {
		t.Errorf("Put() = %+v, want the same webhook with host access", w)
	}

	// The permission does not carry over to another repository.
	f.check(f.Store.Update(t.Context(), func(tx *store.Tx) error {
		var id string
		if err := tx.QueryRow(`SELECT id FROM apps WHERE name = 'shop'`).Scan(&id); err != nil {
			return err
		}
		spec := api.AppSpec{Source: &api.ComposeSource{GitSource: api.GitSource{URL: "https://other/team/shop"}}}
		_, err := revision.NewStore(f.Vault).PutSpec(tx, id, "shop", spec)
		return err
	}))
	if w, err := f.Webhooks.Get(servertest.Admin(t), api.AppRequest{App: "shop"}); err != nil || w.AllowHostAccess {
		t.Errorf("Get() = %+v, %v, want no host access", w, err)
	}
}

func TestWebhookOfHostAccessAppNeedsAdmin(t *testing.T) {
	f := newFixture(t, servertest.New(t, servertest.SQLite(t)))
	_, err := f.Apps.Put(servertest.Admin(t), api.PutAppRequest{App: "shop", Spec: &api.AppSpec{
		Services: map[string]api.Service{"web": {
			Build:     &api.BuildSpec{Git: &api.GitSource{URL: "git@host:team/shop.git"}},
			Container: api.ContainerOptions{Privileged: true},
		}},
	}})
	f.check(err)
	f.putWebhook(true)
	deployer := servertest.Operator(t, api.ScopeDeploy, "shop")
	_, err = f.Webhooks.Put(deployer, api.PutWebhookRequest{App: "shop", Secret: secret})
	servertest.WantCode(t, "Put()", err, api.InsufficientScope)
	_, err = f.Webhooks.Delete(deployer, api.DeleteWebhookRequest{App: "shop"})
	servertest.WantCode(t, "Delete()", err, api.InsufficientScope)
}

func TestWebhookIsDeletedWithItsApp(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, fleet *servertest.Fleet) {
		f := newFixture(t, fleet)
		body := pushEventBody("team/shop", "refs/heads/main", "1")
		f.wantDelivery("started", body, githubHeaders("push", body)...)
		_, err := f.Apps.Delete(servertest.Admin(t), api.DeleteAppRequest{App: "shop"})
		f.check(err)
		for _, rows := range []string{
			"webhooks", "webhook_deliveries", "builds", "vault WHERE id LIKE 'webhook/%' OR id LIKE 'build/%'",
		} {
			if n := f.Count(t, "FROM "+rows); n > 0 {
				t.Errorf("%d rows remain in %s", n, rows)
			}
		}
	})
}

func TestLargeRequestsAreLimited(t *testing.T) {
	f := newFixture(t, servertest.New(t, servertest.SQLite(t)))
	large := strings.Repeat(" ", 300<<10)
	var wg sync.WaitGroup
	var unfinished []io.Closer
	for range 2 {
		r, w := io.Pipe()
		unfinished = append(unfinished, w)
		wg.Go(func() {
			_, err := f.Webhooks.Deliver(t.Context(), f.id, nil, r)
			r.CloseWithError(err)
		})
		_, err := io.WriteString(w, large)
		f.check(err)
	}
	_, err := f.deliver(large, githubHeaders("ping", large)...)
	servertest.WantCode(t, "Deliver()", err, api.Unavailable)
	f.wantDelivery("ignored: received a ping", "{}", githubHeaders("ping", "{}")...)
	for _, w := range unfinished {
		f.check(w.Close())
	}
	wg.Wait()
	f.wantDelivery("ignored: received a ping", large, githubHeaders("ping", large)...)
}
