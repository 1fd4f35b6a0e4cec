package store

import "context"

type (
	preludeKey struct{}
	codaKey    struct{}
)

// companion is what goes with the first update of a context.
type companion struct {
	do   func(*Tx) error
	done bool // a transaction with it has been committed
}

// WithBeginHook has the first Update of the returned context run do before its
// own work, in the same transaction: both stand or fall together. The context
// is one request's, whose updates follow one another.
func WithBeginHook(ctx context.Context, do func(*Tx) error) context.Context {
	return context.WithValue(ctx, preludeKey{}, &companion{do: do})
}

// WithPreCommitHook is WithPrelude for what comes behind the update's own work. Updates with
// a coda follow one another, also those of several servers: each sees all that the
// one before it did.
func WithPreCommitHook(ctx context.Context, do func(*Tx) error) context.Context {
	return context.WithValue(ctx, codaKey{}, &companion{do: do})
}

// WithoutHooks is ctx for an update that stands whatever becomes of the request: prelude
// and coda wait for the next one.
func WithoutHooks(ctx context.Context) context.Context {
	return context.WithValue(context.WithValue(ctx, preludeKey{}, nil), codaKey{}, nil)
}

// accompanied is do with the companions of ctx that are still to come.
func (s *Store) accompanied(ctx context.Context, do func(*Tx) error) func(*Tx) error {
	before, _ := ctx.Value(preludeKey{}).(*companion)
	behind, _ := ctx.Value(codaKey{}).(*companion)
	return func(tx *Tx) error {
		if behind.waits() {
			if err := s.dialect.queue(tx); err != nil {
				return err
			}
		}
		if err := before.run(tx); err != nil {
			return err
		}
		if err := do(tx); err != nil {
			return err
		}
		return behind.run(tx)
	}
}

func (c *companion) waits() bool { return c != nil && !c.done }

func (c *companion) run(tx *Tx) error {
	if !c.waits() {
		return nil
	}
	tx.After(func() { c.done = true })
	return c.do(tx)
}
