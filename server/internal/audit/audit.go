// Package audit keeps who changed what, and who was refused what, in a chain that
// nobody changes unseen: each entry holds the hash of the one before it, and is
// signed with a key that is not in the database (PROTOCOL.md section 13.17).
package audit

import (
	"context"
	"database/sql"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// CheckpointFile is the usual name of a Service's File.
const CheckpointFile = "audit.json"

// Service writes and reads the audit.
type Service struct {
	store          *store.Store
	authority      *pki.Authority
	checkpointPath string // outside of the database: the newest entry that was seen there
	log            *slog.Logger

	written atomic.Bool // since the last Mark

	mu     sync.Mutex
	marked api.AuditCheckpoint // what File holds
	counts counts
}

// New returns a Service that signs entries with authority and stores its
// checkpoint at checkpointPath.
func New(st *store.Store, authority *pki.Authority, checkpointPath string, log *slog.Logger) *Service {
	return &Service{
		store:          st,
		authority:      authority,
		checkpointPath: checkpointPath,
		log:            log,
	}
}

// Action is who does what.
type Action struct {
	ActorID, Actor string // id and name of the operator token, or the id of the node
	Address        string // from which
	Call           string // as POST /api/v1/nodes/{node}/revoke
	Target         string // what stands for the names in braces
}

// WithAction has the first Update of the returned context write an entry for act, in
// its own transaction: there is no change without one, and none for what was undone.
func (s *Service) WithAction(ctx context.Context, act Action) context.Context {
	return store.WithPreCommitHook(ctx, func(tx *store.Tx) error {
		return s.append(tx, act, api.AuditOK, summary(tx.Notes()), 1)
	})
}

// write adds an entry that stands by itself, whatever becomes of the request.
func (s *Service) write(ctx context.Context, act Action, outcome, said string, times int64) error {
	ctx = store.WithPreCommitHook(store.WithoutHooks(context.WithoutCancel(ctx)), func(tx *store.Tx) error {
		return s.append(tx, act, outcome, said, times)
	})
	return s.store.Mutate(ctx, func(*store.Tx) error { return nil })
}

// append is only called in a coda: so nobody else looks for the last entry meanwhile.
func (s *Service) append(tx *store.Tx, act Action, outcome, said string, times int64) error {
	e := api.AuditEntry{
		At: tx.Now, ActorID: clean(act.ActorID), Actor: clean(act.Actor), Address: clean(act.Address),
		Operation: act.Call, Target: clean(act.Target), Outcome: outcome, Summary: clean(said), Count: times,
	}
	err := tx.QueryRow(`SELECT seq, hash FROM audit ORDER BY seq DESC LIMIT 1`).Scan(&e.Seq, &e.Previous)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return fmt.Errorf("read the end of the audit: %w", err)
	}
	e.Seq++
	e = s.authority.Signer().SignAudit(e)
	_, err = tx.Exec(`
		INSERT INTO audit (seq, at, actor_id, actor, address, operation, target, outcome, summary, request_count, previous_hash, hash, signature, key_id)
		VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14)`,
		e.Seq, e.At.UnixMilli(), e.ActorID, e.Actor, e.Address, e.Operation, e.Target, e.Outcome, e.Summary, e.Count,
		e.Previous, e.Hash, base64.StdEncoding.EncodeToString(e.Signature), e.Key)
	if err != nil {
		return fmt.Errorf("write to the audit: %w", err)
	}
	tx.After(func() { s.written.Store(true) })
	return nil
}

// maxNotes are told of one change; a deployment on a whole fleet has thousands.
const maxNotes = 4

// summary is what a transaction did, as far as one can read it.
func summary(notes []string) string {
	text := strings.Join(notes[:min(len(notes), maxNotes)], "; ")
	if more := len(notes) - maxNotes; more > 0 {
		text += fmt.Sprintf("; and %d more", more)
	}
	return text
}

// token finds what somebody gave in the place of a name.
var token = regexp.MustCompile(`bkn_([a-z]+)_\w+`)

// clean makes text short and storable, and takes tokens out of it.
func clean(text string) string {
	text = strings.ReplaceAll(strings.ToValidUTF8(text, "�"), "\x00", "�")
	return api.Truncate(token.ReplaceAllString(text, "bkn_${1}_…"), 800)
}
