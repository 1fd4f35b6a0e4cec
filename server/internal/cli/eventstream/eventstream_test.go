package eventstream

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
)

// droppingServer sends the events after the cursor, then ends the stream in the
// middle of a line.
type droppingServer struct{ events []api.Event }

func (s *droppingServer) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", "application/x-ndjson")
	for _, e := range s.events {
		if e.ID > r.URL.Query().Get("after") {
			json.NewEncoder(w).Encode(e)
		}
	}
	io.WriteString(w, "\n{\"id\":")
	return w.Result(), nil
}

func TestResumesWithoutGapsOrDuplicates(t *testing.T) {
	seconds := map[rune]int64{'a': 0, 'b': 1, 'c': 60, 'd': 61, 'e': 62, 'f': 200}
	events := func(ids string) (all []api.Event) {
		for _, id := range ids {
			all = append(all, api.Event{ID: string(id), At: time.Unix(seconds[id], 0)})
		}
		return all
	}
	server := new(droppingServer)
	stream := New(client.New("http://server", server, nil), api.ListEventsRequest{}, events("bc"))
	for _, step := range []struct{ visible, want string }{
		{"abce", "e"},
		{"abcde", "d"}, // committed after e
		{"abcdef", "f"},
		{"abcdef", ""},
	} {
		server.events = events(step.visible)
		got := ""
		err := stream.Read(t.Context(), func() {}, func(e api.Event, _ json.RawMessage) bool {
			got += e.ID
			return true
		})
		if got != step.want || err == nil {
			t.Errorf("Read() of %s = %q, %v; want %q and an error", step.visible, got, err, step.want)
		}
	}
	if len(stream.seen) != 1 {
		t.Errorf("retained IDs = %v, want only the newest", stream.seen)
	}
}
