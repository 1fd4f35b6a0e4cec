package bus

import (
	"strconv"
	"time"
)

// maxCommitDelay is how long to wait for a failed commit to take effect anyway.
const maxCommitDelay = time.Hour

// transaction holds the messages of one of this server's transactions until its
// outcome is known.
type transaction struct {
	messages []Message
	failed   bool // the commit returned an error
	notified bool // PostgreSQL has sent the messages, so it has committed
}

// Prepare is like [Bus.Encode] for a transaction that is about to commit. The caller
// must pass the result of the commit to done.
//
// A server normally ignores its own messages. However, a commit that returns an error
// can still take effect, even much later. The caller has then treated the transaction
// as failed, so the bus delivers the messages to this server too.
func (b *Bus) Prepare(messages []Message) (frames []string, done func(error)) {
	tx := &transaction{messages: messages}
	b.mu.Lock()
	b.prepared++
	sender := b.id + "." + strconv.FormatUint(b.prepared, 36)
	b.transactions[sender] = tx
	b.mu.Unlock()
	discard := func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.transactions, sender)
	}
	return encode(sender, messages), func(err error) {
		if err == nil {
			discard()
			return
		}
		time.AfterFunc(maxCommitDelay, discard)
		b.updateTransaction(sender, func(tx *transaction) { tx.failed = true })
	}
}

// updateTransaction applies update to a prepared transaction, if there is one, and
// delivers its messages if the commit returned an error but took effect anyway.
func (b *Bus) updateTransaction(sender string, update func(*transaction)) {
	var messages []Message
	b.mu.Lock()
	if tx := b.transactions[sender]; tx != nil {
		if update(tx); tx.failed && tx.notified {
			messages = tx.messages
			delete(b.transactions, sender)
		}
	}
	b.mu.Unlock()
	for _, m := range messages {
		b.deliver(m)
	}
}
