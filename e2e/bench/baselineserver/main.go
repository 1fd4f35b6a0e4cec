// Baselineserver is the minimal server that the benchmarks compare the Beckon
// server with. It uses a real server's certificate and the same TLS and HTTP
// settings. Its event stream sends one event followed by keepalives. For other
// requests it discards the body and responds with 204 No Content.
//
// With -database, it also does the unavoidable work of a durable command: it
// commits the rows, makes two signatures and notifies the node's stream.
package main

import (
	"crypto/tls"
	"encoding/json"
	"encoding/pem"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

func main() {
	dataDir := flag.String("data", "", "Beckon server data `directory` to load the certificate from")
	database := flag.String("database", "", "SQLite `file` or PostgreSQL URL of a stopped Beckon server")
	agentAddr := flag.String("agent-listen", "", "`address` for mutual TLS")
	operatorAddr := flag.String("operator-listen", "", "`address` for plain HTTP")
	flag.Parse()
	if err := serve(*dataDir, *database, *agentAddr, *operatorAddr); err != nil {
		fmt.Fprintln(os.Stderr, "baselineserver:", err)
		os.Exit(1)
	}
}

func serve(dataDir, database, agentAddr, operatorAddr string) error {
	certificate, err := loadCertificate(dataDir)
	if err != nil {
		return fmt.Errorf("load certificate: %w", err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/", handleNoop)
	mux.HandleFunc(api.Readyz.Path, func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, struct{}{}) })
	if database == "" {
		mux.HandleFunc(api.Stream.Path, func(w http.ResponseWriter, r *http.Request) { serveStream(w, r, nil) })
	} else {
		q, err := openQueue(database)
		if err != nil {
			return fmt.Errorf("open database: %w", err)
		}
		q.register(mux)
	}
	listener, err := net.Listen("tcp", agentAddr)
	if err != nil {
		return fmt.Errorf("listen: %w", err)
	}
	server := &http.Server{
		Handler: mux,
		TLSConfig: &tls.Config{
			MinVersion:   tls.VersionTLS13,
			ClientAuth:   tls.RequestClientCert,
			Certificates: []tls.Certificate{certificate},
		},
		ReadHeaderTimeout: 10 * time.Second,
		IdleTimeout:       120 * time.Second,
		MaxHeaderBytes:    32 << 10,
		HTTP2: &http.HTTP2Config{
			SendPingTimeout: 30 * time.Second, PingTimeout: 15 * time.Second, MaxEncoderHeaderTableSize: 1,
		},
		ErrorLog: log.New(io.Discard, "", 0),
	}
	operator := &http.Server{Addr: operatorAddr, Handler: mux, ReadHeaderTimeout: server.ReadHeaderTimeout}
	failed := make(chan error, 2)
	go func() { failed <- server.ServeTLS(listener, "", "") }()
	go func() { failed <- operator.ListenAndServe() }()
	return <-failed
}

// loadCertificate loads the server's TLS key and certificate chain.
func loadCertificate(dataDir string) (tls.Certificate, error) {
	file := filepath.Join(dataDir, "server.pem")
	certificate, err := tls.LoadX509KeyPair(file, file)
	if err != nil {
		return certificate, err
	}
	caPEM, err := os.ReadFile(filepath.Join(dataDir, "ca.crt"))
	if err != nil {
		return certificate, err
	}
	ca, _ := pem.Decode(caPEM)
	if ca == nil {
		return certificate, fmt.Errorf("ca.crt contains no PEM data")
	}
	certificate.Certificate = append(certificate.Certificate, ca.Bytes)
	return certificate, nil
}

func handleNoop(w http.ResponseWriter, r *http.Request) {
	if _, err := io.Copy(io.Discard, r.Body); err != nil {
		return // client disconnected
	}
	w.WriteHeader(http.StatusNoContent)
}

func writeJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v) // fails only if the client has disconnected
}

// serveStream sends an event for each commands cursor that it receives.
func serveStream(w http.ResponseWriter, r *http.Request, cursors <-chan int64) {
	const event = "event: " + api.StreamCursors + "\ndata: {\"commands\": %d}\n\n"
	w.Header().Set("Content-Type", api.Stream.ContentType)
	controller := http.NewResponseController(w)
	keepalive := time.NewTicker(api.StreamQuietPeriod)
	defer keepalive.Stop()
	message := fmt.Sprintf(event, 0)
	for {
		if _, err := io.WriteString(w, message); err != nil {
			return // client disconnected
		}
		if err := controller.Flush(); err != nil {
			return
		}
		message = ": keepalive\n\n"
		select {
		case <-r.Context().Done():
			return
		case cursor := <-cursors:
			message = fmt.Sprintf(event, cursor)
		case <-keepalive.C:
		}
	}
}
