package store

import (
	"context"
	"database/sql"
	"sync"
)

// Statement is an SQL statement that has run, and whether it failed.
type Statement struct {
	Query  string
	Failed bool
}

// RecordStatements makes the store add each [Statement] to set, as a key. It is for
// tests.
func (s *Store) RecordStatements(set *sync.Map) { s.statements.Store(set) }

// withRecording returns q, wrapped if [Store.RecordStatements] was called.
func (s *Store) withRecording(q querier) querier {
	if set := s.statements.Load(); set != nil {
		return recorder{q, set}
	}
	return q
}

type recorder struct {
	next querier
	set  *sync.Map
}

func (r recorder) ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error) {
	result, err := r.next.ExecContext(ctx, query, args...)
	r.set.Store(Statement{query, err != nil}, nil)
	return result, err
}

func (r recorder) QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	rows, err := r.next.QueryContext(ctx, query, args...)
	r.set.Store(Statement{query, err != nil}, nil)
	return rows, err
}

func (r recorder) QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row {
	row := r.next.QueryRowContext(ctx, query, args...)
	r.set.Store(Statement{query, row.Err() != nil}, nil)
	return row
}
