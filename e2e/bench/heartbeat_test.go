package bench

import (
	"bytes"
	"encoding/json"
	"fmt"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

// BenchmarkHeartbeat measures the server's CPU time per heartbeat at saturation.
// The nodes run an app and have open streams. The baseline is a no-op handler
// that receives the same requests.
func BenchmarkHeartbeat(b *testing.B) {
	forEachBackend(b, func(b *testing.B, db backend) {
		s := startServer(b, db)
		noop := startNoopServer(b, s)
		f := startFleet(b, s, s.join(b, workers), 0)
		f.ensureDeployed()
		f.disconnect()
		for _, a := range f.agents {
			check(b, a.conn.openStream(b.Context()))
		}
		for _, version := range []struct {
			benchmark, name string
			http2           bool
			target          float64
		}{{"HTTP2", "HTTP/2", true, 2.5}, {"HTTP1", "HTTP/1.1", false, 2.5}} {
			b.Run(version.benchmark, func(b *testing.B) {
				var beckon, baseline loadSample
				toNoop, toServer := dialHeartbeats(b, f, noop, version.http2), dialHeartbeats(b, f, s, version.http2)
				for range rounds {
					baseline.saturate(b, noop, toNoop)
					beckon.saturate(b, s, toServer)
				}
				results.add(b, result{
					name: "CPU per heartbeat, " + version.name, unit: "µs", metric: "cpu-µs/heartbeat",
					value: beckon.microsPerOp(beckon.cpu), baseline: baseline.microsPerOp(baseline.cpu),
					baselineName: "No-op handler over mTLS", target: version.target,
				})
				if db == postgres {
					results.add(b, result{
						name: "PostgreSQL CPU per heartbeat, " + version.name, unit: "µs",
						metric: "postgres-cpu-µs/heartbeat", value: beckon.microsPerOp(beckon.postgresCPU),
					})
				}
			})
		}
	})
}

// dialHeartbeats connects the agents of f to s, and returns a function that sends
// an agent's next heartbeat. It cycles through bodies that were encoded in advance
// and replaces only their sequence number.
func dialHeartbeats(b *testing.B, f *fleet, s *server, http2 bool) func(agent int) error {
	const variants = 10 * heartbeatsPerSample
	conns, bodies := make([]rawClient, len(f.agents)), make([][variants][]byte, len(f.agents))
	for i, a := range f.agents {
		conn, err := a.dialRaw(s.agentURL, http2, api.Heartbeat.Path)
		check(b, err)
		b.Cleanup(func() { conn.close() })
		conns[i] = conn
		for seq := range variants {
			req := a.heartbeatRequest(seq, false)
			req.Seq = 0
			body, err := json.Marshal(req)
			check(b, err)
			bodies[i][seq] = bytes.TrimSuffix(body, []byte("}"))
		}
	}
	return func(i int) error {
		a := f.agents[i]
		a.seq++
		body := fmt.Appendf(bodies[i][a.seq%variants], `,"seq":%d}`, a.seq)
		return conns[i].roundTrip(body)
	}
}
