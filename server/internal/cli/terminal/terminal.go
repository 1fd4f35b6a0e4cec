// Package terminal provides color, tables, progress bars and prompts. It writes
// escape sequences only to terminals that support them.
package terminal

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/beckon-fleet/beckon/internal/cmdline"
	"golang.org/x/term"
)

// Interactive reports whether w is a terminal that supports escape sequences.
func Interactive(w io.Writer) bool {
	file := cmdline.File(w)
	return file != nil && term.IsTerminal(int(file.Fd())) && cmp.Or(os.Getenv("TERM"), "dumb") != "dumb"
}

// Size returns the size of the terminal w, or 80 by 24 if it is unknown.
func Size(w io.Writer) (columns, rows int) {
	if file := cmdline.File(w); file != nil {
		if columns, rows, err := term.GetSize(int(file.Fd())); err == nil && columns > 0 && rows > 0 {
			return columns, rows
		}
	}
	return 80, 24
}

// Overwrite returns the output that replaces the cursor's line with text, which
// may be colored. Text beyond the given number of columns is dropped.
func Overwrite(text string, columns int) string {
	var clipped strings.Builder
	inEscapeSequence := false
	for _, r := range text {
		switch {
		case inEscapeSequence || r == '\x1b':
			inEscapeSequence = r != 'm'
		case columns <= 0:
			continue
		default:
			columns--
		}
		clipped.WriteRune(r)
	}
	// Wide characters can still overflow the line, so turn off wrapping too.
	return eraseLine + "\x1b[?7l" + clipped.String() + "\x1b[?7h"
}

const eraseLine = "\r\x1b[K"

// ErrNoTerminal is returned by [ReadSecret] if its input is not a terminal.
var ErrNoTerminal = errors.New("not a terminal")

// ReadSecret writes prompt to out and reads a line from in without echoing it.
// It returns [io.EOF] if the user presses Ctrl-C or Ctrl-D.
func ReadSecret(in io.Reader, out io.Writer, prompt string) (string, error) {
	file, ok := in.(*os.File)
	if !ok || !term.IsTerminal(int(file.Fd())) {
		return "", ErrNoTerminal
	}
	// In raw mode, Ctrl-C ends the read, so the terminal is always restored.
	state, err := term.MakeRaw(int(file.Fd()))
	if err != nil {
		return "", fmt.Errorf("configure terminal: %w", err)
	}
	defer term.Restore(int(file.Fd()), state)
	secret, err := term.NewTerminal(struct {
		io.Reader
		io.Writer
	}{in, out}, "").ReadPassword(prompt)
	if errors.Is(err, io.EOF) {
		fmt.Fprint(out, "\r\n")
	}
	return secret, err
}
