package process

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// followInterval is how often Follow polls the log.
const followInterval = 250 * time.Millisecond

// Read calls emit for each line an instance logged after the given time. If
// limit is not negative, only the last limit lines are read.
func (d *Driver) Read(_ context.Context, id string, after time.Time, limit int, emit func(api.LogLine) error) error {
	inst, err := d.findExisting(id)
	if err != nil {
		return err
	}
	t := tailer{dir: inst.path(logDir)}
	lines, err := t.since(after)
	if err != nil {
		return err
	}
	if limit >= 0 {
		lines = lines[max(0, len(lines)-limit):]
	}
	return emitAll(lines, emit)
}

// Follow calls emit for each line an instance logs after the given time, until
// ctx is done. It returns nil if the instance is removed.
func (d *Driver) Follow(ctx context.Context, id string, after time.Time, emit func(api.LogLine) error) error {
	inst, err := d.findExisting(id)
	if err != nil {
		return err
	}
	t := tailer{dir: inst.path(logDir)}
	lines, err := t.since(after)
	tick := time.NewTicker(followInterval)
	defer tick.Stop()
	for {
		if err == nil {
			err = emitAll(lines, emit)
		}
		if err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
		if _, statErr := os.Stat(t.dir); errors.Is(statErr, fs.ErrNotExist) {
			return nil
		}
		lines, err = t.next(func(oldest Line, _ int) bool { return oldest.Seq <= t.seq+1 })
	}
}

func emitAll(lines []Line, emit func(api.LogLine) error) error {
	for _, l := range lines {
		if err := emit(l.LogLine); err != nil {
			return err
		}
	}
	return nil
}

// tailer reads a log incrementally, across rotations.
type tailer struct {
	dir    string
	seq    int64       // sequence number of the last line returned
	newest os.FileInfo // newest file at the last read, or nil
	offset int64       // read position in newest
}

// since returns the lines logged after the given time. Subsequent reads use
// sequence numbers, which are not affected by clock changes.
func (t *tailer) since(after time.Time) ([]Line, error) {
	lines, err := t.next(func(oldest Line, _ int) bool { return !oldest.At.After(after) })
	for len(lines) > 0 && !lines[0].At.After(after) {
		lines = lines[1:]
	}
	return lines, err
}

// next returns the lines logged since the last call. On the first call or after
// a rotation, it also reads older files until enough returns true for the
// oldest line and the number of lines read so far.
func (t *tailer) next(enough func(oldest Line, count int) bool) (unread []Line, err error) {
	file, err := os.Open(logFile(t.dir, 0))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read log: %w", err)
	}
	var info os.FileInfo
	if err == nil {
		defer file.Close()
		if info, err = file.Stat(); err != nil {
			return nil, fmt.Errorf("read log: %w", err)
		}
	}
	same := t.newest != nil && info != nil && os.SameFile(t.newest, info)
	if same && info.Size() == t.offset || t.newest == nil && info == nil && t.seq > 0 {
		return nil, nil
	}
	if !same {
		t.newest, t.offset = info, 0
	}
	var lines []Line
	if info != nil {
		if lines, err = t.readNew(file); err != nil {
			return nil, err
		}
		if !same && len(lines) > 0 && lines[0].Seq <= t.seq {
			t.seq = lines[0].Seq - 1 // the log was deleted and numbering restarted
		}
	}
	// Read from newest to oldest, so that a concurrent rotation produces
	// duplicates, which are filtered below, rather than gaps.
	for n := 1; !same && n < logFiles && (len(lines) == 0 || !enough(lines[0], len(lines))); n++ {
		content, err := os.ReadFile(logFile(t.dir, n))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("read log: %w", err)
		}
		lines = append(parseLines(content), lines...)
	}
	for _, l := range lines {
		if l.Seq > t.seq {
			t.seq = l.Seq
			unread = append(unread, l)
		}
	}
	return unread, nil
}

// readNew returns the complete lines after t.offset and advances the offset.
func (t *tailer) readNew(file *os.File) ([]Line, error) {
	content, err := io.ReadAll(io.NewSectionReader(file, t.offset, 1<<62))
	if err != nil {
		return nil, fmt.Errorf("read log: %w", err)
	}
	content = content[:bytes.LastIndexByte(content, '\n')+1]
	t.offset += int64(len(content))
	return parseLines(content), nil
}

// parseLines decodes log lines, skipping those truncated by a full disk or a crash.
func parseLines(content []byte) (lines []Line) {
	for raw := range bytes.Lines(content) {
		var line Line
		if json.Unmarshal(raw, &line) == nil {
			lines = append(lines, line)
		}
	}
	return lines
}
