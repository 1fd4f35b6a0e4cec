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
	logSize  = 1 << 20 // bytes per file before rotation
	logFiles = 3
	logName  = "log"
)

// Line is one line of an instance's output. Logs are stored as JSON Lines in
// the files log (newest), log.1 and log.2.
type Line struct {
	Seq int64 `json:"seq"` // increases by one per line
	api.LogLine
}

// logWriter writes an instance's rotating log. It drops lines it cannot write,
// for example on a full disk, so that logging never blocks the instance.
type logWriter struct {
	dir string

	mu          sync.Mutex
	file        *os.File // nil after a failure
	size        int64
	partialLine bool // the file may end in an incomplete line
	seq         int64
}

func openLog(dir string) *logWriter {
	l := &logWriter{dir: dir}
	if lines, err := readLines(dir, 1); err == nil && len(lines) > 0 {
		l.seq = lines[0].Seq
	}
	return l
}

func (l *logWriter) close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.file == nil {
		return nil
	}
	return l.file.Close()
}

// copy logs lines from r until EOF or a read error.
func (l *logWriter) copy(stream string, r io.Reader) {
	in := bufio.NewReaderSize(r, 64<<10)
	var batch []string
	for {
		line, err := in.ReadSlice('\n')
		complete := err == nil
		if len(line) > 0 {
			batch = append(batch, api.SanitizeLogLine(line))
		}
		for errors.Is(err, bufio.ErrBufferFull) { // discard the rest of an oversized line
			_, err = in.ReadSlice('\n')
			complete = err == nil
		}
		if in.Buffered() == 0 || len(batch) >= 1000 || !complete {
			l.write(stream, batch)
			batch = batch[:0]
		}
		if !complete {
			return
		}
	}
}

// write appends lines, giving each a distinct timestamp so that readers can
// use the timestamp of the last line that they read as a cursor.
func (l *logWriter) write(stream string, lines []string) {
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
		l.seq++
		ts := now.Add(time.Duration(i))
		if err := enc.Encode(Line{l.seq, api.LogLine{At: ts, Stream: stream, Line: line}}); err != nil {
			continue // unreachable: a Line always encodes
		}
		if l.size+int64(out.Len()) >= logSize {
			l.flush(&out)
		}
	}
	l.flush(&out)
}

// flush writes out to the current file and rotates the file if it is full.
func (l *logWriter) flush(out *bytes.Buffer) {
	defer out.Reset()
	if l.file == nil && l.open() != nil {
		return
	}
	data := out.Bytes()
	if l.partialLine {
		data = append([]byte("\n"), data...)
	}
	n, err := l.file.Write(data)
	l.size += int64(n)
	l.partialLine = err != nil
	if err != nil || l.size >= logSize {
		_ = l.file.Close() // the next flush reopens it
		l.file = nil
	}
	if l.size >= logSize {
		l.rotate()
	}
}

func (l *logWriter) open() error {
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

// rotate shifts each log file back by one and drops the oldest.
func (l *logWriter) rotate() {
	for n := logFiles - 1; n > 0; n-- {
		_ = os.Rename(logFile(l.dir, n-1), logFile(l.dir, n))
	}
	l.size = 0
}

// logFile returns the path of the nth log file, where 0 is the newest.
func logFile(dir string, n int) string {
	if n == 0 {
		return filepath.Join(dir, logName)
	}
	return filepath.Join(dir, logName+"."+strconv.Itoa(n))
}

// Tail returns the last limit lines of an instance's log, oldest first.
func (d *Driver) Tail(id string, limit int) ([]Line, error) {
	inst, err := d.findExisting(id)
	if err != nil {
		return nil, err
	}
	return readLines(inst.path(logDir), limit)
}

func readLines(dir string, limit int) ([]Line, error) {
	t := tailer{dir: dir}
	lines, err := t.next(func(_ Line, count int) bool { return count >= limit })
	return lines[max(0, len(lines)-limit):], err
}
