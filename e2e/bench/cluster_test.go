package bench

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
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

// server is a Beckon server process with its own data directory and ports.
type server struct {
	process
	args     []string
	dataDir  string
	agentURL string // https://host:port
	operator *client.Client
}

var tokenLine = regexp.MustCompile(`(?m)^operator token: (\S+)$`)

// startServer starts a server with an empty data directory.
func startServer(b *testing.B, env ...string) *server {
	b.Helper()
	agentAddr, operatorAddr := proc.FreeAddr(b), proc.FreeAddr(b)
	s := &server{dataDir: filepath.Join(b.TempDir(), "data"), agentURL: "https://" + agentAddr}
	s.args = []string{
		"server", "--data", s.dataDir, "--no-resolve-images", "--agent-binaries", "none",
		"--agent-listen", agentAddr, "--operator-listen", operatorAddr,
	}
	s.process = startProcess(b, true, "beckon", env, s.args...)
	header := http.Header{"Authorization": {"Bearer " + s.waitForOutput(b, tokenLine)}}
	s.operator = client.New("http://"+operatorAddr, &http.Transport{MaxIdleConnsPerHost: 200}, header)
	s.waitReady(b)
	return s
}

// waitReady waits until the server's readiness check passes.
func (s *server) waitReady(b *testing.B) {
	b.Helper()
	wait.For(b, "the server", func() error {
		_, err := client.Call(b.Context(), s.operator, api.Readyz, api.HealthRequest{})
		return err
	})
}

// baselineServer is a running baselineserver process.
type baselineServer struct {
	process
	agentURL string // https://host:port
}

var listenLine = regexp.MustCompile(`(?m)^listening on (\S+)$`)

// startBaselineServer starts a baseline server that uses the certificate of s.
func startBaselineServer(b *testing.B, s *server, env ...string) *baselineServer {
	b.Helper()
	p := startProcess(b, true, "baselineserver", env, "-data", s.dataDir)
	return &baselineServer{p, "https://" + p.waitForOutput(b, listenLine)}
}

// node holds the credentials of a simulated node, which has no agent process.
type node struct {
	id   string
	pins []seal.Pin
	cert tls.Certificate
}

// nodeLabels selects every benchmark node.
var nodeLabels = api.Labels{"role": "bench"}

// createJoinToken creates an auto-approving join token. It allows machine reuse
// because all benchmark nodes run on one machine.
func (s *server) createJoinToken() (api.CreatedJoinToken, error) {
	req := api.CreateJoinTokenRequest{AllowMachineReuse: true, AutoApprove: true, Labels: nodeLabels}
	return client.Call(context.Background(), s.operator, api.CreateJoinToken, req)
}

// join enrolls count simulated nodes concurrently.
func (s *server) join(b *testing.B, count int) []node {
	b.Helper()
	nodes := make([]node, count)
	err := forEachParallel(count, func(i int) (err error) {
		nodes[i], err = s.joinOne("idle-" + strconv.Itoa(i))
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
	n.pins = []seal.Pin{pin}
	conn := n.connect(s.agentURL, true)
	defer conn.close()
	res, err := client.Call(context.Background(), conn.client, api.Join, api.JoinRequest{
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
	t := &http.Transport{TLSClientConfig: config, Protocols: new(http.Protocols)}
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

// do sends a request and discards the response body, so it works with both
// servers.
func (c *nodeConn) do(ctx context.Context, method, path string, body []byte) error {
	r, err := http.NewRequestWithContext(ctx, method, c.client.Base+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	r.Header = c.client.Header
	resp, err := c.client.HTTP.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil {
		return err
	}
	if resp.StatusCode >= 300 {
		return fmt.Errorf("%s %s: %s", method, path, resp.Status)
	}
	return nil
}

// openStream opens the event stream and waits for its first byte. It then
// drains the stream in the background until ctx is done.
func (c *nodeConn) openStream(ctx context.Context) error {
	r, err := http.NewRequestWithContext(ctx, api.Stream.Method, c.client.Base+api.Stream.Path, nil)
	if err != nil {
		return err
	}
	r.Header = c.client.Header
	resp, err := c.client.HTTP.Do(r)
	if err != nil {
		return err
	}
	var first [1]byte
	if _, err := io.ReadFull(resp.Body, first[:]); err != nil || resp.StatusCode != http.StatusOK {
		resp.Body.Close()
		return errors.Join(fmt.Errorf("open stream: %s", resp.Status), err)
	}
	go func() {
		defer resp.Body.Close()
		io.Copy(io.Discard, resp.Body) // returns when ctx is done
	}()
	return nil
}

// heartbeatBody returns a typical heartbeat request body. If hello is true, it
// includes the host details that an agent sends in its first heartbeat.
func heartbeatBody(b *testing.B, hello bool) []byte {
	b.Helper()
	since := time.Now().UTC()
	req := api.HeartbeatRequest{
		CPUCores: 8, MemBytes: 32 << 30, DiskBytes: 512 << 30, Seq: 1,
		Process:         &api.ProcessStats{RSSBytes: 14 << 20, Goroutines: 21},
		TransportStatus: &api.TransportStatus{Transport: "stream", Since: &since},
		Applied:         &api.Applied{Commands: since.UnixMilli()},
	}
	if hello {
		req.Hello = &api.Hello{
			BootID:   "6d0f0f38-9b0c-4a5c-8a1e-3f2d1a0b9c8d",
			Hostname: "web-1", OS: "linux", Arch: "amd64", Kernel: "6.1.0-28-amd64",
			Installation: &api.Installation{Kind: "systemd"}, Runtimes: map[string]string{"docker": "28.2.2"},
		}
	}
	body, err := json.Marshal(req)
	if err != nil {
		b.Fatal(err)
	}
	return body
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
