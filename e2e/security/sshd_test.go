package security

import (
	"crypto/ed25519"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// sshHost is a node whose sshd gets its authorized keys from the agent.
type sshHost struct {
	*testfleet.Node
	t       *testing.T
	dir     string
	address string
	sshd    *proc.Process
}

// sshd rejects an AuthorizedKeysCommand below a world-writable directory such
// as /tmp, so the agent is run through env.
const sshdConfig = `
ListenAddress %[1]s
HostKey %[2]s/host_key
PidFile none
UsePAM no
LogLevel VERBOSE
PermitRootLogin prohibit-password
PasswordAuthentication no
KbdInteractiveAuthentication no
AuthorizedKeysFile none
AuthorizedKeysCommand /usr/bin/env %[2]s/beckon-agent authorized-keys --state %[3]s %%u %%f
AuthorizedKeysCommandUser root
`

// newSSHHost joins a node under a world-readable directory, like /var/lib, and
// starts sshd.
func newSSHHost(t *testing.T) (*testfleet.Fleet, *sshHost) {
	t.Helper()
	const sshd = "/usr/sbin/sshd"
	if _, err := os.Stat(sshd); err != nil || os.Geteuid() != 0 {
		testenv.SkipOrFailInCI(t, "this test requires root and openssh-server")
	}
	dir, err := os.MkdirTemp("/tmp", "beckon-sshd-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	fleet := testfleet.New(t, testfleet.Config{
		BinDir: suite.BinDir(t), AgentAddr: proc.FreeAddr(t), OperatorAddr: proc.FreeAddr(t), StateRoot: dir,
	})
	fleet.Start("")
	h := &sshHost{Node: fleet.Join("web-1"), t: t, dir: dir, address: proc.FreeAddr(t)}
	binary, err := os.ReadFile(filepath.Join(fleet.BinDir, "beckon-agent"))
	if err != nil {
		t.Fatal(err)
	}
	_, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	key, err := ssh.MarshalPrivateKey(private, "")
	err = errors.Join(
		err,
		os.MkdirAll("/run/sshd", 0o755),
		os.Chmod(dir, 0o755),
		os.WriteFile(h.path("beckon-agent"), binary, 0o755),
		os.WriteFile(h.path("host_key"), pem.EncodeToMemory(key), 0o600),
		os.WriteFile(h.path("sshd_config"), fmt.Appendf(nil, sshdConfig, h.address, dir, h.State), 0o600),
	)
	if err != nil {
		t.Fatal(err)
	}
	args := []string{"-D", "-e", "-f", h.path("sshd_config")}
	// Recent versions block clients that fail as often as this test does.
	lenient := []string{"-o", "PerSourcePenalties=no"}
	if exec.Command(sshd, append([]string{"-t", "-f", h.path("sshd_config")}, lenient...)...).Run() == nil {
		args = append(args, lenient...)
	}
	if h.sshd, err = proc.Start(proc.Spec{Name: "sshd", LogDir: dir, Path: sshd, Args: args}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(h.sshd.Kill)
	return fleet, h
}

func (h *sshHost) path(name string) string { return filepath.Join(h.dir, name) }

// login runs "echo hello" over SSH. It returns errRefused if authentication
// fails.
func (h *sshHost) login(user string, key ssh.Signer) (output string, err error) {
	c, err := ssh.Dial("tcp", h.address, &ssh.ClientConfig{
		User:            user,
		Auth:            []ssh.AuthMethod{ssh.PublicKeys(key)},
		HostKeyCallback: ssh.InsecureIgnoreHostKey(),
		Timeout:         wait.Timeout,
	})
	if err != nil && strings.Contains(err.Error(), "unable to authenticate") {
		return "", errRefused
	}
	if err != nil {
		return "", err
	}
	defer c.Close()
	session, err := c.NewSession()
	if err != nil {
		return "", err
	}
	defer session.Close()
	text, err := session.Output("echo hello")
	return strings.TrimSpace(string(text)), err
}

var errRefused = errors.New("sshd rejected the key")

// expectLogin waits until a login succeeds or, if want is false, is rejected.
func (h *sshHost) expectLogin(when, user string, key ssh.Signer, want bool) {
	h.t.Helper()
	err := wait.Until(wait.Timeout, func() error {
		output, err := h.login(user, key)
		if want && err == nil && output != "hello" {
			return fmt.Errorf("output = %q, want hello", output)
		}
		if !want && errors.Is(err, errRefused) {
			return nil
		}
		if !want && err == nil {
			return errors.New("sshd accepted the key")
		}
		return err
	})
	if err != nil {
		h.t.Errorf("%s, %s: %v\n%s", when, user, err, h.sshd.Stderr())
	}
}

// ageAccessCache backdates the node's cached list of SSH grants to simulate
// elapsed time. The agent must be stopped.
func (h *sshHost) ageAccessCache(by time.Duration) {
	h.t.Helper()
	path := h.State + "-public/access.json"
	data, err := os.ReadFile(path)
	if err != nil {
		h.t.Fatal(err)
	}
	var all map[string]json.RawMessage
	var anchor map[string]any // the reference time from which the agent measures expiry
	if err := errors.Join(json.Unmarshal(data, &all), json.Unmarshal(all["anchor"], &anchor)); err != nil {
		h.t.Fatal(err)
	}
	clock, err := time.Parse(time.RFC3339, anchor["clock"].(string))
	if err != nil {
		h.t.Fatal(err)
	}
	anchor["clock"] = clock.Add(-by)
	if all["anchor"], err = json.Marshal(anchor); err == nil {
		data, err = json.Marshal(all)
	}
	if err := errors.Join(err, os.WriteFile(path, data, 0o644)); err != nil {
		h.t.Fatal(err)
	}
}

func newSSHKey(t *testing.T) (ssh.Signer, string) {
	t.Helper()
	_, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	key, err := ssh.NewSignerFromKey(private)
	if err != nil {
		t.Fatal(err)
	}
	return key, string(ssh.MarshalAuthorizedKey(key.PublicKey()))
}

// A real sshd accepts only the granted user and key, and only until the grant
// expires, even while the agent or server is down.
func TestSSHDEnforcesGrants(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	fleet, h := newSSHHost(t)
	h.Start("")
	shortLived, shortKey := newSSHKey(t)
	longLived, longKey := newSSHKey(t)
	restricted, restrictedKey := newSSHKey(t)
	unknown, _ := newSSHKey(t)
	grant := func(req api.CreateGrantRequest) api.Grant {
		t.Helper()
		req.Labels = testfleet.Labels
		return testfleet.Must(fleet, api.CreateGrant, req)
	}
	h.expectLogin("no grant", "root", shortLived, false)
	grant(api.CreateGrantRequest{User: "root", Key: shortKey})
	grant(api.CreateGrantRequest{User: "root", Key: longKey, ExpiresInS: 30 * 24 * 3600})
	revoked := grant(api.CreateGrantRequest{
		User:    "root",
		Key:     restrictedKey,
		Options: []string{`command=printf '%s' "hello" # \"`, "no-pty", "from=127.0.0.1"},
	})
	for _, key := range []ssh.Signer{shortLived, longLived, restricted} {
		h.expectLogin("with a grant", "root", key, true)
	}
	h.expectLogin("as another user", "nobody", shortLived, false)
	h.expectLogin("with another key", "root", unknown, false)
	wait.For(t, "the access log", func() error {
		log, err := testfleet.Call(fleet, api.ListAccessLog, api.ListAccessLogRequest{Node: "web-1"})
		used := map[string]bool{}
		for _, u := range log.Items {
			used[u.GrantID] = true
		}
		if err == nil && len(used) != 3 {
			err = fmt.Errorf("access log = %+v, want entries for 3 grants", log.Items)
		}
		return err
	})
	testfleet.Must(fleet, api.RevokeGrant, api.RevokeGrantRequest{Grant: revoked.ID})
	h.expectLogin("grant revoked", "root", restricted, false)

	fleet.Stop()
	h.expectLogin("server down", "root", shortLived, true)
	h.Process.Kill()
	h.expectLogin("agent down", "root", shortLived, true)
	h.expectLogin("agent down, grant revoked", "root", restricted, false)
	h.ageAccessCache(48 * time.Hour)
	h.expectLogin("two days later, grant expired", "root", shortLived, false)
	h.expectLogin("two days later", "root", longLived, true)
	h.StartNoWait()
	h.expectLogin("two days later, agent restarted", "root", longLived, true)
	h.expectLogin("two days later, agent restarted, grant expired", "root", shortLived, false)
	h.Process.Kill()
	h.ageAccessCache(api.AccessDocumentTTL)
	h.expectLogin("access document expired", "root", longLived, false)
	output, err := exec.Command(h.path("beckon-agent"), "authorized-keys", "--state", h.State, "root").CombinedOutput()
	if err != nil || !strings.HasPrefix(string(output), "all SSH access denied: the access list expired") {
		t.Errorf("authorized-keys output = %q (error: %v), want an expiry message", output, err)
	}

	fleet.Start("")
	h.Start("")
	h.expectLogin("server restarted", "root", longLived, true)
	testfleet.Must(fleet, api.RevokeNode, api.RevokeNodeRequest{Node: "web-1"})
	h.expectLogin("node revoked", "root", longLived, false)
	if _, err := h.Process.Wait(wait.Timeout); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(h.State + "-public/access.json"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Stat(access.json) after revocation = %v, want ErrNotExist", err)
	}
}
