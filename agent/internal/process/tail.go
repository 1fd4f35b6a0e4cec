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

// logPace is the time between two looks at a log that is followed.
const logPace = 250 * time.Millisecond

// Read gives put what an instance wrote after a moment: all of it, or the last
// most lines where most is not below 0.
func (d *Driver) Read(_ context.Context, id string, after time.Time, most int, put func(api.LogLine) error) error {
	at, err := d.mustFind(id)
	if err != nil {
		return err
	}
	t := trail{dir: at.path(logDir)}
	lines, err := t.since(after)
	if err != nil {
		return err
	}
	if most >= 0 {
		lines = lines[max(0, len(lines)-most):]
	}
	return each(lines, put)
}

// Follow gives put what an instance wrote after a moment, and then what it
// writes, until ctx ends or the instance is removed, which is no error.
func (d *Driver) Follow(ctx context.Context, id string, after time.Time, put func(api.LogLine) error) error {
	at, err := d.mustFind(id)
	if err != nil {
		return err
	}
	t := trail{dir: at.path(logDir)}
	lines, err := t.since(after)
	tick := time.NewTicker(logPace)
	defer tick.Stop()
	for {
		if err == nil {
			err = each(lines, put)
		}
		if err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
		if _, gone := os.Stat(t.dir); errors.Is(gone, fs.ErrNotExist) {
			return nil
		}
		lines, err = t.next(func(oldest Line, _ int) bool { return oldest.Seq <= t.n+1 })
	}
}

func each(lines []Line, put func(api.LogLine) error) error {
	for _, l := range lines {
		if err := put(l.LogLine); err != nil {
			return err
		}
	}
	return nil
}

// trail reads a log on from where it last ended, also when its files have
// turned since.
type trail struct {
	dir    string
	n      int64       // of the last line
	newest os.FileInfo // the file that was the newest; nil before there was one
	offset int64       // in it
}

// since is what was written after a moment. From then on lines are known by
// their numbers alone: a clock may be set.
func (t *trail) since(after time.Time) ([]Line, error) {
	lines, err := t.next(func(oldest Line, _ int) bool { return !oldest.At.After(after) })
	for len(lines) > 0 && !lines[0].At.After(after) {
		lines = lines[1:]
	}
	return lines, err
}

// next is what was written since the last call. Where the newest file is
// another one than then, it goes back through the older ones until enough,
// which is asked of the oldest line and the number of lines that it has.
func (t *trail) next(enough func(oldest Line, have int) bool) (fresh []Line, err error) {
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
	if same && info.Size() == t.offset || t.newest == nil && info == nil && t.n > 0 {
		return nil, nil
	}
	if !same {
		t.newest, t.offset = info, 0
	}
	var lines []Line
	if info != nil {
		if lines, err = t.rest(file); err != nil {
			return nil, err
		}
		if !same && len(lines) > 0 && lines[0].Seq <= t.n {
			t.n = lines[0].Seq - 1 // somebody has removed the log: it is counted anew
		}
	}
	// From the newer to the older: what turns meanwhile is read twice, and
	// nothing is missed.
	for n := 1; !same && n < logFiles && (len(lines) == 0 || !enough(lines[0], len(lines))); n++ {
		content, err := os.ReadFile(logFile(t.dir, n))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("read log: %w", err)
		}
		lines = append(parse(content), lines...)
	}
	for _, l := range lines {
		if l.Seq > t.n {
			t.n = l.Seq
			fresh = append(fresh, l)
		}
	}
	return fresh, nil
}

// rest reads the newest file to its end. A line that is being written is left
// for the next time.
func (t *trail) rest(file *os.File) ([]Line, error) {
	content, err := io.ReadAll(io.NewSectionReader(file, t.offset, 1<<62))
	if err != nil {
		return nil, fmt.Errorf("read log: %w", err)
	}
	content = content[:bytes.LastIndexByte(content, '\n')+1]
	t.offset += int64(len(content))
	return parse(content), nil
}

// parse leaves out what a full disk or the end of the machine broke off.
func parse(content []byte) (lines []Line) {
	for raw := range bytes.Lines(content) {
		var one Line
		if json.Unmarshal(raw, &one) == nil {
			lines = append(lines, one)
		}
	}
	return lines
}
