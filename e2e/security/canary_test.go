package security

import (
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"encoding/json"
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
	"github.com/beckon-fleet/beckon/e2e/harness/dockerenv"
	"github.com/beckon-fleet/beckon/e2e/harness/logbuf"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// canaryFixture tracks every secret in a fleet and collects output to scan.
// A canary is a unique secret value that the test searches for to detect leaks.
type canaryFixture struct {
	*secretsFixture
	canaries canaries
	log      *logbuf.Buffer // output of deploys and in-process joins

	mu     sync.Mutex
	stream []byte // event stream data
	errors []byte // error responses and CLI error output
}

// fileKeyPrefix begins every key that decrypts an upload.
const fileKeyPrefix = "AGE-SECRET-KEY-1"

// newCanaryFixture returns a fixture that removes the node's containers when
// the test ends.
func newCanaryFixture(base *secretsFixture) *canaryFixture {
	base.t.Cleanup(func() {
		base.node.Process.Kill()
		if err := dockerenv.RemoveResources(base.node.ID); err != nil {
			base.t.Error(err)
		}
	})
	return &canaryFixture{secretsFixture: base, canaries: canaries{}, log: &logbuf.Buffer{}}
}

// newCanary generates and registers a secret value. An earlier value with that
// name stays registered as "old NAME".
func (fx *canaryFixture) newCanary(name string) string {
	if old, ok := fx.canaries[name]; ok {
		fx.canaries["old "+name] = old
	}
	fx.canaries[name] = "canary" + rand.Text()
	return fx.canaries[name]
}

// addKeyCanaries registers the node's and the server's private keys.
func (fx *canaryFixture) addKeyCanaries() {
	fx.t.Helper()
	path := filepath.Join(fx.node.State, "identity-000001.json")
	identity, err := os.ReadFile(path)
	_, after, found := strings.Cut(string(identity), `-----BEGIN PRIVATE KEY-----\n`)
	key, _, terminated := strings.Cut(after, `\n`)
	if err != nil || !found || !terminated {
		fx.t.Fatalf("no private key found in %s (error: %v)", path, err)
	}
	fx.canaries["node key"] = key
	// This starts every P-256 private key in PEM, whatever its content.
	fx.canaries["P-256 key"] = "MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQg"
	data, err := os.ReadFile(filepath.Join(fx.fleet.DataDir, "secret.key"))
	if err != nil {
		fx.t.Fatal(err)
	}
	fx.canaries["secret encryption key"] = strings.TrimSpace(string(data))
}

// joinStreamReader joins a second node, registers its join token and approval
// code as canaries, and records its event stream. It returns the state
// directory.
func (fx *canaryFixture) joinStreamReader() (state string) {
	fx.t.Helper()
	token := testfleet.Must(fx.fleet, api.CreateJoinToken,
		api.CreateJoinTokenRequest{Name: "reader", AllowMachineReuse: true})
	cfg := agent.Config{
		StateDir: filepath.Join(fx.t.TempDir(), "reader"), Log: slog.New(slog.NewTextHandler(fx.log, nil)),
	}
	joined, err := agent.Join(fx.t.Context(), cfg, agent.JoinOptions{
		URL: token.URL, Token: token.Token, Pin: token.CASHA256,
	})
	if err != nil {
		fx.t.Fatal(err)
	}
	fx.canaries["join token"], fx.canaries["approval code"] = token.Token, string(joined.ApprovalCode)
	testfleet.Must(fx.fleet, api.ApproveNode, api.ApproveNodeRequest{Node: "reader", Code: joined.ApprovalCode})
	transport := &http.Transport{TLSClientConfig: agentconn.TLSConfig(fx.t, cfg.StateDir), ForceAttemptHTTP2: true}
	events, cancel := agentconn.ReadStream(fx.t, transport, agentconn.ReadIdentity(fx.t, cfg.StateDir).Server)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for data := range events {
			fx.mu.Lock()
			fx.stream = append(fx.stream, data...)
			fx.mu.Unlock()
		}
	}()
	fx.t.Cleanup(func() {
		cancel()
		<-done
		transport.CloseIdleConnections()
	})
	return cfg.StateDir
}

// storeSourceApp stores, without deploying it, an app with a build argument, a git
// credential and a webhook.
func (fx *canaryFixture) storeSourceApp() {
	fx.t.Helper()
	const url = "https://git.invalid/shop.git"
	testfleet.Must(fx.fleet, api.PutGitCredential,
		api.PutGitCredentialRequest{URL: url, Password: fx.newCanary("git password")})
	build := &api.BuildSpec{
		Git:           &api.GitSource{URL: url},
		BuildSettings: api.BuildSettings{Args: map[string]string{"A": fx.newCanary("build argument")}},
	}
	testfleet.Must(fx.fleet, api.PutApp, api.PutAppRequest{App: "source-app", AppDefinition: api.AppDefinition{
		Placement: api.Placement{Node: "web-1"}, SingleService: api.SingleService{Build: build},
	}})
	testfleet.Must(fx.fleet, api.PutWebhook,
		api.PutWebhookRequest{App: "source-app", Secret: fx.newCanary("webhook secret")})
}

// triggerErrors puts secrets in invalid requests and collects the error output.
func (fx *canaryFixture) triggerErrors() {
	fx.t.Helper()
	secret := fx.newCanary("secret in invalid request")
	for path, bodies := range map[string][]string{
		"/api/v1/secrets/db": {
			`{"values": {"A": "%s\u0000"}}`, `{"values": {"1A": "%s"}}`, `{"values": {"A": ["%s"]}}`,
			`{"values": "%s"}`, `{"values": {"A": "%s`, `{"value": "%s"}`,
			`{"values": {"A": "%s"}, "as_user": "/"}`, `"%s"`, `%s`,
		},
		"/api/v1/apps/invalid/deployments": {
			`{"image": "x", "env": {"A": "%s\u0000"}}`, `{"image": "x", "env": {"A": ["%s"]}}`,
			`{"compose": "services: {web: {image: x, build: ., environment: {A: %s}}}"}`,
			`{"compose": "services: {web: {environment: {A: %s"}`,
		},
	} {
		for _, body := range bodies {
			status, text := testfleet.RawCall(fx.t, fx.fleet, fx.fleet.Token, http.MethodPost,
				path, "application/json", fmt.Sprintf(body, secret))
			if status != http.StatusBadRequest {
				fx.t.Errorf("body %s: status = %d, want 400: %s", body, status, text)
			}
			fx.errors = append(fx.errors, text...)
		}
	}
	_, text := testfleet.RawCall(fx.t, fx.fleet, "bkn_op_"+secret,
		http.MethodGet, "/api/v1/secrets", "application/json", "")
	fx.errors = append(fx.errors, text...)
	password := fx.newCanary("proxy password")
	join := exec.CommandContext(fx.t.Context(), filepath.Join(fx.fleet.BinDir, "beckon-agent"),
		"join", "--no-run", "--state", filepath.Join(fx.t.TempDir(), "none"),
		"--url", "https://beckon.invalid", "--token", "bkn_join_"+secret, "--ca-sha256", strings.Repeat("0", 64))
	join.Env = proc.Environ("HTTPS_PROXY=http://user:" + password + "@127.0.0.1:1")
	output := &logbuf.Buffer{}
	join.Stdout, join.Stderr = output, output
	if err := join.Start(); err != nil {
		fx.t.Fatal(err)
	}
	wait.For(fx.t, "a proxy connection error", func() error { // join retries indefinitely
		if !strings.Contains(output.String(), "refused") {
			return errors.New(output.String())
		}
		return nil
	})
	join.Process.Kill()
	join.Wait()
	fx.errors = append(fx.errors, output.String()...)
}

// backup returns the decompressed contents of an unencrypted backup.
func (fx *canaryFixture) backup() []byte {
	fx.t.Helper()
	cmd := exec.CommandContext(fx.t.Context(), filepath.Join(fx.fleet.BinDir, "beckon"),
		"backup", "-", "--data", fx.fleet.DataDir)
	cmd.Env = proc.Environ()
	compressed, err := cmd.Output()
	if err != nil {
		fx.t.Fatal(err)
	}
	zr, err := gzip.NewReader(bytes.NewReader(compressed))
	if err != nil {
		fx.t.Fatal(err)
	}
	data, err := io.ReadAll(zr)
	if err != nil || !bytes.Contains(data, []byte("SQLite format 3")) {
		fx.t.Fatalf("backup of %d bytes contains no database (error: %v)", len(data), err)
	}
	return data
}

// scanAll searches files, logs, processes, API responses and a backup.
func (fx *canaryFixture) scanAll(readerState string, pidNames map[int]string) *scanner {
	fx.t.Helper()
	s := fx.canaries.newScanner(fx.t)
	s.scanDir("server", fx.fleet.DataDir)
	s.scanDir("agent", fx.node.State)
	s.scanDir("agent", fx.node.State+"-public")
	s.scanDir("apps", fx.node.State+"-apps")
	s.scanDir("reader", readerState)
	s.scanBytes("logs", []byte(fx.fleet.Logs()))
	s.scanProcesses(pidNames)
	s.scanAPI(fx.fleet, strings.NewReplacer(
		"{node}", "web-1", "{app}/webhook", "source-app/webhook", "{app}", "docker-app", "{secret}", "shop"))
	fx.mu.Lock()
	defer fx.mu.Unlock()
	if len(fx.stream) == 0 {
		fx.t.Error("no stream events received")
	}
	s.scanBytes("stream", fx.stream)
	s.scanBytes("errors", fx.errors)
	s.scanBytes("backup", fx.backup())
	s.scanBytes("deploy and join output", []byte(fx.log.String()))
	return s
}

// deploy deploys docker-app and process-app, and verifies that both use the given
// version of the secret set "shop". It returns a map from PID to app name.
func (fx *canaryFixture) deploy(image string, version int64) map[int]string {
	fx.t.Helper()
	container := fx.deployCompose(image)
	process := testfleet.Must(fx.fleet, api.DeployApp, api.DeployAppRequest{
		WriteOptions: api.WriteOptions{Wait: 45}, App: "process-app",
		AppDefinition: api.AppDefinition{
			Placement: api.Placement{Node: "web-1"},
			SingleService: api.SingleService{
				Archive: suite.UploadArchive(fx.t, fx.fleet), Command: []string{"./program", "wait", "1h"},
				Secrets: []string{"shop"}, MinReadyS: 1,
			},
		},
	}).Items[0]
	for _, d := range []api.Deployment{container, process} {
		if d.State != api.DeploymentRunning || !maps.Equal(d.Secrets, map[string]int64{"shop": version}) {
			fx.t.Fatalf("deployment of %s is %s with secret versions %v: %s", d.App, d.State, d.Secrets, d.Message)
		}
	}
	processState, err := os.ReadFile(
		filepath.Join(fx.node.State+"-apps", process.App, process.Instances[0].ID, "state.json"))
	if err != nil {
		fx.t.Fatal(err)
	}
	pidNames := map[int]string{}
	for app, data := range map[string][]byte{
		container.App: []byte(fx.docker("inspect", "--format", "{{json .State}}", container.Instances[0].ID)),
		process.App:   processState,
	} {
		var state struct{ PID int }
		if err := json.Unmarshal(data, &state); err != nil || state.PID == 0 {
			fx.t.Fatalf("no PID in the state of %s: %s (error: %v)", app, data, err)
		}
		pidNames[state.PID] = app
	}
	return pidNames
}

// Each secret appears only where it is needed, and disappears once it is
// rotated or deleted.
func TestSecretsDoNotLeak(t *testing.T) {
	testenv.SkipUnlessFull(t)
	dockerenv.Require(t)
	if os.Geteuid() != 0 {
		testenv.SkipOrFailInCI(t, "inspecting other users' processes requires root")
	}
	t.Parallel()
	fx := newCanaryFixture(newSecretsFixture(t))
	fx.canaries["operator token"], fx.canaries["file key"] = fx.fleet.Token, fileKeyPrefix
	fx.addKeyCanaries()
	readerState := fx.joinStreamReader()
	image := fx.startRegistry()
	fx.setSecret("db", api.SetSecretRequest{
		Values:       map[string]string{"A": fx.newCanary("node secret")},
		NodeSelector: &api.NodeSelector{Nodes: []string{"web-1", "reader"}},
	})
	fx.setSecret("shop", api.SetSecretRequest{Values: map[string]string{"A": fx.newCanary("app secret")}})
	t.Cleanup(func() { fx.removeApps() }) // app processes outlive the agent
	pidNames := fx.deploy(image, 1)
	fx.expectEnv(map[string]string{"A": fx.canaries["node secret"]}, "--secret", "db")
	job := fx.agentRun("--secret", "db", "--", "sleep", "3600")
	if err := job.Start(); err != nil {
		t.Fatal(err)
	}
	pidNames[job.Process.Pid] = "job"
	wait.For(t, "the job", func() error {
		output, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", job.Process.Pid))
		if string(output) != "sleep\n" {
			return fmt.Errorf("process name = %q (error: %v), want sleep", output, err)
		}
		return nil
	})
	fx.storeSourceApp()
	fx.triggerErrors()
	testfleet.Must(fx.fleet, api.SendCommand, api.SendCommandRequest{
		Node: "web-1", Kind: api.Diagnostics.Name(), Payload: []byte(`{"stream_duration_s": 1}`),
	})
	wait.For(t, "diagnostics to finish", func() error {
		_, err := testfleet.Call(fx.fleet, api.GetDiagnosis, api.NodeRequest{Node: "web-1"})
		return err
	})
	export, diff := "GET "+api.ExportApp.Path, "GET "+api.DiffApp.Path
	// want maps the name of each canary to the only places where it may appear.
	want := map[string][]string{
		"env value":             {"environ of docker-app", export, diff},
		"mounted file":          {"agent: app.conf"},
		"Compose secret":        {"agent: root"}, // the file that the container mounts
		"node secret":           {"agent: secrets.json", "environ of job"},
		"app secret":            {"apps: spec.json", "environ of docker-app", "environ of process-app"},
		"approval code":         {"reader: identity-000001.json"},
		"node key":              {"agent: identity-000001.json"},
		"P-256 key":             {"server: server.pem"}, // but not the CA key
		"secret encryption key": {"server: secret.key", "backup"},
	}
	fx.scanAll(readerState, pidNames).expectOnly("secrets in use", want)

	job.Process.Kill()
	job.Wait()
	fx.setSecret("shop", api.SetSecretRequest{Values: map[string]string{"A": fx.newCanary("app secret")}})
	testfleet.Must(fx.fleet, api.DeleteSecret, api.DeleteSecretRequest{Secret: "db"})
	pidNames = fx.deploy(image, 2)
	wait.For(t, "the node to erase the deleted secret", func() error {
		data, err := os.ReadFile(filepath.Join(fx.node.State, "secrets.json"))
		if strings.Contains(string(data), fx.canaries["node secret"]) {
			return errors.New("secret is still on disk")
		}
		return err
	})
	want["old env value"] = []string{diff}
	delete(want, "node secret")
	fx.scanAll(readerState, pidNames).expectOnly("after rotation and deletion", want)
	fx.removeApps()
	s := fx.canaries.newScanner(t)
	s.scanDir("apps", fx.node.State+"-apps")
	s.scanDir("agent", fx.node.State)
	s.scanProcesses(nil)
	s.expectOnly("after removing the apps", map[string][]string{"node key": want["node key"]})
}

func (fx *canaryFixture) removeApps() {
	fx.t.Helper()
	for _, app := range []string{"docker-app", "process-app"} {
		_, err := testfleet.Call(fx.fleet, api.DeleteApp, api.DeleteAppRequest{
			WriteOptions: api.WriteOptions{Wait: 45}, App: app,
		})
		if err != nil && !errors.Is(err, api.NotFound) {
			fx.t.Error(err)
		}
	}
}
