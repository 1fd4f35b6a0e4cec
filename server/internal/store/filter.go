package store

import (
	"cmp"
	"strconv"
	"strings"
	"time"
)

// Filter builds a WHERE clause from optional conditions. The zero value matches
// every row.
type Filter struct {
	conditions []string
	args       []any
}

// Add adds a condition in which each "?" stands for value. It does nothing if
// value is empty.
func (f *Filter) Add(condition, value string) {
	if value != "" {
		f.conditions = append(f.conditions, strings.ReplaceAll(condition, "?", f.bind(value)))
	}
}

// Require adds a condition that has no arguments.
func (f *Filter) Require(condition string) { f.conditions = append(f.conditions, condition) }

// In requires column to have one of the values. It does nothing if values is empty.
func (f *Filter) In(column string, values []string) {
	if condition, ok := strings.CutPrefix(AndIn(&f.args, column, values), " AND "); ok {
		f.conditions = append(f.conditions, condition)
	}
}

// Since requires the time in column to be t or later. It does nothing if t is zero.
func (f *Filter) Since(column string, t time.Time) {
	if !t.IsZero() {
		f.conditions = append(f.conditions, column+" >= "+f.bind(t.UnixMilli()))
	}
}

// Clause returns the WHERE clause followed by suffix, and its arguments.
func (f *Filter) Clause(suffix string) (string, []any) {
	return "WHERE " + cmp.Or(strings.Join(f.conditions, " AND "), "TRUE") + " " + suffix, f.args
}

// PageClause is like Clause, but adds ORDER BY and LIMIT. It selects one
// extra row so that [Page] can tell whether there is a next page.
func (f *Filter) PageClause(orderBy string, limit int) (string, []any) {
	return f.Clause("ORDER BY " + orderBy + " LIMIT " + f.bind(limit+1))
}

func (f *Filter) bind(value any) string {
	f.args = append(f.args, value)
	return "$" + strconv.Itoa(len(f.args))
}
