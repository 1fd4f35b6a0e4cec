package notify

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/store"
)

const (
	maxPending = 200            // messages per channel; the oldest are dropped
	maxAge     = 24 * time.Hour // older messages are dropped when a delivery fails
	minBackoff = 10 * time.Second
	maxBackoff = 10 * time.Minute
	// leaseDuration is how long a sender has exclusive use of a channel. If the sender
	// crashes, the message is sent again after that time.
	leaseDuration = 4 * sendTimeout

	outboxTopic = "notifications"
)

// Message is a notification in plain text.
type Message struct {
	Title  string            `json:"title"`
	Body   string            `json:"body"`
	Path   string            `json:"path"`             // console page to link to
	Fields map[string]string `json:"fields,omitempty"` // additional JSON fields for webhooks
}

// Enqueue queues m for every channel. Delivery begins when tx commits.
func (s *Service) Enqueue(tx *store.Tx, m Message) error {
	names, err := tx.QueryStrings(`UPDATE alert_channels SET last_seq = last_seq + 1 RETURNING name`)
	if err != nil {
		return fmt.Errorf("queue notification: %w", err)
	}
	const lastSeq = `(SELECT last_seq FROM alert_channels WHERE name = $1)`
	for _, name := range names {
		_, err := tx.Exec(`
			INSERT INTO notifications (channel, seq, message, created_at)
			VALUES ($1, `+lastSeq+`, $2, $3)`, name, store.JSON(m), tx.Now.UnixMilli())
		if err != nil {
			return fmt.Errorf("queue notification: %w", err)
		}
		if err := dropMessages(tx, name, `seq <= `+lastSeq+` - $2`, maxPending); err != nil {
			return err
		}
	}
	tx.AfterCommit(s.wake)
	return nil
}

// dropMessages deletes and counts the messages of a channel that match an SQL
// condition, in which $2 stands for arg.
func dropMessages(tx *store.Tx, name, condition string, arg int64) error {
	matching := ` FROM notifications WHERE channel = $1 AND ` + condition
	_, err := tx.Exec(`UPDATE alert_channels SET dropped = dropped + (SELECT COUNT(*)`+matching+`)
		WHERE name = $1`, name, arg)
	if err == nil {
		_, err = tx.Exec(`DELETE`+matching, name, arg)
	}
	if err != nil {
		return fmt.Errorf("drop notifications: %w", err)
	}
	return nil
}

// DiscardAfterRestore empties the outbox of a restored database. Its messages
// are outdated and may have been delivered since the backup.
func DiscardAfterRestore(tx *store.Tx) error {
	if _, err := tx.Exec(`DELETE FROM notifications`); err != nil {
		return fmt.Errorf("discard notifications: %w", err)
	}
	return nil
}

func (s *Service) wake() { s.cfg.Hub.Nudge(outboxTopic) }

// Run delivers messages until ctx is done or the hub closes. Each delivery has
// its own goroutine, so a slow channel does not delay the others.
func (s *Service) Run(ctx context.Context) {
	sub := s.cfg.Hub.Subscribe(outboxTopic)
	defer sub.Unsubscribe()
	var wg sync.WaitGroup
	defer wg.Wait()
	busy, finished := map[string]bool{}, make(chan string)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for {
		due, wait, err := s.dueChannels(ctx)
		s.pauseOnError(ctx, err)
		// With several servers, also poll: another server may queue a message and crash
		// before it notifies this one.
		if s.cfg.Store.Bus().MultiServer() {
			wait = min(wait, minBackoff)
		}
		for _, name := range due {
			if busy[name] {
				continue
			}
			busy[name] = true
			wg.Go(func() {
				s.pauseOnError(ctx, s.deliverNext(ctx, name))
				select {
				case finished <- name:
				case <-ctx.Done():
				}
			})
		}
		select {
		case <-ctx.Done():
			return
		case _, open := <-sub.C():
			if !open {
				return
			}
		case name := <-finished:
			delete(busy, name)
		case <-time.After(wait):
		}
	}
}

// pauseOnError logs a database error and waits, to avoid a busy loop.
func (s *Service) pauseOnError(ctx context.Context, err error) {
	if err == nil || ctx.Err() != nil {
		return
	}
	s.cfg.Log.Error("failed to process notifications; will retry", "err", err)
	select {
	case <-ctx.Done():
	case <-time.After(minBackoff):
	}
}

const (
	hasPending = `EXISTS (SELECT 1 FROM notifications WHERE channel = name)`
	// isDue takes the current time as $1 and maxBackoff as $2, in milliseconds. An
	// attempt that is more than maxBackoff in the future also counts as due, because
	// that happens only if the clock was set back.
	isDue = `(next_attempt_at <= $1 OR next_attempt_at - $1 > $2)`
)

// dueChannels returns the channels that should send a message now, and how long
// to wait for the next one.
func (s *Service) dueChannels(ctx context.Context) (due []string, wait time.Duration, err error) {
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		due, wait = nil, maxBackoff
		rows, err := tx.Query(`
			SELECT name, next_attempt_at, `+isDue+` FROM alert_channels WHERE `+hasPending,
			tx.Now.UnixMilli(), maxBackoff.Milliseconds())
		if err != nil {
			return err
		}
		_, err = store.Collect(rows, func(row store.Scanner) (name string, err error) {
			var next int64
			var dueNow bool
			if err = row.Scan(&name, &next, &dueNow); dueNow {
				due = append(due, name)
			} else {
				wait = min(wait, time.UnixMilli(next).Sub(tx.Now))
			}
			return name, err
		})
		return err
	})
	if err != nil {
		return nil, 0, fmt.Errorf("find pending notifications: %w", err)
	}
	return due, wait, nil
}

// attempt holds a channel's state at the start of a delivery.
type attempt struct {
	channel, version, url string
	failures              int
}

func (s *Service) newAttempt(tx *store.Tx, name string) (a attempt, err error) {
	err = tx.QueryRow(`SELECT version, failures FROM alert_channels WHERE name = $1`, name).
		Scan(&a.version, &a.failures)
	if err != nil {
		return a, fmt.Errorf("read channel: %w", err)
	}
	url, err := s.cfg.Vault.Get(tx, urlVaultID(name))
	a.channel, a.url = name, string(url)
	return a, err
}

// deliverNext leases a channel and sends its oldest message. A failed delivery
// is recorded rather than returned.
func (s *Service) deliverNext(ctx context.Context, name string) error {
	var (
		leased bool
		a      attempt
		seq    int64
		m      Message
	)
	err := s.cfg.Store.Update(ctx, func(tx *store.Tx) (err error) {
		leased, err = tx.ExecAffected(`
			UPDATE alert_channels SET next_attempt_at = $3
			WHERE name = $4 AND `+isDue+` AND `+hasPending,
			tx.Now.UnixMilli(), maxBackoff.Milliseconds(), tx.Now.Add(leaseDuration).UnixMilli(), name)
		if err != nil || !leased {
			return err
		}
		if a, err = s.newAttempt(tx, name); err != nil {
			return err
		}
		m = Message{}
		return tx.QueryRow(`SELECT seq, message FROM notifications WHERE channel = $1 ORDER BY seq LIMIT 1`,
			name).Scan(&seq, store.JSON(&m))
	})
	if err != nil || !leased {
		return err
	}
	failure := s.send(ctx, a.url, m)
	if failure != "" {
		if err := ctx.Err(); err != nil {
			return err
		}
		s.cfg.Log.Warn("failed to deliver notification", "channel", name, "reason", failure)
	}
	// Record the outcome even during shutdown, to avoid a duplicate.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), sendTimeout)
	defer cancel()
	return s.cfg.Store.Update(ctx, func(tx *store.Tx) error { return a.finish(tx, seq, failure) })
}

// finish removes a delivered message from the outbox, or schedules a retry.
func (a attempt) finish(tx *store.Tx, seq int64, failure string) error {
	if current, err := a.recordStatus(tx, failure); err != nil || !current {
		return err
	}
	if failure == "" {
		_, err := tx.Exec(`DELETE FROM notifications WHERE channel = $1 AND seq = $2`, a.channel, seq)
		return err
	}
	backoff := min(minBackoff<<min(a.failures, 10), maxBackoff)
	_, err := tx.Exec(`UPDATE alert_channels SET failures = failures + 1, next_attempt_at = $2 WHERE name = $1`,
		a.channel, tx.Now.Add(backoff).UnixMilli())
	if err != nil {
		return fmt.Errorf("schedule retry: %w", err)
	}
	return dropMessages(tx, a.channel, `created_at < $2`, tx.Now.Add(-maxAge).UnixMilli())
}

// recordStatus stores the outcome on the channel. It reports false, and does
// nothing, if the channel was replaced or deleted during the attempt.
func (a attempt) recordStatus(tx *store.Tx, failure string) (current bool, err error) {
	change := `last_error_at = $4`
	if failure == "" {
		change = `last_success_at = $4, last_error_at = 0, failures = 0, next_attempt_at = 0`
	}
	return tx.ExecAffected(`UPDATE alert_channels SET last_error = $3, `+change+`
		WHERE name = $1 AND version = $2`, a.channel, a.version, failure, tx.Now.UnixMilli())
}
