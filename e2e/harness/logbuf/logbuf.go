package logbuf

import (
	"bytes"
	"strings"
	"sync"
)

// Buffer keeps what a program logs.
type Buffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *Buffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

// String is what it has kept since the last take.
func (l *Buffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// TakeWarnings returns the warnings and errors since the last take.
func (l *Buffer) TakeWarnings() (lines []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for line := range strings.Lines(l.text.String()) {
		bad := strings.Contains(line, "level=WARN") || strings.Contains(line, "level=ERROR")
		if bad && !strings.Contains(line, "command not verified") { // which a test here brings about
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	l.text.Reset()
	return lines
}
