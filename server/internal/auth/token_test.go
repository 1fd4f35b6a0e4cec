package auth_test

import (
	"context"
	"errors"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

func bearer(token string) *http.Request {
	return (&http.Request{Header: http.Header{"Authorization": {"Bearer " + token}}}).WithContext(context.Background())
}

func TestOperatorTokenLifecycle(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		o := auth.NewOperators(f.Store)
		create := func(name string, scope api.Scope, seconds *int) api.CreatedOperatorToken {
			t.Helper()
			token, err := o.Create(t.Context(), api.CreateOperatorTokenRequest{
				Name: name, Scope: scope, ExpiresInS: seconds,
			})
			if err != nil {
				t.Fatal(err)
			}
			return token
		}
		states := func() (all string) {
			t.Helper()
			if err := o.Flush(t.Context()); err != nil {
				t.Fatal(err)
			}
			page, err := o.List(t.Context(), api.ListOperatorTokensRequest{})
			if err != nil {
				t.Fatal(err)
			}
			for _, token := range page.Items {
				all += token.Name + " " + string(token.State)
				if token.LastUsedAt != nil {
					all += " used"
				}
				all += ", "
			}
			return all
		}
		ci := create("ci", api.ScopeDeploy, new(60))
		operator, err := o.Authenticate(bearer(ci.Token))
		wantOperator := auth.Operator{ID: ci.ID, Name: "ci", Scope: api.ScopeDeploy, ExpiresAt: ci.ExpiresAt}
		if err != nil || !reflect.DeepEqual(operator, wantOperator) {
			t.Errorf("Authenticate() = %+v, %v; want token ci with scope deploy", operator, err)
		}
		_, err = o.Create(t.Context(), api.CreateOperatorTokenRequest{Name: "ci", Scope: api.ScopeRead})
		if !errors.Is(err, api.NameTaken) {
			t.Errorf("Create(duplicate name) = %v, want NameTaken", err)
		}
		f.Clock.Advance(time.Minute)
		if _, err := o.Authenticate(bearer(ci.Token)); !errors.Is(err, api.OperatorTokenInvalid) {
			t.Errorf("Authenticate(expired token) = %v, want OperatorTokenInvalid", err)
		}
		if got := states(); got != "ci expired used, " {
			t.Errorf("tokens after expiry = %q, want one expired token", got)
		}
		replacement := create("ci", api.ScopeRead, nil)
		if got := states(); got != "ci active, ci revoked used, " {
			t.Errorf("tokens after reusing the name = %q, want one active and one revoked", got)
		}
		for range 2 {
			revoked, err := o.Revoke(t.Context(), api.RevokeOperatorTokenRequest{Token: "ci"})
			if err != nil || revoked.ID != replacement.ID || revoked.State != api.OperatorTokenRevoked {
				t.Errorf("Revoke() = %+v, %v; want the newer token, revoked", revoked, err)
			}
		}
		if _, err := o.Authenticate(bearer(replacement.Token)); !errors.Is(err, api.OperatorTokenInvalid) {
			t.Errorf("Authenticate(revoked token) = %v, want OperatorTokenInvalid", err)
		}
		for _, unknown := range []string{"nobody", "", replacement.Token} {
			_, err := o.Revoke(t.Context(), api.RevokeOperatorTokenRequest{Token: unknown})
			if !errors.Is(err, api.NotFound) || strings.Contains(err.Error(), "bkn") {
				t.Errorf("Revoke(%q) = %v, want NotFound without the token in the message", unknown, err)
			}
		}
	})
}

// A non-expiring admin token always remains, so operators cannot lock
// themselves out.
func TestLastAdminTokenCannotBeRevoked(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		o := auth.NewOperators(f.Store)
		if _, err := o.CreateAdminToken(t.Context()); err != nil {
			t.Fatal(err)
		}
		page, err := o.List(t.Context(), api.ListOperatorTokensRequest{})
		if err != nil || len(page.Items) != 1 {
			t.Fatalf("List() = %+v, %v; want one token", page, err)
		}
		first := api.RevokeOperatorTokenRequest{Token: page.Items[0].ID}
		for _, other := range []api.CreateOperatorTokenRequest{
			{Name: "temporary", Scope: api.ScopeAdmin, ExpiresInS: new(3600)},
			{Name: "reader", Scope: api.ScopeRead},
			{Name: "permanent", Scope: api.ScopeAdmin},
		} {
			if _, err := o.Revoke(t.Context(), first); !errors.Is(err, api.LastAdminToken) {
				t.Errorf("Revoke() before creating %s = %v, want LastAdminToken", other.Name, err)
			}
			if _, err := o.Create(t.Context(), other); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := o.Revoke(t.Context(), first); err != nil {
			t.Errorf("Revoke() with a second permanent admin token = %v, want nil", err)
		}
		_, err = o.Revoke(t.Context(), api.RevokeOperatorTokenRequest{Token: "permanent"})
		if !errors.Is(err, api.LastAdminToken) {
			t.Errorf("Revoke(permanent) = %v, want LastAdminToken", err)
		}
		if _, err := o.Revoke(t.Context(), api.RevokeOperatorTokenRequest{Token: "temporary"}); err != nil {
			t.Errorf("Revoke(temporary) = %v, want nil", err)
		}
	})
}

func TestAdminTokensGetUnusedNames(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		o := auth.NewOperators(f.Store)
		create := func(create func(context.Context) (string, error)) string {
			token, err := create(t.Context())
			if err != nil {
				t.Error(err)
				return ""
			}
			operator, err := o.AuthenticateToken(t.Context(), token)
			if err != nil {
				t.Error(err)
			}
			return operator.Name
		}
		names := []string{create(o.CreateFirstToken), create(o.CreateAdminToken), "", ""}
		if _, err := o.Revoke(t.Context(), api.RevokeOperatorTokenRequest{Token: "admin"}); err != nil {
			t.Fatal(err)
		}
		var wg sync.WaitGroup
		for i := 2; i < len(names); i++ {
			wg.Go(func() { names[i] = create(o.CreateAdminToken) })
		}
		wg.Wait()
		slices.Sort(names[2:])
		if want := []string{"admin", "admin-2", "admin-3", "admin-4"}; !slices.Equal(names, want) {
			t.Errorf("token names = %q, want %q", names, want)
		}
	})
}

func TestReissueReplacesUnusedToken(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	o := auth.NewOperators(f.Store)
	first, err := o.Create(t.Context(), api.CreateOperatorTokenRequest{Name: "ci", Scope: api.ScopeRead})
	if err != nil {
		t.Fatal(err)
	}
	stored, ok := first.WithoutSecret().(api.CreatedOperatorToken)
	if !ok || stored.Token != "" {
		t.Fatalf("WithoutSecret() = %+v, want an empty Token", stored)
	}
	second, err := o.Reissue(t.Context(), stored)
	if err != nil || second.ID != first.ID || second.Token == first.Token {
		t.Fatalf("Reissue() = %+v, %v; want the same ID with a new secret", second, err)
	}
	if _, err := o.Authenticate(bearer(first.Token)); !errors.Is(err, api.OperatorTokenInvalid) {
		t.Errorf("Authenticate(original) = %v, want OperatorTokenInvalid", err)
	}
	if operator, err := o.Authenticate(bearer(second.Token)); err != nil || operator.ID != first.ID {
		t.Errorf("Authenticate(reissued) = %+v, %v; want the original ID", operator, err)
	}
	if _, err := o.Reissue(t.Context(), stored); !errors.Is(err, api.Conflict) {
		t.Errorf("Reissue() after use = %v, want Conflict", err)
	}
}

func TestFailedFlushRetainsLastUsedTimes(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		o := auth.NewOperators(f.Store)
		token, err := o.Create(t.Context(), api.CreateOperatorTokenRequest{Name: "ci", Scope: api.ScopeRead})
		if err != nil {
			t.Fatal(err)
		}
		// Mark the token as used. On PostgreSQL, the first use is written immediately
		// instead of being buffered.
		f.Exec(t, `UPDATE operator_tokens SET used_at = 1`)
		if _, err := o.Authenticate(bearer(token.Token)); err != nil {
			t.Fatal(err)
		}
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		if err := o.Flush(canceled); err == nil {
			t.Fatal("Flush(canceled context) = nil, want an error")
		}
		if err := o.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		page, err := auth.NewOperators(f.Store).List(t.Context(), api.ListOperatorTokensRequest{})
		if err != nil || len(page.Items) != 1 || !page.Items[0].LastUsedAt.Equal(f.Clock.Now()) {
			t.Errorf("List() = %+v, %v; want one token with the latest last-used time", page.Items, err)
		}
	})
}
