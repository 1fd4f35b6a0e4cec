package sqldump

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/beckon-fleet/beckon/api"
)

// Consecutive INSERT statements share a round trip and a commit, up to these limits.
const (
	maxBatchStatements = 1000
	maxBatchBytes      = 1 << 20
)

// Load runs a plain SQL dump in an empty database, and stops at the first error.
// The summary is valid even then, and the error names the line. A problem with the
// dump is an [api.Invalid] error, and an error from PostgreSQL wraps a
// [pgconn.PgError].
//
// Load skips statements about owners, privileges, roles and databases, so that all
// objects belong to the role of conn. That is a convenience and not a security
// boundary: a dump can do anything that the role can, so the role must be
// unprivileged. Load is not atomic and changes session settings. Use a scratch
// database, and close conn afterward.
func Load(ctx context.Context, conn *pgconn.PgConn, d *Dump) (api.ImportSummary, error) {
	if d.Format != Plain {
		return d.Summary(), fmt.Errorf("a %s archive must be restored with pg_restore", d.Format)
	}
	// The dump chooses the queries, and thus the size of the rows that come back.
	conn.Frontend().SetMaxBodyLen(maxStatementBytes)
	l := loader{conn: conn, scanner: newScanner(d.content)}
	err := l.run(ctx)
	summary := d.Summary()
	summary.SkippedStatements = l.script.skipped
	if err == nil {
		return summary, nil
	}
	summary.ErrorLine = l.line
	if e, ok := errors.AsType[*api.Error](err); ok {
		return summary, api.Errorf(e.Code, "line %d: %s", l.line, e.Detail).WithCause(err)
	}
	return summary, fmt.Errorf("line %d: %w", l.line, err)
}

type loader struct {
	conn    *pgconn.PgConn
	scanner *scanner
	script  script
	// Statements that have not been sent.
	batch      []item
	batchBytes int
	// Line to report if the current step fails.
	line int
}

func (l *loader) run(ctx context.Context) error {
	for ctx.Err() == nil {
		l.scanner.backslashEscapes = l.conn.ParameterStatus("standard_conforming_strings") == "off"
		it, err := l.scanner.next()
		l.line = it.line
		if errors.Is(err, io.EOF) {
			return l.finish(ctx)
		}
		if err == nil {
			it.text, err = l.script.filter(it)
		}
		if err == nil && it.text != "" {
			err = l.execute(ctx, it)
		}
		if err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

func (l *loader) finish(ctx context.Context) error {
	if err := l.flush(ctx); err != nil {
		return err
	}
	if l.conn.TxStatus() != 'I' {
		return truncated("it ends inside a transaction, without COMMIT")
	}
	return l.script.checkComplete()
}

func (l *loader) execute(ctx context.Context, it item) error {
	batchable := strings.HasPrefix(it.outline, "insert ")
	if !batchable {
		if err := l.flush(ctx); err != nil {
			return err
		}
		if copyInPattern.MatchString(it.outline) {
			return l.copyIn(ctx, it)
		}
	}
	l.batch = append(l.batch, it)
	l.batchBytes += len(it.text)
	if batchable && len(l.batch) < maxBatchStatements && l.batchBytes < maxBatchBytes {
		return nil
	}
	return l.flush(ctx)
}

// flush runs the pending statements. It uses the extended query protocol, in which
// the server rejects a query that contains more than one statement.
func (l *loader) flush(ctx context.Context) error {
	if len(l.batch) == 0 {
		return nil
	}
	var batch pgconn.Batch
	for _, it := range l.batch {
		batch.ExecParams(it.text, nil, nil, nil, nil)
	}
	results, succeeded := l.conn.ExecBatch(ctx, &batch), 0
	for results.NextResult() {
		if _, err := results.ResultReader().Close(); err == nil {
			succeeded++
		}
	}
	if err := results.Close(); err != nil {
		// A deferred constraint fails after the last statement has succeeded.
		return l.explain(l.batch[min(succeeded, len(l.batch)-1)], err)
	}
	clear(l.batch)
	l.batch, l.batchBytes = l.batch[:0], 0
	return nil
}

var (
	copyLinePattern  = regexp.MustCompile(`(?m)^COPY .*?, line (\d+)`)
	extensionPattern = regexp.MustCompile(`(?i)^create\s+extension\s+(?:if\s+not\s+exists\s+)?"?([\w-]{1,63})`)
)

func (l *loader) copyIn(ctx context.Context, it item) error {
	rows, err := l.scanner.copyData()
	if err != nil {
		return err
	}
	firstRow := l.scanner.line
	if _, err = l.conn.CopyFrom(ctx, rows, it.text); err == nil {
		return nil
	}
	pgErr, ok := errors.AsType[*pgconn.PgError](err)
	if !ok {
		return err // pgconn may still be reading rows
	}
	const queryCanceled = "57014" // the response to an aborted COPY
	if pgErr.Code == queryCanceled && !errors.Is(cmp.Or(rows.err, io.EOF), io.EOF) {
		l.line = l.scanner.line
		return rows.err
	}
	err = l.explain(it, err)
	if m := copyLinePattern.FindStringSubmatch(pgErr.Where); m != nil {
		row, _ := strconv.Atoi(m[1])
		l.line = firstRow + row - 1
	}
	return err
}

// explain sets l.line to where a statement failed, and rewords the error. It leaves
// out PostgreSQL's detail and context fields, which quote whole rows.
func (l *loader) explain(it item, err error) error {
	l.line = it.line
	pgErr, ok := errors.AsType[*pgconn.PgError](err)
	if !ok {
		return err
	}
	remaining := pgErr.Position // in characters, counting from 1
	for _, r := range it.text {
		if remaining--; remaining <= 0 {
			break
		}
		if r == '\n' {
			l.line++
		}
	}
	message := fmt.Sprintf("%s: %.300s (SQLSTATE %s)", pgErr.Severity, pgErr.Message, pgErr.Code)
	if m := extensionPattern.FindStringSubmatch(it.text); m != nil {
		message = fmt.Sprintf("the dump needs the extension %q, which cannot be installed: %s", m[1], message)
	} else if isServerFault(pgErr.Code) {
		return api.Errorf(api.Internal, "%s", message).WithCause(err)
	}
	return invalid("%s", message).WithCause(err)
}

// isServerFault reports whether an SQLSTATE is in one of the classes insufficient
// resources, operator intervention, system error and internal error.
func isServerFault(code string) bool {
	switch code[:min(2, len(code))] {
	case "53", "57", "58", "XX":
		return true
	}
	return false
}
