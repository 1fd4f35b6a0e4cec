package bench

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// setupConcurrency is the number of nodes that join or connect concurrently.
const setupConcurrency = 16

// server is a running Beckon server, or a running baseline server: the minimal
// implementation in ./baselineserver that the benchmarks compare Beckon with.
type server struct {
	process
	postgres postgresDatabase
	agentURL string // https://host:port
	operator *client.Client
	dataDir  string

	binary      string
	logDir      string
	args, env   []string
	profilerURL string // set if the server is profiled
}

var tokenLine = regexp.MustCompile(`(?m)^operator token: (\S+)$`)

// startServer starts a Beckon server with an empty data directory and database.
func startServer(b *testing.B, db backend) *server {
	b.Helper()
	s := &server{binary: "beckon", dataDir: filepath.Join(b.TempDir(), "data")}
	s.args = []string{"server", "--no-resolve-images", "--agent-binaries", "none"}
	s.env = []string{"BECKON_HEARTBEAT_INTERVAL=" + heartbeatInterval.String()}
	if db == postgres {
		s.postgres = newPostgresDatabase(b)
		s.env = append(s.env, "BECKON_DATABASE="+s.postgres.url)
	}
	if config.profileDir != "" {
		addr := proc.FreeAddr(b)
		s.env, s.profilerURL = append(s.env, "BENCH_PROFILER_LISTEN="+addr), "http://"+addr
	}
	s.listenAndStart(b)
	s.operator.Header.Set("Authorization", "Bearer "+s.waitForOutput(b, tokenLine))
	return s
}

// startNoopServer starts a baseline server that has the certificate of s and
// does no work.
func startNoopServer(b *testing.B, s *server) *server {
	b.Helper()
	baseline := &server{binary: "baselineserver", dataDir: s.dataDir}
	baseline.listenAndStart(b)
	return baseline
}

// startCommandBaseline starts a baseline server that stores commands, and returns
// it with count nodes. A Beckon server creates its schema and enrolls the nodes.
func startCommandBaseline(b *testing.B, db backend, count int) (*server, []node) {
	b.Helper()
	s := startServer(b, db)
	nodes := s.join(b, count)
	s.shutDown(b)
	baseline := &server{binary: "baselineserver", dataDir: s.dataDir, postgres: s.postgres}
	baseline.args = []string{"--database", cmp.Or(s.postgres.url, filepath.Join(s.dataDir, "beckon.db"))}
	baseline.listenAndStart(b)
	return baseline, nodes
}

// listenAndStart chooses the server's ports and starts it for the first time.
func (s *server) listenAndStart(b *testing.B) {
	b.Helper()
	agentAddr, operatorAddr := proc.FreeAddr(b), proc.FreeAddr(b)
	s.args = append(s.args, "--data", s.dataDir, "--agent-listen", agentAddr, "--operator-listen", operatorAddr)
	s.agentURL, s.logDir = "https://"+agentAddr, b.TempDir()
	s.operator = client.New("http://"+operatorAddr, &http.Transport{MaxIdleConnsPerHost: 200}, http.Header{})
	b.Cleanup(func() {
		if s.Process == nil {
			return
		}
		s.Kill()
		if log := s.Stderr(); b.Failed() {
			b.Logf("end of the log of %s:\n%s", s.binary, log[max(0, len(log)-2000):])
		}
	})
	s.start(b)
}

// start starts the stopped server and waits until it is ready.
func (s *server) start(b *testing.B) {
	b.Helper()
	s.process = launch(b, s.logDir, true, s.binary, s.env, s.args)
	wait.For(b, "the server", func() error {
		if !s.Running() {
			b.Fatalf("%s exited: %s", s.binary, s.Stderr())
		}
		_, err := client.Call(b.Context(), s.operator, api.Readyz, api.HealthRequest{})
		return err
	})
}

// shutDown stops the server gracefully and retains its data.
func (s *server) shutDown(b *testing.B) {
	b.Helper()
	_, err := s.Stop()
	check(b, err)
}

// usage is the CPU time of a server and of PostgreSQL over some elapsed time.
type usage struct{ cpu, postgresCPU, elapsed time.Duration }

// measure starts a measurement, and returns a function that ends it. If the
// server is profiled, that also saves the profiles of the measurement.
func (s *server) measure(b *testing.B) (stop func() usage) {
	b.Helper()
	if s.profilerURL != "" {
		s.callProfiler(b, "start")
	}
	start, cpu, postgresCPU := time.Now(), s.cpuTime(b), s.postgres.cpuTime()
	return func() usage {
		b.Helper()
		u := usage{s.cpuTime(b) - cpu, s.postgres.cpuTime() - postgresCPU, time.Since(start)}
		if s.profilerURL != "" {
			check(b, os.MkdirAll(config.profileDir, 0o755))
			prefix := filepath.Join(config.profileDir, strings.ReplaceAll(benchmarkName(b), "/", "-"))
			for _, kind := range []string{"cpu", "heap"} {
				check(b, os.WriteFile(prefix+"."+kind+".prof", s.callProfiler(b, kind), 0o644))
			}
		}
		return u
	}
}

// callProfiler sends a request to the handlers in testdata/profiler.go.
func (s *server) callProfiler(b *testing.B, path string) []byte {
	b.Helper()
	resp, err := s.operator.HTTP.Get(s.profilerURL + "/" + path)
	check(b, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		b.Fatalf("profiler: %s: %s (error: %v)", resp.Status, body, err)
	}
	return body
}

// writeOptions returns a new idempotency key, as the CLI sends with every write.
func writeOptions(wait api.Wait) api.WriteOptions {
	return api.WriteOptions{IdempotencyKey: rand.Text(), Wait: wait}
}

// node holds the credentials of a simulated node, which has no agent process.
type node struct {
	id       string
	hostname string
	pins     []seal.Pin
	cert     tls.Certificate
}

// nodeLabels selects every benchmark node.
var nodeLabels = api.Labels{"role": "bench"}

// createJoinToken creates an auto-approving join token. It allows machine reuse
// because all benchmark nodes run on one machine.
func (s *server) createJoinToken() (api.CreatedJoinToken, error) {
	req := api.CreateJoinTokenRequest{AllowMachineReuse: true, AutoApprove: true, Labels: nodeLabels}
	return callWithRetry(context.Background(), s.operator, api.CreateJoinToken, req)
}

// join enrolls count simulated nodes concurrently.
func (s *server) join(b *testing.B, count int) []node {
	b.Helper()
	nodes := make([]node, count)
	err := forEachParallel(count, func(i int) (err error) {
		nodes[i], err = s.joinOne("node-" + strconv.Itoa(i))
		return err
	})
	if err != nil {
		b.Fatalf("join nodes: %v", err)
	}
	return nodes
}

func (s *server) joinOne(hostname string) (n node, err error) {
	token, err := s.createJoinToken()
	if err != nil {
		return n, err
	}
	pin, err := seal.ParsePin(token.CASHA256)
	if err != nil {
		return n, err
	}
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return n, err
	}
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	if err != nil {
		return n, err
	}
	n.hostname, n.pins = hostname, []seal.Pin{pin}
	conn := n.connect(s.agentURL, true)
	defer conn.close()
	res, err := callWithRetry(context.Background(), conn.client, api.Join, api.JoinRequest{
		Token: token.Token, Hostname: hostname, EncryptionKey: seal.SealingKey(key).PublicKey().Bytes(),
		CSR: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: csr})),
	})
	if err != nil {
		return n, err
	}
	certificate, err := seal.ParseCertificate(res.Certificate)
	if err != nil {
		return n, err
	}
	n.id, n.cert = res.NodeID, tls.Certificate{Certificate: [][]byte{certificate.Raw}, PrivateKey: key}
	return n, nil
}

// nodeConn is a node's connection to the Beckon server or the baseline server.
type nodeConn struct {
	client    *client.Client
	transport *http.Transport
}

// connect returns a connection that sends the same headers as an agent. It
// dials on the first request.
func (n node) connect(agentURL string, http2 bool) *nodeConn {
	config := client.PinnedTLS(time.Now, n.pins...)
	if n.cert.PrivateKey != nil {
		config.Certificates = []tls.Certificate{n.cert}
	}
	t := &http.Transport{TLSClientConfig: config, TLSHandshakeTimeout: 10 * time.Second, Protocols: new(http.Protocols)}
	t.Protocols.SetHTTP2(http2)
	t.Protocols.SetHTTP1(!http2)
	header := http.Header{}
	header.Set(api.HeaderProtocol, strconv.Itoa(api.Protocol))
	header.Set(api.HeaderAgentVersion, "0.0.0-bench")
	header.Set(api.HeaderAgentSession, api.AgentSession{Epoch: "bench", Starts: 1, Random: "one"}.String())
	header.Set("User-Agent", "beckon-agent/0.0.0-bench")
	header.Set("Content-Type", "application/json")
	return &nodeConn{client.New(agentURL, t, header), t}
}

func (c *nodeConn) close() { c.transport.CloseIdleConnections() }

// openStream opens the event stream and discards its events until ctx is done.
func (c *nodeConn) openStream(ctx context.Context) error {
	stream, err := client.Stream(ctx, c.client, api.Stream, struct{}{}, api.Stream.ContentType)
	if err != nil {
		return fmt.Errorf("open stream: %w", err)
	}
	go func() {
		defer stream.Close()
		io.Copy(io.Discard, stream)
	}()
	return nil
}

// forEachParallel calls fn for each i in [0, count), with at most
// setupConcurrency calls at a time. It returns the first error.
func forEachParallel(count int, fn func(i int) error) error {
	var wg sync.WaitGroup
	var mu sync.Mutex
	var errs error
	next := make(chan int)
	for range min(setupConcurrency, count) {
		wg.Go(func() {
			for i := range next {
				if err := fn(i); err != nil {
					mu.Lock()
					errs = errors.Join(errs, err)
					mu.Unlock()
				}
			}
		})
	}
	for i := range count {
		next <- i
	}
	close(next)
	wg.Wait()
	if errs != nil {
		first, _, _ := strings.Cut(errs.Error(), "\n")
		return errors.New(first)
	}
	return nil
}
