package app_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/app"
	"github.com/beckon-fleet/beckon/agent/internal/process"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
)

// An agent that is killed just when it starts an instance leaves a supervisor
// that has not begun yet. The next agent waits for that one and starts no other.
func TestAgentCrashDuringStartDoesNotDuplicateProcess(t *testing.T) {
	testenv.SkipUnlessFull(t)
	b := bare(t)

	t.Run("deploy", func(t *testing.T) {
		n := b.node(t)
		p := n.next("echo", "begun", "wait", "1h")
		open := n.diesAtTheStart(p, func(ctx context.Context, s *app.Service) error {
			_, err := s.Deploy(ctx, p)
			return err
		})
		open()
		if i := n.deploy(p); i.Restarts != 0 {
			t.Errorf("it is %+v", i)
		}
		n.begun(p, 1)
	})

	t.Run("restart", func(t *testing.T) {
		n := b.node(t)
		p := n.next("echo", "begun", "wait", "1h")
		n.deploy(p)
		payload := api.ServicesPayload{AppID: n.app, App: "web"}
		_, before, err := n.ProbeRestart(n.ctx, payload)
		if err != nil {
			t.Fatal(err)
		}
		open := n.diesAtTheStart(p, func(ctx context.Context, s *app.Service) error {
			_, err := s.Restart(ctx, payload)
			return err
		})
		n.RecoverProcesses() // has nothing to start either
		open()
		res, sign, err := n.ProbeRestart(n.ctx, payload)
		if err != nil || sign == "" || sign == before || res.Instance.Restarts != 0 {
			t.Errorf("the next agent finds %+v, %q, %v", res, sign, err)
		}
		n.begun(p, 2)
	})

	t.Run("stop after it", func(t *testing.T) {
		n := b.node(t)
		p := n.next("echo", "begun", "wait", "1h")
		n.deploy(p)
		open := n.diesAtTheStart(p, func(ctx context.Context, s *app.Service) error {
			_, err := s.Restart(ctx, api.ServicesPayload{AppID: n.app, App: "web"})
			return err
		})
		open()
		n.stop()
		if state, words := n.sees(p); state != api.DeploymentStopped || belonging(t, p) != 0 {
			t.Errorf("it is %s: %s", state, words)
		}
	})
}

// diesAtTheStart has an agent begin something and end when there is a
// supervisor for p that has not done anything yet. open lets that one go on.
func (n *node) diesAtTheStart(p api.DeployPayload, begin func(context.Context, *app.Service) error) (open func()) {
	n.t.Helper()
	gate := filepath.Join(n.t.TempDir(), "gate")
	if err := syscall.Mkfifo(gate, 0o600); err != nil {
		n.t.Fatal(err)
	}
	self, err := os.Executable()
	if err != nil {
		n.t.Fatal(err)
	}
	slow := process.New(process.Config{
		Dir: n.dir, Supervisor: []string{"sh", "-c", `read -r go <"$0"; exec "$1" supervise "$2"`, gate, self},
	})
	ctx, end := context.WithCancel(n.ctx)
	defer end()
	ended := make(chan error)
	go func() {
		ended <- begin(ctx, app.New(app.Config{Node: n.id, Docker: n.bench.engine, Process: slow, Source: n.bench.archive}))
	}()
	n.until("its supervisor begins", func() bool { return n.process(p).State == process.Starting })
	end()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		n.t.Fatalf("the agent that died says %v", err)
	}
	return func() {
		if err := os.WriteFile(gate, []byte("go\n"), 0); err != nil {
			n.t.Error(err)
		}
	}
}

// begun wants the program of p to have begun so many times, the last time
// perhaps a moment ago.
func (n *node) begun(p api.DeployPayload, want int) {
	n.t.Helper()
	var lines []process.Line
	n.until(fmt.Sprintf("it has begun %d times", want), func() bool {
		var err error
		lines, err = n.programs().Tail(p.DeploymentID, 100)
		return err == nil && len(lines) >= want
	})
	if len(lines) != want {
		n.t.Errorf("it has written %+v; want %d beginnings", lines, want)
	}
}

// Whatever becomes of a file of an instance: it hides neither the instance nor
// others, and does not keep it from being removed.
func TestCorruptInstanceIsListedAndRemovable(t *testing.T) {
	testenv.SkipUnlessFull(t)
	b := bare(t)
	n := b.alone(t)
	p, neighbor := n.next("wait", "1h"), n.next("wait", "1h")
	neighbor.AppID = n.app + "_2"
	for _, p := range []api.DeployPayload{p, neighbor} {
		n.deploy(p)
		if _, err := n.Stop(n.ctx, api.ServicesPayload{AppID: p.AppID, App: "web"}); err != nil {
			t.Fatal(err)
		}
	}
	whole := n.dir
	for name := range durabletest.Files(t, n.folder(p)) {
		if strings.HasPrefix(name, "root/") {
			continue // the program's own
		}
		for damage, do := range durabletest.Corruptions {
			n.dir = durabletest.Copy(t, whole)
			do(t, n.folder(p, name))
			n.Service = n.agent()
			seen, silent := n.Observe(n.ctx)
			if len(seen) != 2 || len(silent) != 0 {
				t.Errorf("%s %s: it sees %+v, %v", name, damage, seen, silent)
			}
			res, err := n.Remove(n.ctx, api.RemovePayload{AppID: p.AppID, App: "web"})
			if err != nil || !slices.Equal(res.DeploymentIDs, []string{p.DeploymentID}) || len(n.processes()) != 1 {
				t.Errorf("%s %s: removed %+v, %v", name, damage, res, err)
			}
		}
	}
}

// A supervisor whose lock was emptied cannot be told to end, and ends all the
// same.
func TestSupervisorWithEmptyLockFileExits(t *testing.T) {
	testenv.SkipUnlessFull(t)
	b := bare(t)
	n := b.alone(t)
	p := n.next("wait", "1h")
	n.deploy(p)
	if err := os.Truncate(n.folder(p, "lock"), 0); err != nil {
		t.Fatal(err)
	}
	n.stop()
	if state, words := n.sees(p); state != api.DeploymentStopped || belonging(t, p) != 0 {
		t.Errorf("it is %s: %s", state, words)
	}
}
