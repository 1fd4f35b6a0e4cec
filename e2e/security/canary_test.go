package security

import (
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/agentconn"
	"github.com/beckon-fleet/beckon/e2e/harness/cluster"
	"github.com/beckon-fleet/beckon/e2e/harness/dockerenv"
	"github.com/beckon-fleet/beckon/e2e/harness/logbuf"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// aviary is a vault and all the secrets that anybody there is told.
type aviary struct {
	*vault
	canaries canaries
	log      *logbuf.Buffer // of agents in this process

	mu     sync.Mutex
	stream []byte // what came by it
	errors []byte // the bodies of refusals
}

// canary makes a secret.
func (v *aviary) canary(name string) string {
	v.canaries[name] = "canary" + rand.Text()
	return v.canaries[name]
}

// keys takes those for canaries that are kept in files.
func (v *aviary) keys() {
	v.t.Helper()
	for name, path := range map[string]string{
		"the node's key": filepath.Join(v.node.State, "identity-000001.json"), "the CA's key": filepath.Join(v.cluster.DataDir, "keys.json"),
	} {
		text, err := os.ReadFile(path)
		_, after, found := strings.Cut(string(text), `-----BEGIN PRIVATE KEY-----\n`)
		key, _, ended := strings.Cut(after, `\n`)
		if err != nil || !found || !ended {
			v.t.Fatalf("%s holds no key, %v", path, err)
		}
		v.canaries[name] = key
	}
	text, err := os.ReadFile(filepath.Join(v.cluster.DataDir, "secret.key"))
	if err != nil {
		v.t.Fatal(err)
	}
	v.canaries["the key of the secrets"] = strings.TrimSpace(string(text))
}

// watch makes a second node, by a token and a code that are canaries too, and reads
// its stream.
func (v *aviary) watch() (state string) {
	v.t.Helper()
	token := cluster.Must(v.cluster, api.CreateJoinToken, api.CreateJoinTokenRequest{Name: "watch", AllowMachineReuse: true})
	cfg := agent.Config{StateDir: filepath.Join(v.t.TempDir(), "watch"), Log: slog.New(slog.NewTextHandler(v.log, nil))}
	joined, err := agent.Join(v.t.Context(), cfg, agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256})
	if err != nil {
		v.t.Fatal(err)
	}
	v.canaries["a join token"], v.canaries["an approval code"] = token.Token, string(joined.ApprovalCode)
	cluster.Must(v.cluster, api.ApproveNode, api.ApproveNodeRequest{Node: "watch", Code: joined.ApprovalCode})
	far := &http.Transport{TLSClientConfig: agentconn.TLSConfig(v.t, cfg.StateDir), ForceAttemptHTTP2: true}
	events, hangUp := agentconn.ReadStream(v.t, far, agentconn.ReadIdentity(v.t, cfg.StateDir).Server)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for data := range events {
			v.mu.Lock()
			v.stream = append(v.stream, data...)
			v.mu.Unlock()
		}
	}()
	v.t.Cleanup(func() {
		hangUp()
		<-done
		far.CloseIdleConnections()
	})
	return cfg.StateDir
}

// mistype sends secrets where they do not belong, or as they must not be.
func (v *aviary) mistype() {
	v.t.Helper()
	secret := v.canary("a mistyped secret")
	for _, body := range []string{
		`{"values": {"A": "%s\u0000"}}`, `{"values": {"1A": "%s"}}`, `{"values": {"A": ["%s"]}}`, `{"values": "%s"}`,
		`{"values": {"A": "%s`, `{"value": "%s"}`, `{"values": {"A": "%s"}, "as_user": "/"}`, `"%s"`, `%s`,
	} {
		status, text := cluster.RawCall(v.t, v.cluster, v.cluster.Token, http.MethodPost, "/api/v1/secrets/db", "application/json", fmt.Sprintf(body, secret))
		if status != http.StatusBadRequest {
			v.t.Errorf("%s: %d %s", body, status, text)
		}
		v.errors = append(v.errors, text...)
	}
	_, text := cluster.RawCall(v.t, v.cluster, "bkn_op_"+secret, http.MethodGet, "/api/v1/secrets", "application/json", "")
	v.errors = append(v.errors, text...)
	password := v.canary("a proxy's password")
	join := exec.CommandContext(v.t.Context(), filepath.Join(v.cluster.BinDir, "beckon-agent"), "join", "--no-run", "--state", filepath.Join(v.t.TempDir(), "none"),
		"--url", "https://beckon.invalid", "--token", "bkn_join_"+secret, "--ca-sha256", strings.Repeat("0", 64))
	join.Env = proc.Environ("HTTPS_PROXY=http://user:" + password + "@127.0.0.1:1")
	said := &logbuf.Buffer{}
	join.Stdout, join.Stderr = said, said
	if err := join.Start(); err != nil {
		v.t.Fatal(err)
	}
	wait.For(v.t, "a join to miss its proxy", func() error { // it tries on and on
		if !strings.Contains(said.String(), "refused") {
			return errors.New(said.String())
		}
		return nil
	})
	join.Process.Kill()
	join.Wait()
	v.errors = append(v.errors, said.String()...)
}

// backup is what one that is not encrypted holds.
func (v *aviary) backup() []byte {
	v.t.Helper()
	cmd := exec.CommandContext(v.t.Context(), filepath.Join(v.cluster.BinDir, "beckon"), "backup", "-", "--data", v.cluster.DataDir)
	cmd.Env = proc.Environ()
	packed, err := cmd.Output()
	if err != nil {
		v.t.Fatal(err)
	}
	unpacked, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		v.t.Fatal(err)
	}
	text, err := io.ReadAll(unpacked)
	if err != nil || !bytes.Contains(text, []byte("SQLite format 3")) {
		v.t.Fatalf("the backup has %d bytes and no database, %v", len(text), err)
	}
	return text
}

// search looks for the canaries wherever somebody might who should not know them.
func (v *aviary) search(watch string, known map[int]string) *sightings {
	v.t.Helper()
	s := v.canaries.search(v.t)
	s.folder("server", v.cluster.DataDir)
	s.folder("agent", v.node.State)
	s.folder("agent", v.node.State+"-public")
	s.folder("apps", v.node.State+"-apps")
	s.folder("watch", watch)
	s.text("logs", []byte(v.cluster.Logs()))
	s.processes(known)
	s.answers(v.cluster, strings.NewReplacer("{node}", "web-1", "{app}", "box", "{secret}", "shop"))
	v.mu.Lock()
	defer v.mu.Unlock()
	if len(v.stream) == 0 {
		v.t.Error("nothing came by the stream")
	}
	s.text("stream", v.stream)
	s.text("errors", v.errors)
	s.text("backup", v.backup())
	s.text("log of a join", []byte(v.log.String()))
	return s
}

// deploy runs both apps, with the version of their secrets that there is, and says
// which processes they are.
func (v *aviary) deploy(version int64) map[int]string {
	v.t.Helper()
	known := map[int]string{}
	wish := api.WriteOptions{Wait: 45}
	for _, app := range []string{"box", "tool"} {
		var res api.DeployAppResponse
		if app == "tool" && version > 1 { // to the spec of before, with the secrets of now
			res = cluster.Must(v.cluster, api.RollbackApp, api.RollbackAppRequest{WriteOptions: wish, App: app, Revision: 1})
		} else {
			res = cluster.Must(v.cluster, api.DeployApp, api.ChangeAppRequest{WriteOptions: wish, App: app})
		}
		d := res.Items[0]
		if d.State != api.DeploymentRunning || !maps.Equal(d.Secrets, map[string]int64{"shop": version}) {
			v.t.Fatalf("%s is %s with %v: %s", app, d.State, d.Secrets, d.Message)
		}
		pid := 0
		if app == "box" {
			out, err := dockerenv.Docker("inspect", "--format", "{{.State.Pid}}", d.Instance.ID)
			if _, scanErr := fmt.Sscan(out, &pid); err != nil || scanErr != nil {
				v.t.Fatal(out, err, scanErr)
			}
		} else {
			text, err := os.ReadFile(filepath.Join(v.node.State+"-apps", d.AppID, d.ID, "state.json"))
			if _, after, ok := strings.Cut(string(text), `"pid": `); err != nil || !ok {
				v.t.Fatalf("%s, %v", text, err)
			} else if _, err := fmt.Sscanf(after, "%d", &pid); err != nil {
				v.t.Fatal(err)
			}
		}
		known[pid] = app
	}
	return known
}

// Every kind of secret is where it is needed, and in no file, log, answer or process
// besides. What is rotated or withdrawn is gone.
func TestSecretCanaries(t *testing.T) {
	dockerenv.Require(t)
	if os.Geteuid() != 0 {
		testenv.Missing(t, "only root can look at the processes of all users: run the tests with sudo")
	}
	t.Parallel()
	v := &aviary{vault: newVault(t), canaries: canaries{}, log: &logbuf.Buffer{}}
	t.Cleanup(func() {
		v.node.Process.Kill()
		if err := dockerenv.RemoveContainers(v.node.ID); err != nil {
			t.Error(err)
		}
	})
	v.canaries["the operator's token"] = v.cluster.Token
	v.keys()
	watch := v.watch()
	name := suite.Image(t)
	v.set("db", api.SetSecretRequest{Values: map[string]string{"A": v.canary("a node's secret")}, NodeSelector: &api.NodeSelector{Nodes: []string{"web-1", "watch"}}})
	v.set("shop", api.SetSecretRequest{Values: map[string]string{"A": v.canary("an app's secret")}})
	for app, spec := range map[string]api.AppSpec{
		"box": {Image: name, Command: []string{"wait", "1h"}}, "tool": {Archive: suite.UploadArchive(t, v.cluster), Command: []string{"./program", "wait", "1h"}},
	} {
		spec.Secrets, spec.MinReadyS = []string{"shop"}, 1
		cluster.Must(v.cluster, api.PutApp, api.PutAppRequest{App: app, AppSpec: spec, Placement: api.Placement{Node: "web-1"}})
	}
	t.Cleanup(func() { v.remove() }) // programs outlive their agents
	known := v.deploy(1)
	v.gets(map[string]string{"A": v.canaries["a node's secret"]}, "--set", "db")
	job := v.run("--set", "db", "--", "sleep", "3600")
	if err := job.Start(); err != nil {
		t.Fatal(err)
	}
	known[job.Process.Pid] = "job"
	wait.For(t, "the job", func() error {
		said, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", job.Process.Pid))
		if string(said) != "sleep\n" {
			return fmt.Errorf("it is %q, %v", said, err)
		}
		return nil
	})
	v.mistype()
	cluster.Must(v.cluster, api.SendCommand, api.SendCommandRequest{Node: "web-1", Kind: api.Diagnostics.Name(), Payload: []byte(`{"stream_duration_s": 1}`)})
	wait.For(t, "the node to look at itself", func() error {
		_, err := cluster.Call(v.cluster, api.GetDiagnosis, api.NodeRequest{Node: "web-1"})
		return err
	})
	meant := map[string][]string{
		"a node's secret":        {"agent: secrets.json", "environ of job"},
		"an app's secret":        {"apps: spec.json", "environ of box", "environ of tool"},
		"an approval code":       {"watch: identity-000001.json"},
		"the node's key":         {"agent: identity-000001.json"},
		"the CA's key":           {"server: keys.json", "backup"},
		"the key of the secrets": {"server: secret.key", "backup"},
	}
	v.search(watch, known).only("while all is in use", meant)

	job.Process.Kill()
	job.Wait()
	old := v.canaries["an app's secret"]
	v.set("shop", api.SetSecretRequest{Values: map[string]string{"A": v.canary("an app's secret")}})
	v.canaries["an app's old secret"] = old
	cluster.Must(v.cluster, api.DeleteSecret, api.DeleteSecretRequest{Secret: "db"})
	known = v.deploy(2)
	wait.For(t, "the withdrawn set to go", func() error {
		text, err := os.ReadFile(filepath.Join(v.node.State, "secrets.json"))
		if strings.Contains(string(text), v.canaries["a node's secret"]) {
			return errors.New("it is there")
		}
		return err
	})
	delete(meant, "a node's secret")
	v.search(watch, known).only("rotated and withdrawn", meant)
	v.remove()
	s := v.canaries.search(t)
	s.folder("apps", v.node.State+"-apps")
	s.processes(nil)
	s.only("removed", nil)
}

func (v *aviary) remove() {
	v.t.Helper()
	for _, app := range []string{"box", "tool"} {
		_, err := cluster.Call(v.cluster, api.DeleteApp, api.ChangeAppRequest{WriteOptions: api.WriteOptions{Wait: 45}, App: app})
		if err != nil && !errors.Is(err, api.NotFound) {
			v.t.Error(err)
		}
	}
}
