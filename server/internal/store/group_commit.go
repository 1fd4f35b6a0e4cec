package store

import (
	"context"
	"database/sql"
	"errors"
)

const maxBatchSize = 64

// groupCommitter batches concurrent updates into one transaction, so that they
// share one fsync. There is no timer: a batch consists of the updates that
// arrived while the previous one was committing.
type groupCommitter struct {
	store *Store
	queue chan *update
	done  chan struct{}
}

type update struct {
	ctx  context.Context
	fn   func(*Tx) error
	tx   *Tx
	err  error
	done chan struct{}
}

func newGroupCommitter(s *Store) *groupCommitter {
	g := &groupCommitter{s, make(chan *update), make(chan struct{})}
	go g.run()
	return g
}

// close stops the committer. No update may be in progress.
func (g *groupCommitter) close() {
	close(g.queue)
	<-g.done
}

func (g *groupCommitter) update(ctx context.Context, fn func(*Tx) error) (*Tx, error) {
	u := &update{ctx: ctx, fn: fn, done: make(chan struct{})}
	select {
	case g.queue <- u:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	<-u.done // ignore ctx: once the update is accepted, the caller must get its outcome
	return u.tx, u.err
}

func (g *groupCommitter) run() {
	defer close(g.done)
	for u := range g.queue {
		g.processBatch(g.collectBatch(u))
	}
}

// collectBatch returns u and the other updates that are already waiting.
func (g *groupCommitter) collectBatch(u *update) []*update {
	batch := []*update{u}
	for len(batch) < maxBatchSize {
		select {
		case u := <-g.queue:
			batch = append(batch, u)
		default:
			return batch
		}
	}
	return batch
}

// processBatch commits a batch and notifies its callers. One update's failure
// does not fail the others: each runs in its own savepoint, and if the whole
// transaction fails, as it does on a full disk, each is retried separately.
func (g *groupCommitter) processBatch(batch []*update) {
	if err := g.commit(batch); err != nil {
		for _, u := range batch {
			if err := g.commit([]*update{u}); err != nil {
				u.err = err
			}
		}
	}
	for _, u := range batch {
		close(u.done)
	}
}

// commit runs a batch in one transaction. It does not use any caller's context,
// because canceling it would roll back the other callers' writes.
func (g *groupCommitter) commit(batch []*update) error {
	tx, err := g.store.write.Begin()
	if err != nil {
		return err
	}
	defer tx.Rollback()
	for _, u := range batch {
		if u.err = u.ctx.Err(); u.err != nil {
			continue
		}
		u.tx = g.store.newTx(u.ctx, context.Background(), tx)
		if err := u.run(tx); err != nil {
			return err
		}
	}
	return tx.Commit()
}

// run executes the update inside a savepoint and stores its result in u.err. It
// returns an error only if the enclosing transaction is no longer usable.
func (u *update) run(tx *sql.Tx) error {
	if _, err := tx.Exec("SAVEPOINT batch_member"); err != nil {
		return err
	}
	u.err = u.fn(u.tx)
	if err := u.tx.closeRows(); u.err == nil {
		u.err = err
	}
	if u.err != nil {
		if _, err := tx.Exec("ROLLBACK TO batch_member"); err != nil {
			return errors.Join(u.err, err)
		}
	}
	_, err := tx.Exec("RELEASE batch_member")
	return err
}
