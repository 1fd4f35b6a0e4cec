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

// vault is a server with a node whose programs want secrets.
type vault struct {
	t       *testing.T
	cluster *cluster.Cluster
	node    *cluster.Node
}

func newVault(t *testing.T) *vault {
	v := &vault{t: t, cluster: suite.NewCluster(t)}
	v.cluster.Start("")
	v.node = v.cluster.Join("web-1")
	if err := os.Chmod(filepath.Dir(filepath.Dir(v.node.State)), 0o711); err != nil { // other users ask its agent
		t.Fatal(err)
	}
	v.node.Start("")
	return v
}

func (v *vault) set(name string, req api.SetSecretRequest) {
	v.t.Helper()
	req.Secret = name
	cluster.Must(v.cluster, api.SetSecret, req)
}

// run is `beckon-agent run` on the node.
func (v *vault) run(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(v.t.Context(), filepath.Join(v.cluster.BinDir, "beckon-agent"), append([]string{"run", "--state", v.node.State}, args...)...)
	cmd.Env = proc.Environ("OWN=own", "PASSWORD=own")
	return cmd
}

// gets wants a program to find values in its environment, once the node has them.
func (v *vault) gets(want map[string]string, args ...string) {
	v.t.Helper()
	wait.For(v.t, fmt.Sprint("a program with ", args), func() error {
		out, err := v.run(append(args, "--", "env", "-0")...).Output()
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

// refuses wants a program not to be run, for a reason.
func (v *vault) refuses(code int, words string, args ...string) {
	v.t.Helper()
	cmd := v.run(args...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), words) {
		v.t.Errorf("%v: %v, want exit code %d and %q:\n%s", args, err, code, words, out)
	}
}

// What an operator sets, a program on the node finds in its environment, whatever is
// in it; and each user what is for him. Who asked, and for what, is told.
func TestRunWithSecrets(t *testing.T) {
	t.Parallel()
	v := newVault(t)
	v.refuses(2, "CMD is missing", "--set", "db")
	v.refuses(2, "--set is missing", "--", "env")
	here, nobody := &api.NodeSelector{Nodes: []string{"web-1"}}, "nobody"
	binary := make([]byte, 1000)
	rand.Read(binary)
	values := map[string]string{
		"PASSWORD": "a\nb\n'\"$HOME `x` \\ %s ü=", "EMPTY": "", "LARGE": strings.Repeat("0123456789abcde\n", api.MaxSecretValueBytes/16),
		"BINARY": base64.StdEncoding.EncodeToString(binary), "OWN": "own",
	}
	v.set("db", api.SetSecretRequest{Values: values, NodeSelector: here})
	v.set("mail", api.SetSecretRequest{Values: map[string]string{"PASSWORD": "for mail"}, NodeSelector: here, AsUser: &nobody})
	v.gets(values, "--set", "mail", "--set", "db")
	v.gets(map[string]string{"PASSWORD": "for mail", "OWN": "own"}, "--set", "db", "--set", "mail")
	v.refuses(4, "no secret set gone", "--set", "gone", "--", "env")
	v.refuses(7, "", "--set", "db", "--", "sh", "-c", "exit 7")
	ended := v.run("--set", "db", "--", "sh", "-c", "kill -TERM $$")
	_ = ended.Run() // how it ended is what counts
	if status, ok := ended.ProcessState.Sys().(syscall.WaitStatus); !ok || status.Signal() != syscall.SIGTERM {
		t.Errorf("a program that was told to end: %v", ended.ProcessState)
	}
	v.refuses(1, "there-is-none", "--set", "db", "--", "there-is-none")
	if os.Geteuid() == 0 {
		v.gets(map[string]string{"PASSWORD": "for mail", "USER": "nobody"}, "--set", "mail", "--as", "nobody")
		v.gets(map[string]string{"PASSWORD": "for mail", "USER": "nobody"}, "--set", "mail", "--as", "65534")
		v.refuses(3, "for root alone, and not for nobody", "--set", "db", "--as", "nobody", "--", "env")
		v.refuses(3, "for root and nobody, and not for daemon", "--set", "mail", "--as", "daemon", "--", "env")
	}
	v.refuses(1, "no user nobody-here", "--set", "db", "--as", "nobody-here", "--", "env")
	wait.For(t, "the reads", func() error {
		use := cluster.Must(v.cluster, api.GetSecret, api.SecretRequest{Secret: "db"})
		has := func(command string, refused bool) bool {
			return slices.ContainsFunc(use.Reads, func(r api.NodeSecretRead) bool {
				return r.Command == command && r.Denied == refused && r.Node == "web-1" && (refused || r.Version == 1)
			})
		}
		if !has("env", false) || !has("sh", false) || has("env", true) != (os.Geteuid() == 0) {
			return fmt.Errorf("%+v", use.Reads)
		}
		return nil
	})

	v.cluster.Stop() // what follows needs no server
	v.node.Process.Kill()
	v.refuses(1, "does not answer", "--set", "db", "--", "env")
}
