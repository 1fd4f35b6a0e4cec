package store

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"slices"
	"strings"

	modernc "modernc.org/sqlite"
)

// maxCachedStatements is the size of each SQLite connection's statement cache.
// It exceeds the number of statements that the server runs frequently. Each
// entry uses a few KiB.
const maxCachedStatements = 128

// openSQLite is like [sql.Open], but its connections cache prepared statements.
// The PostgreSQL driver has such a cache built in.
func openSQLite(dsn string) (*sql.DB, error) {
	c, err := modernc.NewConnector(dsn)
	if err != nil {
		return nil, err
	}
	return sql.OpenDB(connector{c}), nil
}

type connector struct{ driver.Connector }

// Connect implements [driver.Connector].
func (c connector) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := c.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return &cachingConn{driverConn: conn.(driverConn)}, nil
}

// driverConn is the part of the driver's connection exposed to database/sql. It
// omits ExecContext and QueryContext so that every query goes through
// PrepareContext.
type driverConn interface {
	driver.Conn
	driver.ConnBeginTx
	driver.ConnPrepareContext
	driver.SessionResetter
	driver.Validator
}

// cachingConn caches idle prepared statements, most recently used last. A
// statement leaves the cache while in use, because the same query may be open
// more than once. database/sql serializes calls, so no lock is needed.
type cachingConn struct {
	driverConn
	idle []*cachedStmt
}

// PrepareContext implements [driver.ConnPrepareContext].
func (c *cachingConn) PrepareContext(ctx context.Context, query string) (driver.Stmt, error) {
	for i, s := range slices.Backward(c.idle) {
		if s.query == query {
			c.idle = slices.Delete(c.idle, i, i+1)
			return s, nil
		}
	}
	s, err := c.driverConn.PrepareContext(ctx, query)
	if err != nil {
		return nil, err
	}
	return &cachedStmt{s.(driverStmt), c, query}, nil
}

// BeginTx implements [driver.ConnBeginTx]. Beginning or ending a read-only
// transaction never blocks, so it skips the cost of supporting cancellation.
func (c *cachingConn) BeginTx(ctx context.Context, opts driver.TxOptions) (driver.Tx, error) {
	if opts.ReadOnly {
		ctx = context.WithoutCancel(ctx)
	}
	return c.driverConn.BeginTx(ctx, opts)
}

// Close implements [driver.Conn]. It closes the cached statements first,
// because SQLite does not release a file that still has any.
func (c *cachingConn) Close() (err error) {
	for _, s := range c.idle {
		err = errors.Join(err, s.driverStmt.Close())
	}
	return errors.Join(err, c.driverConn.Close())
}

type driverStmt interface {
	driver.Stmt
	driver.StmtExecContext
	driver.StmtQueryContext
}

type cachedStmt struct {
	driverStmt
	conn  *cachingConn
	query string
}

// Close implements [driver.Stmt] by returning the statement to the cache. A
// PRAGMA is not cached, because it may take effect when it is prepared.
func (s *cachedStmt) Close() error {
	if strings.HasPrefix(s.query, "PRAGMA") {
		return s.driverStmt.Close()
	}
	s.conn.idle = append(s.conn.idle, s)
	if len(s.conn.idle) <= maxCachedStatements {
		return nil
	}
	oldest := s.conn.idle[0]
	s.conn.idle = slices.Delete(s.conn.idle, 0, 1)
	return oldest.driverStmt.Close()
}
