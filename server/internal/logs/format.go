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
	write       func(w io.Writer, l api.AppLogLine, show prefix) error
}

// prefix selects the names that precede each line in plain text.
type prefix struct{ node, instance bool }

func (p prefix) format(l api.AppLogLine) (text string) {
	if p.node {
		text = l.Node + " "
	}
	if p.instance && l.Service != "" {
		text += fmt.Sprintf("%s.%d ", l.Service, l.Replica)
	}
	if text != "" {
		text += "| "
	}
	return text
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
// output is prefixed with its source, as in "node-1 web.2 | ". Notices from
// Beckon itself are always prefixed with "beckon: ".
func writeText(w io.Writer, l api.AppLogLine, show prefix) error {
	text := "beckon: " + l.Note
	if l.LogLine != nil {
		text = show.format(l) + l.Line
	}
	_, err := io.WriteString(w, api.Printable(text)+"\n")
	return err
}

func writeJSON(w io.Writer, l api.AppLogLine, _ prefix) error {
	encoder := json.NewEncoder(w)
	encoder.SetEscapeHTML(false)
	return encoder.Encode(l)
}

func writeEvent(w io.Writer, l api.AppLogLine, _ prefix) error {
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
