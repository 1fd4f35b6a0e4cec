package bus

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// frameBytes keeps a frame below NOTIFY's limit of 8000 bytes after encoding.
const frameBytes = 5850

// channelSQL is the name of the notification channel. It depends on the schema, so
// that fleets can share a database.
const channelSQL = `'beckon_' || md5(current_schema())`

// NotifySQL is the statement that sends the result of [Bus.Encode] when its
// transaction commits. Execute it at most once per transaction, because
// PostgreSQL drops identical notifications.
const NotifySQL = `SELECT pg_notify(` + channelSQL + `, frame) FROM unnest($1::text[]) AS frame`

// Encode returns the parameter of [NotifySQL]: frames of the form
// "SENDER REMAINING BASE64", where REMAINING counts the frames that follow. The
// frames of one transaction arrive together and in order.
func (b *Bus) Encode(messages []Message) []string { return encode(b.id, messages) }

func encode(sender string, messages []Message) []string {
	var data []byte
	for _, m := range messages {
		for _, field := range []string{m.Topic, m.Payload} {
			data = append(binary.AppendUvarint(data, uint64(len(field))), field...)
		}
	}
	chunks := slices.Collect(slices.Chunk(data, frameBytes))
	frames := make([]string, len(chunks))
	for i, chunk := range chunks {
		frames[i] = fmt.Sprintf("%s %d %s", sender, len(chunks)-1-i, base64.StdEncoding.EncodeToString(chunk))
	}
	return frames
}

var errMalformed = errors.New("malformed notification")

// decoder reassembles the messages of other servers.
type decoder struct{ data []byte }

// add returns the messages that frame completes, if any.
func (d *decoder) add(frame string) (messages []Message, err error) {
	_, rest, _ := strings.Cut(frame, " ")
	remaining, encoded, ok := strings.Cut(rest, " ")
	if d.data, err = base64.StdEncoding.AppendDecode(d.data, []byte(encoded)); err != nil || !ok {
		return nil, errMalformed
	}
	if remaining != "0" {
		return nil, nil
	}
	data := d.data
	d.data = nil
	for len(data) > 0 {
		var m Message
		for _, field := range []*string{&m.Topic, &m.Payload} {
			length, n := binary.Uvarint(data)
			if n <= 0 || length > uint64(len(data)-n) {
				return nil, errMalformed
			}
			*field, data = string(data[n:][:length]), data[n:][length:]
		}
		messages = append(messages, m)
	}
	return messages, nil
}
