package bench

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
	"go.etcd.io/bbolt"
)

const (
	measuredCommands = 300
	warmUpCommands   = 20
)

// BenchmarkCommandLatency measures the time from an operator's POST until a real
// agent has fetched the command, verified it, saved it in its on-disk journal
// and acknowledged it.
//
// The baseline is three network round trips: the POST plus the server's
// notification to the agent, the fetch, and the ack. It excludes the server's
// three database commits and the agent's one journal commit.
func BenchmarkCommandLatency(b *testing.B) {
	s := startServer(b)
	baselineSrv := startBaselineServer(b, s)
	conn := s.join(b, 1)[0].connect(baselineSrv.agentURL, true)
	defer conn.close()
	measure := func(b *testing.B, label string) {
		a := startAgent(b, s)
		sent, baseline := a.sendCommands(b, conn)
		beckon := a.ackLatencies(b, sent)
		var rows []result
		for _, p := range []int{50, 99} {
			rows = append(rows, result{
				name: fmt.Sprintf("send-to-ack latency p%d, %s", p, label),
				unit: "ms", metric: fmt.Sprintf("p%d-ms", p),
				value: percentile(beckon, p), baseline: percentile(baseline, p),
				baselineName: "3 round trips over mTLS",
			})
		}
		results.add(b, rows...)
	}
	b.Run("SingleNode", func(b *testing.B) { measure(b, "one node") })
	b.Run("WithIdleNodes", func(b *testing.B) {
		nodes := s.join(b, idleNodeCount(b))
		defer startIdleNodes(b, nodes, s.agentURL)()
		measure(b, fmt.Sprintf("%d idle nodes", len(nodes)))
	})
}

// agentProcess is a running beckon-agent that has no access to Docker.
type agentProcess struct {
	process
	server   *server
	id       string
	stateDir string
}

func startAgent(b *testing.B, s *server) agentProcess {
	b.Helper()
	token, err := s.createJoinToken()
	if err != nil {
		b.Fatal(err)
	}
	a := agentProcess{server: s, id: token.NodeID, stateDir: filepath.Join(b.TempDir(), "agent")}
	a.process = startProcess(b, false, "beckon-agent", nil,
		"join", "--url", s.agentURL, "--token", token.Token, "--ca-sha256", token.CASHA256,
		"--state", a.stateDir, "--docker", "unix://"+filepath.Join(b.TempDir(), "no-engine.sock"))
	wait.For(b, "the agent", func() error {
		n, err := client.Call(b.Context(), s.operator, api.GetNode, api.NodeRequest{Node: a.id})
		if err == nil && (n.TransportStatus == nil || n.TransportStatus.Transport != "stream") {
			err = fmt.Errorf("notification transport = %+v, want the stream transport", n.TransportStatus)
		}
		return err
	})
	return a
}

// sendCommands sends commands one at a time and returns their send times by
// command ID. It takes one baseline sample before each command.
func (a agentProcess) sendCommands(
	b *testing.B, baselineConn *nodeConn,
) (sent map[string]time.Time, baseline []time.Duration) {
	b.Helper()
	sent = map[string]time.Time{}
	for i := range warmUpCommands + measuredCommands {
		sleepWithJitter()
		elapsed := timeRoundTrips(b, baselineConn)
		sleepWithJitter()
		sentAt := time.Now()
		res, err := client.Call(b.Context(), a.server.operator, api.SendCommand, stopCommand(a.id))
		if err != nil || !res.State.Terminal() {
			b.Fatalf("SendCommand() = %s, %v; want a terminal state", res.State, err)
		}
		if i >= warmUpCommands {
			sent[res.ID] = sentAt
			baseline = append(baseline, elapsed)
		}
	}
	return sent, baseline
}

func timeRoundTrips(b *testing.B, baselineConn *nodeConn) time.Duration {
	b.Helper()
	start := time.Now()
	for _, method := range []string{http.MethodPost, http.MethodGet, http.MethodPost} {
		if err := baselineConn.do(b.Context(), method, api.FetchCommands.Path, nil); err != nil {
			b.Fatal(err)
		}
	}
	return time.Since(start)
}

// sleepWithJitter lets the server and agent go idle between samples.
func sleepWithJitter() { time.Sleep(10*time.Millisecond + rand.N(10*time.Millisecond)) }

// stopCommand returns the cheapest command: stopping an app that does not
// exist.
func stopCommand(nodeID string) api.SendCommandRequest {
	return api.SendCommandRequest{
		WriteOptions: api.WriteOptions{Wait: 30}, Node: nodeID, Kind: api.Stop.Name(),
		Payload: json.RawMessage(`{"app_id": "app_bench", "app": "bench"}`),
	}
}

// ackLatencies stops the agent and returns the time from sending each command
// to the ack time in the agent's journal. Both use this machine's clock.
func (a agentProcess) ackLatencies(b *testing.B, sent map[string]time.Time) (durations []time.Duration) {
	b.Helper()
	if _, err := a.Stop(); err != nil {
		b.Fatal(err)
	}
	options := &bbolt.Options{ReadOnly: true, Timeout: time.Second}
	db, err := bbolt.Open(filepath.Join(a.stateDir, "journal.db"), 0o600, options)
	if err != nil {
		b.Fatal(err)
	}
	defer db.Close()
	err = db.View(func(tx *bbolt.Tx) error {
		return tx.Bucket([]byte("entries")).ForEach(func(_, value []byte) error {
			var e struct {
				ID         string    `json:"id"`
				AcceptedAt time.Time `json:"accepted_at"`
			}
			if err := json.Unmarshal(value, &e); err != nil {
				return err
			}
			if sentAt, ok := sent[e.ID]; ok && !e.AcceptedAt.IsZero() {
				durations = append(durations, e.AcceptedAt.Sub(sentAt))
			}
			return nil
		})
	})
	if err != nil || len(durations) != len(sent) {
		b.Fatalf("journal has %d acked commands, want %d (error: %v)", len(durations), len(sent), err)
	}
	return durations
}

// percentile returns the pth percentile of durations in milliseconds.
func percentile(durations []time.Duration, p int) float64 {
	sorted := slices.Sorted(slices.Values(durations))
	return float64(sorted[(len(sorted)-1)*p/100]) / float64(time.Millisecond)
}
