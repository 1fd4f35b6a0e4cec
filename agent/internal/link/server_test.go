package link

import (
	"net/http"
	"testing"
	"time"
)

func TestDialedIPIncludesFailedAttempts(t *testing.T) {
	l := New(Config{Server: "https://127.0.0.1:1", Clock: time.Now}, nil)
	defer l.Close()
	if _, err := l.Get(t.Context(), "/", http.Header{}); err == nil || l.DialedIP().String() != "127.0.0.1" {
		t.Errorf("Get() = %v, DialedIP() = %v, want an error and 127.0.0.1", err, l.DialedIP())
	}
}
