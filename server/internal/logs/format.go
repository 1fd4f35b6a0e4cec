package logs

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// format is an output encoding for log lines.
type format struct {
	contentType string
	keepalive   string // written while the stream is idle
	write       func(w io.Writer, l api.AppLogLine, multiNode bool) error
}

// negotiateFormat chooses a format from an Accept header. The default is text.
func negotiateFormat(accept string) format {
	for _, f := range []format{
		{"application/x-ndjson", "\n", writeJSON},
		{"text/event-stream", ": keepalive\n\n", writeEvent},
	} {
		if strings.Contains(accept, f.contentType) {
			return f
		}
	}
	return format{"text/plain; charset=utf-8", "", writeText}
}

// writeText writes a line as plain text without terminal control sequences. App
// output is prefixed with its node's name if multiNode is set. Notices from
// Beckon itself are always prefixed with "beckon: ".
func writeText(w io.Writer, l api.AppLogLine, multiNode bool) error {
	text := "beckon: " + l.Note
	switch {
	case l.LogLine != nil && multiNode:
		text = l.Node + " | " + l.Line
	case l.LogLine != nil:
		text = l.Line
	}
	_, err := io.WriteString(w, api.Printable(text)+"\n")
	return err
}

func writeJSON(w io.Writer, l api.AppLogLine, _ bool) error {
	encoder := json.NewEncoder(w)
	encoder.SetEscapeHTML(false)
	return encoder.Encode(l)
}

func writeEvent(w io.Writer, l api.AppLogLine, _ bool) error {
	data, err := json.Marshal(l)
	if err != nil {
		return fmt.Errorf("encode line: %w", err)
	}
	if l.LogLine == nil {
		_, err = fmt.Fprintf(w, "event: note\ndata: %s\n\n", data)
		return err
	}
	_, err = fmt.Fprintf(w, "id: %s\nevent: line\ndata: %s\n\n", l.Position(), data)
	return err
}
