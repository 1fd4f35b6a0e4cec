// Command demoweb is the app deployed by make demo. It serves one page that
// shows the app and node names from its environment. With COUNTER_FILE set, it
// also counts visits for other instances, which find it through COUNTER_URL.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"html/template"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Getenv); err != nil {
		fmt.Fprintln(os.Stderr, "demoweb:", err)
		os.Exit(1)
	}
}

// listenAddress returns $HOST:$PORT. The defaults are all interfaces, as a
// container requires, and port 8080.
func listenAddress(getenv func(string) string) string {
	return net.JoinHostPort(getenv("HOST"), cmp.Or(getenv("PORT"), "8080"))
}

// run serves the page until ctx is canceled.
func run(ctx context.Context, getenv func(string) string) error {
	listener, err := net.Listen("tcp", listenAddress(getenv))
	if err != nil {
		return fmt.Errorf("listen: %w", err)
	}
	server := &http.Server{Handler: handler(getenv), ReadHeaderTimeout: 5 * time.Second, IdleTimeout: time.Minute}
	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }()
	fmt.Printf("%s listening on %s\n", appName(getenv), listener.Addr())
	select {
	case err := <-served:
		return fmt.Errorf("serve: %w", err)
	case <-ctx.Done():
	}
	grace, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	if err := server.Shutdown(grace); err != nil {
		return fmt.Errorf("stop: %w", err)
	}
	if err := <-served; !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve: %w", err)
	}
	return nil
}

// handler serves the page at / and, if enabled, the counter at /visits.
func handler(getenv func(string) string) http.Handler {
	tmpl := template.Must(template.New("page").Parse(page))
	started := time.Now().UTC()
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, r *http.Request) {
		fmt.Println("GET / from", r.RemoteAddr)
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		if err := tmpl.Execute(w, newPageData(getenv, started)); err != nil {
			fmt.Fprintln(os.Stderr, "demoweb: write page:", err)
		}
	})
	if path := getenv("COUNTER_FILE"); path != "" {
		mux.Handle("POST /visits", counterHandler(path))
	}
	return mux
}

// A field is one labeled value on the page.
type field struct{ Name, Value string }

// pageData is the input of the page template.
type pageData struct {
	App    string
	Fields []field // empty values are omitted
}

// appName returns $APP, or "demoweb" if it is unset.
func appName(getenv func(string) string) string { return cmp.Or(getenv("APP"), "demoweb") }

func newPageData(getenv func(string) string, started time.Time) pageData {
	d := pageData{App: appName(getenv)}
	hostname, _ := os.Hostname() // the container ID under Docker; omitted on error
	for _, f := range []field{
		{"Node", getenv("NODE")},
		{"App", getenv("APP")},
		{"Visits", countVisit(getenv("COUNTER_URL"))},
		{"Instance", hostname},
		{"Started", started.Format("2006-01-02 15:04:05 UTC")},
	} {
		if f.Value != "" {
			d.Fields = append(d.Fields, f)
		}
	}
	return d
}
