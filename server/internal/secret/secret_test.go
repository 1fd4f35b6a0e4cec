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

// What is set, changed and taken away reaches those who may have it, wakes them, and
// nobody else.
func TestSecretsReachTheirNodes(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		lab := f.JoinWith(t, api.CreateJoinTokenRequest{Name: "lab", Labels: api.Labels{"site": "lab"}}, api.JoinRequest{})
		named, other := f.Join(t, "named"), f.Join(t, "other")
		all := []*servertest.Agent{lab, named, other}
		// changes does something, and wants it to reach these and to leave the others alone.
		changes := func(what string, do func(), reached ...*servertest.Agent) {
			t.Helper()
			before := map[*servertest.Agent]int64{}
			woken := map[*servertest.Agent]<-chan struct{}{}
			for _, a := range all {
				before[a] = cursor(t, a)
				w := f.Hub.Wait(a.ID)
				defer w.Done()
				woken[a] = w.C()
			}
			do()
			for _, a := range all {
				nudged := len(woken[a]) > 0
				moved := cursor(t, a) != before[a]
				if want := slices.Contains(reached, a); nudged != want || moved != want {
					t.Errorf("%s: %s is nudged %v, its cursor moved %v, want both %v", what, a.Name, nudged, moved, want)
				}
				if _, at, _ := got(t, a, 0); at != cursor(t, a) {
					t.Errorf("%s: the document is of %d, the cursor %d", what, at, cursor(t, a))
				}
			}
		}
		has := func(a *servertest.Agent, want map[string]string) {
			t.Helper()
			sets, _, _ := got(t, a, 0)
			if one := sets["db"]; !maps.Equal(one.Values, want) || len(sets) > 1 {
				t.Errorf("%s has %+v, want %v", a.Name, sets, want)
			}
		}

		hard := "two\nlines, \"quotes\", <tags> & a ü\t" + strings.Repeat("x", api.MaxSecretValueBytes-40)
		changes("a new set", func() {
			res := set(t, f, api.SetSecretRequest{
				Secret: "db", Values: map[string]string{"USER": "shop", "KEY": hard},
				NodeSelector: &api.NodeSelector{Nodes: []string{"named"}, Labels: api.Labels{"site": "lab"}},
			})
			if !res.Created || res.Version != 1 || !reflect.DeepEqual(res.Nodes, []string{"named"}) || len(res.Values) != 2 {
				t.Errorf("it is %+v", res)
			}
		}, lab, named)
		has(lab, map[string]string{"USER": "shop", "KEY": hard})
		has(named, map[string]string{"USER": "shop", "KEY": hard})
		has(other, nil)

		changes("a new value, and one less", func() {
			res := set(t, f, api.SetSecretRequest{Secret: "db", Values: map[string]string{"USER": "till"}, Unset: []string{"KEY"}, AsUser: new("postgres")})
			if res.Created || res.Version != 2 || !reflect.DeepEqual(res.Values, []api.SecretValue{{Name: "USER", Version: 2, SizeBytes: 4}}) {
				t.Errorf("it is %+v", res)
			}
		}, lab, named)
		has(lab, map[string]string{"USER": "till"})
		if sets, _, _ := got(t, lab, 0); sets["db"].Version != 2 || sets["db"].AsUser != "postgres" {
			t.Errorf("it is %+v", sets["db"])
		}
		changes("another place", func() {
			set(t, f, api.SetSecretRequest{Secret: "db", NodeSelector: &api.NodeSelector{Nodes: []string{other.ID, "named"}}})
		}, lab, named, other)
		has(lab, nil)
		has(other, map[string]string{"USER": "till"})
		changes("its end", func() {
			if _, err := f.Secrets.Delete(t.Context(), api.DeleteSecretRequest{Secret: "db"}); err != nil {
				t.Fatal(err)
			}
		}, named, other)
		has(named, nil)
		changes("a set for apps only", func() { set(t, f, api.SetSecretRequest{Secret: "app", Values: map[string]string{"A": "1"}}) })
	})
}

// Each document is newer than what the node has, and the cursor does not come back
// to what it was, whatever became of clock and database.
func TestSecretsAfterARestore(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	here := &api.NodeSelector{Nodes: []string{"web"}}
	set(t, f, api.SetSecretRequest{Secret: "db", NodeSelector: here})
	f.Clock.Advance(time.Second)
	set(t, f, api.SetSecretRequest{Secret: "db", NodeSelector: here})
	_, seen, seq := got(t, a, 0)
	f.Exec(t, `UPDATE nodes SET secrets_cursor = 0`) // as the backup has it
	f.Clock.Advance(time.Second)
	set(t, f, api.SetSecretRequest{Secret: "db", NodeSelector: here})
	if now := cursor(t, a); now <= seen {
		t.Errorf("the cursor is %d after %d", now, seen)
	}
	f.Clock.Advance(-365 * 24 * time.Hour)
	if _, _, next := got(t, a, seq); next <= seq {
		t.Errorf("the document is %d after %d", next, seq)
	}
}

// Who is out gets nothing, and what nobody can open is given to nobody.
func TestSecretsAreKeptFromOthers(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		gone, mute := f.Join(t, "gone"), f.JoinWith(t, api.CreateJoinTokenRequest{Name: "mute", Labels: api.Labels{"a": "b"}}, api.JoinRequest{EncryptionKey: []byte{}})
		set(t, f, api.SetSecretRequest{Secret: "db", Values: map[string]string{"A": "1"}, NodeSelector: &api.NodeSelector{Nodes: []string{"gone"}, Labels: api.Labels{"a": "b"}}})
		if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: "gone"}); err != nil {
			t.Fatal(err)
		}
		if sets, _, _ := got(t, gone, 0); len(sets) > 0 { // its request was let in a moment before
			t.Errorf("a revoked node gets %v", sets)
		}
		next := f.Join(t, "gone")
		if sets, _, _ := got(t, next, 0); len(sets) > 0 {
			t.Errorf("who has its name now gets %v", sets)
		}
		_, err := f.Secrets.Fetch(mute.Context(t.Context()), api.DocumentRequest{})
		servertest.WantCode(t, "no key to seal to", err, api.CannotSeal)
		for name, code := range map[string]api.Code{"mute": api.CannotSeal, gone.ID: api.NodeInactive, "nobody": api.NotFound} {
			_, err := f.Secrets.Set(t.Context(), api.SetSecretRequest{Secret: "x", NodeSelector: &api.NodeSelector{Nodes: []string{name}}})
			servertest.WantCode(t, "a set for "+name, err, code)
		}
		if n := f.Count(t, `FROM secrets`); n != 1 {
			t.Errorf("there are %d sets: a refused one was stored", n)
		}
	})
}

// What a renewal has brought counts from the first call with it: its answer may
// have been lost.
func TestSealedToTheKeyInUse(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	set(t, f, api.SetSecretRequest{Secret: "db", Values: map[string]string{"A": "1"}, NodeSelector: &api.NodeSelector{Nodes: []string{"web"}}})
	renewed := renew(t, a)
	for what, agent := range map[string]*servertest.Agent{"the old": a, "the new": renewed} {
		if sets, _, _ := got(t, agent, 0); sets["db"].Values["A"] != "1" {
			t.Errorf("with %s key it gets %v", what, sets)
		}
	}

	if err := putShop(t, f, "web", "db"); err != nil {
		t.Fatal(err)
	}
	d := deployShop(t, f)
	f.Exec(t, `DELETE FROM node_keys WHERE hash = $1`, seal.KeyHash(renewed.Key.Public().(ed25519.PublicKey))) // as a backup has it
	_, err := f.Secrets.Fetch(renewed.Context(t.Context()), api.DocumentRequest{})
	servertest.WantCode(t, "with a key that is not known any more", err, api.Unavailable)
	servertest.WantCode(t, "its ack", renewed.Ack(t, d.CommandID), api.Unavailable)
	if got := ack(t, renew(t, renewed), d.CommandID); len(got) != 1 || got[0]["A"] != "1" {
		t.Errorf("renewed, it gets %v", got)
	}
}

// What does not fit into an answer is refused to whoever makes it grow.
func TestSecretsTooLarge(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		here := &api.NodeSelector{Nodes: []string{"web"}}
		half := map[string]string{}
		for _, name := range strings.Split("ABCDEF", "") {
			half[name] = base64.StdEncoding.EncodeToString(make([]byte, 45<<10))
		}
		set(t, f, api.SetSecretRequest{Secret: "one", Values: half, NodeSelector: here})
		set(t, f, api.SetSecretRequest{Secret: "two", Values: half})
		refused := func(what string, err error) {
			t.Helper()
			servertest.WantCode(t, what, err, api.SecretsTooLarge)
			if err != nil && !strings.Contains(err.Error(), "768000") {
				t.Errorf("%s: the limit is not in %q", what, err)
			}
		}
		_, err := f.Secrets.Set(t.Context(), api.SetSecretRequest{Secret: "two", NodeSelector: here})
		if err != nil {
			t.Fatal(err)
		}
		_, err = f.Secrets.Set(t.Context(), api.SetSecretRequest{Secret: "three", Values: half, NodeSelector: here})
		refused("a third for the node", err)
		if sets, _, _ := got(t, a, 0); len(sets) != 2 || !maps.Equal(sets["two"].Values, half) {
			t.Errorf("the node has %d sets", len(sets))
		}
		set(t, f, api.SetSecretRequest{Secret: "three", Values: half})
		put := api.PutAppRequest{App: "shop", AppSpec: api.AppSpec{Image: "x:1", Secrets: []string{"one", "two"}}, Placement: api.Placement{Node: "web"}}
		if _, err := f.Apps.Put(t.Context(), put); err != nil {
			t.Fatal(err)
		}
		more := map[string]string{}
		for name, value := range half {
			more["MORE_"+name] = value
		}
		_, err = f.Secrets.Set(t.Context(), api.SetSecretRequest{Secret: "two", Values: more, NodeSelector: &api.NodeSelector{}})
		refused("more for the app", err)
		put.Secrets = append(put.Secrets, "three")
		_, err = f.Apps.Put(t.Context(), put)
		refused("an app with a third", err)

		f.Exec(t, `UPDATE secret_values SET encoded_bytes = encoded_bytes * 2`) // as if more had come with the labels of a join
		_, err = f.Secrets.Fetch(a.Context(t.Context()), api.DocumentRequest{})
		refused("to fetch too much", err)
		set(t, f, api.SetSecretRequest{Secret: "two", Unset: []string{"A"}}) // less is welcome, though it is too much still
	})
}
