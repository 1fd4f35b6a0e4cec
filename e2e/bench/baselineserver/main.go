// Baselineserver is the minimal HTTPS server that the benchmarks compare the
// Beckon server with. It uses a real server's certificate and the same TLS and
// HTTP settings. Its event stream sends one event followed by keepalives. For
// all other requests it discards the body and responds with 204 No Content.
package main

import (
	"crypto/tls"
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
	addr := flag.String("listen", "127.0.0.1:0", "`address` to listen on")
	flag.Parse()
	if err := serve(*dataDir, *addr); err != nil {
		fmt.Fprintln(os.Stderr, "baselineserver:", err)
		os.Exit(1)
	}
}

func serve(dataDir, addr string) error {
	certificate, err := loadCertificate(dataDir)
	if err != nil {
		return fmt.Errorf("load certificate: %w", err)
	}
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return fmt.Errorf("listen: %w", err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+api.Stream.Path, handleStream)
	mux.HandleFunc("/", handleNoop)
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
		HTTP2:             &http.HTTP2Config{SendPingTimeout: 30 * time.Second, PingTimeout: 15 * time.Second},
		ErrorLog:          log.New(io.Discard, "", 0),
	}
	fmt.Println("listening on", listener.Addr())
	return server.ServeTLS(listener, "", "")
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

func handleStream(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", api.Stream.ContentType)
	controller := http.NewResponseController(w)
	keepalive := time.NewTicker(api.Keepalive)
	defer keepalive.Stop()
	message := "event: " + api.StreamCursors + "\ndata: {\"commands\": 0}\n\n"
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
		case <-keepalive.C:
		}
	}
}
