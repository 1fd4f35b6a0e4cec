package access_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"golang.org/x/crypto/ssh"
)

// newKey generates a public key in authorized_keys format, with owner as its
// comment.
func newKey(t testing.TB, owner string) string {
	t.Helper()
	key, err := ssh.NewPublicKey(servertest.Key(t).Public())
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(ssh.MarshalAuthorizedKey(key))) + " " + owner + "\n"
}

func createGrant(t testing.TB, f *servertest.Fleet, req api.CreateGrantRequest) api.Grant {
	t.Helper()
	if req.Key == "" {
		req.Key = newKey(t, "test-key")
	}
	if err := req.Validate(); err != nil {
		t.Fatal(err)
	}
	g, err := f.Access.Create(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// fetchAccessDocument returns the node's verified access document, which lists the SSH
// keys authorized on the node, and the document's sequence number.
func fetchAccessDocument(t testing.TB, a *servertest.Agent, after int64) (d api.AccessDocument, seq int64) {
	t.Helper()
	e, err := a.Access.Fetch(a.Context(t.Context()), api.DocumentRequest{After: after})
	if err != nil {
		t.Fatal(err)
	}
	a.OpenEnvelope(t, seal.TagAccess, e, &d)
	for _, k := range d.Keys {
		if err := k.Validate(); err != nil {
			t.Errorf("invalid key %+v: %v", k, err)
		}
	}
	return d, e.Seq
}

func grantedUsers(t testing.TB, a *servertest.Agent) (names []string) {
	t.Helper()
	d, _ := fetchAccessDocument(t, a, 0)
	for _, k := range d.Keys {
		names = append(names, k.User)
	}
	slices.Sort(names)
	return names
}

// accessCursor sends a heartbeat and returns the cursor in the response that changes
// whenever the node's SSH grants do.
func accessCursor(t testing.TB, a *servertest.Agent) int64 {
	t.Helper()
	c := a.Heartbeat(t, api.HeartbeatRequest{}).Cursors.Access
	if c == nil {
		t.Fatal("an active node has no access cursor")
	}
	return *c
}

// A grant reaches exactly the nodes it selects, until it expires or is revoked.
func TestGrantLifecycle(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		web := f.JoinWith(t, api.CreateJoinTokenRequest{Name: "web", Labels: api.Labels{"role": "web"}},
			api.JoinRequest{})
		db := f.Join(t, "db")
		before := accessCursor(t, db)
		byName := createGrant(t, f, api.CreateGrantRequest{
			User: "named", NodeSelector: api.NodeSelector{Nodes: []string{"db", db.ID}},
		})
		byLabel := createGrant(t, f, api.CreateGrantRequest{
			User: "labeled", NodeSelector: api.NodeSelector{Labels: api.Labels{"role": "web"}},
		})
		allNodes := createGrant(t, f, api.CreateGrantRequest{
			User:         "all",
			Key:          newKey(t, "alice@laptop"),
			Options:      []string{"no-pty", "command=/usr/bin/backup --all"},
			ExpiresInS:   60,
			NodeSelector: api.NodeSelector{AllNodes: true},
		})
		if after := accessCursor(t, db); after == before {
			t.Error("access cursor did not change")
		}
		for _, want := range []struct {
			agent *servertest.Agent
			users []string
		}{{web, []string{"all", "labeled"}}, {db, []string{"all", "named"}}, {f.Join(t, "late"), []string{"all"}}} {
			if got := grantedUsers(t, want.agent); !slices.Equal(got, want.users) {
				t.Errorf("users on %s = %v, want %v", want.agent.Name, got, want.users)
			}
		}
		if !slices.Equal(byName.AssignedNodes, []string{"db"}) || !slices.Equal(byName.Nodes, []string{"db"}) ||
			!slices.Equal(byLabel.AssignedNodes, []string{"web"}) {
			t.Errorf("grants = %+v and %+v, want them assigned to db and web", byName, byLabel)
		}
		if allNodes.Comment != "alice@laptop" ||
			!strings.HasPrefix(allNodes.Fingerprint, "SHA256:") || allNodes.AssignedCount != 2 ||
			!allNodes.ExpiresAt.Equal(f.Clock.Now().Add(time.Minute)) ||
			!byName.ExpiresAt.Equal(f.Clock.Now().Add(api.DefaultGrantTTL)) {
			t.Errorf("wrong comment, fingerprint, node count or expiry: %+v", allNodes)
		}
		listed, err := f.Access.List(t.Context(), api.ListGrantsRequest{Node: "db"})
		if err != nil || len(listed.Items) != 2 || listed.Items[1].ID != byName.ID {
			t.Errorf("List(db) = %+v, %v; want two grants", listed, err)
		}

		f.Clock.Advance(time.Minute)
		if got := grantedUsers(t, db); !slices.Equal(got, []string{"named"}) {
			t.Errorf("users on db after expiry = %v, want [named]", got)
		}
		dbCursor, webCursor := accessCursor(t, db), accessCursor(t, web)
		revoked, err := f.Access.Revoke(t.Context(), api.RevokeGrantRequest{Grant: "named"})
		if err != nil || len(revoked.Revoked) != 1 || revoked.Revoked[0].State != api.GrantRevoked {
			t.Errorf("Revoke() = %+v, %v; want one revoked grant", revoked, err)
		}
		got := grantedUsers(t, db)
		if len(got) > 0 || accessCursor(t, db) == dbCursor || accessCursor(t, web) != webCursor {
			t.Errorf("users on db after Revoke = %v, want none and only db's cursor changed", got)
		}
		_, err = f.Access.Revoke(t.Context(), api.RevokeGrantRequest{Grant: byName.ID})
		if !errors.Is(err, api.NotFound) {
			t.Errorf("second Revoke() = %v, want NotFound", err)
		}
		grants, err := f.Access.List(t.Context(), api.ListGrantsRequest{IncludeInactive: true})
		if err != nil || len(grants.Items) != 3 {
			t.Errorf("List(IncludeInactive) = %+v, %v; want three grants", grants, err)
		}
		f.Clock.Advance(31 * 24 * time.Hour)
		if err := f.Access.Sweep(t.Context()); err != nil {
			t.Fatal(err)
		}
		if n := f.Count(t, `FROM grants`); n != 0 {
			t.Errorf("grants after Sweep = %d, want 0", n)
		}
	})
}

// Sequence numbers and cursors increase even if the server's clock is set back.
func TestSeqAndCursorAreMonotonic(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		web := f.Join(t, "web")
		d, first := fetchAccessDocument(t, web, 0)
		if first != f.Clock.Now().UnixMilli() || !d.ValidUntil.Equal(f.Clock.Now().Add(api.AccessDocumentTTL)) {
			t.Errorf("seq = %d, valid until %v; want both derived from the current time", first, d.ValidUntil)
		}
		f.Clock.Advance(-24 * time.Hour)
		if _, next := fetchAccessDocument(t, web, first); next <= first {
			t.Errorf("seq after setting the clock back = %d, want more than %d", next, first)
		}
		createGrant(t, f, api.CreateGrantRequest{User: "a", NodeSelector: api.NodeSelector{AllNodes: true}})
		before := accessCursor(t, web)
		createGrant(t, f, api.CreateGrantRequest{User: "b", NodeSelector: api.NodeSelector{AllNodes: true}})
		if after := accessCursor(t, web); after <= before {
			t.Errorf("cursor = %d, want more than %d", after, before)
		}
	})
}

func TestCreateRollsBackIfEventFails(t *testing.T) {
	t.Parallel()
	f := servertest.New(t, servertest.SQLite(t))
	f.Exec(t, `DROP TABLE events`)
	_, err := f.Access.Create(t.Context(), api.CreateGrantRequest{
		User: "deploy", Key: newKey(t, ""), NodeSelector: api.NodeSelector{AllNodes: true},
	})
	if err == nil || !strings.Contains(err.Error(), "no such table") {
		t.Errorf("Create() = %v, want the database error", err)
	}
	if n := f.Count(t, `FROM grants`); n != 0 {
		t.Errorf("grants = %d, want 0", n)
	}
}

func TestCreateRejectsInvalidGrants(t *testing.T) {
	t.Parallel()
	f := servertest.New(t, servertest.SQLite(t))
	f.Join(t, "web")
	revoked := f.Join(t, "revoked")
	if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: revoked.ID}); err != nil {
		t.Fatal(err)
	}
	_, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	block, err := ssh.MarshalPrivateKey(private, "")
	if err != nil {
		t.Fatal(err)
	}
	weak, err := rsa.GenerateKey(rand.Reader, 1024)
	if err != nil {
		t.Fatal(err)
	}
	weakKey, err := ssh.NewPublicKey(weak.Public())
	if err != nil {
		t.Fatal(err)
	}
	validKey := newKey(t, "me")
	for name, mutate := range map[string]func(*api.CreateGrantRequest){
		"private key":         func(r *api.CreateGrantRequest) { r.Key = string(pem.EncodeToMemory(block)) },
		"not a key":           func(r *api.CreateGrantRequest) { r.Key = "hunter2" },
		"two keys":            func(r *api.CreateGrantRequest) { r.Key = validKey + validKey },
		"key with options":    func(r *api.CreateGrantRequest) { r.Key = "cert-authority " + validKey },
		"truncated key":       func(r *api.CreateGrantRequest) { r.Key = validKey[:40] },
		"weak key":            func(r *api.CreateGrantRequest) { r.Key = string(ssh.MarshalAuthorizedKey(weakKey)) },
		"no user":             func(r *api.CreateGrantRequest) { r.User = "" },
		"newline in user":     func(r *api.CreateGrantRequest) { r.User = "a\nb" },
		"dash before user":    func(r *api.CreateGrantRequest) { r.User = "-oProxyCommand" },
		"cert-authority":      func(r *api.CreateGrantRequest) { r.Options = []string{"cert-authority"} },
		"comma in option":     func(r *api.CreateGrantRequest) { r.Options = []string{"no-pty,permitopen"} },
		"trailing backslash":  func(r *api.CreateGrantRequest) { r.Options = []string{`command=true\`} },
		"newline in option":   func(r *api.CreateGrantRequest) { r.Options = []string{"command=true\nssh-rsa"} },
		"no nodes":            func(r *api.CreateGrantRequest) { r.Nodes = nil },
		"nodes and all_nodes": func(r *api.CreateGrantRequest) { r.AllNodes = true },
		"TTL too long":        func(r *api.CreateGrantRequest) { r.ExpiresInS = 1 << 30 },
		"unknown node":        func(r *api.CreateGrantRequest) { r.Nodes = []string{"nobody"} },
		"revoked node":        func(r *api.CreateGrantRequest) { r.Nodes = []string{revoked.ID} },
	} {
		req := api.CreateGrantRequest{
			User: "deploy", Key: validKey, NodeSelector: api.NodeSelector{Nodes: []string{"web"}},
		}
		mutate(&req)
		err := req.Validate()
		if err == nil {
			_, err = f.Access.Create(t.Context(), req)
		}
		if code := api.AsError(err).Code; code != api.Invalid && code != api.NotFound && code != api.NodeInactive {
			t.Errorf("%s: error = %v, want the request rejected", name, err)
		} else if strings.Contains(err.Error(), "BEGIN") ||
			strings.Contains(err.Error(), "hunter2") || len(err.Error()) > 500 {
			t.Errorf("%s: error echoes the input: %v", name, err)
		}
	}
	if n := f.Count(t, `FROM grants`); n != 0 {
		t.Errorf("grants = %d, want 0", n)
	}
}

// A grant is rejected if it would make any node's access document too large.
func TestTooManyGrants(t *testing.T) {
	t.Parallel()
	f := servertest.New(t, servertest.SQLite(t))
	f.Join(t, "web")
	other := f.Join(t, "other")
	f.Exec(t, `WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 2500)
		INSERT INTO grants (id, local_user, public_key, fingerprint, comment, options,
			nodes, labels, all_nodes, created_at, expires_at)
		SELECT 'grant_' || i, 'u', 'ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA',
			'', '', '[]', '["' || $2 || '"]', '{}', FALSE, 1, $1 FROM n`,
		f.Clock.Now().Add(time.Hour).UnixMilli(), other.ID)
	createGrant(t, f, api.CreateGrantRequest{User: "deploy", NodeSelector: api.NodeSelector{Nodes: []string{"web"}}})
	req := api.CreateGrantRequest{User: "deploy", Key: newKey(t, ""), NodeSelector: api.NodeSelector{AllNodes: true}}
	if _, err := f.Access.Create(t.Context(), req); !errors.Is(err, api.TooLarge) {
		t.Errorf("Create() = %v, want %s", err, api.TooLarge)
	}
	req.NodeSelector = api.NodeSelector{Labels: api.Labels{"site": "a"}}
	createGrant(t, f, req)
	_, err := f.Enroll.UpdateNode(servertest.Admin(t), api.UpdateNodeRequest{Node: "other", SetLabels: req.Labels})
	servertest.WantCode(t, "label that selects another grant", err, api.TooLarge)
	e, err := other.Access.Fetch(other.Context(t.Context()), api.DocumentRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if data, err := json.Marshal(e); err != nil || len(data) > api.MaxBody {
		t.Errorf("access document has %d bytes, %v; want at most api.MaxBody", len(data), err)
	}
}

// Reported uses of a grant (SSH logins) are deduplicated, and accepted only from nodes
// that the grant selects. The resulting access_used events are rate-limited.
func TestRecordUses(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		web, db := f.Join(t, "web"), f.Join(t, "db")
		g := createGrant(t, f,
			api.CreateGrantRequest{User: "deploy", NodeSelector: api.NodeSelector{Nodes: []string{"web"}}})
		report := func(a *servertest.Agent, uses ...api.AccessLogEntry) {
			t.Helper()
			req := api.AccessLogRequest{Uses: uses}
			if err := req.Validate(); err != nil {
				t.Fatal(err)
			}
			if _, err := f.Access.RecordUses(a.Context(t.Context()), req); err != nil {
				t.Fatal(err)
			}
		}
		at := f.Clock.Now()
		one := api.AccessLogEntry{ID: "e.1.r.1", GrantID: g.ID, At: at.Add(-time.Minute)}
		two := api.AccessLogEntry{ID: "e.1.r.2", GrantID: g.ID, At: at}
		report(web, one, two, api.AccessLogEntry{ID: "e.1.r.3", GrantID: "grant_other", At: at})
		report(web, one, two)
		report(db, one)
		log, err := f.Access.ListUses(t.Context(), api.ListAccessLogRequest{})
		if err != nil || len(log.Items) != 2 {
			t.Fatalf("ListUses() = %+v, %v; want two uses", log, err)
		}
		want := api.GrantUse{
			ID: log.Items[0].ID, At: at, GrantID: g.ID, User: "deploy",
			Fingerprint: g.Fingerprint, Comment: "test-key", NodeID: web.ID, Node: "web",
		}
		if !reflect.DeepEqual(log.Items[0], want) {
			t.Errorf("got %+v, want %+v", log.Items[0], want)
		}
		listed, err := f.Access.List(t.Context(), api.ListGrantsRequest{User: "deploy"})
		if err != nil || len(listed.Items) != 1 || listed.Items[0].LastUsedNode != "web" ||
			!listed.Items[0].LastUsedAt.Equal(at) {
			t.Errorf("List() = %+v, %v; want the last use on web", listed, err)
		}
		if n := f.Count(t, `FROM events WHERE kind = 'access_used'`); n != 1 {
			t.Errorf("access_used events = %d, want 1", n)
		}
		f.Clock.Advance(time.Minute)
		// Year 10000 cannot be encoded in JSON.
		report(web, api.AccessLogEntry{ID: "e.1.r.4", GrantID: g.ID, At: time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC)})
		listed, err = f.Access.List(t.Context(), api.ListGrantsRequest{User: "deploy"})
		if err != nil || !listed.Items[0].LastUsedAt.Equal(f.Clock.Now()) {
			t.Errorf("List() = %+v, %v; want the future timestamp clamped to now", listed, err)
		}
		var many []api.AccessLogEntry
		for i := range api.MaxAccessLogEntries {
			many = append(many, api.AccessLogEntry{ID: fmt.Sprintf("e.2.r.%d", i), GrantID: g.ID, At: at})
		}
		report(web, many...)
		for i := range many {
			many[i].ID += "x"
		}
		report(web, many...)
		if n := f.Count(t, `FROM grant_uses`); n != 1000 {
			t.Errorf("stored uses = %d, want 1000", n)
		}
	})
}

func TestRelabelingChangesGrants(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a, site := f.Join(t, "web"), api.Labels{"site": "a"}
		for name, selector := range map[string]api.NodeSelector{"a": {Labels: site}, "b": {Nodes: []string{"web"}}} {
			createGrant(t, f, api.CreateGrantRequest{User: name, NodeSelector: selector})
		}
		check := func(req api.UpdateNodeRequest, want int) {
			t.Helper()
			before := accessCursor(t, a)
			f.UpdateNode(t, req)
			if got := grantedUsers(t, a); len(got) != want || accessCursor(t, a) == before {
				t.Errorf("after %+v: node has %v, want %d grants and a new cursor", req, got, want)
			}
		}
		check(api.UpdateNodeRequest{Node: a.ID, SetLabels: site}, 2)
		check(api.UpdateNodeRequest{Node: a.ID, Name: "front", UnsetLabels: []string{"site"}}, 1)
	})
}
