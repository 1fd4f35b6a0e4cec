// Baselineagent is the minimal client that the benchmarks compare the Beckon
// agent with. It opens one TLS connection and leaves it idle.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"io"
	"os"

	"github.com/beckon-fleet/beckon/api"
)

func main() {
	addr := flag.String("addr", "", "`address` to connect to")
	caFile := flag.String("ca", "", "CA certificate `file`")
	flag.Parse()
	if err := run(*addr, *caFile); err != nil {
		fmt.Fprintln(os.Stderr, "baselineagent:", err)
		os.Exit(1)
	}
}

// run connects to addr and blocks until the peer closes the connection.
func run(addr, caFile string) error {
	caPEM, err := os.ReadFile(caFile)
	if err != nil {
		return fmt.Errorf("read CA: %w", err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(caPEM)
	conn, err := tls.Dial("tcp", addr, &tls.Config{
		MinVersion: tls.VersionTLS13, RootCAs: roots, ServerName: api.ServerName,
	})
	if err != nil {
		return fmt.Errorf("dial: %w", err)
	}
	defer conn.Close()
	fmt.Println("connected to", conn.RemoteAddr())
	if _, err := io.Copy(io.Discard, conn); err != nil {
		return fmt.Errorf("read from connection: %w", err)
	}
	return nil
}
