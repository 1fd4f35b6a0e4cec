package secret_test

import (
	"crypto/ed25519"
	"encoding/base64"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// Creating, updating or deleting a secret set changes the secrets of only the nodes
// that it selects, and notifies only those nodes.
func TestSecretsReachTheirNodes(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		lab := f.JoinWith(t, api.CreateJoinTokenRequest{Name: "lab", Labels: api.Labels{"site": "lab"}},
			api.JoinRequest{})
		named, other := f.Join(t, "named"), f.Join(t, "other")
		all := []*servertest.Agent{lab, named, other}
		// checkNotified runs fn and checks that exactly the given agents are
		// notified.
		checkNotified := func(desc string, fn func(), notified ...*servertest.Agent) {
			t.Helper()
			before := map[*servertest.Agent]int64{}
			nudges := map[*servertest.Agent]<-chan struct{}{}
			for _, a := range all {
				before[a] = secretsCursor(t, a)
				sub := f.Hub.Subscribe(a.ID)
				defer sub.Unsubscribe()
				nudges[a] = sub.C()
			}
			fn()
			for _, a := range all {
				nudged := len(nudges[a]) > 0
				changed := secretsCursor(t, a) != before[a]
				if want := slices.Contains(notified, a); nudged != want || changed != want {
					t.Errorf("%s: %s: nudged = %v, cursor changed = %v, want both %v",
						desc, a.Name, nudged, changed, want)
				}
				if _, docCursor, _ := fetchSecrets(t, a, 0); docCursor != secretsCursor(t, a) {
					t.Errorf("%s: document cursor = %d, want %d", desc, docCursor, secretsCursor(t, a))
				}
			}
		}
		wantValues := func(a *servertest.Agent, want map[string]string) {
			t.Helper()
			sets, _, _ := fetchSecrets(t, a, 0)
			if item := sets["db"]; !maps.Equal(item.Values, want) || len(sets) > 1 {
				t.Errorf("%s has %+v, want %v", a.Name, sets, want)
			}
		}

		specialChars := "two\nlines, \"quotes\", <tags> & a ü\t" + strings.Repeat("x", api.MaxSecretValueBytes-40)
		checkNotified("create", func() {
			res := setSecret(t, f, api.SetSecretRequest{
				Secret: "db", Values: map[string]string{"USER": "shop", "KEY": specialChars},
				NodeSelector: &api.NodeSelector{Nodes: []string{"named"}, Labels: api.Labels{"site": "lab"}},
			})
			if !res.Created || res.Version != 1 ||
				!reflect.DeepEqual(res.Nodes, []string{"named"}) || len(res.Values) != 2 {
				t.Errorf("Set() = %+v, want a new set with two values", res)
			}
		}, lab, named)
		wantValues(lab, map[string]string{"USER": "shop", "KEY": specialChars})
		wantValues(named, map[string]string{"USER": "shop", "KEY": specialChars})
		wantValues(other, nil)

		checkNotified("update and unset", func() {
			res := setSecret(t, f, api.SetSecretRequest{
				Secret: "db",
				Values: map[string]string{"USER": "root"},
				Unset:  []string{"KEY"},
				AsUser: new("postgres"),
			})
			if res.Created || res.Version != 2 ||
				!reflect.DeepEqual(res.Values, []api.SecretValue{{Name: "USER", Version: 2, SizeBytes: 4}}) {
				t.Errorf("Set() = %+v, want version 2 with only USER", res)
			}
		}, lab, named)
		wantValues(lab, map[string]string{"USER": "root"})
		if sets, _, _ := fetchSecrets(t, lab, 0); sets["db"].Version != 2 || sets["db"].AsUser != "postgres" {
			t.Errorf("set = %+v, want version 2 for user postgres", sets["db"])
		}
		checkNotified("change selector", func() {
			setSecret(t, f, api.SetSecretRequest{
				Secret: "db", NodeSelector: &api.NodeSelector{Nodes: []string{other.ID, "named"}},
			})
		}, lab, named, other)
		wantValues(lab, nil)
		wantValues(other, map[string]string{"USER": "root"})
		checkNotified("delete", func() {
			if _, err := f.Secrets.Delete(t.Context(), api.DeleteSecretRequest{Secret: "db"}); err != nil {
				t.Fatal(err)
			}
		}, named, other)
		wantValues(named, nil)
		checkNotified("create without selector", func() {
			setSecret(t, f, api.SetSecretRequest{Secret: "app", Values: map[string]string{"A": "1"}})
		})
	})
}

// Sequence numbers and cursors keep increasing after a restore or a clock
// change.
func TestSecretsAfterARestore(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	selector := &api.NodeSelector{Nodes: []string{"web"}}
	setSecret(t, f, api.SetSecretRequest{Secret: "db", NodeSelector: selector})
	f.Clock.Advance(time.Second)
	setSecret(t, f, api.SetSecretRequest{Secret: "db", NodeSelector: selector})
	_, seen, seq := fetchSecrets(t, a, 0)
	f.Exec(t, `UPDATE nodes SET secrets_cursor = 0`) // simulate a restore
	f.Clock.Advance(time.Second)
	setSecret(t, f, api.SetSecretRequest{Secret: "db", NodeSelector: selector})
	if now := secretsCursor(t, a); now <= seen {
		t.Errorf("cursor = %d, want more than %d", now, seen)
	}
	f.Clock.Advance(-365 * 24 * time.Hour)
	if _, _, next := fetchSecrets(t, a, seq); next <= seq {
		t.Errorf("seq = %d, want more than %d", next, seq)
	}
}

func TestRevokedAndKeylessNodesGetNoSecrets(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		revoked := f.Join(t, "revoked")
		keyless := f.JoinWith(t, api.CreateJoinTokenRequest{Name: "keyless", Labels: api.Labels{"a": "b"}},
			api.JoinRequest{EncryptionKey: []byte{}})
		setSecret(t, f, api.SetSecretRequest{
			Secret:       "db",
			Values:       map[string]string{"A": "1"},
			NodeSelector: &api.NodeSelector{Nodes: []string{"revoked"}, Labels: api.Labels{"a": "b"}},
		})
		if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: "revoked"}); err != nil {
			t.Fatal(err)
		}
		if sets, _, _ := fetchSecrets(t, revoked, 0); len(sets) > 0 { // as if authenticated just before revocation
			t.Errorf("sets for a revoked node = %v, want none", sets)
		}
		next := f.Join(t, "revoked")
		if sets, _, _ := fetchSecrets(t, next, 0); len(sets) > 0 {
			t.Errorf("sets for a new node with the same name = %v, want none", sets)
		}
		_, err := f.Secrets.Fetch(keyless.Context(t.Context()), api.DocumentRequest{})
		servertest.WantCode(t, "node without an encryption key", err, api.NoEncryptionKey)
		for name, code := range map[string]api.Code{
			"keyless": api.NoEncryptionKey, revoked.ID: api.NodeInactive, "nobody": api.NotFound,
		} {
			_, err := f.Secrets.Set(t.Context(), api.SetSecretRequest{
				Secret: "x", NodeSelector: &api.NodeSelector{Nodes: []string{name}},
			})
			servertest.WantCode(t, "a set for "+name, err, code)
		}
		if n := f.Count(t, `FROM secrets`); n != 1 {
			t.Errorf("stored sets = %d, want 1", n)
		}
	})
}

// Secrets are encrypted to the node key that authenticated the request, because the
// agent still has its old key if the response to a certificate renewal was lost.
func TestSecretsAreEncryptedToTheRequestKey(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	setSecret(t, f, api.SetSecretRequest{
		Secret: "db", Values: map[string]string{"A": "1"}, NodeSelector: &api.NodeSelector{Nodes: []string{"web"}},
	})
	renewed := renewCertificate(t, a)
	for desc, agent := range map[string]*servertest.Agent{"old": a, "new": renewed} {
		if sets, _, _ := fetchSecrets(t, agent, 0); sets["db"].Values["A"] != "1" {
			t.Errorf("sets with the %s key = %v, want A=1", desc, sets)
		}
	}

	if err := putShop(t, f, "web", "db"); err != nil {
		t.Fatal(err)
	}
	d := deployShop(t, f)
	// Simulate restoring a backup from before the renewal.
	f.Exec(t, `DELETE FROM node_keys WHERE hash = $1`, seal.KeyHash(renewed.Key.Public().(ed25519.PublicKey)))
	_, err := f.Secrets.Fetch(renewed.Context(t.Context()), api.DocumentRequest{})
	servertest.WantCode(t, "fetch with an unknown key", err, api.Unavailable)
	servertest.WantCode(t, "ack with an unknown key", renewed.Ack(t, d.CommandID), api.Unavailable)
	if got := ackAndDecrypt(t, renewCertificate(t, renewed), d.CommandID); len(got) != 1 || got[0]["A"] != "1" {
		t.Errorf("secrets after renewal = %v, want A=1", got)
	}
}

// A change is rejected if it would push a node or app over the size limit.
func TestSecretsTooLarge(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		selector := &api.NodeSelector{Nodes: []string{"web"}}
		halfOfLimit := map[string]string{}
		for _, name := range strings.Split("ABCDEF", "") {
			halfOfLimit[name] = base64.StdEncoding.EncodeToString(make([]byte, 45<<10))
		}
		setSecret(t, f, api.SetSecretRequest{Secret: "one", Values: halfOfLimit, NodeSelector: selector})
		setSecret(t, f, api.SetSecretRequest{Secret: "two", Values: halfOfLimit})
		wantTooLarge := func(desc string, err error) {
			t.Helper()
			servertest.WantCode(t, desc, err, api.SecretsTooLarge)
			if err != nil && !strings.Contains(err.Error(), "768000") {
				t.Errorf("%s: error %q does not state the limit", desc, err)
			}
		}
		_, err := f.Secrets.Set(t.Context(), api.SetSecretRequest{Secret: "two", NodeSelector: selector})
		if err != nil {
			t.Fatal(err)
		}
		_, err = f.Secrets.Set(t.Context(), api.SetSecretRequest{Secret: "three", Values: halfOfLimit, NodeSelector: selector})
		wantTooLarge("third set on the node", err)
		site := &api.NodeSelector{Labels: api.Labels{"site": "a"}}
		setSecret(t, f, api.SetSecretRequest{Secret: "site", Values: halfOfLimit, NodeSelector: site})
		_, err = f.Enroll.UpdateNode(servertest.Admin(t), api.UpdateNodeRequest{Node: "web", SetLabels: site.Labels})
		wantTooLarge("label that selects a third set", err)
		if sets, _, _ := fetchSecrets(t, a, 0); len(sets) != 2 || !maps.Equal(sets["two"].Values, halfOfLimit) {
			t.Errorf("node has %d sets, want 2 intact", len(sets))
		}
		setSecret(t, f, api.SetSecretRequest{Secret: "three", Values: halfOfLimit})
		put := api.PutAppRequest{App: "shop", AppDefinition: shopDefinition("web", "one", "two")}
		if _, err := f.Apps.Put(t.Context(), put); err != nil {
			t.Fatal(err)
		}
		more := map[string]string{}
		for name, value := range halfOfLimit {
			more["MORE_"+name] = value
		}
		_, err = f.Secrets.Set(t.Context(), api.SetSecretRequest{
			Secret: "two", Values: more, NodeSelector: &api.NodeSelector{},
		})
		wantTooLarge("growing a set that an app uses", err)
		put.Secrets = append(put.Secrets, "three")
		_, err = f.Apps.Put(t.Context(), put)
		wantTooLarge("third set in the app", err)

		// A node can exceed the limit by joining with labels that match many
		// sets.
		f.Exec(t, `UPDATE secret_values SET encoded_bytes = encoded_bytes * 2`)
		_, err = f.Secrets.Fetch(a.Context(t.Context()), api.DocumentRequest{})
		wantTooLarge("fetch over the limit", err)
		setSecret(t, f, api.SetSecretRequest{Secret: "two", Unset: []string{"A"}}) // shrinking is always allowed
	})
}

func TestRelabelingNodeChangesItsSecrets(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a, site := f.Join(t, "web"), api.Labels{"site": "a"}
		for name, selector := range map[string]api.NodeSelector{"a": {Labels: site}, "b": {Nodes: []string{"web"}}} {
			setSecret(t, f, api.SetSecretRequest{
				Secret: name, Values: map[string]string{"A": "1"}, NodeSelector: &selector,
			})
		}
		check := func(req api.UpdateNodeRequest, want int) {
			t.Helper()
			before := secretsCursor(t, a)
			f.UpdateNode(t, req)
			if got, _, _ := fetchSecrets(t, a, 0); len(got) != want || secretsCursor(t, a) == before {
				t.Errorf("after %+v: node has %v, want %d items and a new cursor", req, got, want)
			}
		}
		check(api.UpdateNodeRequest{Node: a.ID, SetLabels: site}, 2)
		check(api.UpdateNodeRequest{Node: a.ID, Name: "front", UnsetLabels: []string{"site"}}, 1)
	})
}
