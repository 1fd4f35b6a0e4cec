package secret_test

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// putShop stores an app that takes secret sets.
func putShop(t *testing.T, f *servertest.Fleet, node string, sets ...string) error {
	t.Helper()
	_, err := f.Apps.Put(t.Context(), api.PutAppRequest{
		App: "shop", AppSpec: api.AppSpec{Image: "shop:1", Secrets: sets}, Placement: api.Placement{Node: node},
	})
	return err
}

func deployShop(t *testing.T, f *servertest.Fleet) api.Deployment {
	t.Helper()
	res, err := f.Apps.Deploy(t.Context(), api.ChangeAppRequest{App: "shop"})
	if err != nil {
		t.Fatal(err)
	}
	return res.Items[0]
}

func deployment(t *testing.T, f *servertest.Fleet, id string) api.Deployment {
	t.Helper()
	d, err := f.Apps.GetDeployment(t.Context(), api.DeploymentRequest{ID: id})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// ack is what comes with the yes to an ack.
func ack(t *testing.T, a *servertest.Agent, command string) (values []map[string]string) {
	t.Helper()
	res, err := a.Commands.Ack(a.Context(t.Context()), api.AckRequest{ID: command})
	if err != nil || res.State != api.Acked {
		t.Fatalf("the ack is answered %+v, %v", res, err)
	}
	if len(res.Sealed) == 0 {
		return nil
	}
	for _, one := range open(t, a, seal.CommandInfo(a.ID, command), res.Sealed).Sets {
		values = append(values, one.Values)
	}
	return values
}

// An app's secrets come with the yes to its ack and nowhere else, with the values
// of that moment; and the deployment says which these are.
func TestSecretsOfApps(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		servertest.WantCode(t, "an app with a set that is not there", putShop(t, f, "web", "db"), api.SecretMissing)
		set(t, f, api.SetSecretRequest{Secret: "db", Values: map[string]string{"PASSWORD": "old"}})
		set(t, f, api.SetSecretRequest{Secret: "mail", Values: map[string]string{"PASSWORD": "post"}})
		if err := putShop(t, f, "web", "mail", "db"); err != nil {
			t.Fatal(err)
		}
		d := deployShop(t, f)
		set(t, f, api.SetSecretRequest{Secret: "db", Values: map[string]string{"PASSWORD": "new"}})
		if fetched, err := json.Marshal(a.Fetch(t)); err != nil || strings.Contains(string(fetched), "PASSWORD") || !strings.Contains(string(fetched), "mail") {
			t.Errorf("the command is %s, %v", fetched, err)
		}
		is := func(what string, wantValue string, want map[string]int64) {
			t.Helper()
			if got := ack(t, a, d.CommandID); len(got) != 2 || got[0]["PASSWORD"] != "post" || got[1]["PASSWORD"] != wantValue {
				t.Errorf("%s: it gets %v", what, got)
			}
			if got := deployment(t, f, d.ID).Secrets; !maps.Equal(got, want) {
				t.Errorf("%s: the deployment says %v, want %v", what, got, want)
			}
		}
		is("the first ack", "new", map[string]int64{"mail": 1, "db": 2})
		set(t, f, api.SetSecretRequest{Secret: "db", Values: map[string]string{"PASSWORD": "newer"}})
		is("asked again before a late start", "newer", map[string]int64{"mail": 1, "db": 3})

		stop := a.SendStop(t)
		a.Fetch(t)
		if got := ack(t, a, stop.ID); got != nil {
			t.Errorf("a stop comes with %v", got)
		}
	})
}

// What an app takes is not taken away by oversight; and where it was, its deploy has
// provably not run and says why.
func TestSecretsThatAppsTake(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		set(t, f, api.SetSecretRequest{Secret: "db", Values: map[string]string{"A": "1"}})
		if err := putShop(t, f, "web", "db"); err != nil {
			t.Fatal(err)
		}
		first, second := deployShop(t, f), deployShop(t, f)
		a.Fetch(t)
		ack(t, a, first.CommandID)
		if err := putShop(t, f, "web"); err != nil {
			t.Fatal(err)
		}
		_, err := f.Secrets.Delete(t.Context(), api.DeleteSecretRequest{Secret: "db"})
		servertest.WantCode(t, "while a deployment waits for it", err, api.SecretInUse)
		if use, err := f.Secrets.Get(t.Context(), api.SecretRequest{Secret: "db"}); err != nil || !slices.Equal(use.Apps, []string{"shop"}) {
			t.Errorf("its use is %+v, %v", use, err)
		}
		if err := putShop(t, f, "web", "db"); err != nil {
			t.Fatal(err)
		}
		if _, err := f.Secrets.Delete(t.Context(), api.DeleteSecretRequest{Secret: "db", Force: true}); err != nil {
			t.Fatal(err)
		}

		servertest.WantCode(t, "not acked before", a.Ack(t, second.CommandID), api.CommandCanceled)
		if c := f.CommandStatus(t, second.CommandID); c.State != api.Canceled || c.Reason != "secret_missing" || !c.NeverRan {
			t.Errorf("the command is %+v", c)
		}
		if d := deployment(t, f, second.ID); d.State != api.DeploymentFailed || !strings.Contains(d.Message, "secret set") {
			t.Errorf("the deployment is %s: %s", d.State, d.Message)
		}
		servertest.WantCode(t, "acked before", a.Ack(t, first.CommandID), api.CommandLost)
		if d := deployment(t, f, first.ID); d.State != api.DeploymentUnknown {
			t.Errorf("the deployment is %s: %s", d.State, d.Message)
		}
		_, err = f.Apps.Deploy(t.Context(), api.ChangeAppRequest{App: "shop"})
		servertest.WantCode(t, "a new deploy", err, api.SecretMissing)
	})
}

// A node that nothing can be sealed to gets no app that takes secrets.
func TestSecretsOfAppsNeedAKey(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	f.JoinWith(t, api.CreateJoinTokenRequest{Name: "mute"}, api.JoinRequest{EncryptionKey: []byte{}})
	set(t, f, api.SetSecretRequest{Secret: "db", Values: map[string]string{"A": "1"}})
	if err := putShop(t, f, "mute", "db"); err != nil {
		t.Fatal(err)
	}
	_, err := f.Apps.Deploy(t.Context(), api.ChangeAppRequest{App: "shop"})
	servertest.WantCode(t, "a deploy", err, api.CannotSeal)
	if err := putShop(t, f, "mute"); err != nil {
		t.Fatal(err)
	}
	if d := deployShop(t, f); d.Revision != 1 {
		t.Errorf("a refused deploy has counted: %+v", d)
	}
}
