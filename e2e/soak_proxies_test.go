package e2e

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/cluster"
	"github.com/beckon-fleet/beckon/e2e/harness/connectproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/memnet"
	"github.com/beckon-fleet/beckon/e2e/harness/mitmproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// soaking is how long each machine stays behind its proxy; 0 but in `make soak`.
func soaking(t *testing.T) time.Duration {
	text := os.Getenv("BECKON_SOAK")
	if text == "" {
		return 0
	}
	long, err := time.ParseDuration(text)
	if err != nil {
		t.Fatal(err)
	}
	return long
}

// stay has a node stay where it is for long: it never counts as offline, says the truth
// of how it is woken, and gets its work.
func (s *street) stay(t *testing.T, node string, seen promise, long time.Duration) {
	tick := time.NewTicker(20 * time.Second)
	defer tick.Stop()
	for end := time.Now().Add(long); time.Now().Before(end); <-tick.C {
		s.obeys(t, s.order(node))
		n := cluster.Must(s.cluster, api.GetNode, api.NodeRequest{Node: node})
		if !seen.kept(n.Wake) {
			t.Errorf("it is woken by %+v, and PROXIES.md says %+v", n.Wake, seen)
		}
	}
	if n := s.offline(node); n > 0 {
		t.Errorf("the node was taken for offline %d times", n)
	}
}

// order sends a command that needs nothing on the node.
func (s *street) order(node string) (id string) {
	return cluster.Must(s.cluster, api.SendCommand, api.SendCommandRequest{
		Node: node, Kind: api.Stop.Name(), Payload: []byte(`{"app_id": "app_1", "app": "none"}`), ExpiresInS: 3600,
	}).ID
}

// obeys waits until a command has ended, which it does once.
func (s *street) obeys(t *testing.T, id string) {
	t.Helper()
	var c api.CommandStatus
	wait.For(t, "the command", func() error {
		if c = cluster.Must(s.cluster, api.GetCommand, api.CommandRequest{ID: id}); !c.State.Terminal() {
			return errors.New("it is " + string(c.State))
		}
		return nil
	})
	var told []string
	for _, e := range cluster.Must(s.cluster, api.ListEvents, api.ListEventsRequest{Subject: id}).Items {
		told = append(told, e.Kind)
	}
	if got, want := strings.Join(told, " "), "command_queued command_delivered command_acked command_"+string(c.State); got != want {
		t.Errorf("the command has the events %s", got)
	}
}

func (s *street) offline(node string) (n int) {
	for at := (api.PageRequest{Limit: api.MaxPage}); ; {
		page := cluster.Must(s.cluster, api.ListEvents, api.ListEventsRequest{Node: node, PageRequest: at})
		for _, e := range page.Items {
			if e.Kind == "node_offline" {
				n++
			}
		}
		if at.After = page.Next; at.After == "" {
			return n
		}
	}
}

// gate stands one of our own at the gate of the campus.
func (s *street) gate(g *connectproxy.Gate) (url string) {
	s.t.Helper()
	l, err := net.Listen("tcp", s.campus.Gate+":0")
	s.mustBe(err)
	if g.Out == nil {
		g.Out = s.toServer
	}
	far := &http.Server{Handler: g}
	go far.Serve(l)
	s.t.Cleanup(func() {
		far.Close()
		g.Cut()
	})
	return "http://" + l.Addr().String()
}

func (s *street) toServer(ctx context.Context, network, _ string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, network, s.cluster.Agents)
}

// soak has the built programs meet all that proxies do, at its real times.
func (s *street) soak(t *testing.T, long time.Duration) {
	habit, outage := inPROXIES(t, "habits", habits), inPROXIES(t, "outages", outages)
	for name, c := range habits {
		g, d := &connectproxy.Gate{}, detour{url: "https://server"}
		if c.answer != nil {
			inside := memnet.New()
			o := mitmproxy.New(s.t, inside, s.toServer, c.as)
			o.Way.BreakAll(c.answer)
			g.Out, d.ca, d.opens = inside.Dial, o.CA, true
		}
		g.Set(c.rules)
		d.proxy = s.gate(g)
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s.take(t, d, habit[name])
		})
	}
	for name, rules := range outages {
		g := &connectproxy.Gate{}
		if rules.Opens {
			g.Opened = opened(s.t, s.toServer)
		}
		d := detour{url: "https://server", proxy: s.gate(g)}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			node := s.take(t, d, promise{rung: "stream"})
			before := s.offline(node)
			g.Set(rules)
			g.Darken()
			began, id := time.Now(), s.order(node)
			<-time.After(max(long/2, 2*time.Minute))
			if n := g.Asked(began, time.Minute); n > 10 && !outage[name].loose {
				t.Errorf("the proxy was asked %d times in a minute", n)
			}
			g.Set(connectproxy.Rules{})
			s.obeys(t, id)
			if n := s.offline(node) - before; n != outage[name].offline && !outage[name].loose {
				t.Errorf("the node was taken for offline %d times", n)
			}
		})
	}
}
