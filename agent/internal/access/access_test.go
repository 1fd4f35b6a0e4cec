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

// newService returns a service and a signer that it trusts.
func newService(t *testing.T) (*Service, seal.Signer) {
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
	return New(Config{
		NodeID: "node_1", Dir: localapi.PublicDirFor(filepath.Join(dir, "state")), Journal: j, Clock: time.Now,
		Keys: staticKeys{"k": private.Public().(ed25519.PublicKey)}, Log: slog.New(slog.DiscardHandler),
	}), signer
}

type staticKeys seal.Keys

func (k staticKeys) SigningKeys() seal.Keys { return seal.Keys(k) }

func signAccessDocument(t *testing.T, signer seal.Signer, keys ...api.AccessKey) api.Envelope {
	t.Helper()
	now := time.Now()
	for i := range keys {
		keys[i].Key, keys[i].ExpiresAt = key, now.Add(time.Hour)
	}
	data, err := json.Marshal(api.AccessDocument{
		Cursor: 7, ServerTime: now, ValidUntil: now.Add(api.AccessDocumentTTL), Keys: keys,
	})
	if err != nil {
		t.Fatal(err)
	}
	return signer.Sign(seal.TagAccess, "node_1", now.UnixMilli(), data)
}

func lookupLines(t *testing.T, s *Service, req Request) []string {
	t.Helper()
	res, err := s.Lookup(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	return res.Lines
}

// Each key yields exactly one line with its options escaped. Keys that could
// inject anything else are dropped.
func TestAuthorizedKeysLines(t *testing.T) {
	t.Parallel()
	s, signer := newService(t)
	cursor, err := s.Apply(signAccessDocument(t, signer,
		api.AccessKey{User: "root"},
		api.AccessKey{User: "a", Options: []string{"no-pty", `command=say "a, b" \"c"`}},
		api.AccessKey{User: "a", Options: []string{"cert-authority"}},
		api.AccessKey{User: "a", Options: []string{"command=x\nssh-rsa AAAA"}},
		api.AccessKey{User: "a\nb"},
	))
	if err != nil || cursor != "7" {
		t.Fatalf("Apply() = %q, %v; want cursor 7", cursor, err)
	}
	for user, want := range map[string][]string{
		"root": {key}, "a": {`no-pty,command="say \"a, b\" \\"c\"" ` + key}, "b": nil, "": nil,
	} {
		for _, filter := range []string{"", fingerprint, strings.Fields(key)[1]} {
			if got := lookupLines(t, s, Request{user, filter}); !slices.Equal(got, want) {
				t.Errorf("%q, %q: got %q, want %q", user, filter, got, want)
			}
		}
		if got := lookupLines(t, s, Request{user, "SHA256:other"}); len(got) > 0 {
			t.Errorf("user %q with an unknown key: got %q, want no keys", user, got)
		}
	}
}

// The snapshot (the copy of the access document on disk) survives a restart, is
// rejected if it was modified or belongs to another node, and is removed if it cannot
// be updated.
func TestSnapshot(t *testing.T) {
	t.Parallel()
	s, signer := newService(t)
	if _, err := s.Apply(signAccessDocument(t, signer, api.AccessKey{User: "root"})); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(string(s.cfg.Dir), snapshotFile)
	original, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	restarted := func(node string) *Service {
		cfg := s.cfg
		cfg.NodeID = node
		return New(cfg)
	}
	req := Request{User: "root"}
	if got := lookupLines(t, restarted("node_1"), req); len(got) != 1 {
		t.Errorf("after a restart: got %q, want one key", got)
	}
	if got := lookupLines(t, restarted("node_2"), req); len(got) != 0 {
		t.Errorf("as another node: got %q, want no keys", got)
	}
	for name, text := range map[string]string{
		"changed":   strings.Replace(string(original), `\"root\"`, `\"toor\"`, 1),
		"truncated": string(original[:len(original)/2]),
		"empty":     "",
		"no anchor": strings.Replace(string(original), `"anchor"`, `"other"`, 1),
	} {
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		for _, user := range []string{"root", "toor"} {
			res := LookupOffline(s.cfg.Dir, Request{User: user}, time.Now())
			if len(res.Lines) > 0 || res.DenyReason == "" || len(lookupLines(t, restarted("node_1"), req)) > 0 {
				t.Errorf("%s: got %+v, want a deny reason and no keys, also after a restart", name, res)
			}
		}
	}

	if err := os.RemoveAll(string(s.cfg.Dir)); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(string(s.cfg.Dir), nil, 0o600); err != nil { // prevents creating the directory
		t.Fatal(err)
	}
	_, err = s.Apply(signAccessDocument(t, signer, api.AccessKey{User: "next"}))
	if err != nil || len(lookupLines(t, s, Request{User: "next"})) != 1 {
		t.Errorf("document was not applied when the snapshot was unwritable: %v", err)
	}
	// A stale snapshot is removed even if the previous write also failed.
	target := t.TempDir()
	err = errors.Join(
		os.Remove(string(s.cfg.Dir)),
		os.Symlink(target, string(s.cfg.Dir)),
		os.WriteFile(path, original, 0o644),
	)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Apply(signAccessDocument(t, signer, api.AccessKey{User: "next"})); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Stat(stale snapshot) = %v, want ErrNotExist", err)
	}
}

// sshd looks up a key more than once per login, but only one use is reported.
func TestUsesAreReportedOnce(t *testing.T) {
	t.Parallel()
	s, signer := newService(t)
	e := signAccessDocument(t, signer, api.AccessKey{User: "root", GrantID: "grant_1"},
		api.AccessKey{User: "deploy", GrantID: "grant_2"})
	for range 3 {
		if _, err := s.Apply(e); err != nil {
			t.Fatal(err)
		}
		lookupLines(t, s, Request{"root", fingerprint})
		lookupLines(t, s, Request{"deploy", fingerprint})
		lookupLines(t, s, Request{"deploy", ""})
	}
	var sent []string
	send := func(uses []api.AccessLogEntry) error {
		for _, u := range uses {
			sent = append(sent, u.GrantID)
		}
		return api.AccessLogRequest{Uses: uses}.Validate()
	}
	if err := s.Flush(func([]api.AccessLogEntry) error { return os.ErrDeadlineExceeded }); err == nil {
		t.Error("Flush did not return the send error")
	}
	if err := s.Flush(send); err != nil {
		t.Error(err)
	}
	if err := s.Flush(send); err != nil || !slices.Equal(sent, []string{"grant_1", "grant_2"}) {
		t.Errorf("sent %v, %v; want each grant once", sent, err)
	}
}

func TestTimeAnchorNeverGoesBackward(t *testing.T) {
	t.Parallel()
	localTime := time.Now()
	server := localTime.Add(time.Hour) // the local clock is behind
	anchor := newTimeAnchor(server, localTime)
	for delta, want := range map[time.Duration]time.Duration{0: 0, time.Minute: time.Minute, -48 * time.Hour: 0} {
		if got := anchor.estimateServerTime(localTime.Add(delta)).Sub(server); got < want || got > want+time.Minute {
			t.Errorf("local clock moved by %v: server time moved by %v, want about %v", delta, got, want)
		}
	}
	if anchor.Boot == "" {
		t.Skip("uptime is available only on Linux")
	}
	anchor.UptimeMS -= time.Hour.Milliseconds()
	if got := anchor.estimateServerTime(localTime.Add(-48 * time.Hour)).Sub(server); got < time.Hour {
		t.Errorf("server time advanced by %v after an hour of uptime, want at least 1h", got)
	}
}
