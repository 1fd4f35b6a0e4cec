package history_test

import (
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// onEachServer calls fn for all servers concurrently.
func onEachServer(t *testing.T, servers []*servertest.Fleet, fn func(*servertest.Fleet) error) {
	t.Helper()
	var wg sync.WaitGroup
	for _, f := range servers {
		wg.Go(func() {
			if err := fn(f); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
}

func TestSamplesSplitBetweenServersAreMerged(t *testing.T) {
	a, b := servertest.Pair(t)
	servers := []*servertest.Fleet{a, b}
	agent, r := joinIngress(t, a, "a", "shop"), api.MetricsRange{Since: a.Clock.Now(), StepS: 30}
	deployRouted(t, a, "shop")
	for i := range 4 {
		a.Clock.Advance(30 * time.Second)
		m := trafficMetrics(300, "shop.test")
		m.Node = cpu(float64(10 * (i + 1))).Node
		agent.WithServer(servers[i%2]).Heartbeat(t, api.HeartbeatRequest{Seq: int64(i + 1), Metrics: m})
		check(t, servers[i%2].Presence.Flush(t.Context()))
	}
	for _, f := range servers { // before any sample is stored
		check(t, f.Presence.Sync(t.Context()))
		wantCPU(t, f, r, "[- 10 20 30 40]")
	}

	// Each of these samples is known only to the server that recorded it.
	for i, f := range servers {
		a.Clock.Advance(30 * time.Second)
		f.History.RecordAt(agent.ID, f.Clock.Now(), cpu(float64(50+10*i)))
	}
	onEachServer(t, servers, func(f *servertest.Fleet) error { return f.History.Flush(t.Context()) })
	onEachServer(t, servers, func(f *servertest.Fleet) error { return f.Traffic.FlushAll(t.Context()) })
	for _, f := range servers {
		wantCPU(t, f, r, "[- 10 20 30 40 50 60]")
		wantTraffic(t, f, r, "[10 10 - -]")
	}
	a.Clock.Advance(2 * day)
	wantCPU(t, a, api.MetricsRange{Since: r.Since, Until: r.Since.Add(time.Hour)}, "[35]")
}
