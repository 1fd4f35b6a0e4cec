package auth_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

func bearer(token string) *http.Request {
	return (&http.Request{Header: http.Header{"Authorization": {"Bearer " + token}}}).WithContext(context.Background())
}

func TestLifeOfAnOperatorToken(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		o := auth.NewOperators(f.Store)
		created := func(name string, scope api.Scope, seconds int) api.CreatedOperatorToken {
			t.Helper()
			made, err := o.Create(t.Context(), api.CreateOperatorTokenRequest{Name: name, Scope: scope, ExpiresInS: seconds})
			if err != nil {
				t.Fatal(err)
			}
			return made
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
			for _, one := range page.Items {
				all += one.Name + " " + string(one.State)
				if one.LastUsedAt != nil {
					all += " used"
				}
				all += ", "
			}
			return all
		}
		ci := created("ci", api.ScopeDeploy, 60)
		if by, err := o.Authenticate(bearer(ci.Token)); err != nil || by != (auth.Operator{ID: ci.ID, Name: "ci", Scope: api.ScopeDeploy}) {
			t.Errorf("%+v, %v", by, err)
		}
		if _, err := o.Create(t.Context(), api.CreateOperatorTokenRequest{Name: "ci", Scope: api.ScopeRead}); !errors.Is(err, api.NameTaken) {
			t.Errorf("a second one of the name: %v", err)
		}
		f.Clock.Advance(time.Minute)
		if _, err := o.Authenticate(bearer(ci.Token)); !errors.Is(err, api.OperatorTokenInvalid) {
			t.Errorf("at its end: %v", err)
		}
		if got := states(); got != "ci expired used, " {
			t.Errorf("at its end: %s", got)
		}
		again := created("ci", api.ScopeRead, 0)
		if got := states(); got != "ci good, ci revoked used, " {
			t.Errorf("with a successor: %s", got)
		}
		for range 2 {
			if gone, err := o.Revoke(t.Context(), api.RevokeOperatorTokenRequest{Token: "ci"}); err != nil || gone.ID != again.ID || gone.State != api.OperatorTokenRevoked {
				t.Errorf("%+v, %v", gone, err)
			}
		}
		if _, err := o.Authenticate(bearer(again.Token)); !errors.Is(err, api.OperatorTokenInvalid) {
			t.Errorf("revoked: %v", err)
		}
		for _, none := range []string{"nobody", "", again.Token} {
			if _, err := o.Revoke(t.Context(), api.RevokeOperatorTokenRequest{Token: none}); !errors.Is(err, api.NotFound) || strings.Contains(err.Error(), "bkn") {
				t.Errorf("%q: %v", none, err)
			}
		}
	})
}

// Nobody is locked out: there is always an admin token that does not run out.
func TestLastAdminTokenStays(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		o := auth.NewOperators(f.Store)
		if _, err := o.CreateAdminToken(t.Context()); err != nil {
			t.Fatal(err)
		}
		page, err := o.List(t.Context(), api.ListOperatorTokensRequest{})
		if err != nil || len(page.Items) != 1 {
			t.Fatalf("%+v, %v", page, err)
		}
		first := api.RevokeOperatorTokenRequest{Token: page.Items[0].ID}
		for _, other := range []api.CreateOperatorTokenRequest{
			{Name: "short", Scope: api.ScopeAdmin, ExpiresInS: 3600}, {Name: "reader", Scope: api.ScopeRead}, {Name: "lasting", Scope: api.ScopeAdmin},
		} {
			if _, err := o.Revoke(t.Context(), first); !errors.Is(err, api.LastAdminToken) {
				t.Errorf("before there is %s: %v", other.Name, err)
			}
			if _, err := o.Create(t.Context(), other); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := o.Revoke(t.Context(), first); err != nil {
			t.Errorf("with another one: %v", err)
		}
		if _, err := o.Revoke(t.Context(), api.RevokeOperatorTokenRequest{Token: "lasting"}); !errors.Is(err, api.LastAdminToken) {
			t.Errorf("now that one is the last: %v", err)
		}
		if _, err := o.Revoke(t.Context(), api.RevokeOperatorTokenRequest{Token: "short"}); err != nil {
			t.Errorf("one that ends anyway: %v", err)
		}
	})
}

// Who has lost the answer gets another token in its place, unless the first was used.
func TestOperatorTokenAgain(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	o := auth.NewOperators(f.Store)
	first, err := o.Create(t.Context(), api.CreateOperatorTokenRequest{Name: "ci", Scope: api.ScopeRead})
	if err != nil {
		t.Fatal(err)
	}
	kept, ok := first.WithoutSecret().(api.CreatedOperatorToken)
	if !ok || kept.Token != "" {
		t.Fatalf("it keeps %+v", kept)
	}
	second, err := o.Reissue(t.Context(), kept)
	if err != nil || second.ID != first.ID || second.Token == first.Token {
		t.Fatalf("%+v, %v", second, err)
	}
	if _, err := o.Authenticate(bearer(first.Token)); !errors.Is(err, api.OperatorTokenInvalid) {
		t.Errorf("the first one: %v", err)
	}
	if by, err := o.Authenticate(bearer(second.Token)); err != nil || by.ID != first.ID {
		t.Errorf("the second one: %+v, %v", by, err)
	}
	if _, err := o.Reissue(t.Context(), kept); !errors.Is(err, api.Conflict) {
		t.Errorf("after it was used: %v", err)
	}
}
