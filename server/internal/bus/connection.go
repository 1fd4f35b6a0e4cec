package bus

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/jackc/pgx/v5"
)

const (
	connectTimeout = 10 * time.Second
	reconnectDelay = 500 * time.Millisecond
	// checkInterval is how often an idle bus checks its connections.
	checkInterval = 2 * time.Second
)

// sessionSettings spares notifications the wait for a disk write. The TCP settings
// end the session of an unreachable server, whose unread notifications would
// otherwise accumulate.
const sessionSettings = `
	SET synchronous_commit = off;
	SET tcp_keepalives_idle = 15;
	SET tcp_keepalives_interval = 5;
	SET tcp_keepalives_count = 3;
	SET tcp_user_timeout = 30000`

// Run sends and receives messages until ctx is done. It reconnects after failures.
func (b *Bus) Run(ctx context.Context, log *slog.Logger) {
	for failing := false; b.Shared(); {
		s, err := b.connect(ctx)
		if err == nil {
			if failing {
				log.Info("reconnected to the database's notification channel")
			}
			failing, err = false, s.run(ctx)
		}
		if ctx.Err() != nil {
			return
		}
		if !failing {
			log.Warn("lost the database's notification channel; bypassing caches until it returns", "err", err)
		}
		failing = true
		select {
		case <-ctx.Done():
			return
		case <-time.After(reconnectDelay):
		}
	}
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
	return s, err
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
	d := decoder{self: s.bus.id}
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
	statements.Queue(`SELECT pg_notify($1, '')`, s.echoChannel)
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
