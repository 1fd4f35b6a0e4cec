package access

import (
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/journal"
	"github.com/beckon-fleet/beckon/agent/internal/localapi"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

const (
	key         = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJfSxAbPzjHcBD7sWqMhrlYlgLYcZzzXQMJ5oCkBQbmx"
	fingerprint = "SHA256:+1JB6rfCceGcU5K1C7491MxbSW/4iNWf0NdCbvVsqbU"
)

// node is the service of a node, and who signs for its server.
func node(t *testing.T) (*Service, seal.Signer) {
	t.Helper()
	_, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	signer := seal.Signer{ID: "k", Private: private}
	dir := t.TempDir()
	j, err := journal.Open(filepath.Join(dir, "journal.db"), time.Now)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { j.Close() })
	return &Service{
		Node: "node_1", Folder: localapi.PublicDirFor(filepath.Join(dir, "state")), Journal: j, Clock: time.Now, Used: func() {},
		Trusted: func() seal.Keys { return seal.Keys{"k": private.Public().(ed25519.PublicKey)} }, Log: slog.New(slog.DiscardHandler),
	}, signer
}

func signed(t *testing.T, by seal.Signer, keys ...api.AccessKey) api.Envelope {
	t.Helper()
	now := time.Now()
	for i := range keys {
		keys[i].Key, keys[i].ExpiresAt = key, now.Add(time.Hour)
	}
	text, err := json.Marshal(api.AccessDocument{Cursor: 7, ServerTime: now, ValidUntil: now.Add(api.AccessDocumentTTL), Keys: keys})
	if err != nil {
		t.Fatal(err)
	}
	return by.Sign(seal.TagAccess, "node_1", now.UnixMilli(), text)
}

func ask(t *testing.T, s *Service, q Request) []string {
	t.Helper()
	a, err := s.Lookup(t.Context(), q)
	if err != nil {
		t.Fatal(err)
	}
	return a.Lines
}

// What sshd gets is one line for a key, whatever an option holds; and nothing of a key
// that would be more than that.
func TestLines(t *testing.T) {
	t.Parallel()
	s, signer := node(t)
	cursor, err := s.Apply(signed(
		t, signer,
		api.AccessKey{User: "root"}, api.AccessKey{User: "a", Options: []string{"no-pty", `command=say "a, b" \"c"`}},
		api.AccessKey{User: "a", Options: []string{"cert-authority"}}, api.AccessKey{User: "a", Options: []string{"command=x\nssh-rsa AAAA"}},
		api.AccessKey{User: "a\nb"},
	))
	if err != nil || cursor != "7" {
		t.Fatalf("taken as %q, %v", cursor, err)
	}
	for user, want := range map[string][]string{"root": {key}, "a": {`no-pty,command="say \"a, b\" \\"c\"" ` + key}, "b": nil, "": nil} {
		for _, about := range []string{"", fingerprint, strings.Fields(key)[1]} {
			if got := ask(t, s, Request{user, about}); !slices.Equal(got, want) {
				t.Errorf("%q, %q: got %q, want %q", user, about, got, want)
			}
		}
		if got := ask(t, s, Request{user, "SHA256:other"}); len(got) > 0 {
			t.Errorf("%q, another key: got %q", user, got)
		}
	}
}

// Who is let in is known after a restart, and from the copy alone; but not from one
// that was changed, or is another node's. A disk that takes no copy keeps no old one.
func TestCopy(t *testing.T) {
	t.Parallel()
	s, signer := node(t)
	if _, err := s.Apply(signed(t, signer, api.AccessKey{User: "root"})); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(string(s.Folder), copyName)
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	restarted := func(node string) *Service {
		next := &Service{Node: node, Folder: s.Folder, Journal: s.Journal, Trusted: s.Trusted, Clock: time.Now, Log: s.Log, Used: s.Used}
		next.Load()
		return next
	}
	asked := Request{User: "root"}
	if got := ask(t, restarted("node_1"), asked); len(got) != 1 {
		t.Errorf("after a restart: %q", got)
	}
	if got := ask(t, restarted("node_2"), asked); len(got) != 0 {
		t.Errorf("as another node: %q", got)
	}
	for name, text := range map[string]string{
		"changed": strings.Replace(string(whole), `\"root\"`, `\"toor\"`, 1), "cut off": string(whole[:len(whole)/2]), "empty": "",
	} {
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		for _, user := range []string{"root", "toor"} {
			if a := LookupOffline(s.Folder, Request{User: user}, time.Now()); len(a.Lines) > 0 || a.DenyReason == "" || len(ask(t, restarted("node_1"), asked)) > 0 {
				t.Errorf("%s: %+v", name, a)
			}
		}
	}

	if err := os.RemoveAll(string(s.Folder)); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(string(s.Folder), nil, 0o600); err != nil { // no folder can be made there
		t.Fatal(err)
	}
	if _, err := s.Apply(signed(t, signer, api.AccessKey{User: "next"})); err != nil || len(ask(t, s, Request{User: "next"})) != 1 {
		t.Errorf("without a copy nobody is let in: %v", err)
	}
	// An old copy that cannot be replaced goes, also where one could not be written before.
	elsewhere := t.TempDir()
	err = errors.Join(os.Remove(string(s.Folder)), os.Symlink(elsewhere, string(s.Folder)), os.WriteFile(path, whole, 0o644))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Apply(signed(t, signer, api.AccessKey{User: "next"})); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("an old copy stays: %v", err)
	}
}

// sshd asks more than once for a login.
func TestUsesAreToldOnce(t *testing.T) {
	t.Parallel()
	s, signer := node(t)
	e := signed(t, signer, api.AccessKey{User: "root", GrantID: "grant_1"}, api.AccessKey{User: "deploy", GrantID: "grant_2"})
	for range 3 {
		if _, err := s.Apply(e); err != nil {
			t.Fatal(err)
		}
		ask(t, s, Request{"root", fingerprint})
		ask(t, s, Request{"deploy", fingerprint})
		ask(t, s, Request{"deploy", ""})
	}
	var told []string
	tell := func(uses []api.AccessUse) error {
		for _, u := range uses {
			told = append(told, u.GrantID)
		}
		return api.AccessLogRequest{Uses: uses}.Validate()
	}
	if err := s.Tell(func([]api.AccessUse) error { return os.ErrDeadlineExceeded }); err == nil {
		t.Error("it was told to nobody")
	}
	if err := s.Tell(tell); err != nil {
		t.Error(err)
	}
	if err := s.Tell(tell); err != nil || !slices.Equal(told, []string{"grant_1", "grant_2"}) {
		t.Errorf("told was %v, %v", told, err)
	}
}

// A clock that goes on shows the time, one that was set back shows no earlier one.
func TestMoment(t *testing.T) {
	t.Parallel()
	clock := time.Now()
	server := clock.Add(time.Hour) // this clock is behind
	m := note(server, clock)
	for by, want := range map[time.Duration]time.Duration{0: 0, time.Minute: time.Minute, -48 * time.Hour: 0} {
		if got := m.now(clock.Add(by)).Sub(server); got < want || got > want+time.Minute {
			t.Errorf("%v later it is %v later", by, got)
		}
	}
	if m.Boot == "" {
		t.Skip("this system does not say how long it runs: use Linux")
	}
	m.UptimeMS -= time.Hour.Milliseconds()
	if got := m.now(clock.Add(-48 * time.Hour)).Sub(server); got < time.Hour {
		t.Errorf("after an hour, with a clock that was set back, it is %v later", got)
	}
}
