// Package audit maintains a tamper-evident log of changes and rejected
// requests. Each entry includes the hash of the previous one and is signed with
// a key that cannot be decrypted with the database alone. Each server records the
// latest entry in a checkpoint file, so that truncation can be detected too. See
// docs/operator-api.md.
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

// CheckpointFile is the name of the checkpoint in the data directory.
const CheckpointFile = "audit-checkpoint.json"

// Service writes and reads the audit log. It is safe for concurrent use.
type Service struct {
	store          *store.Store
	authority      *pki.Authority
	checkpointPath string
	log            *slog.Logger

	dirty atomic.Bool // this server has appended entries since the last checkpoint
	poll  atomic.Bool // other servers may append entries, so Checkpoint always queries the database

	mu         sync.Mutex
	checkpoint api.AuditCheckpoint // contents of the checkpoint file
	checked    api.AuditCheckpoint // latest entry that the previous call to Checkpoint saw
	limiter    rejectionLimiter
}

// New returns a Service that signs entries with authority and stores its
// checkpoint at checkpointPath.
func New(st *store.Store, authority *pki.Authority, checkpointPath string, log *slog.Logger) *Service {
	return &Service{
		store:          st,
		authority:      authority,
		checkpointPath: checkpointPath,
		log:            log,
		limiter:        rejectionLimiter{actors: map[string]bucket{}, suppressed: map[api.Code]int64{}},
	}
}

// Action describes a request for the audit log.
type Action struct {
	ActorID   string // operator token ID or node ID; empty if unauthenticated
	Actor     string // operator token name
	Address   string // client IP address
	Operation string // method and route, such as "POST /api/v1/nodes/{node}/revoke"
	Target    string // values of the route's path parameters
}

// WithAction returns a context in which [store.Store.Mutate] appends an entry
// for action. The entry commits if and only if the change does.
func (s *Service) WithAction(ctx context.Context, action Action) context.Context {
	return store.WithPreCommitHook(ctx, func(tx *store.Tx) error {
		return s.append(tx, action, api.AuditOK, summarize(tx.AuditNotes()), 1)
	})
}

// WithOptionalAction is like [Service.WithAction] for a transaction that fills in
// the action itself. No entry is written if the transaction leaves action.Operation
// empty.
func (s *Service) WithOptionalAction(ctx context.Context, action *Action) context.Context {
	return store.WithPreCommitHook(ctx, func(tx *store.Tx) error {
		if action.Operation == "" {
			return nil
		}
		return s.append(tx, *action, api.AuditOK, summarize(tx.AuditNotes()), 1)
	})
}

// write appends an entry in a separate transaction, even if ctx is canceled.
func (s *Service) write(ctx context.Context, action Action, outcome, summary string, count int64) error {
	ctx = store.WithPreCommitHook(store.WithoutHooks(context.WithoutCancel(ctx)), func(tx *store.Tx) error {
		return s.append(tx, action, outcome, summary, count)
	})
	return s.store.Mutate(ctx, func(*store.Tx) error { return nil })
}

// append adds an entry to the chain. It must be called from a pre-commit hook,
// which serializes access to the last entry.
func (s *Service) append(tx *store.Tx, action Action, outcome, summary string, count int64) error {
	e := api.AuditEntry{
		At:        tx.Now,
		ActorID:   sanitize(action.ActorID),
		Actor:     sanitize(action.Actor),
		Address:   sanitize(action.Address),
		Operation: action.Operation,
		Target:    sanitize(action.Target),
		Outcome:   outcome,
		Summary:   sanitize(summary),
		Count:     count,
	}
	err := tx.QueryRow(`SELECT seq, hash FROM audit ORDER BY seq DESC LIMIT 1`).Scan(&e.Seq, &e.Previous)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return fmt.Errorf("read last audit entry: %w", err)
	}
	// An entry that is signed with a retired key would look forged.
	keys, err := s.authority.KeysIn(tx)
	if err != nil {
		return fmt.Errorf("read signing key: %w", err)
	}
	e.Seq++
	e = keys.Signer().SignAudit(e)
	_, err = tx.Exec(`
		INSERT INTO audit (seq, at, actor_id, actor, address, operation, target, outcome, summary,
			request_count, previous_hash, hash, signature, key_id)
		VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14)`,
		e.Seq, e.At.UnixMilli(), e.ActorID, e.Actor, e.Address, e.Operation, e.Target, e.Outcome, e.Summary, e.Count,
		e.Previous, e.Hash, base64.StdEncoding.EncodeToString(e.Signature), e.Key)
	if err != nil {
		return fmt.Errorf("append audit entry: %w", err)
	}
	tx.AfterCommit(func() { s.dirty.Store(true) })
	return nil
}

const (
	// maxNotes limits the notes in a summary. A fleet-wide deploy has thousands.
	maxNotes = 4
	// maxFieldBytes limits each text field of an entry.
	maxFieldBytes = 800
)

// summarize joins the first few change descriptions that a transaction recorded
// with [store.Tx.AddAuditNote].
func summarize(notes []string) string {
	text := strings.Join(notes[:min(len(notes), maxNotes)], "; ")
	if more := len(notes) - maxNotes; more > 0 {
		text += fmt.Sprintf("; and %d more", more)
	}
	return text
}

// tokenPattern matches tokens, which users sometimes pass in place of a name.
var tokenPattern = regexp.MustCompile(`bkn_([a-z]+)_\w+`)

// sanitize redacts tokens, replaces bytes that the database cannot store, and
// truncates the result.
func sanitize(text string) string {
	text = strings.ReplaceAll(strings.ToValidUTF8(text, "�"), "\x00", "�")
	return api.Truncate(tokenPattern.ReplaceAllString(text, "bkn_${1}_…"), maxFieldBytes)
}
