// Package bus carries messages between the servers that share a PostgreSQL
// database, using LISTEN and NOTIFY.
//
// Every other server receives a message, in the order in which messages were
// committed; the sender does not, except as described at [Bus.Prepare]. A server
// misses messages while it is disconnected, so subscribers must be able to
// resynchronize from the database.
//
// Any role that can connect to the database can read and send messages, so they
// must not contain secrets.
package bus

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"strings"
	"sync"
	"time"
)

const (
	// maxQueueBytes limits the messages that wait to be sent.
	maxQueueBytes = 16 << 20
	// syncTimeout is how long a round trip may take before the connections are
	// considered lost.
	syncTimeout = 3 * time.Second
)

// ErrDisconnected means that this server may be missing messages.
var ErrDisconnected = errors.New("not connected to the database's notification channel")

// A Message is a payload for the subscribers of a topic.
type Message struct {
	Topic   string
	Payload string // any bytes
}

// A Handler receives the messages of a topic. Calls are sequential, and they delay
// all other messages, so they must not do I/O or call [Bus.Sync].
type Handler struct {
	// Receive is called with each message from another server.
	Receive func(payload string)
	// Resync, if not nil, is called when messages may have been lost. That includes
	// each time the bus connects.
	Resync func()
	// Poll, if not nil, is called every second while the bus is disconnected but the
	// database is reachable.
	Poll func()
}

// Bus is one server's connection to the others. It is safe for concurrent use.
type Bus struct {
	url    string // empty if there cannot be other servers
	pool   *sql.DB
	id     string
	wakeup chan struct{} // signals the sender that there is work

	handlerMu sync.Mutex // held while a handler runs

	mu         sync.Mutex
	handlers   map[string][]Handler
	connected  bool
	queue      []Message
	queueBytes int
	dropped    bool   // messages were lost, so the other servers must resynchronize
	next       *batch // the round trip that will send queue; nil unless a Sync call is waiting

	prepared     uint64                  // number of calls to Prepare
	transactions map[string]*transaction // by the sender ID that Prepare gave them
}

// batch is one round trip through the database.
type batch struct {
	done chan struct{}
	err  error // set before done is closed
}

// New returns a bus on the PostgreSQL database at url. While its own connections
// are down, it sends messages through pool. The caller must run [Bus.Run].
func New(url string, pool *sql.DB) *Bus {
	return &Bus{
		url: url, pool: pool, id: newID(), wakeup: make(chan struct{}, 1),
		handlers: map[string][]Handler{}, transactions: map[string]*transaction{},
	}
}

func newID() string { return strings.ToLower(rand.Text()[:16]) }

// NewLocal returns the bus for a single server. It discards messages and is
// always in sync.
func NewLocal() *Bus { return New("", nil) }

// MultiServer reports whether the server runs in multi-server mode: it uses PostgreSQL,
// so other servers may share its database. It is true even if no other server is running.
func (b *Bus) MultiServer() bool { return b.url != "" }

// ServerID returns a random ID that identifies this server process.
func (b *Bus) ServerID() string { return b.id }

// Subscribe adds a handler for a topic.
func (b *Bus) Subscribe(topic string, h Handler) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.handlers[topic] = append(b.handlers[topic], h)
}

// Publish queues a message and returns at once. If it cannot be sent, the other
// servers resynchronize instead. It is lost without notice if this server crashes;
// use a transaction's Publish method for messages that must accompany a write.
func (b *Bus) Publish(topic, payload string) {
	if !b.MultiServer() {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.queueBytes += len(topic) + len(payload); b.queueBytes > maxQueueBytes {
		b.queue, b.queueBytes, b.dropped = nil, 0, true
	} else {
		b.queue = append(b.queue, Message{topic, payload})
	}
	b.wake()
}

// Sync waits until this server has sent the messages published so far, and has
// handled every message that was committed before the call. State that handlers
// keep current can therefore be trusted after Sync returns nil, and not otherwise.
//
// Concurrent calls share a round trip. Sync returns [ErrDisconnected] at once while
// the bus is disconnected.
func (b *Bus) Sync(ctx context.Context) error {
	if !b.MultiServer() {
		return nil
	}
	b.mu.Lock()
	if !b.connected {
		b.mu.Unlock()
		return ErrDisconnected
	}
	if b.next == nil {
		b.next = &batch{done: make(chan struct{})}
		b.wake()
	}
	next := b.next
	b.mu.Unlock()
	select {
	case <-next.done:
		return next.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Connected reports whether the bus is receiving messages.
func (b *Bus) Connected() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.connected || !b.MultiServer()
}

func (b *Bus) wake() {
	select {
	case b.wakeup <- struct{}{}:
	default:
	}
}

// take removes the queued messages and the batch that waits for them, if any.
func (b *Bus) take() (messages []Message, waiting *batch) {
	b.mu.Lock()
	defer b.mu.Unlock()
	messages, waiting = b.queue, b.next
	if b.dropped {
		messages = append(messages, Message{Topic: resyncTopic})
	}
	b.queue, b.queueBytes, b.dropped, b.next = nil, 0, false, nil
	return messages, waiting
}

// finish completes a batch from take.
func (b *Bus) finish(messages []Message, waiting *batch, err error) {
	if err != nil {
		b.mu.Lock()
		b.dropped = b.dropped || len(messages) > 0
		b.mu.Unlock()
		err = ErrDisconnected
	}
	if waiting != nil {
		waiting.err = err
		close(waiting.done)
	}
}

// setConnected records the state of the connections. Disconnecting fails the
// pending calls to Sync.
func (b *Bus) setConnected(connected bool) {
	b.mu.Lock()
	b.connected = connected
	waiting := b.next
	b.next = nil
	b.mu.Unlock()
	b.finish(nil, waiting, ErrDisconnected)
}

// resyncTopic is the topic of a message that reports dropped messages.
const resyncTopic = ""

func (b *Bus) deliver(m Message) {
	if m.Topic == resyncTopic {
		b.resync()
		return
	}
	b.mu.Lock()
	handlers := b.handlers[m.Topic]
	b.mu.Unlock()
	b.handlerMu.Lock()
	defer b.handlerMu.Unlock()
	for _, h := range handlers {
		h.Receive(m.Payload)
	}
}

func (b *Bus) resync() { b.callAll(func(h Handler) func() { return h.Resync }) }

func (b *Bus) poll() { b.callAll(func(h Handler) func() { return h.Poll }) }

// callAll calls one of the optional functions of every handler.
func (b *Bus) callAll(field func(Handler) func()) {
	var all []Handler
	b.mu.Lock()
	for _, handlers := range b.handlers {
		all = append(all, handlers...)
	}
	b.mu.Unlock()
	b.handlerMu.Lock()
	defer b.handlerMu.Unlock()
	for _, h := range all {
		if fn := field(h); fn != nil {
			fn()
		}
	}
}
