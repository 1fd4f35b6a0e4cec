package server

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// signIn starts a console session with an operator token.
func (s *testServer) signIn(token string) (credential, id string) {
	s.t.Helper()
	w := httptest.NewRecorder()
	if err := s.svc.SignIn.WithToken(w, httptest.NewRequest("POST", "/sign-in", nil), token); err != nil {
		s.t.Fatal(err)
	}
	var sessions api.Page[api.Session]
	s.asAdmin("GET", api.ListSessions.Path, "").decode(s.t, 200, &sessions)
	return w.Result().Cookies()[0].Value, sessions.Items[0].ID
}

func TestEndingSessionClosesStreams(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{Intervals: Intervals{Sweep: 50 * time.Millisecond}})
	var token api.CreatedOperatorToken
	s.asAdmin("POST", "/api/v1/operator-tokens", `{"name": "ann", "scope": "read"}`).decode(t, 201, &token)
	first, firstID := s.signIn(token.Token)
	second, _ := s.signIn(token.Token)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, tt := range []struct{ credential, revoke string }{
		{first, pathParam.ReplaceAllString(api.RevokeSession.Path, firstID)},
		{second, "/api/v1/operator-tokens/ann"},
	} {
		header := http.Header{"Authorization": {"Bearer " + tt.credential}}
		var me api.Identity
		s.send(http.DefaultClient, "GET", s.operatorURL+api.GetIdentity.Path, "", header).decode(t, 200, &me)
		if me.Name != "ann" || me.Scope != api.ScopeRead || me.Method != api.AuthToken || me.ExpiresAt == nil {
			t.Errorf("identity = %+v, want ann's expiring read session", me)
		}
		s.send(http.DefaultClient, "DELETE", s.operatorURL+tt.revoke, "", header).
			wantError(t, "change with a read session", api.InsufficientScope)

		r, err := http.NewRequestWithContext(ctx, "GET", s.operatorURL+api.ListEvents.Path, nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header = header
		r.Header.Set("Accept", "text/event-stream")
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		s.asAdmin("DELETE", tt.revoke, "").decode(t, 200, &struct{}{})
		if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode != http.StatusOK {
			t.Errorf("stream after DELETE %s = %s, %v; want 200 and a clean close", tt.revoke, resp.Status, err)
		}
		resp.Body.Close()
	}
}

func TestOIDCUsersAreAuditedAndHaveSeparateIdempotencyKeys(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{})
	for _, name := range []string{"ann@corp.test", "bob@corp.test"} { // both send the same idempotency key
		var credential string
		err := s.store.Update(t.Context(), func(tx *store.Tx) (err error) {
			credential, _, err = auth.CreateSession(tx, auth.SessionParams{
				Operator: auth.Operator{ID: "usr_" + name, Name: name, Scope: api.ScopeAdmin}, Method: api.AuthOIDC,
			})
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		before := len(s.auditAfter(0))
		header := http.Header{"Authorization": {"Bearer " + credential}, api.HeaderIdempotencyKey: {"key"}}
		for range 2 {
			s.send(http.DefaultClient, "PUT", s.operatorURL+api.PutSettings.Path, `{}`, header).
				decode(t, 200, &struct{}{})
		}
		if entries := s.auditAfter(int64(before)); len(entries) != 1 || entries[0].Actor != name {
			t.Errorf("audit entries = %+v, want one by %s", entries, name)
		}
	}
}

func TestRestoreEndsSessions(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{})
	credential, _ := s.signIn(s.token)
	var link api.SignInLink
	s.asAdmin("POST", api.CreateSignInLink.Path, "").decode(t, 201, &link)
	cfg := Config{DataDir: filepath.Join(t.TempDir(), "data")}
	if _, err := Restore(t.Context(), cfg, bytes.NewReader(createBackup(t, s.cfg, "")), RestoreOptions{}); err != nil {
		t.Fatal(err)
	}
	restored := startServer(t, cfg).svc.Operators
	_, err := restored.AuthenticateSession(t.Context(), credential)
	servertest.WantCode(t, "restored session", err, api.OperatorTokenInvalid)
	_, err = restored.AuthenticateLink(t.Context(), link.Code)
	servertest.WantCode(t, "restored link", err, api.OperatorTokenInvalid)
}
