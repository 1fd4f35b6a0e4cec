// Package logbuf captures log output in tests.
package logbuf

import (
	"bytes"
	"strings"
	"sync"
)

// Buffer is a log destination that is safe for concurrent use.
type Buffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

// Write implements io.Writer.
func (b *Buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

// String returns the buffered output.
func (b *Buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}

// TakeWarnings empties the buffer and returns its WARN and ERROR lines, which
// must be in the format of slog.TextHandler.
func (b *Buffer) TakeWarnings() (lines []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for line := range strings.Lines(b.buf.String()) {
		if strings.Contains(line, "level=WARN") || strings.Contains(line, "level=ERROR") {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	b.buf.Reset()
	return lines
}
