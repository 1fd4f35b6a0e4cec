package app_test

import (
	"context"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/app"
	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/docker/dockertest"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

func (n *node) stop() {
	n.t.Helper()
	if _, err := n.Stop(n.ctx, api.ServicesPayload{AppID: n.app, App: "web"}); err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) restart() (api.RestartResult, error) {
	return n.Restart(n.ctx, api.ServicesPayload{AppID: n.app, App: "web"})
}

func TestRestart(t *testing.T) {
	testenv.SkipUnlessFull(t)
	onBoth(t, testRestart)
}

func testRestart(t *testing.T, b bench) {
	t.Run("makes a new start, which a probe finds", func(t *testing.T) {
		n := b.node(t)
		p := n.server("one")
		before := n.deploy(p)
		payload := api.ServicesPayload{AppID: n.app, App: "web"}
		_, first, err := n.agent().ProbeRestart(n.ctx, payload)
		if _, same, again := n.agent().ProbeRestart(n.ctx, payload); first == "" ||
			same != first || err != nil || again != nil {
			t.Errorf("before the restart the probe says %q and %q, %v, %v", first, same, err, again)
		}
		res, err := n.restart()
		if err != nil {
			t.Fatal(err)
		}
		if res.DeploymentID != p.DeploymentID || res.Instance.ID != before.ID ||
			!res.Instance.StartedAt.After(*before.StartedAt) {
			t.Errorf("after %+v came %+v", before, res)
		}
		n.answers(before.Publish, "one")
		probe, second, err := n.agent().ProbeRestart(n.ctx, payload)
		if err != nil || second == "" || second == first || probe.DeploymentID != p.DeploymentID ||
			!probe.Instance.StartedAt.Equal(*res.Instance.StartedAt) {
			t.Errorf("after the restart the probe says %+v, %q, %v", probe, second, err)
		}
	})

	for _, policy := range []api.RestartPolicy{api.RestartAlways, api.RestartOnFailure, api.RestartNo} {
		t.Run("of a stopped instance, "+string(policy), func(t *testing.T) {
			n := b.node(t)
			p := n.server("one")
			p.Restart = policy
			i := n.deploy(p)
			for range 2 { // a repeat does no harm
				res, err := n.Stop(n.ctx, api.ServicesPayload{AppID: n.app, App: "web"})
				if err != nil || !slices.Equal(res.DeploymentIDs, []string{p.DeploymentID}) {
					t.Fatalf("stopped %+v, %v", res, err)
				}
			}
			if state, words := n.sees(p); state != api.DeploymentStopped {
				t.Errorf("a stopped instance is %s: %s", state, words)
			}
			if _, err := n.restart(); err != nil {
				t.Fatal(err)
			}
			n.answers(i.Publish, "one")
			if got := n.policy(p); got != string(policy) {
				t.Errorf("the restart policy was %s and is %s", policy, got)
			}
			if state, words := n.sees(p); state != api.DeploymentRunning {
				t.Errorf("a restarted instance is %s: %s", state, words)
			}
		})
	}

	t.Run("of an instance that does not stay up", func(t *testing.T) {
		n := b.node(t)
		p := n.next("echo", "hello", "exit-on-restart", "3", "wait", "1h")
		p.MinReadyS = 4 // in which the second life has time to begin
		n.deploy(p)
		_, err := n.restart()
		hasWords(t, err, "web failed after restart: instance exited with code 3", "hello")
		n.only(p)
		if got := n.policy(p); got != "always" {
			t.Errorf("its restart policy is %s", got)
		}
	})

	t.Run("of what is not there", func(t *testing.T) {
		n := b.node(t)
		_, err := n.restart()
		hasWords(t, err, "restart web", "deploy it first")
		if _, sign, err := n.ProbeRestart(n.ctx, api.ServicesPayload{AppID: n.app, App: "web"}); sign != "" || err != nil {
			t.Errorf("the probe says %q, %v", sign, err)
		}
	})
}

func TestRemove(t *testing.T) {
	testenv.SkipUnlessFull(t)
	onBoth(t, testRemove)
}

func testRemove(t *testing.T, b bench) {
	for name, steps := range map[string][]string{
		"one that ends": {"wait", "1h"}, "one that is deaf": {"ignore-term", "child", "wait", "1h"},
	} {
		t.Run(name, func(t *testing.T) {
			n := b.node(t)
			p := n.next(steps...)
			n.deploy(p)
			payload := api.RemovePayload{AppID: n.app, App: "web"}
			res, err := n.Remove(n.ctx, api.RemovePayload{AppID: n.app, App: "web", DeploymentID: "dep_other"})
			if err != nil || len(res.DeploymentIDs) != 0 || !n.runs(p) {
				t.Errorf("with another one went %+v, %v", res, err)
			}
			res, err = n.Remove(n.ctx, payload)
			if err != nil || !slices.Equal(res.DeploymentIDs, []string{p.DeploymentID}) {
				t.Errorf("removed %+v, %v", res, err)
			}
			if left := n.made(); len(left) != 0 || belonging(t, p) != 0 {
				t.Errorf("%q are left, and %d processes", left, belonging(t, p))
			}
			if res, err := n.Remove(n.ctx, payload); err != nil || res.DeploymentIDs == nil || len(res.DeploymentIDs) != 0 {
				t.Errorf("the repeat removed %+v, %v", res, err)
			}
			if res, err := n.Stop(n.ctx, api.ServicesPayload{AppID: payload.AppID, App: payload.App}); err != nil ||
				res.DeploymentIDs == nil || len(res.DeploymentIDs) != 0 {
				t.Errorf("nothing was stopped as %+v, %v", res, err)
			}
		})
	}
}

func TestObserve(t *testing.T) {
	testenv.SkipUnlessFull(t)
	onBoth(t, testObserve)
}

func testObserve(t *testing.T, b bench) {
	t.Run("running", func(t *testing.T) {
		n := b.node(t)
		p := n.server("one")
		i := n.deploy(p)
		all, silent := n.agent().Observe(n.ctx)
		if len(silent) > 0 || len(all) != 1 || all[0].State != api.DeploymentRunning ||
			all[0].Message != "" || all[0].Instance.Publish != i.Publish {
			t.Errorf("it sees %+v, %v", all, silent)
		}
		if b.runtime != api.RuntimeDocker {
			return
		}
		dockertest.CLI(t, "stop", instanceName(p))
		if state, words := n.sees(p); state != api.DeploymentStopped {
			t.Errorf("stopped by hand it is %s: %s", state, words)
		}
	})

	t.Run("a crash loop", func(t *testing.T) {
		n := b.node(t)
		p := n.next("echo", "hello", "pause", "exit", "3")
		n.deploy(p)
		n.tell(p)
		var words string
		n.until("it is failed", func() bool {
			var state api.DeploymentState
			state, words = n.sees(p)
			return state == api.DeploymentFailed
		})
		if !strings.Contains(words, "exited with code 3") || !strings.Contains(words, "hello") {
			t.Errorf("it is failed because %q", words)
		}
		n.stop()
		if state, words := n.sees(p); state != api.DeploymentStopped {
			t.Errorf("stopped in a crash loop it is %s: %s", state, words)
		}
	})

	t.Run("one crash", func(t *testing.T) {
		n := b.node(t)
		p := n.next("exit-first-run", "5", "wait", "1h")
		p.MinReadyS = 4 // for as long it is not trusted when it was started again
		n.deploy(p)
		n.tell(p)
		var seen api.DeploymentReport
		n.until("it has been started again", func() bool {
			seen = n.report(p)
			return seen.Instance != nil && seen.Instance.Restarts == 1
		})
		if seen.State != api.DeploymentFailed || !strings.Contains(seen.Message, "exited with code 5") {
			t.Errorf("just started again it is %s: %s", seen.State, seen.Message)
		}
		n.until("it runs again", func() bool {
			state, _ := n.sees(p)
			return state == api.DeploymentRunning
		})
		if _, err := n.restart(); err != nil { // a start by us counts anew
			t.Error(err)
		}
	})

	t.Run("an end by itself", func(t *testing.T) {
		n := b.node(t)
		p := n.next("pause", "echo", "bye", "exit", "6")
		p.Restart = api.RestartNo
		n.deploy(p)
		n.tell(p)
		n.until("it has ended", func() bool { return !n.runs(p) })
		state, words := n.sees(p)
		if state != api.DeploymentFailed || !strings.Contains(words, "exited with code 6") ||
			!strings.Contains(words, "bye") {
			t.Errorf("it is %s: %s", state, words)
		}
	})
}

func TestDockerUnavailable(t *testing.T) {
	testenv.SkipIfShort(t)
	service := func(t *testing.T, socket string) *app.Service {
		engine, err := docker.New("unix://"+socket, nil)
		if err != nil {
			t.Fatal(err)
		}
		return app.New(app.Config{Node: "node_1", Docker: engine, Process: driver(t.TempDir())})
	}
	payload := api.DeployPayload{
		DeploymentID: "dep_1", AppID: "app_1", App: "web", Revision: 1, AppSpec: api.AppSpec{Image: "x"},
	}

	t.Run("absent", func(t *testing.T) {
		socket := filepath.Join(t.TempDir(), "docker.sock")
		s := service(t, socket)
		_, err := s.Deploy(t.Context(), payload)
		hasWords(t, err, "deploy revision 1 of web", "no Docker engine at unix://"+socket, "install Docker")
		if _, silent := s.Observe(t.Context()); silent[api.RuntimeDocker] == nil || len(silent) != 1 {
			t.Errorf("without an engine silent are %v", silent)
		}
		versions, health := s.Runtimes(t.Context())
		if versions["docker"] != "" || versions["process"] == "" {
			t.Errorf("the runtimes are %v", versions)
		}
		if d := health["docker"]; d.Available || d.Reason != "absent" ||
			!strings.Contains(d.Message, "install Docker") || !health["process"].Available {
			t.Errorf("their health is %+v", health)
		}
	})

	t.Run("hanging", func(t *testing.T) {
		socket := filepath.Join(t.TempDir(), "docker.sock")
		hang(t, socket)
		s := service(t, socket)
		for name, call := range map[string]func(context.Context) error{
			"deploy": func(ctx context.Context) error { _, err := s.Deploy(ctx, payload); return err },
			"restart": func(ctx context.Context) error {
				_, err := s.Restart(ctx, api.ServicesPayload{App: "web"})
				return err
			},
			"stop":    func(ctx context.Context) error { _, err := s.Stop(ctx, api.ServicesPayload{App: "web"}); return err },
			"remove":  func(ctx context.Context) error { _, err := s.Remove(ctx, api.RemovePayload{App: "web"}); return err },
			"observe": func(ctx context.Context) error { _, silent := s.Observe(ctx); return silent[api.RuntimeDocker] },
		} {
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
			defer cancel()
			ended := make(chan error, 1)
			go func() { ended <- call(ctx) }()
			select {
			case err := <-ended:
				hasWords(t, err, "Docker engine at unix://"+socket)
			case <-time.After(time.Minute):
				t.Fatalf("%s hangs beyond its context", name)
			}
		}
	})
}

// hang accepts and never answers.
func hang(t *testing.T, socket string) {
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			t.Cleanup(func() { _ = conn.Close() })
		}
	}()
}

func TestRuntimesReportsDockerVersion(t *testing.T) {
	s := app.New(app.Config{Node: "node_1", Docker: dockertest.Engine(t), Process: driver(t.TempDir())})
	want := dockertest.CLI(t, "version", "--format", "{{.Server.Version}}")
	versions, health := s.Runtimes(t.Context())
	if got := versions["docker"]; got == "" || !strings.HasPrefix(want, got) || !health["docker"].Available {
		t.Errorf("the version is %q, the docker command says %q; its health is %+v", got, want, health["docker"])
	}
}
