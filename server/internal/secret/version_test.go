package secret_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/secret"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

// The helpers in this file operate on the secret set "db" and the app "shop". Pinning
// a version retains its values after the set changes. Version 0 means the current one.

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func pin(t *testing.T, f *servertest.Fleet, owner string, version int64) error {
	return f.Store.Update(t.Context(), func(tx *store.Tx) error {
		return f.Secrets.PinVersions(tx, owner, "shop", map[string]int64{"db": version})
	})
}

func unpin(t *testing.T, f *servertest.Fleet, owner string) error {
	return f.Store.Update(t.Context(), func(tx *store.Tx) error { return secret.Unpin(tx, owner) })
}

func deliver(t *testing.T, a *servertest.Agent, command string, version int64) (got api.SecretSet, err error) {
	err = a.Store.Update(t.Context(), func(tx *store.Tx) error {
		sets, err := a.Secrets.Deliver(tx, auth.Caller{Node: a.ID}, "shop", command, map[string]int64{"db": version})
		if err == nil {
			got = sets[0]
		}
		return err
	})
	return got, err
}

func wantStoredValues(t *testing.T, f *servertest.Fleet, want int) {
	t.Helper()
	if got := f.Count(t, `FROM vault WHERE id LIKE 'sec%'`); got != want {
		t.Errorf("the vault has %d secret values, want %d", got, want)
	}
}

func TestPinnedVersionsAreRetained(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		want := func(version int64, values map[string]string) {
			t.Helper()
			got, err := deliver(t, a, "cmd_1", version)
			if !maps.Equal(got.Values, values) || errors.Is(err, api.SecretMissing) != (values == nil) {
				t.Errorf("Deliver(version %d) = %v, %v; want %v", version, got.Values, err, values)
			}
		}
		first, third := map[string]string{"A": "1", "B": "1", "C": "1"}, map[string]string{"A": "3", "C": "1"}
		setSecret(t, f, api.SetSecretRequest{Secret: "db", Values: first})
		must(t, pin(t, f, "first", 0))
		setSecret(t, f, api.SetSecretRequest{Secret: "db", Values: map[string]string{"A": "2"}, Unset: []string{"B"}})
		setSecret(t, f, api.SetSecretRequest{Secret: "db", Values: map[string]string{"A": "3"}})
		must(t, pin(t, f, "third", 0))
		setSecret(t, f, api.SetSecretRequest{Secret: "db", Values: map[string]string{"B": "4", "C": "4"}})
		must(t, errors.Join(pin(t, f, "rollback", 1), unpin(t, f, "first")))
		want(1, first)
		want(2, nil)
		want(3, third)
		want(5, nil)
		wantStoredValues(t, f, 6)

		must(t, unpin(t, f, "rollback"))
		want(1, nil)
		want(3, third)
		wantStoredValues(t, f, 4)
		must(t, unpin(t, f, "third"))
		want(0, map[string]string{"A": "3", "B": "4", "C": "4"})
		wantStoredValues(t, f, 3)
	})
}

func TestPinConflictsWithConcurrentUnpin(t *testing.T) {
	t.Parallel()
	f := servertest.New(t, storetest.Postgres(t))
	setSecret(t, f, api.SetSecretRequest{Secret: "db", Values: map[string]string{"A": "1"}})
	must(t, pin(t, f, "first", 1))
	setSecret(t, f, api.SetSecretRequest{Secret: "db", Values: map[string]string{"A": "2"}})
	unpinOnce := sync.OnceValue(func() error { return unpin(t, f, "first") })
	err := f.Store.Update(t.Context(), func(tx *store.Tx) error {
		_, err := tx.Exec(`SELECT 1 FROM secrets`) // takes the snapshot
		return errors.Join(err, unpinOnce(), f.Secrets.PinVersions(tx, "second", "shop", map[string]int64{"db": 1}))
	})
	servertest.WantCode(t, "pin of a version that was just deleted", err, api.SecretMissing)
}

func TestRecreatedSetDoesNotReuseVersions(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		request := api.SetSecretRequest{Secret: "db", Values: map[string]string{"A": "1"}}
		for range 2 {
			must(t, pin(t, f, "old", setSecret(t, f, request).Version))
		}
		_, err := f.Secrets.Delete(t.Context(), api.DeleteSecretRequest{Secret: "db", Force: true})
		must(t, err)
		wantStoredValues(t, f, 0)
		got := setSecret(t, f, api.SetSecretRequest{Secret: "db", AsUser: new("me")})
		if got.Version != 3 || !got.Created {
			t.Errorf("Set() = %+v, want a new set at version 3", got)
		}
		servertest.WantCode(t, "version 1", pin(t, f, "new", 1), api.SecretMissing)
		servertest.WantCode(t, "version 2", pin(t, f, "new", 2), api.SecretMissing)
		must(t, unpin(t, f, "old"))
	})
}

func TestAllowedApps(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		setSecret(t, f, api.SetSecretRequest{Secret: "db", AllowedApps: &[]string{"shop", "blog"}})
		got := setSecret(t, f, api.SetSecretRequest{Secret: "db", Values: map[string]string{"A": "1"}})
		if !slices.Equal(got.AllowedApps, []string{"blog", "shop"}) {
			t.Errorf("allowed apps = %v, want [blog shop]", got.AllowedApps)
		}
		must(t, putShop(t, f, "web", "db"))
		queued := deployShop(t, f)
		a.Fetch(t)

		setSecret(t, f, api.SetSecretRequest{Secret: "db", AllowedApps: &[]string{"blog"}})
		servertest.WantCode(t, "put", putShop(t, f, "web", "db"), api.SecretNotAllowed)
		servertest.WantCode(t, "pin", pin(t, f, "rollback", got.Version), api.SecretNotAllowed)
		servertest.WantCode(t, "ack", a.Ack(t, queued.CommandID), api.CommandCanceled)
		if n := f.Count(t, `FROM secret_deliveries`); n != 0 {
			t.Errorf("%d deliveries were recorded, want 0", n)
		}
		setSecret(t, f, api.SetSecretRequest{Secret: "db", AllowedApps: &[]string{}})
		must(t, putShop(t, f, "web", "db"))
	})
}

func TestLimitedTokenCannotAddUnrestrictedSet(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		f.Join(t, "web")
		for name, apps := range map[string][]string{"bound": {"shop"}, "used": {}, "other": {}} {
			setSecret(t, f, api.SetSecretRequest{Secret: name, AllowedApps: &apps})
		}
		must(t, putShop(t, f, "web", "used"))
		ctx := auth.WithOperator(t.Context(), auth.Operator{ID: "ci", Scope: api.ScopeDeploy, Apps: []string{"shop"}})
		_, err := f.Apps.Deploy(ctx, api.DeployAppRequest{
			App: "shop", AppDefinition: shopDefinition("web", "bound", "used"),
		})
		must(t, err)
		_, err = f.Apps.Deploy(ctx, api.DeployAppRequest{App: "shop", AppDefinition: shopDefinition("web", "other")})
		servertest.WantCode(t, "deploy", err, api.SecretNotAllowed)
		_, err = f.Apps.Put(ctx, api.PutAppRequest{App: "shop", AppDefinition: shopDefinition("web", "other")})
		servertest.WantCode(t, "put", err, api.SecretNotAllowed)
	})
}

func TestDeliveriesAreRecordedAndPruned(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		busy, quiet := f.Join(t, "busy"), f.Join(t, "quiet")
		setSecret(t, f, api.SetSecretRequest{Secret: "db", Values: map[string]string{"A": "1"}})
		for range 2 { // a repeated ack is one delivery
			_, err := deliver(t, quiet, "cmd_0", 0)
			must(t, err)
		}
		for i := range 102 {
			f.Clock.Advance(time.Second)
			_, err := deliver(t, busy, fmt.Sprint("cmd_", i+1), 0)
			must(t, err)
		}
		must(t, f.Secrets.Sweep(t.Context()))
		details, err := f.Secrets.Get(t.Context(), api.SecretRequest{Secret: "db"})
		must(t, err)
		want := api.SecretDelivery{
			NodeID: busy.ID, Node: "busy", App: "shop", CommandID: "cmd_102", Version: 1, At: f.Clock.Now(),
		}
		if got := details.Deliveries; len(got) != 50 || got[0] != want {
			t.Errorf("deliveries = %+v, want 50 starting with %+v", got, want)
		}
		if n := f.Count(t, `FROM secret_deliveries`); n != 101 {
			t.Errorf("%d deliveries remain, want 100 for one node and 1 for the other", n)
		}
		f.Clock.Advance(30 * 24 * time.Hour)
		must(t, f.Secrets.Sweep(t.Context()))
		if n := f.Count(t, `FROM secret_deliveries`); n != 1 {
			t.Errorf("%d deliveries remain after 30 days, want only the last", n)
		}
	})
}
