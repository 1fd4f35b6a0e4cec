package store

import (
	"cmp"
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
)

// connectTimeout applies unless the URL sets connect_timeout.
const connectTimeout = 5 * time.Second

// poolSettings makes PostgreSQL close this server's sessions if this server has
// been unreachable for about 30 seconds.
const poolSettings = `
	SET tcp_keepalives_idle = 15;
	SET tcp_keepalives_interval = 5;
	SET tcp_keepalives_count = 3;
	SET tcp_user_timeout = 30000`

// writePoolSettings also makes PostgreSQL abort the transaction of a frozen server
// process, whose locks would block the other servers.
const writePoolSettings = poolSettings + `; SET idle_in_transaction_session_timeout = '10s'`

// ErrDatabaseChanged means that the database was restored, or upgraded to an
// incompatible schema, after the store was opened. State in memory may be stale, so
// the process must exit.
var ErrDatabaseChanged = errors.New("the database changed while this server was disconnected")

var errUnreachable = errors.New("the database host does not respond")

// postgresConnector opens the connections of a PostgreSQL store.
type postgresConnector struct {
	applicationName string
	opened          atomic.Pointer[databaseIdentity] // nil until the schema is verified

	mu          sync.Mutex
	pooled      map[*pooledConn]bool
	unreachable bool
}

// databaseIdentity describes the database that a store was opened on.
type databaseIdentity struct {
	tableOID      uint32 // of the migrations table, which any restore recreates
	lastMigration string // name of the newest migration in this binary
}

func newPostgresConnector() *postgresConnector {
	return &postgresConnector{
		applicationName: "beckon-" + strings.ToLower(rand.Text()[:16]),
		pooled:          map[*pooledConn]bool{},
	}
}

func (c *postgresConnector) config(url string) (*pgx.ConnConfig, error) {
	config, err := pgx.ParseConfig(url)
	if err != nil {
		return nil, err
	}
	config.RuntimeParams["application_name"] = c.applicationName
	config.ConnectTimeout = cmp.Or(config.ConnectTimeout, connectTimeout)
	return config, nil
}

// openPool returns a pool whose connections first run the statements in settings.
func (c *postgresConnector) openPool(url string, maxConns int, settings string) (*sql.DB, error) {
	config, err := c.config(url)
	if err != nil {
		return nil, err
	}
	config.DialFunc = c.dial
	db := stdlib.OpenDB(*config, stdlib.OptionAfterConnect(func(ctx context.Context, conn *pgx.Conn) error {
		_, err := conn.Exec(ctx, settings)
		if err == nil {
			err = c.checkIdentity(ctx, conn)
		}
		if err != nil {
			conn.Close(ctx)
			return fmt.Errorf("%w: %w", ErrUnavailable, err)
		}
		return nil
	}))
	db.SetMaxOpenConns(maxConns)
	db.SetMaxIdleConns(maxConns)
	db.SetConnMaxIdleTime(5 * time.Minute)
	return db, nil
}

// checkIdentity returns [ErrDatabaseChanged] if conn leads to a database that the
// store cannot use.
func (c *postgresConnector) checkIdentity(ctx context.Context, conn *pgx.Conn) error {
	opened := c.opened.Load()
	if opened == nil {
		return nil
	}
	var tableOID uint32
	var incompatible string
	err := conn.QueryRow(ctx, `
		SELECT to_regclass('migrations')::oid, COALESCE(MIN(name), '') FROM migrations
		WHERE name > $1 AND name NOT LIKE '%`+compatibleSuffix+`'`, opened.lastMigration).Scan(&tableOID, &incompatible)
	switch {
	case err != nil:
		return err
	case tableOID != opened.tableOID:
		return fmt.Errorf("%w: it was restored or replaced; start the server again", ErrDatabaseChanged)
	case incompatible != "":
		return fmt.Errorf("%w: a newer version applied migration %s; upgrade this server",
			ErrDatabaseChanged, incompatible)
	}
	return nil
}

func (c *postgresConnector) dial(ctx context.Context, network, address string) (net.Conn, error) {
	c.mu.Lock()
	unreachable := c.unreachable
	c.mu.Unlock()
	if unreachable {
		return nil, errUnreachable
	}
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	pooled := &pooledConn{conn, c}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pooled[pooled] = true
	return pooled, nil
}

// setUnreachable records whether the host has stopped responding. If it has, pending
// and new operations fail at once. Otherwise they would hang for the 15 minutes that TCP
// retransmits, or forever if there is a proxy in front of the database.
func (c *postgresConnector) setUnreachable(unreachable bool) {
	var conns map[*pooledConn]bool
	c.mu.Lock()
	if c.unreachable = unreachable; unreachable {
		conns = maps.Clone(c.pooled)
	}
	c.mu.Unlock()
	for conn := range conns {
		conn.Close()
	}
}

// pooledConn is a connection that its connector can close.
type pooledConn struct {
	net.Conn
	connector *postgresConnector
}

// Close implements [net.Conn]. It is idempotent.
func (p *pooledConn) Close() error {
	p.connector.mu.Lock()
	open := p.connector.pooled[p]
	delete(p.connector.pooled, p)
	p.connector.mu.Unlock()
	if !open {
		return nil
	}
	return p.Conn.Close()
}
