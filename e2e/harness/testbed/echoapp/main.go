// Command echoapp is the backend of the ingress tests. It responds with
// "$VERSION HOSTNAME PATH BODY". It has no graceful shutdown, so stopping it
// before it is drained fails requests.
//
// The query parameters delay and status control a response. /events is an event
// stream, and /socket upgrades the connection and echoes it. /healthz fails if
// $BROKEN is set or /tmp/broken exists. /headers responds with the request's
// headers, and /download with 10 MB from ChaCha8 with a zero seed.
package main

import (
	"cmp"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"strconv"
	"time"
)

func main() {
	hostname, _ := os.Hostname()
	http.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		delay, _ := time.ParseDuration(r.URL.Query().Get("delay"))
		status, _ := strconv.Atoi(r.URL.Query().Get("status"))
		if os.Getenv("BROKEN") != "" {
			status = http.StatusInternalServerError
		}
		time.Sleep(delay)
		w.WriteHeader(cmp.Or(status, http.StatusOK))
		fmt.Fprintf(w, "%s %s %s %s", os.Getenv("VERSION"), hostname, r.URL.Path, body)
	})
	http.HandleFunc("/healthz", func(w http.ResponseWriter, _ *http.Request) {
		if _, err := os.Stat("/tmp/broken"); err == nil || os.Getenv("BROKEN") != "" {
			w.WriteHeader(http.StatusInternalServerError)
		}
	})
	http.HandleFunc("/headers", func(w http.ResponseWriter, r *http.Request) {
		r.Header.Set("Host", r.Host)
		r.Header.Write(w)
	})
	http.HandleFunc("/download", func(w http.ResponseWriter, _ *http.Request) {
		io.CopyN(w, rand.NewChaCha8([32]byte{}), 10_000_000)
	})
	http.HandleFunc("/events", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		for ; http.NewResponseController(w).Flush() == nil; time.Sleep(100 * time.Millisecond) {
			fmt.Fprintf(w, "data: %d\n\n", time.Now().UnixNano())
		}
	})
	http.HandleFunc("/socket", func(w http.ResponseWriter, _ *http.Request) {
		if conn, buffered, err := http.NewResponseController(w).Hijack(); err == nil {
			defer conn.Close()
			fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
			io.Copy(conn, buffered)
		}
	})
	log.Fatal(http.ListenAndServe(net.JoinHostPort(os.Getenv("HOST"), cmp.Or(os.Getenv("PORT"), "8080")), nil))
}
