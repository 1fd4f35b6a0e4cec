package cmdline

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"unicode"
	"unicode/utf16"

	"github.com/beckon-fleet/beckon/api"
	"github.com/urfave/cli/v2"
)

// errorTrackingWriter is a writer that records its first error. A closed pipe is not an
// error: that write and all later ones are discarded.
type errorTrackingWriter struct {
	w          io.Writer
	pipeClosed bool
	err        error
}

func (o *errorTrackingWriter) Write(p []byte) (int, error) {
	if o.pipeClosed {
		return len(p), nil
	}
	n, err := o.w.Write(p)
	if errors.Is(err, syscall.EPIPE) || errors.Is(err, io.ErrClosedPipe) {
		o.pipeClosed = true
		return len(p), nil
	}
	if o.err == nil {
		o.err = err
	}
	return n, err
}

// PipeClosed reports whether a write to w, which must be the app's Writer or
// ErrWriter, has hit a closed pipe. Streaming commands use it to stop.
func PipeClosed(w io.Writer) bool {
	o, ok := w.(*errorTrackingWriter)
	return ok && o.pipeClosed
}

// InfoWriter returns the writer for progress messages and notices. It is stderr
// unless JSON output is selected, which reserves stderr for a JSON error.
func InfoWriter(c *cli.Context) io.Writer {
	if JSON(c) {
		return io.Discard
	}
	return c.App.ErrWriter
}

// WriteJSON writes v as indented JSON followed by a newline.
func WriteJSON(w io.Writer, v any) error { return writeJSON(w, v, "  ") }

func writeJSON(w io.Writer, v any, indent string) error {
	var document strings.Builder
	encoder := json.NewEncoder(&document)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", indent)
	if err := encoder.Encode(v); err != nil {
		return err
	}
	_, err := io.WriteString(w, PrintableJSON(document.String()))
	return err
}

// PrintableJSON makes valid JSON safe to write to a terminal without changing
// its value. JSON itself requires escaping only characters below U+0020, but
// terminals also act on others, such as U+009B.
func PrintableJSON(document string) string {
	var b strings.Builder
	b.Grow(len(document))
	for _, r := range document {
		if r <= '~' || unicode.IsPrint(r) {
			b.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&b, `\u%04x`, unit)
		}
	}
	return b.String()
}

// Printable makes text safe to write to a terminal. Use it on all text received
// from another machine. See [api.Printable].
func Printable(text string) string { return api.Printable(text) }

// TrimDuration removes trailing zero units from a formatted duration, so that
// "2m0s" becomes "2m".
func TrimDuration(text string) string {
	if short, ok := strings.CutSuffix(text, "m0s"); ok {
		text = short + "m"
	}
	if short, ok := strings.CutSuffix(text, "h0m"); ok {
		text = short + "h"
	}
	return text
}

// File returns the file behind w, the app's Writer or ErrWriter, or nil if w
// does not write to a file.
func File(w io.Writer) *os.File {
	if o, ok := w.(*errorTrackingWriter); ok {
		w = o.w
	}
	file, _ := w.(*os.File)
	return file
}

// IsTerminal reports whether w, the app's Writer or ErrWriter, writes to a
// character device such as a terminal.
func IsTerminal(w io.Writer) bool {
	file := File(w)
	if file == nil {
		return false
	}
	info, err := file.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}
