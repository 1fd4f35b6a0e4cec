package serverclient

import (
	"net/http"
	"testing"
	"time"
)

func TestDialedIPIncludesFailedAttempts(t *testing.T) {
	c := New(Config{Server: "https://127.0.0.1:1", Clock: time.Now}, nil)
	defer c.Close()
	if _, err := c.Get(t.Context(), "/", http.Header{}); err == nil || c.DialedIP().String() != "127.0.0.1" {
		t.Errorf("Get() = %v, DialedIP() = %v, want an error and 127.0.0.1", err, c.DialedIP())
	}
}
