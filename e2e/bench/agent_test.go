package bench

import (
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
)

// BenchmarkIdleAgent measures an idle agent with a Docker engine, first with
// no containers and then with 50. The figures are sums over the agent and its launcher.
// The baseline is a process that only keeps a TLS connection open.
func BenchmarkIdleAgent(b *testing.B) {
	baseline := startBaselineAgent(b, startServer(b, sqlite))
	bed := testbed.New(b, binaries.Dir(b), engine.Docker)
	measure := func(containers int) {
		if got := len(strings.Fields(bed.Engine.Docker("ps", "--quiet"))); got != containers {
			b.Fatalf("%d containers are running, want %d", got, containers)
		}
		time.Sleep(heartbeatInterval) // let the work caused by the setup finish
		launcher := strconv.Itoa(bed.Node.Process.PID())
		pids := append(childPIDs(launcher), launcher)
		sum := func(read func(pid string) float64) (total float64) {
			for _, pid := range pids {
				total += read(pid)
			}
			return total
		}
		cpu := func(pid string) float64 { return millis(cpuTime(b, pid)) }
		before := sum(cpu)
		time.Sleep(config.window)
		add := func(name, unit, metric string, r result) {
			r.name, r.unit = fmt.Sprintf("Idle agent %s, %d containers", name, containers), unit
			r.metric = fmt.Sprintf("%s/%d-containers", metric, containers)
			results.add(b, r)
		}
		memory := func(field string) result {
			read := func(pid string) float64 { return statusBytes(b, pid, field) / (1 << 20) }
			return result{value: sum(read), baseline: read(baseline.pid), baselineName: idleClientBaseline}
		}
		add("CPU", "ms/min", "cpu-ms/min", result{value: (sum(cpu) - before) / config.window.Minutes()})
		add("RSS", "MiB", "rss-MiB", memory("VmRSS"))
		add("anonymous memory", "MiB", "anon-MiB", memory("RssAnon"))
	}
	measure(0)
	bed.Write("compose.yaml",
		"{name: idle, services: {sleep: {image: '"+testbed.BusyBox+"', deploy: {replicas: 50}}}}")
	bed.Beckon("deploy", "-f", "compose.yaml")
	measure(50)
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
