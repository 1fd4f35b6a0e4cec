package bus

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
)

const (
	connectTimeout = 10 * time.Second
	reconnectDelay = 500 * time.Millisecond
	// checkInterval is how often an idle bus checks its connections.
	checkInterval = 2 * time.Second
	// stallCheckInterval is how often the bus looks for stalled listeners.
	stallCheckInterval = 30 * time.Second
	pollInterval       = time.Second
	poolTimeout        = time.Second
)

// sessionSettings lets notifications commit without waiting for a disk write. The
// TCP settings end the session of an unreachable server, whose unread notifications
// would otherwise accumulate.
const sessionSettings = `
	SET synchronous_commit = off;
	SET tcp_keepalives_idle = 15;
	SET tcp_keepalives_interval = 5;
	SET tcp_keepalives_count = 3;
	SET tcp_user_timeout = 30000`

const echoSQL = `SELECT pg_notify($1, '')`

// terminateStalledSQL ends the sessions of servers that have stopped reading
// notifications, for example because their process is suspended. PostgreSQL retains
// every notification until all listeners have read it, and fails transactions that
// send one once its queue (8 GB by default) is full.
const terminateStalledSQL = `
	SELECT pg_terminate_backend(pid) FROM pg_stat_activity
	WHERE application_name LIKE 'beckon-bus-%' AND usename = current_user AND datname = current_database()
		AND wait_event = 'ClientWrite' AND pg_notification_queue_usage() > 0.001`

var errNoNotifications = errors.New("the database does not deliver notifications; " +
	"if you use a connection pooler such as PgBouncer, set pool_mode=session or connect to PostgreSQL directly")

// Check returns an error if notifications do not work, as is the case behind a
// connection pooler in transaction mode.
func (b *Bus) Check(ctx context.Context) error {
	if !b.MultiServer() {
		return nil
	}
	s, err := b.connect(ctx)
	if err != nil {
		return fmt.Errorf("listen for notifications: %w", err)
	}
	s.close()
	return nil
}

// Run sends and receives messages until ctx is done. It reconnects after failures.
func (b *Bus) Run(ctx context.Context, log *slog.Logger) {
	if !b.MultiServer() {
		return
	}
	stopFallback := b.startFallback(ctx)
	for failing := false; ctx.Err() == nil; {
		s, err := b.connect(ctx)
		if err == nil {
			if failing {
				log.Info("reconnected to the database's notification channel")
			}
			stopFallback()
			failing, err = false, s.run(ctx)
			stopFallback = b.startFallback(ctx)
		}
		if !failing && ctx.Err() == nil {
			log.Warn("lost the database's notification channel; bypassing caches until it returns", "err", err)
		}
		failing = true
		select {
		case <-ctx.Done():
		case <-time.After(reconnectDelay):
		}
	}
	stopFallback()
}

// startFallback starts the loop that runs while the bus has no session, until stop is
// called. The loop calls each handler's Poll function. It also sends messages through
// the connection pool, because the other servers cannot detect that this server is
// disconnected.
func (b *Bus) startFallback(ctx context.Context) (stop func()) {
	ctx = context.WithoutCancel(ctx) // the last messages are sent at shutdown
	stopping, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		tick := time.NewTicker(pollInterval)
		defer tick.Stop()
		for {
			b.sendThroughPool(ctx)
			select {
			case <-stopping:
				return
			case <-b.wakeup:
			case <-tick.C:
				if b.reachable(ctx) {
					b.poll()
				}
			}
		}
	}()
	return func() {
		close(stopping)
		<-stopped
	}
}

func (b *Bus) sendThroughPool(ctx context.Context) {
	messages, waiting := b.take()
	if len(messages) == 0 {
		return // no Sync call can be waiting while the bus is disconnected
	}
	ctx, cancel := context.WithTimeout(ctx, poolTimeout)
	defer cancel()
	_, err := b.pool.ExecContext(ctx, NotifySQL, b.Encode(messages))
	b.finish(messages, waiting, err)
}

func (b *Bus) reachable(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, poolTimeout)
	defer cancel()
	return b.pool.PingContext(ctx) == nil
}

// session is a pair of connections. After each batch of messages, the sender
// notifies a private channel. PostgreSQL delivers notifications in commit order,
// so this echo shows that the listener has received all earlier ones.
type session struct {
	bus              *Bus
	listener, sender *pgx.Conn
	echoChannel      string
	echoes           chan struct{}
}

// connect opens a session and verifies that it can receive notifications.
func (b *Bus) connect(ctx context.Context) (_ *session, err error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	config, err := pgx.ParseConfig(b.url)
	if err != nil {
		return nil, err
	}
	config.RuntimeParams["application_name"] = "beckon-bus-" + b.id
	// A new echo channel keeps a late echo of an earlier session from being counted.
	s := &session{bus: b, echoChannel: "beckon_" + newID(), echoes: make(chan struct{}, 1)}
	defer func() {
		if err != nil {
			s.close()
		}
	}()
	for _, conn := range []**pgx.Conn{&s.listener, &s.sender} {
		if *conn, err = pgx.ConnectConfig(ctx, config); err != nil {
			return nil, err
		}
		if _, err := (*conn).Exec(ctx, sessionSettings); err != nil {
			return nil, err
		}
	}
	var channel string
	if err := s.listener.QueryRow(ctx, `SELECT `+channelSQL).Scan(&channel); err != nil {
		return nil, err
	}
	_, err = s.listener.Exec(ctx, fmt.Sprintf(`LISTEN "%s"; LISTEN "%s"`, channel, s.echoChannel))
	if err != nil {
		return nil, err
	}
	return s, s.handshake(ctx)
}

// handshake waits for the first echo. It discards earlier messages, because the
// handlers resynchronize afterward.
func (s *session) handshake(ctx context.Context) error {
	s.terminateStalled(ctx) // first, in case the queue is already full
	if _, err := s.sender.Exec(ctx, echoSQL, s.echoChannel); err != nil {
		return err
	}
	for {
		n, err := s.listener.WaitForNotification(ctx)
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return errNoNotifications
		}
		if err != nil || n.Channel == s.echoChannel {
			return err
		}
	}
}

// terminateStalled is best effort, because some hosting providers restrict the
// functions that it needs. The next round trip detects a broken connection.
func (s *session) terminateStalled(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	_, _ = s.sender.Exec(ctx, terminateStalledSQL)
}

func (s *session) close() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	for _, conn := range []*pgx.Conn{s.listener, s.sender} {
		if conn != nil {
			conn.Close(ctx)
		}
	}
}

// run returns when ctx is done or either connection fails.
func (s *session) run(ctx context.Context) error {
	defer s.close()
	s.bus.resync()
	s.bus.setConnected(true)
	ctx, cancel := context.WithCancelCause(ctx)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		cancel(s.receive(ctx))
	}()
	cancel(s.send(ctx))
	s.bus.setConnected(false)
	<-stopped
	return context.Cause(ctx)
}

func (s *session) receive(ctx context.Context) error {
	var d decoder
	for {
		n, err := s.listener.WaitForNotification(ctx)
		if err != nil {
			return err
		}
		if n.Channel == s.echoChannel {
			select {
			case s.echoes <- struct{}{}:
			default:
			}
			continue
		}
		if sender, _, _ := strings.Cut(n.Payload, " "); strings.HasPrefix(sender, s.bus.id) {
			s.bus.updateTransaction(sender, func(tx *transaction) { tx.notified = true })
			continue
		}
		messages, err := d.add(n.Payload)
		if err != nil {
			return err
		}
		for _, m := range messages {
			s.bus.deliver(m)
		}
	}
}

func (s *session) send(ctx context.Context) error {
	check := time.NewTicker(checkInterval)
	defer check.Stop()
	stallCheck := time.NewTicker(stallCheckInterval)
	defer stallCheck.Stop()
	for {
		messages, waiting := s.bus.take()
		err := s.roundTrip(ctx, messages)
		s.bus.finish(messages, waiting, err)
		if err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-s.bus.wakeup:
		case <-check.C:
		case <-stallCheck.C:
			s.terminateStalled(ctx)
		}
	}
}

// roundTrip sends messages and waits for their echo.
func (s *session) roundTrip(ctx context.Context, messages []Message) error {
	ctx, cancel := context.WithTimeoutCause(ctx, syncTimeout, errors.New("a notification did not arrive in time"))
	defer cancel()
	var statements pgx.Batch // one transaction
	if len(messages) > 0 {
		statements.Queue(NotifySQL, s.bus.Encode(messages))
	}
	statements.Queue(echoSQL, s.echoChannel)
	if err := s.sender.SendBatch(ctx, &statements).Close(); err != nil {
		return err
	}
	select {
	case <-s.echoes:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
