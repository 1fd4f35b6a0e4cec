package bench

import (
	"crypto/tls"
	"encoding/pem"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"
)

// idleDuration covers three heartbeats and one scan of the node's instances.
const idleDuration = 30 * time.Second

// BenchmarkIdleAgent measures the memory and CPU time of an idle agent. The
// baseline is a process that only keeps a TLS connection open.
func BenchmarkIdleAgent(b *testing.B) {
	s := startServer(b)
	a := startAgent(b, s)
	baseline := startBaselineAgent(b, s)
	a.stableRSS(b)
	agentCPU, baselineCPU := a.cpuTime(b), baseline.cpuTime(b)
	time.Sleep(idleDuration)
	perMinute := func(used time.Duration) float64 {
		return float64(used) / float64(time.Millisecond) / idleDuration.Minutes()
	}
	results.add(b,
		result{
			name: "idle agent memory", unit: "MiB", metric: "rss-MiB", baselineName: idleClientBaseline,
			value: a.rss(b) / (1 << 20), baseline: baseline.rss(b) / (1 << 20),
		},
		result{
			name: "idle agent CPU per minute", unit: "ms", metric: "cpu-ms/min", baselineName: idleClientBaseline,
			value: perMinute(a.cpuTime(b) - agentCPU), baseline: perMinute(baseline.cpuTime(b) - baselineCPU),
		})
}

var connectLine = regexp.MustCompile(`(?m)^connected to (\S+)$`)

// startBaselineAgent starts baselineagent and a TLS listener for it to connect
// to.
func startBaselineAgent(b *testing.B, s *server) process {
	b.Helper()
	config := &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{s.certificate(b)}}
	listener, err := tls.Listen("tcp", "127.0.0.1:0", config)
	if err != nil {
		b.Fatal(err)
	}
	accepted := make(chan net.Conn, 1)
	go func() {
		defer close(accepted)
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		accepted <- conn
		io.Copy(io.Discard, conn) // completes the handshake, then blocks until closed
	}()
	b.Cleanup(func() {
		listener.Close()
		if conn := <-accepted; conn != nil {
			conn.Close()
		}
	})
	p := startProcess(b, false, "baselineagent", nil,
		"-addr", listener.Addr().String(), "-ca", filepath.Join(s.dataDir, "ca.crt"))
	p.waitForOutput(b, connectLine)
	return p
}

// certificate loads the server's TLS key and certificate chain.
func (s *server) certificate(b *testing.B) tls.Certificate {
	b.Helper()
	file := filepath.Join(s.dataDir, "server.pem")
	pair, err := tls.LoadX509KeyPair(file, file)
	if err != nil {
		b.Fatal(err)
	}
	caPEM, err := os.ReadFile(filepath.Join(s.dataDir, "ca.crt"))
	if err != nil {
		b.Fatal(err)
	}
	if ca, _ := pem.Decode(caPEM); ca != nil {
		pair.Certificate = append(pair.Certificate, ca.Bytes)
	}
	return pair
}
