// Package docsync keeps the node's copies of signed documents up to date: its
// configuration, secret sets, SSH access list, routes and mesh peers. See
// PROTOCOL.md, "Envelopes" and "Cursors".
package docsync

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// Config holds the dependencies common to all Syncers.
type Config struct {
	Interval time.Duration // refetch this often even if the cursor is unchanged
	Node     *state.Node
	Events   EventRecorder // optional; rejected documents are always logged
	Client   *serverclient.Client
	Runner   *loop.Runner
	Log      *slog.Logger
}

// An EventRecorder reports rejected documents to the server as node events.
type EventRecorder interface{ Record(kind, message string) }

// A store holds the local copy of one document.
type store interface {
	// load returns the sequence number and cursor of the saved copy, if any.
	load() (seq int64, cursor string)
	// apply stores a verified document and returns its cursor. An *api.Error means
	// that the document is invalid; any other error is retried.
	apply(api.Envelope) (cursor string, err error)
}

type endpoint = api.Endpoint[api.DocumentRequest, api.Envelope]

// Syncer fetches one document periodically and whenever the server reports a new
// cursor (version) for it. Either call Run, or call Sync repeatedly.
type Syncer struct {
	cfg      Config
	name     string
	endpoint endpoint
	tag      seal.Tag
	store    store
	wakeup   loop.Signal
	optional bool // not fetched until the server reports a cursor for it

	fetchMu   sync.Mutex // guards seq and the store
	seq       int64      // sequence number of the newest document applied
	fetchedAt time.Time
	throttle  loop.Throttle

	mu      sync.Mutex
	cursor  string // cursor of the last fetch
	pending string // a different cursor observed after that fetch, or ""
}

func newSyncer(cfg Config, name string, e endpoint, tag seal.Tag, store store) *Syncer {
	s := &Syncer{cfg: cfg, name: name, endpoint: e, tag: tag, store: store, wakeup: loop.NewSignal()}
	s.seq, s.cursor = store.load()
	return s
}

// Run syncs the document until ctx is done or the node is revoked.
func (s *Syncer) Run(ctx context.Context) error {
	return s.cfg.Runner.Run(ctx, s.name, s.wakeup, s.step)
}

func (s *Syncer) step(ctx context.Context) (time.Duration, error) {
	if err := s.Sync(ctx); err != nil {
		return 0, err
	}
	s.throttle.Wait(ctx)
	return s.cfg.Interval, nil
}

// ObserveCursor marks the document as stale if cursor differs from the last one
// fetched, and reports whether it did. It is safe for concurrent use.
func (s *Syncer) ObserveCursor(cursor string) (stale bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if cursor == "" || cursor == s.cursor {
		return false
	}
	s.pending = cursor
	s.wakeup.Notify()
	return true
}

// Sync fetches the document if it is stale or the resync interval has passed.
// An invalid document is reported as a node event, not as an error.
func (s *Syncer) Sync(ctx context.Context) error {
	s.mu.Lock()
	pending, unused := s.pending, s.optional && s.cursor == ""
	s.mu.Unlock()
	if pending == "" && (unused || time.Since(s.fetchedAt) < s.cfg.Interval) {
		return nil
	}
	cursor, err := s.fetch(ctx)
	if err != nil {
		return err
	}
	s.fetchedAt = time.Now()

	s.mu.Lock()
	defer s.mu.Unlock()
	s.cursor = cmp.Or(cursor, pending, s.cursor)
	if s.pending == pending || s.pending == s.cursor { // otherwise it changed during the fetch
		s.pending = ""
	}
	return nil
}

// syncNow fetches the document even if it is up to date. Unlike Sync, it fails if
// the document is unusable, and is safe for concurrent use.
func (s *Syncer) syncNow(ctx context.Context) error {
	cursor, err := s.fetch(ctx)
	if err == nil && cursor == "" {
		err = errors.New("the document is unavailable or invalid; see the node's events")
	}
	return err
}

// fetch downloads and applies the document. The cursor is empty if the document
// is unavailable or invalid.
func (s *Syncer) fetch(ctx context.Context) (cursor string, err error) {
	s.fetchMu.Lock()
	defer s.fetchMu.Unlock()
	envelope, err := serverclient.Call(ctx, s.cfg.Client, s.endpoint, api.DocumentRequest{After: s.seq}, 0)
	if retry.IsRejected(err) { // for example, by an older server
		s.cfg.Log.Debug("the server does not provide this document", "document", s.name, "err", err)
		return "", nil
	}
	if err != nil {
		return "", err
	}
	cursor, err = s.verifyAndApply(envelope)
	if _, invalid := errors.AsType[*api.Error](err); invalid {
		s.cfg.Log.Error(s.name+" document rejected", "seq", envelope.Seq, "err", err)
		if s.cfg.Events != nil {
			s.cfg.Events.Record(s.name+"_refused", err.Error())
		}
		return "", nil
	}
	return cursor, err
}

// verifyAndApply rejects documents that are forged, replayed or for another node.
func (s *Syncer) verifyAndApply(e api.Envelope) (cursor string, err error) {
	if err := seal.Verify(e, s.tag, s.cfg.Node.ID(), s.cfg.Node.SigningKeys()); err != nil {
		return "", err
	}
	if e.Seq <= s.seq {
		return "", api.Errorf(api.SignatureInvalid,
			"replayed %s document: sequence number %d is not newer than %d", s.name, e.Seq, s.seq)
	}
	if cursor, err = s.store.apply(e); err == nil {
		s.seq = e.Seq
	}
	return cursor, err
}
