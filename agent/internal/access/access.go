// Package access supplies sshd with the keys that may log in as a local user, even
// while the server is unreachable. See PROTOCOL.md, "SSH access".
package access

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/journal"
	"github.com/beckon-fleet/beckon/agent/internal/localapi"
	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/api"
)

// KeysEndpoint is the local API endpoint that returns a user's authorized keys.
var KeysEndpoint = api.Endpoint[Request, Response]{Method: http.MethodPost, Path: "/authorized-keys"}

// Request selects a local user and, optionally, one key.
type Request struct {
	User string `json:"user"`
	Key  string `json:"key,omitempty"` // fingerprint or base64 key: sshd's %f or %k
}

// Response lists the matching keys.
type Response struct {
	Lines      []string `json:"lines"`                 // in authorized_keys format
	DenyReason string   `json:"deny_reason,omitempty"` // set if all logins are denied
}

const (
	accessLogOutbox = "access-uses"

	// dedupWindow is the minimum time between two recorded uses of the same grant (an
	// authorization for one SSH key). sshd looks up a key twice per login, and anyone
	// who knows a public key can trigger lookups.
	dedupWindow = time.Minute
)

// Config holds the dependencies of a Service.
type Config struct {
	NodeID  string
	Dir     localapi.PublicDir
	Journal *journal.Journal
	Keys    serverclient.KeySource
	Clock   func() time.Time // local clock
	Log     *slog.Logger
}

// Service holds the node's SSH access list. It is safe for concurrent use.
type Service struct {
	cfg         Config
	useRecorded loop.Signal // notified when a use is journaled

	mu         sync.Mutex
	current    *snapshot            // nil until an access list is loaded or applied
	lastUse    map[string]time.Time // by grant ID
	saveFailed bool
}

// New returns a Service initialized from the snapshot on disk, if that is valid.
func New(cfg Config) *Service {
	s := &Service{cfg: cfg, useRecorded: loop.NewSignal(), lastUse: map[string]time.Time{}}
	if err := s.load(); err != nil {
		cfg.Log.Debug("no saved access list; waiting for the server", "err", err)
	}
	return s
}

func (s *Service) load() error {
	saved, err := readSnapshot(s.cfg.Dir)
	if err != nil {
		return err
	}
	if saved.NodeID != s.cfg.NodeID {
		return errors.New("the access list belongs to another node")
	}
	saved.Keys = s.cfg.Keys.SigningKeys()
	if err := saved.verify(); err != nil {
		return err
	}
	s.current = saved
	return nil
}

// Cursor returns the cursor (version number) of the current access list, or ""
// if there is none.
func (s *Service) Cursor() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current == nil {
		return ""
	}
	return s.current.cursor()
}

// Apply verifies a signed access list, makes it current and returns its cursor. The
// list takes effect even if it cannot be saved. In that case the old snapshot on disk
// is removed, because it may contain revoked keys.
func (s *Service) Apply(e api.Envelope) (cursor string, err error) {
	next := &snapshot{NodeID: s.cfg.NodeID, Keys: s.cfg.Keys.SigningKeys(), Envelope: e}
	if err := next.verify(); err != nil {
		return "", err
	}
	next.Anchor = newTimeAnchor(next.document.ServerTime, s.cfg.Clock())
	data, err := json.Marshal(next)
	if err != nil {
		return "", fmt.Errorf("encode access list: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.current = next
	if err = s.cfg.Dir.Write(snapshotFile, data); err != nil {
		// Remove it after every failure: even a failed write can leave a file.
		err = errors.Join(err, s.cfg.Dir.Remove(snapshotFile))
		if !s.saveFailed {
			s.cfg.Log.Warn("failed to save the access list; SSH logins will fail if the agent stops", "err", err)
		}
	}
	s.saveFailed = err != nil
	return next.cursor(), nil
}

// Lookup implements [KeysEndpoint]. A match for a specific key is recorded as a use
// of its grant.
func (s *Service) Lookup(_ context.Context, req Request) (Response, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current == nil {
		return Response{DenyReason: "the access list has not been received from the server yet"}, nil
	}
	res, first := s.current.lookup(req, s.cfg.Clock())
	if first != nil && req.Key != "" {
		s.recordUse(first.GrantID)
	}
	return res, nil
}

// recordUse journals a use of grant. The caller must hold s.mu.
func (s *Service) recordUse(grant string) {
	now := s.current.Anchor.estimateServerTime(s.cfg.Clock())
	maps.DeleteFunc(s.lastUse, func(_ string, at time.Time) bool { return now.Sub(at).Abs() >= dedupWindow })
	if _, recent := s.lastUse[grant]; recent {
		return
	}
	s.lastUse[grant] = now
	err := s.cfg.Journal.Enqueue(accessLogOutbox, api.MaxAccessLogEntries, func(id string) any {
		return api.AccessLogEntry{ID: id, GrantID: grant, At: now.UTC()}
	})
	if err != nil { // allow the login anyway: it may be needed to fix a full disk
		s.cfg.Log.Warn("failed to record the use of a grant", "grant", grant, "err", err)
	}
	s.useRecorded.Notify()
}

// Flush passes the unreported uses to send, oldest first, and deletes them if it
// succeeds.
func (s *Service) Flush(send func([]api.AccessLogEntry) error) error {
	return journal.Flush(s.cfg.Journal, accessLogOutbox, api.MaxAccessLogEntries, send)
}
