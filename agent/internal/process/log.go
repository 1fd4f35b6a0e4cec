package process

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

const (
	logSize  = 1 << 20 // of one file of a log
	logFiles = 3
	logName  = "log"
)

// Line is one line that a program wrote. A log is files of lines as JSON, one
// a line: log is the newest, log.1 is before it, and so on.
type Line struct {
	Seq int64 `json:"n"` // one more than that of the line before
	api.LogLine
}

// logbook writes the log of an instance. What cannot be written, on a full
// disk for instance, is left out: a program never waits for its log.
type logbook struct {
	dir string

	mu     sync.Mutex
	file   *os.File // nil after a failure
	size   int64
	broken bool // the last line may be half a one
	n      int64
}

func openLog(dir string) *logbook {
	l := &logbook{dir: dir}
	if lines, err := readLines(dir, 1); err == nil && len(lines) > 0 {
		l.n = lines[0].Seq
	}
	return l
}

func (l *logbook) close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.file == nil {
		return nil
	}
	return l.file.Close()
}

// copy writes what a program writes to a stream, until that ends.
func (l *logbook) copy(stream string, from io.Reader) {
	in := bufio.NewReaderSize(from, 64<<10)
	var batch []string
	for {
		line, err := in.ReadSlice('\n')
		whole := err == nil
		if len(line) > 0 {
			batch = append(batch, api.SanitizeLogLine(line))
		}
		for errors.Is(err, bufio.ErrBufferFull) { // the rest of a line that is far too long
			_, err = in.ReadSlice('\n')
			whole = err == nil
		}
		if in.Buffered() == 0 || len(batch) >= 1000 || !whole {
			l.write(stream, batch)
			batch = batch[:0]
		}
		if !whole {
			return
		}
	}
}

// write gives each line a time of its own, by which it is found again.
func (l *logbook) write(stream string, lines []string) {
	if len(lines) == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now().UTC()
	var out bytes.Buffer
	enc := json.NewEncoder(&out)
	enc.SetEscapeHTML(false)
	for i, line := range lines {
		l.n++
		at := now.Add(time.Duration(i))
		if err := enc.Encode(Line{l.n, api.LogLine{At: at, Stream: stream, Line: line}}); err != nil {
			continue // a time or a text that is no JSON: there is none
		}
		if l.size+int64(out.Len()) >= logSize {
			l.flush(&out)
		}
	}
	l.flush(&out)
}

// flush writes to the newest file, and begins another when that is full.
func (l *logbook) flush(out *bytes.Buffer) {
	defer out.Reset()
	if l.file == nil && l.open() != nil {
		return
	}
	data := out.Bytes()
	if l.broken {
		data = append([]byte("\n"), data...)
	}
	n, err := l.file.Write(data)
	l.size += int64(n)
	l.broken = err != nil
	if err != nil || l.size >= logSize {
		_ = l.file.Close() // the next line opens it anew
		l.file = nil
	}
	if l.size >= logSize {
		l.turn()
	}
}

func (l *logbook) open() error {
	file, err := os.OpenFile(filepath.Join(l.dir, logName), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	info, err := file.Stat()
	if err != nil {
		return errors.Join(err, file.Close())
	}
	l.file, l.size = file, info.Size()
	return nil
}

// turn makes the newest file the second, and drops the oldest.
func (l *logbook) turn() {
	for n := logFiles - 1; n > 0; n-- {
		_ = os.Rename(logFile(l.dir, n-1), logFile(l.dir, n))
	}
	l.size = 0
}

// logFile is a file of a log, 0 the newest.
func logFile(dir string, n int) string {
	if n == 0 {
		return filepath.Join(dir, logName)
	}
	return filepath.Join(dir, logName+"."+strconv.Itoa(n))
}

// Tail are the last that an instance wrote, the oldest first.
func (d *Driver) Tail(id string, most int) ([]Line, error) {
	at, err := d.mustFind(id)
	if err != nil {
		return nil, err
	}
	return readLines(at.path(logDir), most)
}

func readLines(dir string, most int) ([]Line, error) {
	t := trail{dir: dir}
	lines, err := t.next(func(_ Line, have int) bool { return have >= most })
	return lines[max(0, len(lines)-most):], err
}
