package bench

import (
	"bufio"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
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
// The baseline is a minimal server and agent with the same three round trips
// (the POST and the notification, the fetch, and the ack), three database commits
// and one journal commit.
func BenchmarkCommandLatency(b *testing.B) {
	forEachBackend(b, func(b *testing.B, db backend) {
		minimal := startMinimalAgent(b, db)
		s := startServer(b, db)
		a := startAgent(b, s)
		sent := map[string]time.Time{}
		var baseline []time.Duration
		stop := s.measure(b) // only to record a profile, if profiling is enabled
		for i := range warmUpCommands + measuredCommands {
			sleepWithJitter()
			elapsed := minimal.timeCommand(b)
			sleepWithJitter()
			sentAt := time.Now()
			res, err := client.Call(b.Context(), s.operator, api.SendCommand, stopCommand(a.id, 30))
			if err != nil || !res.State.Terminal() {
				b.Fatalf("SendCommand() = %s, %v; want a terminal state", res.State, err)
			}
			if i >= warmUpCommands {
				sent[res.ID], baseline = sentAt, append(baseline, elapsed)
			}
		}
		stop()
		beckon := a.ackLatencies(b, sent)
		addPercentileResult := func(p int, target float64) {
			results.add(b, result{
				name: fmt.Sprintf("Command latency from POST to ack, p%d", p),
				unit: "ms", metric: fmt.Sprintf("p%d-ms", p), target: target,
				value: percentile(beckon, p), baseline: percentile(baseline, p),
				baselineName: "Minimal server and agent (3 round trips, 4 commits)",
			})
		}
		addPercentileResult(50, 2)
		addPercentileResult(99, 0)
	})
}

// minimalAgent is the agent of the baseline. It runs in the benchmark's process.
type minimalAgent struct {
	commandWorker
	events  *bufio.Scanner
	journal *bbolt.DB
}

func startMinimalAgent(b *testing.B, db backend) *minimalAgent {
	s, nodes := startCommandBaseline(b, db, 1)
	a := &minimalAgent{commandWorker: commandWorker{s.operator, nodes[0].connect(s.agentURL, true), nodes[0].id}}
	stream, err := client.Stream(b.Context(), a.conn.client, api.Stream, struct{}{}, api.Stream.ContentType)
	check(b, err)
	b.Cleanup(func() { stream.Close() })
	a.events = bufio.NewScanner(stream)
	a.waitForEvent(b)
	a.journal, err = bbolt.Open(filepath.Join(b.TempDir(), "journal.db"), 0o600, nil)
	check(b, err)
	b.Cleanup(func() { a.journal.Close() })
	return a
}

func (a *minimalAgent) waitForEvent(b *testing.B) {
	for a.events.Scan() {
		if strings.HasPrefix(a.events.Text(), "data:") {
			return
		}
	}
	b.Fatalf("stream closed: %v", a.events.Err())
}

// timeCommand sends a command and returns the time until it is acked.
func (a *minimalAgent) timeCommand(b *testing.B) time.Duration {
	start := time.Now()
	sent, err := client.Call(b.Context(), a.operator, api.SendCommand, stopCommand(a.nodeID, 0))
	check(b, err)
	a.waitForEvent(b)
	queue, err := client.Call(b.Context(), a.conn.client, api.FetchCommands, api.CommandsRequest{})
	check(b, err)
	check(b, a.journal.Update(func(tx *bbolt.Tx) error {
		bucket, err := tx.CreateBucketIfNotExists([]byte("entries"))
		if err != nil {
			return err
		}
		return bucket.Put([]byte(sent.ID), queue.Commands[0])
	}))
	_, err = client.Call(b.Context(), a.conn.client, api.Ack, api.AckRequest{ID: sent.ID})
	check(b, err)
	return time.Since(start)
}

// agentProcess is a running beckon-agent that has no access to Docker.
type agentProcess struct {
	process
	id       string
	stateDir string
}

func startAgent(b *testing.B, s *server) agentProcess {
	b.Helper()
	token, err := s.createJoinToken()
	if err != nil {
		b.Fatal(err)
	}
	a := agentProcess{id: token.NodeID, stateDir: filepath.Join(b.TempDir(), "agent")}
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

// sleepWithJitter lets the server and agent go idle between samples.
func sleepWithJitter() { time.Sleep(10*time.Millisecond + rand.N(10*time.Millisecond)) }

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
