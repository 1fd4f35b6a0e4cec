package security

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// secretsFixture is a running server and agent.
type secretsFixture struct {
	t     *testing.T
	fleet *testfleet.Fleet
	node  *testfleet.Node
}

func newSecretsFixture(t *testing.T) *secretsFixture {
	fx := &secretsFixture{t: t, fleet: suite.NewFleet(t)}
	fx.fleet.Start("")
	fx.node = fx.fleet.Join("web-1")
	// Let other users reach the agent's socket.
	if err := os.Chmod(filepath.Dir(filepath.Dir(fx.node.State)), 0o711); err != nil {
		t.Fatal(err)
	}
	fx.node.Start("")
	return fx
}

func (fx *secretsFixture) setSecret(name string, req api.SetSecretRequest) {
	fx.t.Helper()
	req.Secret = name
	testfleet.Must(fx.fleet, api.SetSecret, req)
}

// agentRun returns a beckon-agent run command for the node.
func (fx *secretsFixture) agentRun(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(fx.t.Context(), filepath.Join(fx.fleet.BinDir, "beckon-agent"),
		append([]string{"run", "--state", fx.node.State}, args...)...)
	cmd.Env = proc.Environ("INHERITED=parent", "PASSWORD=parent")
	return cmd
}

// expectEnv waits until a command started by agentRun has want in its
// environment.
func (fx *secretsFixture) expectEnv(want map[string]string, args ...string) {
	fx.t.Helper()
	wait.For(fx.t, fmt.Sprint("the environment of run ", args), func() error {
		out, err := fx.agentRun(append(args, "--", "env", "-0")...).Output()
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			return fmt.Errorf("%w: %s", err, exit.Stderr)
		}
		got := map[string]string{}
		for pair := range strings.SplitSeq(string(out), "\x00") {
			name, value, _ := strings.Cut(pair, "=")
			got[name] = value
		}
		for name, value := range want {
			if got[name] != value {
				return fmt.Errorf("%s has the wrong value (%d bytes, want %d)", name, len(got[name]), len(value))
			}
		}
		return err
	})
}

// expectExit verifies the exit code and output of beckon-agent run.
func (fx *secretsFixture) expectExit(code int, wantOutput string, args ...string) {
	fx.t.Helper()
	cmd := fx.agentRun(args...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), wantOutput) {
		fx.t.Errorf("%v: %v, want exit code %d and %q:\n%s", args, err, code, wantOutput, out)
	}
}

// beckon-agent run passes arbitrary secret values to a command unchanged,
// enforces which user may read each secret set, and reports every read to the
// server.
func TestRunWithSecrets(t *testing.T) {
	t.Parallel()
	fx := newSecretsFixture(t)
	fx.expectExit(2, "missing argument CMD", "--secret", "db")
	fx.expectExit(2, "--secret is required", "--", "env")
	selector, nobody := &api.NodeSelector{Nodes: []string{"web-1"}}, "nobody"
	binary := make([]byte, 1000)
	rand.Read(binary)
	values := map[string]string{
		"PASSWORD":  "a\nb\n'\"$HOME `x` \\ %s ü=",
		"EMPTY":     "",
		"LARGE":     strings.Repeat("0123456789abcde\n", api.MaxSecretValueBytes/16),
		"BINARY":    base64.StdEncoding.EncodeToString(binary),
		"INHERITED": "parent",
	}
	fx.setSecret("db", api.SetSecretRequest{Values: values, NodeSelector: selector})
	fx.setSecret("mail", api.SetSecretRequest{
		Values: map[string]string{"PASSWORD": "for mail"}, NodeSelector: selector, AsUser: &nobody,
	})
	fx.expectEnv(values, "--secret", "mail", "--secret", "db")
	fx.expectEnv(map[string]string{"PASSWORD": "for mail", "INHERITED": "parent"}, "--secret", "db", "--secret", "mail")
	fx.expectExit(4, "no secret set missing", "--secret", "missing", "--", "env")
	fx.expectExit(7, "", "--secret", "db", "--", "sh", "-c", "exit 7")
	signaled := fx.agentRun("--secret", "db", "--", "sh", "-c", "kill -TERM $$")
	_ = signaled.Run() // the wait status is checked below
	if status, ok := signaled.ProcessState.Sys().(syscall.WaitStatus); !ok || status.Signal() != syscall.SIGTERM {
		t.Errorf("process state = %v, want terminated by SIGTERM", signaled.ProcessState)
	}
	fx.expectExit(1, "no-such-command", "--secret", "db", "--", "no-such-command")
	if os.Geteuid() == 0 {
		fx.expectEnv(map[string]string{"PASSWORD": "for mail", "USER": "nobody"}, "--secret", "mail", "--as", "nobody")
		fx.expectEnv(map[string]string{"PASSWORD": "for mail", "USER": "nobody"}, "--secret", "mail", "--as", "65534")
		fx.expectExit(3, "restricted to root; access denied for nobody", "--secret", "db", "--as", "nobody", "--", "env")
		fx.expectExit(3, "restricted to root and nobody; access denied for daemon",
			"--secret", "mail", "--as", "daemon", "--", "env")
	}
	fx.expectExit(1, "unknown user no-such-user", "--secret", "db", "--as", "no-such-user", "--", "env")
	wait.For(t, "the secret reads to be reported", func() error {
		secret := testfleet.Must(fx.fleet, api.GetSecret, api.SecretRequest{Secret: "db"})
		has := func(command string, denied bool) bool {
			return slices.ContainsFunc(secret.Reads, func(r api.NodeSecretRead) bool {
				return r.Command == command && r.Denied == denied && r.Node == "web-1" && (denied || r.Version == 1)
			})
		}
		if !has("env", false) || !has("sh", false) || has("env", true) != (os.Geteuid() == 0) {
			return fmt.Errorf("reads = %+v", secret.Reads)
		}
		return nil
	})

	fx.fleet.Stop()
	fx.node.Process.Kill()
	fx.expectExit(1, "cannot reach the local agent", "--secret", "db", "--", "env")
}
