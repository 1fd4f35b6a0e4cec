package store

import (
	"context"
	"database/sql"
	"errors"
	"runtime"
	"time"
)

const (
	maxBatchSize = 64
	// maxIdleYields is how many times in a row the committer yields the processor
	// without receiving another update before it starts a batch.
	maxIdleYields = 2
	// maxYieldTime limits the total time spent yielding for one batch. On a busy
	// server, one yield can take tens of milliseconds and add only one update.
	maxYieldTime = 10 * time.Millisecond
)

var errGoexit = errors.New("transaction function called runtime.Goexit")

// groupCommitter batches concurrent updates into one transaction, so that they
// share one fsync. There is no timer: a batch consists of the updates that
// arrived while the previous batch was committing, plus the updates that runnable
// goroutines submit when the committer yields the processor.
type groupCommitter struct {
	store *Store
	queue chan *update
	done  chan struct{}
	batch []*update // updates whose callers are waiting; owned by run
}

type update struct {
	ctx  context.Context
	fn   func(*Tx) error
	tx   *Tx
	err  error
	done chan struct{}

	running bool // fn was called and has not returned
}

func newGroupCommitter(s *Store) *groupCommitter {
	g := &groupCommitter{store: s, queue: make(chan *update), done: make(chan struct{})}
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

// run commits batches until the queue is closed. One update's failure does not fail
// the others: each runs in its own savepoint, and if the whole transaction fails,
// as it does on a full disk, each is retried separately.
func (g *groupCommitter) run() {
	defer func() {
		if len(g.batch) > 0 { // an update called runtime.Goexit, as t.Fatal does
			go g.run()
		}
	}()
	g.commitSeparately() // finish the batch that runtime.Goexit interrupted, if any
	for u := range g.queue {
		g.batch = g.collectBatch(u)
		if err := g.commit(g.batch); err != nil {
			g.commitSeparately()
		}
		for _, u := range g.batch {
			close(u.done)
		}
		g.batch = nil
	}
	close(g.done)
}

// collectBatch returns u and the other updates that arrive without waiting.
//
// On one CPU, a request that is about to write cannot join the batch unless this
// goroutine yields. If nothing else is ready to run, yielding returns at once.
func (g *groupCommitter) collectBatch(u *update) []*update {
	batch, start := []*update{u}, time.Now()
	for yields := 0; len(batch) < maxBatchSize; {
		select {
		case u := <-g.queue:
			batch, yields = append(batch, u), 0
		default:
			if yields++; yields > maxIdleYields || time.Since(start) > maxYieldTime {
				return batch
			}
			runtime.Gosched()
		}
	}
	return batch
}

// commitSeparately empties g.batch, using one transaction for each update.
func (g *groupCommitter) commitSeparately() {
	for ; len(g.batch) > 0; g.batch = g.batch[1:] {
		u := g.batch[0]
		if u.running {
			u.err = errGoexit
		} else if err := g.commit(g.batch[:1]); err != nil {
			u.err = err
		}
		close(u.done)
	}
}

// commit runs a batch in one transaction and stores each update's result in its err
// field. It does not use any caller's context, because canceling it would roll
// back the other callers' writes.
//
// It avoids [sql.Tx], which starts a goroutine for the transaction and one for each
// query.
func (g *groupCommitter) commit(batch []*update) error {
	ctx := context.Background()
	conn, err := g.store.write.Conn(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	committed := false
	defer func() {
		if !committed {
			_, _ = conn.ExecContext(ctx, "ROLLBACK") // fails if SQLite has already rolled back
		}
	}()
	if _, err := conn.ExecContext(ctx, "BEGIN IMMEDIATE"); err != nil {
		return err
	}
	for _, u := range batch {
		if u.err = u.ctx.Err(); u.err != nil {
			continue
		}
		u.tx = g.store.newTx(u.ctx, ctx, conn)
		if len(batch) > 1 {
			if err := u.runInSavepoint(conn); err != nil {
				return err
			}
		} else if u.run(); u.err != nil {
			return nil
		}
	}
	_, err = conn.ExecContext(ctx, "COMMIT")
	committed = err == nil
	return err
}

// run executes the update and stores its result in u.err.
func (u *update) run() {
	defer func() {
		if err := u.tx.closeRows(); u.err == nil {
			u.err = err
		}
	}()
	u.running = true
	u.err = u.fn(u.tx)
	u.running = false
}

// runInSavepoint is like run, but undoes the update if it fails. It returns an
// error only if the enclosing transaction is no longer usable.
func (u *update) runInSavepoint(conn *sql.Conn) error {
	ctx := context.Background()
	if _, err := conn.ExecContext(ctx, "SAVEPOINT batch_member"); err != nil {
		return err
	}
	if u.run(); u.err != nil {
		if _, err := conn.ExecContext(ctx, "ROLLBACK TO batch_member"); err != nil {
			return errors.Join(u.err, err)
		}
	}
	_, err := conn.ExecContext(ctx, "RELEASE batch_member")
	return err
}
