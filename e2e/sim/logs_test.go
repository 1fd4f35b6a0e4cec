package sim

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/e2e/harness/fakedocker"
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// logFollower reads a log stream like a browser's EventSource, sending
// Last-Event-ID when it reconnects.
type logFollower struct {
	sim   *simfleet.Fleet
	close func()

	mu     sync.Mutex
	lastID string
	got    []string
	notes  []string // the server's explanations for missing lines
}

func followLogs(sim *simfleet.Fleet, target string) *logFollower {
	f := &logFollower{sim: sim}
	f.connect(target)
	return f
}

func (f *logFollower) connect(target string) {
	f.sim.T.Helper()
	ctx, cancel := context.WithCancel(f.sim.T.Context())
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://server/api/v1/apps/"+target, nil)
	if err != nil {
		f.sim.T.Fatal(err)
	}
	f.mu.Lock()
	r.Header = http.Header{
		"Accept": {"text/event-stream"}, "Authorization": {"Bearer " + f.sim.Token}, "Last-Event-Id": {f.lastID},
	}
	f.mu.Unlock()
	transport := &http.Transport{DialContext: f.sim.DialOperatorAPI}
	res, err := client.New("", f.sim.Contract.Wrap(transport), nil).HTTP.Do(r)
	if err != nil || res.StatusCode != http.StatusOK {
		f.sim.T.Fatalf("GET %s = %v, %v, want status 200", target, res, err)
	}
	go func() {
		defer transport.CloseIdleConnections()
		defer res.Body.Close()
		for l := bufio.NewScanner(res.Body); l.Scan(); {
			f.handleLine(l.Text())
		}
	}()
	f.close = cancel
}

func (f *logFollower) handleLine(text string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if id, ok := strings.CutPrefix(text, "id: "); ok {
		f.lastID = id
	}
	var l api.AppLogLine
	if data, ok := strings.CutPrefix(text, "data: "); ok && json.Unmarshal([]byte(data), &l) == nil {
		if l.LogLine != nil {
			f.got = append(f.got, l.Line)
		} else {
			f.notes = append(f.notes, l.Note)
		}
	}
}

// expect verifies that exactly the lines in the range [from, to] have arrived
// since the last call. If to < from, it expects none.
func (f *logFollower) expect(label string, from, to int) {
	f.sim.T.Helper()
	var want []string
	for i := from; i <= to; i++ {
		want = append(want, fmt.Sprint(i))
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if !slices.Equal(f.got, want) {
		f.sim.T.Errorf("%s: log lines = %v, want %v", label, f.got, want)
	}
	f.got = nil
}

// expectNote verifies that no lines arrived and that a note matches the
// regular expression want.
func (f *logFollower) expectNote(label, want string) {
	f.sim.T.Helper()
	f.expect(label, 1, 0)
	f.mu.Lock()
	defer f.mu.Unlock()
	if notes := strings.Join(f.notes, ", "); !regexp.MustCompile(want).MatchString(notes) {
		f.sim.T.Errorf("%s: notes = %q, want a match for %q", label, notes, want)
	}
}

// leaseRecorder counts log uploads by lease ID. A lease is the server's
// time-limited request that a node upload an app's logs.
type leaseRecorder struct {
	next  http.RoundTripper
	mu    sync.Mutex
	posts map[string]int
}

func (lr *leaseRecorder) RoundTrip(r *http.Request) (*http.Response, error) {
	if id, ok := strings.CutPrefix(r.URL.Path, "/agent/v1/logs/"); ok {
		lr.mu.Lock()
		lr.posts[id]++
		lr.mu.Unlock()
	}
	return lr.next.RoundTrip(r)
}

// takeLeases returns the leases used since the last call.
func (lr *leaseRecorder) takeLeases() (leases []string) {
	lr.mu.Lock()
	defer lr.mu.Unlock()
	for id := range lr.posts {
		leases = append(leases, id)
	}
	lr.posts = map[string]int{}
	return leases
}

// Clients that follow an app's logs share one lease (the server's time-limited
// request that the node upload them). The lease survives agent and server
// restarts without losing or repeating lines, and expires after the last
// follower leaves.
func TestLogFollowersSurviveRestarts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sim, cfg := newFleetWithDocker(t)
		recorder := &leaseRecorder{posts: map[string]int{}}
		cfg.WrapTransport = func(next http.RoundTripper) http.RoundTripper {
			recorder.next = sim.Contract.Wrap(next)
			return recorder
		}
		running := sim.StartAgent(cfg)
		sim.Deploy("shop", "shop:1")
		time.Sleep(deployTime)
		sim.Docker.WriteLog("shop:1", 19) // the container logged one line at startup
		time.Sleep(time.Second)

		one := followLogs(sim, "shop/logs?follow=true&tail=5")
		two := followLogs(sim, "shop/logs?follow=true&tail=0")
		time.Sleep(time.Second)
		one.expect("tail=5", 16, 20)
		two.expect("tail=0", 1, 0)
		recorder.takeLeases()
		sim.Docker.WriteLog("shop:1", 2)
		time.Sleep(time.Second)
		one.expect("new lines", 21, 22)
		two.expect("new lines, second follower", 21, 22)
		before := recorder.takeLeases()
		if len(before) != 1 {
			t.Errorf("leases = %v, want one for both followers", before)
		}

		running.Stop()
		sim.Docker.WriteLog("shop:1", 3)
		time.Sleep(time.Minute)
		sim.StartAgent(cfg)
		time.Sleep(5 * time.Second)
		one.expect("after agent restart", 23, 25)
		two.expect("after agent restart, second follower", 23, 25)

		sim.StopServer()
		sim.Docker.WriteLog("shop:1", 3)
		sim.StartServer()
		time.Sleep(5 * time.Second)
		one.connect("shop/logs?follow=true")
		time.Sleep(40 * time.Second) // exceeds the agent's maximum backoff
		one.expect("after server restart", 26, 28)
		recorder.takeLeases()
		sim.Docker.WriteLog("shop:1", 1)
		time.Sleep(time.Second)
		one.expect("new lines after server restart", 29, 29)
		if after := recorder.takeLeases(); !slices.Equal(after, before) {
			t.Errorf("leases after the restarts = %v, want %v", after, before)
		}

		one.close()
		time.Sleep(40 * time.Second)
		sim.Docker.WriteLog("shop:1", 1)
		time.Sleep(time.Minute)
		if after := recorder.takeLeases(); len(after) != 0 {
			t.Errorf("leases without followers = %v, want none", after)
		}
	})
}

// Log lines are resent after a bad response and arrive exactly once.
func TestBadLogUploadResponses(t *testing.T) {
	testenv.SkipUnlessFull(t)
	testBadResponses(t, api.PostLog, agent.Config{}, func(fx *faultFixture) faultHooks {
		fx.Docker = fakedocker.Start(fx.T)
		written := 1 // the container logs one line at startup
		var reader *logFollower
		setUp := func() {
			fx.Deploy("shop", "shop:1")
			time.Sleep(deployTime)
			reader = followLogs(fx.Fleet, "shop/logs?follow=true&tail=0")
			time.Sleep(time.Second)
		}
		return faultHooks{
			trigger: func() {
				if reader == nil {
					setUp()
				}
				fx.Docker.WriteLog("shop:1", 3)
				written += 3
			},
			during: func(t *testing.T, bad faultnet.BadResponse) { reader.expect(bad.Name, 1, 0) },
			recovered: func() error {
				reader.mu.Lock()
				got := len(reader.got)
				reader.mu.Unlock()
				if got == 0 {
					return errors.New("no log lines received")
				}
				reader.expect("after recovery", written-2, written)
				return nil
			},
		}
	})
}
