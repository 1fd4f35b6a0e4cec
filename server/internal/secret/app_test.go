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

// shopDefinition defines an app that uses the given secret sets.
func shopDefinition(node string, sets ...string) api.AppDefinition {
	return api.AppDefinition{
		SingleService: api.SingleService{Image: "shop:1", Secrets: sets}, Placement: api.Placement{Node: node},
	}
}

// putShop stores the app "shop" with the given secret sets.
func putShop(t *testing.T, f *servertest.Fleet, node string, sets ...string) error {
	t.Helper()
	_, err := f.Apps.Put(t.Context(), api.PutAppRequest{App: "shop", AppDefinition: shopDefinition(node, sets...)})
	return err
}

func deployShop(t *testing.T, f *servertest.Fleet) api.Deployment {
	t.Helper()
	res, err := f.Apps.Deploy(t.Context(), api.DeployAppRequest{App: "shop"})
	if err != nil {
		t.Fatal(err)
	}
	return res.Items[0]
}

func getDeployment(t *testing.T, f *servertest.Fleet, id string) api.Deployment {
	t.Helper()
	d, err := f.Apps.GetDeployment(t.Context(), api.DeploymentRequest{ID: id})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// ackAndDecrypt acknowledges a command and returns the decrypted values of each
// secret set in the response.
func ackAndDecrypt(t *testing.T, a *servertest.Agent, commandID string) (values []map[string]string) {
	t.Helper()
	res, err := a.Commands.Ack(a.Context(t.Context()), api.AckRequest{ID: commandID, Capabilities: api.Capabilities()})
	if err != nil || res.State != api.Acked {
		t.Fatalf("Ack() = %+v, %v; want acked", res, err)
	}
	if len(res.Sealed) == 0 {
		return nil
	}
	for _, item := range decryptSecrets(t, a, seal.CommandInfo(a.ID, commandID), res.Sealed).Sets {
		values = append(values, item.Values)
	}
	return values
}

// An app's secrets are delivered only in the ack response, at the versions that
// the revision pinned.
func TestAppSecretsAreDeliveredWithAck(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		servertest.WantCode(t, "app with a missing set", putShop(t, f, "web", "db"), api.SecretMissing)
		setSecret(t, f, api.SetSecretRequest{Secret: "db", Values: map[string]string{"PASSWORD": "old"}})
		setSecret(t, f, api.SetSecretRequest{Secret: "mail", Values: map[string]string{"PASSWORD": "smtp"}})
		if err := putShop(t, f, "web", "mail", "db"); err != nil {
			t.Fatal(err)
		}
		d := deployShop(t, f)
		setSecret(t, f, api.SetSecretRequest{Secret: "db", Values: map[string]string{"PASSWORD": "new"}})
		fetched, err := json.Marshal(a.Fetch(t))
		if err != nil || strings.Contains(string(fetched), "PASSWORD") || !strings.Contains(string(fetched), "mail") {
			t.Errorf("command = %s, %v; want set names but no values", fetched, err)
		}
		checkAck := func(desc string, wantValue string, want map[string]int64) {
			t.Helper()
			got := ackAndDecrypt(t, a, d.CommandID)
			if len(got) != 2 || got[1]["PASSWORD"] != "smtp" || got[0]["PASSWORD"] != wantValue {
				t.Errorf("%s: secrets = %v, want passwords smtp and %s", desc, got, wantValue)
			}
			if got := getDeployment(t, f, d.ID).Secrets; !maps.Equal(got, want) {
				t.Errorf("%s: deployment secret versions = %v, want %v", desc, got, want)
			}
		}
		checkAck("first ack", "old", map[string]int64{"mail": 1, "db": 1})
		setSecret(t, f, api.SetSecretRequest{Secret: "db", Values: map[string]string{"PASSWORD": "newer"}})
		checkAck("repeated ack", "old", map[string]int64{"mail": 1, "db": 1})

		stop := a.SendStop(t)
		a.Fetch(t)
		if got := ackAndDecrypt(t, a, stop.ID); got != nil {
			t.Errorf("secrets for a stop command = %v, want none", got)
		}
	})
}

// Deleting a set that an app uses requires force. Afterward, pending deploys
// are refused, and those that were never acked are reported as never run.
func TestDeleteSetInUse(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		setSecret(t, f, api.SetSecretRequest{Secret: "db", Values: map[string]string{"A": "1"}})
		if err := putShop(t, f, "web", "db"); err != nil {
			t.Fatal(err)
		}
		first, second := deployShop(t, f), deployShop(t, f)
		a.Fetch(t)
		ackAndDecrypt(t, a, first.CommandID)
		if err := putShop(t, f, "web"); err != nil {
			t.Fatal(err)
		}
		_, err := f.Secrets.Delete(t.Context(), api.DeleteSecretRequest{Secret: "db"})
		servertest.WantCode(t, "delete with a pending deployment", err, api.SecretInUse)
		details, err := f.Secrets.Get(t.Context(), api.SecretRequest{Secret: "db"})
		if err != nil || !slices.Equal(details.Apps, []string{"shop"}) {
			t.Errorf("Get() = %+v, %v; want it used by shop", details, err)
		}
		if err := putShop(t, f, "web", "db"); err != nil {
			t.Fatal(err)
		}
		if _, err := f.Secrets.Delete(t.Context(), api.DeleteSecretRequest{Secret: "db", Force: true}); err != nil {
			t.Fatal(err)
		}

		servertest.WantCode(t, "first ack", a.Ack(t, second.CommandID), api.CommandCanceled)
		c := f.CommandStatus(t, second.CommandID)
		if c.State != api.Canceled || c.Reason != "secret_missing" || !c.NeverRan {
			t.Errorf("command = %+v, want canceled with reason secret_missing", c)
		}
		d := getDeployment(t, f, second.ID)
		if d.State != api.DeploymentFailed || !strings.Contains(d.Message, "secret set") {
			t.Errorf("deployment = %s (%s), want failed because of the secret set", d.State, d.Message)
		}
		servertest.WantCode(t, "repeated ack", a.Ack(t, first.CommandID), api.CommandLost)
		if d := getDeployment(t, f, first.ID); d.State != api.DeploymentUnknown {
			t.Errorf("deployment = %s (%s), want unknown", d.State, d.Message)
		}
		_, err = f.Apps.Deploy(t.Context(), api.DeployAppRequest{App: "shop"})
		servertest.WantCode(t, "a new deploy", err, api.SecretMissing)
	})
}

func TestDeployWithSecretsRequiresEncryptionKey(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	f.JoinWith(t, api.CreateJoinTokenRequest{Name: "keyless"}, api.JoinRequest{EncryptionKey: []byte{}})
	setSecret(t, f, api.SetSecretRequest{Secret: "db", Values: map[string]string{"A": "1"}})
	if err := putShop(t, f, "keyless", "db"); err != nil {
		t.Fatal(err)
	}
	_, err := f.Apps.Deploy(t.Context(), api.DeployAppRequest{App: "shop"})
	servertest.WantCode(t, "a deploy", err, api.NoEncryptionKey)
	if err := putShop(t, f, "keyless"); err != nil {
		t.Fatal(err)
	}
	if d := deployShop(t, f); d.Revision != 1 {
		t.Errorf("deployment = %+v, want revision 1", d)
	}
}
