package store

import (
	"fmt"
	"slices"
	"strings"
)

// logRowsPerInsert is the number of rows in one INSERT statement for a [Log].
const logRowsPerInsert = 16

// A Log is a table whose rows become visible in the order of their "id" column,
// even with concurrent writers. A reader that has seen a row has therefore seen
// all earlier ones, and can poll for greater IDs without missing any.
//
// Rows are inserted, and get their IDs, just before the transaction commits.
// PostgreSQL commits such transactions one at a time. The table must have no
// foreign keys, so that an insert never waits for another transaction.
type Log[T any] struct {
	table, idPrefix string
	columns         []string
	values          func(T) []any
}

// NewLog returns the log in table, whose IDs are like those of [Tx.NewID] with
// idPrefix. values returns a row's value for each of columns, which omits "id".
func NewLog[T any](table, idPrefix string, columns []string, values func(T) []any) *Log[T] {
	return &Log[T]{table: table, idPrefix: idPrefix, columns: columns, values: values}
}

// Append adds row to the log if the write transaction tx commits. Queries in tx do
// not see it; use [Log.Pending].
func (l *Log[T]) Append(tx *Tx, row T) {
	p := l.pending(tx)
	if p == nil {
		p = &pendingRows[T]{log: l}
		tx.logs = append(tx.logs, p)
	}
	p.rows = append(p.rows, row)
}

// Pending returns the rows that tx has appended. Callers must not modify them.
func (l *Log[T]) Pending(tx *Tx) []T {
	if p := l.pending(tx); p != nil {
		return p.rows
	}
	return nil
}

func (l *Log[T]) pending(tx *Tx) *pendingRows[T] {
	for _, log := range tx.logs {
		if p, ok := log.(*pendingRows[T]); ok && p.log == l {
			return p
		}
	}
	return nil
}

// pendingLog is a *pendingRows of any type.
type pendingLog interface {
	insert(*Tx, dialect) error
}

type pendingRows[T any] struct {
	log  *Log[T]
	rows []T
}

func (p *pendingRows[T]) insert(tx *Tx, d dialect) error {
	l := p.log
	nextID, err := d.reserveLogIDs(tx, l.idPrefix, len(p.rows))
	if err != nil {
		return fmt.Errorf("reserve IDs for %s: %w", l.table, err)
	}
	insert := `INSERT INTO ` + l.table + ` (id, ` + strings.Join(l.columns, ", ") + `) VALUES `
	columns := 1 + len(l.columns)
	for rows := range slices.Chunk(p.rows, logRowsPerInsert) {
		args := make([]any, 0, len(rows)*columns)
		for _, row := range rows {
			args = append(append(args, nextID()), l.values(row)...)
		}
		if _, err := tx.Exec(insert+placeholders(len(rows), columns), args...); err != nil {
			return fmt.Errorf("insert into %s: %w", l.table, err)
		}
	}
	return nil
}

// withLogs wraps fn so that the rows it appends to a [Log] are inserted.
func (s *Store) withLogs(fn func(*Tx) error) func(*Tx) error {
	return func(tx *Tx) error {
		if err := fn(tx); err != nil {
			return err
		}
		for _, log := range tx.logs {
			if err := log.insert(tx, s.dialect); err != nil {
				return err
			}
		}
		return nil
	}
}
