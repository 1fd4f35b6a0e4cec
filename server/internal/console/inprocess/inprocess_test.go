package inprocess

import (
	"io"
	"net/http"
	"testing"
)

func get(t *testing.T, handler http.HandlerFunc) io.ReadCloser {
	t.Helper()
	client := http.Client{Transport: Transport{Handler: handler, RemoteAddr: "client"}}
	res, err := client.Get("http://localhost/")
	if err != nil {
		t.Fatal(err)
	}
	return res.Body
}

func TestClosingStreamStopsHandler(t *testing.T) {
	var returned bool
	body := get(t, func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, r.RemoteAddr)
		<-r.Context().Done()
		returned = true
	})
	if got, err := io.ReadAll(io.LimitReader(body, 6)); string(got) != "client" {
		t.Errorf("body = %q, %v; want the remote address", got, err)
	}
	if body.Close(); !returned {
		t.Error("Close returned before the handler")
	}
}

func TestAbortedResponseFailsToRead(t *testing.T) {
	body := get(t, func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, "partial")
		panic(http.ErrAbortHandler)
	})
	defer body.Close()
	if got, err := io.ReadAll(body); err == nil {
		t.Errorf("body = %q, want an error", got)
	}
}
