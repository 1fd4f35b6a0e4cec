package terminal

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/internal/cmdline"
)

// Bar is a progress bar on the last line of a terminal. A nil Bar displays
// nothing. A Bar is not safe for concurrent use.
type Bar struct {
	w    io.Writer
	line string // output that draws the bar; empty if it is not displayed
}

// NewBar returns a Bar that draws on w, or nil unless w is [Interactive].
func NewBar(w io.Writer) *Bar {
	if !Interactive(w) {
		return nil
	}
	return &Bar{w: w}
}

// Set displays the fraction done/total, followed by the sanitized label.
func (b *Bar) Set(done, total int64, label string) {
	if b == nil {
		return
	}
	columns, _ := Size(b.w)
	width := min(30, columns/4)
	percent := int(min(100, 100*max(done, 0)/max(total, 1)))
	filled := width * percent / 100
	cells := strings.Repeat("#", filled) + strings.Repeat("-", width-filled)
	b.draw(fmt.Sprintf("[%s] %3d%% ", cells, percent), label)
}

// SetText displays only the sanitized label, for work of unknown size.
func (b *Bar) SetText(label string) {
	if b != nil {
		b.draw("", label)
	}
}

func (b *Bar) draw(prefix, label string) {
	columns, _ := Size(b.w)
	b.line = Overwrite(prefix+strings.Join(strings.Fields(cmdline.Printable(label)), " "), columns)
	fmt.Fprint(b.w, b.line)
}

// Clear erases the bar.
func (b *Bar) Clear() {
	if b != nil && b.line != "" {
		fmt.Fprint(b.w, eraseLine)
		b.line = ""
	}
}

// Println writes a line to w, keeping the bar below it.
func (b *Bar) Println(w io.Writer, text string) error {
	if b != nil && b.line != "" {
		fmt.Fprint(b.w, eraseLine)
		defer fmt.Fprint(b.w, b.line)
	}
	_, err := fmt.Fprintln(w, text)
	return err
}

// Track returns a reader that displays how many of r's total bytes have been
// read. Closing it erases the bar permanently, even if another goroutine is still
// reading, and does not close r.
func (b *Bar) Track(r io.Reader, total int64, label func(read int64) string) io.ReadCloser {
	return &trackedReader{r: r, total: total, label: label, bar: b}
}

type trackedReader struct {
	r     io.Reader
	total int64
	label func(read int64) string

	mu      sync.Mutex
	bar     *Bar
	read    int64
	drawnAt time.Time
}

func (t *trackedReader) Read(p []byte) (int, error) {
	n, err := t.r.Read(p)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.read += int64(n)
	if t.read == t.total || time.Since(t.drawnAt) > 100*time.Millisecond {
		t.drawnAt = time.Now()
		t.bar.Set(t.read, t.total, t.label(t.read))
	}
	return n, err
}

func (t *trackedReader) Close() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.bar.Clear()
	t.bar = nil
	return nil
}
