package store

import (
	"context"
	"errors"
	"sync"
)

// maxMutations limits the connections that hold or wait for PostgreSQL's mutation
// lock, so that a queue of operator requests leaves connections for other writes.
const maxMutations = 2

// ErrMutateRequired reports a programming error: a handler called
// [Store.Update] while its request's hooks had yet to run, which would have
// committed a change without an audit entry.
var ErrMutateRequired = errors.New(
	"store: Update called before the request's Mutate; use Mutate or WithoutHooks")

// Mutate is like [Store.Update], but for the transaction that carries out an
// API request. It runs the hooks in ctx in the same transaction, so that the
// change, its idempotency key and its audit entry commit or roll back together.
//
// Hooks commit at most once per request. If Mutate fails they remain pending,
// so the caller may retry. Once it succeeds, the request may use Update for
// follow-up work. Without pending hooks, Mutate is equivalent to Update.
//
// Transactions that share a context with hooks must not run concurrently.
func (s *Store) Mutate(ctx context.Context, fn func(*Tx) error) error {
	begin, preCommit := hooksFrom(ctx)
	release := func() {}
	if s.mutations != nil && preCommit.pending() {
		select {
		case s.mutations <- struct{}{}:
		case <-ctx.Done():
			return ctx.Err()
		}
		release = sync.OnceFunc(func() { <-s.mutations })
		defer release()
	}
	return s.commit(ctx, func(tx *Tx) error {
		tx.AfterCommit(release) // free the slot before the other callbacks, which may be slow
		if preCommit.pending() {
			if err := s.dialect.lockMutations(tx); err != nil {
				return err
			}
		}
		if err := begin.run(tx); err != nil {
			return err
		}
		if err := fn(tx); err != nil {
			return err
		}
		return preCommit.run(tx)
	})
}

// WithBeginHook returns a context in which [Store.Mutate] runs fn at the start
// of its transaction. Package idempotency uses it to claim the request's key.
func WithBeginHook(ctx context.Context, fn func(*Tx) error) context.Context {
	return context.WithValue(ctx, beginHookKey{}, &hook{fn: fn})
}

// WithPreCommitHook returns a context in which [Store.Mutate] runs fn just
// before it commits. Package audit uses it to append the request's entry.
//
// Transactions with a pre-commit hook are serialized, even across processes:
// each sees everything that the previous one wrote.
func WithPreCommitHook(ctx context.Context, fn func(*Tx) error) context.Context {
	return context.WithValue(ctx, preCommitHookKey{}, &hook{fn: fn})
}

// WithoutHooks returns a copy of ctx that has no hooks. Use it for bookkeeping
// that must persist even if the request fails, such as counting an approval
// attempt.
func WithoutHooks(ctx context.Context) context.Context {
	ctx = context.WithValue(ctx, beginHookKey{}, nil)
	return context.WithValue(ctx, preCommitHookKey{}, nil)
}

type (
	beginHookKey     struct{}
	preCommitHookKey struct{}
)

// hook is a function that runs inside Mutate. A nil hook does nothing.
type hook struct {
	fn        func(*Tx) error
	committed bool
}

func hooksFrom(ctx context.Context) (begin, preCommit *hook) {
	begin, _ = ctx.Value(beginHookKey{}).(*hook)
	preCommit, _ = ctx.Value(preCommitHookKey{}).(*hook)
	return begin, preCommit
}

func (h *hook) pending() bool { return h != nil && !h.committed }

func (h *hook) run(tx *Tx) error {
	if !h.pending() {
		return nil
	}
	tx.AfterCommit(func() { h.committed = true })
	return h.fn(tx)
}
