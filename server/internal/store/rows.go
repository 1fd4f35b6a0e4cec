package store

import (
	"database/sql"
	"database/sql/driver"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// Scanner is implemented by [sql.Row] and [sql.Rows].
type Scanner interface{ Scan(dest ...any) error }

// Collect scans all rows into a non-nil slice and closes them.
func Collect[T any](rows *sql.Rows, scan func(Scanner) (T, error)) ([]T, error) {
	defer rows.Close()
	items := []T{}
	for rows.Next() {
		item, err := scan(rows)
		if err != nil {
			return nil, fmt.Errorf("scan row: %w", err)
		}
		items = append(items, item)
	}
	return items, rows.Err()
}

// maxPageBytes limits the JSON size of a page's items, leaving space for the
// rest of the response.
const maxPageBytes = api.MaxBody - 64<<10

// Page scans up to limit rows, or fewer if they would not fit in one response.
// If rows remain, it sets Next to the key of the last item. The query must
// select limit+1 rows.
func Page[T any](
	rows *sql.Rows, limit int, scan func(Scanner) (T, error), key func(T) string,
) (page api.Page[T], err error) {
	items, err := Collect(rows, scan)
	if err != nil {
		return page, err
	}
	return Paginate(items, limit, key)
}

// Paginate is like [Page] for items that are already in memory.
func Paginate[T any](items []T, limit int, key func(T) string) (page api.Page[T], err error) {
	page.Items = items
	size, n := 0, 0
	for ; n < min(limit, len(page.Items)); n++ {
		data, err := json.Marshal(page.Items[n])
		if err != nil {
			return page, fmt.Errorf("encode item: %w", err)
		}
		if size += len(data) + 1; size > maxPageBytes && n > 0 {
			break
		}
	}
	if n < len(page.Items) {
		page.Items = page.Items[:n]
		page.Next = key(page.Items[n-1])
	}
	return page, nil
}

// JSON wraps v for use as a query argument or Scan destination for a TEXT
// column that holds JSON. To scan, v must be a pointer. A nil value is stored
// as the empty string, and scanning an empty string leaves v unchanged.
func JSON(v any) interface {
	driver.Valuer
	sql.Scanner
} {
	return jsonColumn{v}
}

type jsonColumn struct{ v any }

// Value implements [driver.Valuer].
func (j jsonColumn) Value() (driver.Value, error) {
	data, err := json.Marshal(j.v)
	if err != nil {
		return nil, fmt.Errorf("encode %T: %w", j.v, err)
	}
	if string(data) == "null" {
		return "", nil
	}
	return string(data), nil
}

// Scan implements [sql.Scanner].
func (j jsonColumn) Scan(column any) error {
	text, ok := column.(string)
	if !ok {
		return fmt.Errorf("scan %T: column has type %T, want string", j.v, column)
	}
	if text == "" {
		return nil
	}
	if err := json.Unmarshal([]byte(text), j.v); err != nil {
		return fmt.Errorf("scan %T: %w", j.v, err)
	}
	return nil
}

// Millis returns t in Unix milliseconds, or 0 if t is nil.
func Millis(t *time.Time) int64 {
	if t == nil {
		return 0
	}
	return t.UnixMilli()
}

// Time is the inverse of [Millis]. The result is in UTC.
func Time(millis int64) *time.Time {
	if millis == 0 {
		return nil
	}
	t := time.UnixMilli(millis).UTC()
	return &t
}

// ScanText scans a row that has a single TEXT column.
func ScanText(row Scanner) (s string, err error) {
	err = row.Scan(&s)
	return s, err
}

// AndIn appends values to args and returns the SQL condition " AND column IN
// (...)" that refers to them. It returns "" if there are no values.
func AndIn(args *[]any, column string, values []string) string {
	if len(values) == 0 {
		return ""
	}
	params := make([]string, len(values))
	for i, value := range values {
		*args = append(*args, value)
		params[i] = fmt.Sprintf("$%d", len(*args))
	}
	return " AND " + column + " IN (" + strings.Join(params, ", ") + ")"
}
