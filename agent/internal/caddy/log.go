package caddy

import (
	"bufio"
	"encoding/json"
	"errors"
	"io"
	"os"
	"syscall"
)

// AccessEntry holds every field that is logged about a request.
type AccessEntry struct {
	Host      string  `json:"host"` // of the matching route; empty if there was none
	Status    int     `json:"status"`
	DurationS float64 `json:"duration"`
}

// TLSEntry is a message about obtaining or renewing a certificate.
type TLSEntry struct {
	Host    string `json:"identifier"`
	Message string `json:"msg"`
	Error   string `json:"error"`
}

// A Log follows a file of JSON lines across rotations. It is not safe for
// concurrent use.
type Log[Entry any] struct {
	path   string
	file   *os.File
	offset int64
}

// AccessLog returns a Log of the requests that finish from now on.
func (d RuntimeDir) AccessLog() *Log[AccessEntry] {
	l := &Log[AccessEntry]{path: d.path(accessLogFile)}
	l.Read(func(AccessEntry) {}) // an earlier agent process may have counted these
	return l
}

// TLSLog returns a Log that starts at the beginning of the current file.
func (d RuntimeDir) TLSLog() *Log[TLSEntry] { return &Log[TLSEntry]{path: d.path(tlsLogFile)} }

// Read calls fn for each entry that was added since the last call. It skips
// malformed lines and treats an unreadable file as empty.
func (l *Log[Entry]) Read(fn func(Entry)) {
	if l.file != nil {
		open, _ := l.file.Stat()
		// Check for rotation before reading. If the file was rotated, Caddy has finished
		// writing to it, so this last read misses no lines.
		latest, _ := os.Lstat(l.path)
		if l.readLines(fn); os.SameFile(open, latest) {
			return
		}
		l.Close()
	}
	// A compromised Caddy could replace the file with a symlink or a named pipe, so
	// neither follow symlinks nor block.
	if f, err := os.OpenFile(l.path, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0); err == nil {
		l.file, l.offset = f, 0
		l.readLines(fn)
	}
}

func (l *Log[Entry]) readLines(fn func(Entry)) {
	const maxRead, maxLine = 64 << 20, 16 << 10
	r := bufio.NewReaderSize(io.NewSectionReader(l.file, l.offset, maxRead), maxLine)
	for {
		line, err := r.ReadSlice('\n')
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return // an incomplete line is read again next time
		}
		l.offset += int64(len(line))
		var entry Entry
		if json.Unmarshal(line, &entry) == nil {
			fn(entry)
		}
	}
}

// Close closes the file.
func (l *Log[Entry]) Close() {
	if l.file != nil {
		l.file.Close()
		l.file = nil
	}
}
