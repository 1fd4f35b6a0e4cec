package system

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	sse "github.com/tmaxmax/go-sse"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/agentconn"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// queueCommand queues a no-op command, which advances the node's commands
// cursor, the counter that notifies the agent of new commands.
func queueCommand(fleet *testfleet.Fleet, node string) {
	testfleet.Must(fleet, api.SendCommand, api.SendCommandRequest{
		Node: node, Kind: "stop", Payload: []byte(`{"app_id": "app_1", "app": "web"}`),
	})
}

// streamReader is a third-party client of a node's event stream.
type streamReader interface {
	// read returns the events so far, one per line, and whether the stream has
	// ended.
	read() (events string, ended bool)
}

// expectStreamEvents verifies that r receives the initial cursors, an update
// and the final revoked event.
func expectStreamEvents(t *testing.T, fleet *testfleet.Fleet, node string, r streamReader) {
	t.Helper()
	expect := func(what, last string, end bool) {
		t.Helper()
		pattern := regexp.MustCompile(`(^|\n)` + last + `\n(open {}\n)?$`)
		wait.For(t, what, func() error {
			events, ended := r.read()
			if !pattern.MatchString(events) || ended != end {
				return fmt.Errorf("events = %q (ended: %v), want the last to match %s", events, ended, last)
			}
			return nil
		})
	}
	expect("the first event", `cursors {"trust":1,.*"commands":0\b.*}`, false)
	queueCommand(fleet, node)
	expect("the cursor update", `cursors {"trust":1,.*"commands":1\b.*}`, false)
	testfleet.Must(fleet, api.RevokeNode, api.RevokeNodeRequest{Node: node})
	expect("the revoked event", `revoked {}`, true)
}

// curlReader parses the output of a curl process.
type curlReader struct{ *proc.Process }

func (r curlReader) read() (events string, ended bool) {
	ended = !r.Running()
	for block := range strings.SplitSeq(r.Stdout(), "\n\n") {
		name, data := "", ""
		for line := range strings.Lines(block) {
			if s, ok := strings.CutPrefix(line, "event: "); ok {
				name = strings.TrimSpace(s)
			}
			if s, ok := strings.CutPrefix(line, "data: "); ok {
				data = strings.TrimSpace(s)
			}
		}
		if name != "" {
			events += name + " " + data + "\n"
		}
	}
	return events, ended
}

func TestStreamWorksWithCurl(t *testing.T) {
	t.Parallel()
	path, err := exec.LookPath("curl")
	if err != nil {
		testenv.SkipOrFailInCI(t, "curl is missing; install it")
	}
	fleet := suite.NewFleet(t)
	fleet.Start("")
	_, port, err := net.SplitHostPort(fleet.AgentAddr)
	if err != nil {
		t.Fatal(err)
	}
	for _, version := range []string{"--http1.1", "--http2"} {
		node := fleet.Join("web" + strings.NewReplacer("-", "", ".", "").Replace(version))
		id, dir := agentconn.ReadIdentity(t, node.State), t.TempDir()
		for name, text := range map[string]string{"key.pem": id.Key, "cert.pem": id.Certificate, "ca.pem": id.CAs[0]} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		p, err := proc.Start(proc.Spec{
			Name: "curl", LogDir: dir, Dir: dir, Path: path, Env: proc.Environ(),
			Args: []string{
				"--no-buffer", "--silent", "--show-error", "--fail", version,
				"--key", "key.pem", "--cert", "cert.pem", "--cacert", "ca.pem",
				"--connect-to", "::127.0.0.1:" + port, "https://" + api.ServerName + ":" + port + api.Stream.Path,
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Kill)
		expectStreamEvents(t, fleet, node.Name, curlReader{p})
		if code, err := p.Wait(wait.Timeout); code != 0 || err != nil {
			t.Errorf("curl %s: exit code = %d (error: %v), want 0: %s", version, code, err, p.Stderr())
		}
	}
}

// sseReader uses an SSE library that shares no code with the server.
type sseReader struct {
	events chan string
	ended  chan error
	seen   *strings.Builder
}

func (r sseReader) read() (events string, ended bool) {
	select {
	case err := <-r.ended:
		r.ended <- err
		ended = true
	default:
	}
	for {
		select {
		case e := <-r.events:
			r.seen.WriteString(e)
		default:
			return r.seen.String(), ended
		}
	}
}

func TestStreamWorksWithIndependentSSEClient(t *testing.T) {
	t.Parallel()
	fleet := suite.NewFleet(t)
	fleet.Start("")
	for _, http2 := range []bool{false, true} {
		node := fleet.Join(map[bool]string{false: "web-1", true: "web-2"}[http2])
		transport := &http.Transport{TLSClientConfig: agentconn.TLSConfig(t, node.State), ForceAttemptHTTP2: http2}
		defer transport.CloseIdleConnections()
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		r, err := http.NewRequestWithContext(ctx, "GET", "https://"+fleet.AgentAddr+api.Stream.Path, nil)
		if err != nil {
			t.Fatal(err)
		}
		sseClient := sse.Client{HTTPClient: &http.Client{Transport: transport}, Backoff: sse.Backoff{MaxRetries: -1}}
		connection := sseClient.NewConnection(r)
		reader := sseReader{events: make(chan string, 100), ended: make(chan error, 1), seen: &strings.Builder{}}
		connection.SubscribeToAll(func(e sse.Event) { reader.events <- e.Type + " " + e.Data + "\n" })
		go func() { reader.ended <- connection.Connect() }()
		expectStreamEvents(t, fleet, node.Name, reader)
		if err := <-reader.ended; errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
	}
}

func TestGracefulShutdownWithOpenStreams(t *testing.T) {
	t.Parallel()
	fleet := suite.NewFleet(t)
	fleet.Start("")
	streams := make([]chan string, 100)
	var wg sync.WaitGroup
	for worker := range 8 {
		wg.Go(func() {
			for i := worker; i < len(streams); i += 8 {
				token := testfleet.Must(fleet, api.CreateJoinToken, api.CreateJoinTokenRequest{
					AllowMachineReuse: true, AutoApprove: true,
				})
				cfg := agent.Config{StateDir: filepath.Join(t.TempDir(), "state"), Log: slog.New(slog.DiscardHandler)}
				opts := agent.JoinOptions{URL: "https://" + fleet.AgentAddr, Token: token.Token, Pin: token.CASHA256}
				if _, err := agent.Join(t.Context(), cfg, opts); err != nil {
					t.Error(err)
					return
				}
				transport := &http.Transport{
					TLSClientConfig:   agentconn.TLSConfig(t, cfg.StateDir),
					ForceAttemptHTTP2: i%2 == 0,
				}
				t.Cleanup(transport.CloseIdleConnections)
				streams[i], _ = agentconn.ReadStream(t, transport, "https://"+fleet.AgentAddr)
				<-streams[i]
			}
		})
	}
	wg.Wait()
	if t.Failed() {
		return
	}
	if code, err := fleet.ServerProcess.Stop(); code != 0 || err != nil {
		t.Errorf("exit code with %d open streams = %d (error: %v), want 0: %s",
			len(streams), code, err, fleet.ServerProcess.Stderr())
	}
	if walFiles, err := filepath.Glob(filepath.Join(fleet.DataDir, "*-wal")); err != nil || len(walFiles) > 0 {
		t.Errorf("database was not closed cleanly: found %v (error: %v)", walFiles, err)
	}
	for _, s := range streams {
		for data := range s {
			t.Errorf("stream did not close cleanly: %s", data)
		}
	}
}
