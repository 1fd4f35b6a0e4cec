package logs

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// format is an output encoding for log lines.
type form struct {
	contentType string
	life        string // written while the stream is idle
	put         func(to io.Writer, l api.AppLogLine, several bool) error
}

// negotiateFormat chooses a format from an Accept header. The default is text.
func formOf(accept string) form {
	for _, f := range []form{{"application/x-ndjson", "\n", putJSON}, {"text/event-stream", ": keepalive\n\n", putEvent}} {
		if strings.Contains(accept, f.contentType) {
			return f
		}
	}
	return form{"text/plain; charset=utf-8", "", putText}
}

// writeText writes a line as plain text without terminal control sequences,
// prefixed with its node if multiNode is set.
func putText(to io.Writer, l api.AppLogLine, several bool) error {
	text := "beckon: " + l.Note
	switch {
	case l.LogLine != nil && several:
		text = l.Node + " | " + l.Line
	case l.LogLine != nil:
		text = l.Line
	}
	_, err := io.WriteString(to, api.Printable(text)+"\n")
	return err
}

func putJSON(to io.Writer, l api.AppLogLine, _ bool) error {
	encoder := json.NewEncoder(to)
	encoder.SetEscapeHTML(false)
	return encoder.Encode(l)
}

func putEvent(to io.Writer, l api.AppLogLine, _ bool) error {
	data, err := json.Marshal(l)
	if err != nil {
		return fmt.Errorf("encode line: %w", err)
	}
	if l.LogLine == nil {
		_, err = fmt.Fprintf(to, "event: note\ndata: %s\n\n", data)
		return err
	}
	_, err = fmt.Fprintf(to, "id: %s\nevent: line\ndata: %s\n\n", l.Position(), data)
	return err
}
