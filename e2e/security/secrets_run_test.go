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
	"github.com/beckon-fleet/beckon/e2e/harness/cluster"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// secretsFixture is a server with a node whose programs want secrets.
type secretsFixture struct {
	t       *testing.T
	cluster *cluster.Cluster
	node    *cluster.Node
}

func newSecretsFixture(t *testing.T) *secretsFixture {
	fx := &secretsFixture{t: t, cluster: suite.NewCluster(t)}
	fx.cluster.Start("")
	fx.node = fx.cluster.Join("web-1")
	if err := os.Chmod(filepath.Dir(filepath.Dir(fx.node.State)), 0o711); err != nil { // other users ask its agent
		t.Fatal(err)
	}
	fx.node.Start("")
	return fx
}

func (fx *secretsFixture) setSecret(name string, req api.SetSecretRequest) {
	fx.t.Helper()
	req.Secret = name
	cluster.Must(fx.cluster, api.SetSecret, req)
}

// agentRun is `beckon-agent run` on the node.
func (fx *secretsFixture) agentRun(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(fx.t.Context(), filepath.Join(fx.cluster.BinDir, "beckon-agent"), append([]string{"run", "--state", fx.node.State}, args...)...)
	cmd.Env = proc.Environ("OWN=own", "PASSWORD=own")
	return cmd
}

// expectEnv wants a program to find values in its environment, once the node has them.
func (fx *secretsFixture) expectEnv(want map[string]string, args ...string) {
	fx.t.Helper()
	wait.For(fx.t, fmt.Sprint("a program with ", args), func() error {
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
				return fmt.Errorf("%s has %d bytes, not those %d", name, len(got[name]), len(value))
			}
		}
		return err
	})
}

// expectExit wants a program not to be run, for a reason.
func (fx *secretsFixture) expectExit(code int, wantOutput string, args ...string) {
	fx.t.Helper()
	cmd := fx.agentRun(args...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), wantOutput) {
		fx.t.Errorf("%v: %v, want exit code %d and %q:\n%s", args, err, code, wantOutput, out)
	}
}

// What an operator sets, a program on the node finds in its environment, whatever is
// in it; and each user what is for him. Who asked, and for what, is told.
func TestRunWithSecrets(t *testing.T) {
	t.Parallel()
	fx := newSecretsFixture(t)
	fx.expectExit(2, "CMD is missing", "--set", "db")
	fx.expectExit(2, "--set is missing", "--", "env")
	selector, nobody := &api.NodeSelector{Nodes: []string{"web-1"}}, "nobody"
	binary := make([]byte, 1000)
	rand.Read(binary)
	values := map[string]string{
		"PASSWORD": "a\nb\n'\"$HOME `x` \\ %s ü=", "EMPTY": "", "LARGE": strings.Repeat("0123456789abcde\n", api.MaxSecretValueBytes/16),
		"BINARY": base64.StdEncoding.EncodeToString(binary), "OWN": "own",
	}
	fx.setSecret("db", api.SetSecretRequest{Values: values, NodeSelector: selector})
	fx.setSecret("mail", api.SetSecretRequest{Values: map[string]string{"PASSWORD": "for mail"}, NodeSelector: selector, AsUser: &nobody})
	fx.expectEnv(values, "--set", "mail", "--set", "db")
	fx.expectEnv(map[string]string{"PASSWORD": "for mail", "OWN": "own"}, "--set", "db", "--set", "mail")
	fx.expectExit(4, "no secret set gone", "--set", "gone", "--", "env")
	fx.expectExit(7, "", "--set", "db", "--", "sh", "-c", "exit 7")
	signaled := fx.agentRun("--set", "db", "--", "sh", "-c", "kill -TERM $$")
	_ = signaled.Run() // how it ended is what counts
	if status, ok := signaled.ProcessState.Sys().(syscall.WaitStatus); !ok || status.Signal() != syscall.SIGTERM {
		t.Errorf("a program that was told to end: %v", signaled.ProcessState)
	}
	fx.expectExit(1, "there-is-none", "--set", "db", "--", "there-is-none")
	if os.Geteuid() == 0 {
		fx.expectEnv(map[string]string{"PASSWORD": "for mail", "USER": "nobody"}, "--set", "mail", "--as", "nobody")
		fx.expectEnv(map[string]string{"PASSWORD": "for mail", "USER": "nobody"}, "--set", "mail", "--as", "65534")
		fx.expectExit(3, "for root alone, and not for nobody", "--set", "db", "--as", "nobody", "--", "env")
		fx.expectExit(3, "for root and nobody, and not for daemon", "--set", "mail", "--as", "daemon", "--", "env")
	}
	fx.expectExit(1, "no user nobody-here", "--set", "db", "--as", "nobody-here", "--", "env")
	wait.For(t, "the reads", func() error {
		secret := cluster.Must(fx.cluster, api.GetSecret, api.SecretRequest{Secret: "db"})
		has := func(command string, refused bool) bool {
			return slices.ContainsFunc(secret.Reads, func(r api.NodeSecretRead) bool {
				return r.Command == command && r.Denied == refused && r.Node == "web-1" && (refused || r.Version == 1)
			})
		}
		if !has("env", false) || !has("sh", false) || has("env", true) != (os.Geteuid() == 0) {
			return fmt.Errorf("%+v", secret.Reads)
		}
		return nil
	})

	fx.cluster.Stop() // what follows needs no server
	fx.node.Process.Kill()
	fx.expectExit(1, "does not answer", "--set", "db", "--", "env")
}
