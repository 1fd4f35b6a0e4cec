// Package access answers this machine's sshd: which keys may log in as a user,
// whether the server can be reached or not (PROTOCOL.md section 7.4).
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
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// KeysEndpoint is how a program of this machine asks its agent who may log in.
var KeysEndpoint = api.Endpoint[Request, Response]{Method: http.MethodPost, Path: "/authorized-keys"}

// Request is about a local user; and about one key, where that is known.
type Request struct {
	User string `json:"user"`
	Key  string `json:"key,omitempty"` // its fingerprint, or itself in base64: sshd's %f or %k
}

// Response is lines for sshd, as in a file authorized_keys.
type Response struct {
	Lines      []string `json:"lines"`
	DenyReason string   `json:"why,omitempty"` // nobody is let in at all
}

// usesBox is where uses wait in the journal.
const usesBox = "access-uses"

// Service knows who may log in. Fill the exported fields, and Load it.
type Service struct {
	Node    string
	Folder  localapi.PublicDir
	Journal *journal.Journal
	Trusted func() seal.Keys // that sign for the server
	Clock   func() time.Time // this machine's
	Log     *slog.Logger
	Used    func() // there is a use to tell

	mu     sync.Mutex
	known  *snapshot            // nil before there is any
	lately map[string]time.Time // when the use of a grant was noted
	unkept bool                 // the last copy could not be written
}

// Load takes up what the agent knew when it ended, and returns the cursor of that.
func (s *Service) Load() (cursor string) {
	there, err := read(s.Folder)
	if err == nil && there.NodeID != s.Node {
		err = errors.New("it is of another node")
	}
	if err == nil {
		there.Keys = s.Trusted()
		err = there.verify()
	}
	if err != nil {
		s.Log.Debug("who may log in is not known here before the server says it", "err", err)
		return ""
	}
	s.known = there
	return there.cursor()
}

// Apply has a verified document take the place of what was known. It holds at once,
// also where the disk takes no copy: then the old one goes, which might let in
// somebody who is no longer to be.
func (s *Service) Apply(e api.Envelope) (cursor string, err error) {
	next := &snapshot{NodeID: s.Node, Keys: s.Trusted(), Envelope: e}
	if err := next.verify(); err != nil {
		return "", err
	}
	next.Noted = note(next.document.ServerTime, s.Clock())
	text, err := json.Marshal(next)
	if err != nil {
		return "", fmt.Errorf("encode access: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.known = next
	err = s.Folder.Write(copyName, text)
	if err != nil { // each time: a write may fail though there is a copy then
		err = errors.Join(err, s.Folder.Remove(copyName))
	}
	if err != nil && !s.unkept {
		s.Log.Warn("nobody could log in while the agent does not run: what it knows of that cannot be written", "err", err)
	}
	s.unkept = err != nil
	return next.cursor(), nil
}

// Answer is for sshd.
func (s *Service) Lookup(_ context.Context, q Request) (a Response, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.known == nil {
		return Response{DenyReason: "this node was not told yet who may log in"}, nil
	}
	a, first := s.known.answer(q, s.Clock())
	if first != nil && q.Key != "" {
		s.note(first.GrantID)
	}
	return a, nil
}

// again is how long the same grant is not noted once more: sshd asks twice for one
// login, and who only knows a public key may offer it as often as he likes.
const again = time.Minute

func (s *Service) note(grant string) {
	now := s.known.Noted.now(s.Clock())
	maps.DeleteFunc(s.lately, func(_ string, at time.Time) bool { return now.Sub(at).Abs() >= again })
	if _, told := s.lately[grant]; told {
		return
	}
	if s.lately == nil {
		s.lately = map[string]time.Time{}
	}
	s.lately[grant] = now
	err := s.Journal.Enqueue(usesBox, api.MaxAccessUses, func(id string) any { return api.AccessUse{ID: id, GrantID: grant, At: now.UTC()} })
	if err != nil { // as with a full disk, on which one may have to log in
		s.Log.Warn("the use of a grant was not noted", "grant", grant, "err", err)
	}
	s.Used()
}

// Tell tells of all uses that were not told yet, the oldest first.
func (s *Service) Tell(tell func([]api.AccessUse) error) error {
	return journal.Flush(s.Journal, usesBox, api.MaxAccessUses, tell)
}
