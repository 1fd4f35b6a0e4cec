package server

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

func TestRequestsAcrossServers(t *testing.T) {
	t.Parallel()
	cfgA, cfgB := sharedConfigs(t, storetest.MigratedPostgres(t))
	cfgA.AllowSigned, cfgB.AllowSigned = true, true
	cfgB.Intervals.Sweep = time.Hour // streams must not depend on the periodic token check
	a, b := startServer(t, cfgA), startServer(t, cfgB)
	b.token = a.token
	_, certificate := a.join("web")

	request := a.sign(certificate, "GET", "/agent/v1/cursors", "")
	if got, _ := a.sendAndVerifySignature(a.client(http2, nil), request); got.StatusCode != http.StatusOK {
		t.Errorf("signed request = %d %s, want 200", got.StatusCode, got.body)
	}
	replay, _ := b.sendAndVerifySignature(b.client(http2, nil), request)
	replay.wantError(t, "replay on the other server", api.Replayed)

	checkRetryDuringWait(a, b, "/api/v1/commands", stopWebBody)
	checkRetryDuringWait(a, b, "/api/v1/apps/shop/deployments", `{"image": "shop:1", "node": "web"}`)
	checkSignInAcrossServers(a, b)
}

// checkRetryDuringWait queues one command with a request to server a, and retries it
// on server b while server a waits for the result. Server b cannot distinguish that
// from a crash of server a.
func checkRetryDuringWait(a, b *testServer, path, body string) {
	t := a.t
	header := http.Header{"Authorization": {"Bearer " + a.token}, "Idempotency-Key": {"k"}, "Prefer": {"wait=60"}}
	wantCommands := countRows(t, a.store, "commands") + 1
	ctx, cancel := context.WithCancel(t.Context())
	r, err := http.NewRequestWithContext(ctx, "POST", a.operatorURL+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header = header.Clone()
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() {
		defer cancel()
		if resp, err := http.DefaultClient.Do(r); err == nil {
			t.Errorf("POST %s = %s, want it to wait", path, resp.Status)
			resp.Body.Close()
		}
	})
	for ctx.Err() == nil && countRows(t, a.store, "commands") < wantCommands {
		time.Sleep(5 * time.Millisecond)
	}
	retry := b.send(http.DefaultClient, "POST", b.operatorURL+path, body, header)
	retry.decode(t, http.StatusAccepted, new(json.RawMessage))
	var newest api.Page[api.CommandStatus]
	b.asAdmin("GET", "/api/v1/commands", "").decode(t, http.StatusOK, &newest)
	if len(newest.Items) != wantCommands || !strings.Contains(string(retry.body), newest.Items[0].ID) {
		t.Errorf("retry of POST %s = %s with commands %+v, want the last of %d", path, retry.body, newest, wantCommands)
	}
}

// checkSignInAcrossServers creates and revokes credentials on server a, and uses
// them on server b.
func checkSignInAcrossServers(a, b *testServer) {
	t := a.t
	const create = `{"name": "ann", "scope": "read"}`
	var token api.CreatedOperatorToken
	a.sendWithKey("k", "POST", "/api/v1/operator-tokens", create).decode(t, http.StatusCreated, &token)
	session, sessionID := a.signIn(token.Token)
	b.sendWithKey("k", "POST", "/api/v1/operator-tokens", create).
		wantError(t, "retry after the token was used on the other server", api.Conflict)

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, tt := range []struct{ credential, revoke string }{
		{session, "/api/v1/sessions/" + sessionID}, {token.Token, "/api/v1/operator-tokens/ann"},
	} {
		r, err := http.NewRequestWithContext(ctx, "GET", b.operatorURL+api.ListEvents.Path, nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header = http.Header{"Authorization": {"Bearer " + tt.credential}, "Accept": {"text/event-stream"}}
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		a.mustSucceed("DELETE", tt.revoke, "")
		b.send(http.DefaultClient, "GET", b.operatorURL+api.GetIdentity.Path, "", r.Header).
			wantError(t, "request after DELETE "+tt.revoke, api.OperatorTokenInvalid)
		if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode != http.StatusOK {
			t.Errorf("stream after DELETE %s = %s, %v; want 200 and a clean close", tt.revoke, resp.Status, err)
		}
		resp.Body.Close()
	}
}

func TestSignInLinkIsNotStoredForRetries(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{})
	s.sendWithKey("k", "POST", api.CreateSignInLink.Path, "").decode(t, http.StatusCreated, new(api.SignInLink))
	if n := countRows(t, s.store, "idempotency_keys"); n != 0 {
		t.Errorf("got %d stored responses, want 0", n)
	}
}
