package proc_test

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

func TestExitCodeAndEnvironment(t *testing.T) {
	t.Setenv("BECKON_TOKEN", "secret")
	for name, c := range map[string]struct {
		script string
		signal syscall.Signal
		code   int
	}{
		"success": {"exit 0", 0, 0},
		"failure": {"exit 3", 0, 3},
		"SIGTERM": {"trap 'exit 5' TERM; echo ready; while :; do sleep 0.05; done", syscall.SIGTERM, 5},
		"SIGKILL": {"echo ready; exec sleep 60", syscall.SIGKILL, 137},
	} {
		t.Run(name, func(t *testing.T) {
			p, err := proc.Start(proc.Spec{
				Name:   "script",
				LogDir: t.TempDir(),
				Path:   "bash",
				Args:   []string{"-c", "echo token=${BECKON_TOKEN-unset}; " + c.script},
				Env:    proc.Environ(),
			})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(p.Kill)
			if c.signal != 0 {
				wait.For(t, "the script", func() error {
					if !strings.Contains(p.Stdout(), "ready") {
						return errors.New("not ready")
					}
					return p.Signal(c.signal)
				})
			}
			code, err := p.Wait(wait.Timeout)
			if err != nil || code != c.code || p.Running() || !strings.HasPrefix(p.Stdout(), "token=unset\n") {
				t.Errorf("Wait() = %d, %v (running: %v, stdout: %q), want %d and no BECKON_TOKEN",
					code, err, p.Running(), p.Stdout(), c.code)
			}
		})
	}
}
