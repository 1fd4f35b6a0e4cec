package cmdline

import (
	"errors"
	"io"
	"syscall"

	"github.com/beckon-fleet/beckon/api"
)

// output keeps the first failure to write, so that none is lost, and takes a
// reader that went away for one that has seen enough.
type output struct {
	to   io.Writer
	gone bool
	err  error
}

func (o *output) Write(p []byte) (int, error) {
	if o.gone {
		return len(p), nil
	}
	n, err := o.to.Write(p)
	if errors.Is(err, syscall.EPIPE) || errors.Is(err, io.ErrClosedPipe) {
		o.gone = true
		return len(p), nil
	}
	if o.err == nil {
		o.err = err
	}
	return n, err
}

// Gone reports whether the reader of an action's output went away. Only what
// goes on for ever needs to know.
func Gone(w io.Writer) bool {
	o, ours := w.(*output)
	return ours && o.gone
}

// Printable is api.Printable. Use it on whatever another machine said.
func Printable(text string) string { return api.Printable(text) }
