package logs

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// form is how lines are written.
type form struct {
	contentType string
	life        string // written in long silences
	put         func(to io.Writer, l api.AppLogLine, several bool) error
}

// formOf is the one that a caller accepts; text unless said, as curl says
// nothing.
func formOf(accept string) form {
	for _, f := range []form{{"application/x-ndjson", "\n", putJSON}, {"text/event-stream", ": keepalive\n\n", putEvent}} {
		if strings.Contains(accept, f.contentType) {
			return f
		}
	}
	return form{"text/plain; charset=utf-8", "", putText}
}

// putText writes for people: the line alone, and its node where there may be
// several. What a terminal would obey is left out.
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
