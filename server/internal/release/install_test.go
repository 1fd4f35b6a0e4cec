package release

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

const joinToken = "bkn_join_secret"

// fakeAgent prints its arguments and environment. The padding leaves room to
// interrupt its download.
var fakeAgent = "#!/bin/sh\necho \"agent ran: $*\"\nenv\nexit ${AGENT_EXIT:-0}\n" + strings.Repeat("#\n", 50_000)

// machine runs install commands as root in a mount namespace in which systemd
// appears to be running, against a server that can inject faults.
type machine struct {
	t      *testing.T
	url    string
	script string
	bin    string // first in PATH
	tmp    string // TMPDIR
	setup  string // shell commands to run before the install command
	// serveAgent may intercept the nth download of the agent binary, counting from 1.
	// If it returns false, the binary is served normally.
	serveAgent func(n int32, w http.ResponseWriter, r *http.Request) bool
	requests   atomic.Int32 // number of requests for the agent binary
	tamper     string       // appended to the script in transit
	// startServer is called by install, after the test has set the fields that the
	// server reads.
	startServer func()
}

func digestOf(s string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(s))) }

func newMachine(t *testing.T) *machine {
	testenv.Tools(t, "curl", "unshare")
	if exec.Command("unshare", "-rm", "true").Run() != nil {
		testenv.SkipOrFailInCI(t, "enable user namespaces")
	}
	m := &machine{t: t, bin: t.TempDir(), tmp: filepath.Join(t.TempDir(), "with space")}
	if err := os.Mkdir(m.tmp, 0o700); err != nil {
		t.Fatal(err)
	}
	m.script = renderScript(api.AgentRelease{Version: "1.2.3", Binaries: []api.AgentBinary{
		{Arch: "s390x", SHA256: digestOf(""), SizeBytes: 1},
		{Arch: runtime.GOARCH, SHA256: digestOf(fakeAgent), SizeBytes: int64(len(fakeAgent))},
	}})
	m.fakeCommand("sleep", "")
	server := httptest.NewUnstartedServer(m)
	t.Cleanup(server.Close)
	m.url, m.startServer = "https://"+server.Listener.Addr().String(), sync.OnceFunc(server.StartTLS)
	return m
}

func (m *machine) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if request, _ := httputil.DumpRequest(r, true); bytes.Contains(request, []byte(joinToken)) {
		m.t.Errorf("request contains the token:\n%s", request)
	}
	switch path.Base(r.URL.Path) {
	case digestOf(m.script):
		io.WriteString(w, m.script+m.tamper)
	case digestOf(fakeAgent):
		if n := m.requests.Add(1); m.serveAgent == nil || !m.serveAgent(n, w, r) {
			http.ServeContent(w, r, "", time.Time{}, strings.NewReader(fakeAgent))
		}
	default:
		http.NotFound(w, r)
	}
}

// fakeCommand replaces a command with a shell script.
func (m *machine) fakeCommand(name, body string) {
	if err := os.WriteFile(filepath.Join(m.bin, name), []byte("#!/bin/sh\n"+body+"\n"), 0o700); err != nil {
		m.t.Fatal(err)
	}
}

// fakeSudo makes the user unprivileged, and adds a sudo that logs its arguments and
// resets the environment. An agent that runs through it exits with 7.
func (m *machine) fakeSudo() {
	m.fakeCommand("id", "echo ${FAKE_UID:-1000}")
	m.fakeCommand("sudo", `echo "sudo log: $*"; exec env -i PATH="$PATH" TMPDIR="$TMPDIR" FAKE_UID=0 AGENT_EXIT=7 "$@"`)
}

// install runs the install command with extra flags and returns its output. It checks
// the exit code and output, and that no temporary files remain.
func (m *machine) install(flags string, wantCode int, want string) string {
	m.t.Helper()
	m.startServer()
	line := fmt.Sprintf(bootstrap, digestOf(m.script)) + "--url " + m.url + " --token " + joinToken + " " + flags
	cmd := exec.CommandContext(m.t.Context(), "unshare", "-rm", "sh", "-ec",
		"mount -t tmpfs none /run; mkdir -p /run/systemd/system\n"+m.setup+"\n"+line)
	cmd.Env = []string{"PATH=" + m.bin + ":" + os.Getenv("PATH"), "TMPDIR=" + m.tmp}
	out, _ := cmd.CombinedOutput()
	if code := cmd.ProcessState.ExitCode(); code != wantCode || !strings.Contains(string(out), want) {
		m.t.Errorf("install command exited with %d, want %d and %q; output:\n%s", code, wantCode, want, out)
	}
	if !strings.Contains(want, "agent ran") && strings.Contains(string(out), "agent ran") {
		m.t.Errorf("the agent ran:\n%s", out)
	}
	if left, err := os.ReadDir(m.tmp); len(left) > 0 || err != nil {
		m.t.Errorf("temporary files = %v, %v; want none", left, err)
	}
	return string(out)
}

func TestInstallCommand(t *testing.T) {
	m := newMachine(t)
	m.fakeCommand("sudo", "exit 99")
	m.install("--proxy-ca 'a b'", 0, "agent ran: install --url "+m.url+" --token "+joinToken+" --proxy-ca a b\n")
}

func TestInstallCommandHidesSecretsFromSudo(t *testing.T) {
	m := newMachine(t)
	m.fakeSudo()
	m.setup = `export HTTPS_PROXY="http://me:it's-\$ecret@proxy" NO_PROXY=127.0.0.1`
	out := m.install("", 7, "agent ran")
	if !strings.Contains(out, "HTTPS_PROXY=http://me:it's-$ecret@proxy\n") {
		t.Errorf("the agent's environment lacks the proxy:\n%s", out)
	}
	_, log, _ := strings.Cut(out, "sudo log: ")
	log, _, _ = strings.Cut(log, "\n")
	if strings.Contains(log, "ecret@proxy") || strings.Contains(log, joinToken) {
		t.Errorf("sudo received the proxy password or the token: %s", log)
	}
}

func TestInstallCommandRejectsModifiedScript(t *testing.T) {
	m := newMachine(t)
	m.tamper = "\n"
	m.install("", 1, "FAILED")
}

// interrupt sends the next 10,000 bytes of the agent and drops the connection.
func interrupt(w http.ResponseWriter, r *http.Request) {
	http.ServeContent(&interruptedWriter{w}, r, "", time.Time{}, strings.NewReader(fakeAgent))
}

type interruptedWriter struct{ http.ResponseWriter }

func (w *interruptedWriter) Write(p []byte) (int, error) {
	w.ResponseWriter.Write(p[:min(len(p), 10_000)])
	http.NewResponseController(w.ResponseWriter).Flush()
	panic(http.ErrAbortHandler)
}

func TestInstallScript(t *testing.T) {
	testenv.SkipUnlessFull(t)
	respond := func(status int, times int32) func(int32, http.ResponseWriter, *http.Request) bool {
		return func(n int32, w http.ResponseWriter, _ *http.Request) bool {
			if n <= times {
				http.Error(w, "<html>", status)
			}
			return n <= times
		}
	}
	for name, test := range map[string]func(*machine){
		"BusyBox": func(m *machine) {
			testenv.Tools(m.t, "busybox")
			m.setup = fmt.Sprintf(`rm %[1]s/*; busybox --install -s %[1]s; ln -s "$(command -v curl)" %[1]s; PATH=%[1]s`, m.bin)
			m.install("", 0, "agent ran")
		},
		"noexec temporary directory": func(m *machine) {
			m.setup = `mount -t tmpfs -o noexec none "$TMPDIR"; mount -t tmpfs -o noexec none /var/tmp
				mount -t tmpfs none /usr/local/bin`
			m.install("", 0, "agent ran")
		},
		"full disk": func(m *machine) {
			m.setup = `mount -t tmpfs -o size=32k none "$TMPDIR"`
			m.install("", 1, "free some disk space")
		},
		"stall timeout grows after attempts without progress": func(m *machine) {
			curl, err := exec.LookPath("curl")
			if err != nil {
				m.t.Fatal(err)
			}
			log := filepath.Join(m.bin, "timeouts")
			m.fakeCommand("curl", fmt.Sprintf(`echo "$*" | grep -o 'speed-time [0-9]*' >>%q; exec %q "$@"`, log, curl))
			m.serveAgent = respond(http.StatusGatewayTimeout, 2)
			m.install("", 0, "agent ran")
			const want = "speed-time 60\nspeed-time 120\nspeed-time 180\n"
			if got, err := os.ReadFile(log); string(got) != want {
				m.t.Errorf("curl's timeouts = %q, %v; want %q", got, err, want)
			}
		},
		"sudo keeps the arguments": func(m *machine) {
			m.fakeSudo()
			m.install(`--label "a=it's  \$x" '' b`, 7,
				"agent ran: install --url "+m.url+" --token "+joinToken+" --label a=it's  $x  b\n")
		},
		"sudo keeps the owner's restrictions": func(m *machine) {
			m.fakeSudo()
			m.setup = "export BECKON_NO_DATABASES=true BECKON_NO_REMOTE_UPGRADES=1"
			out := m.install("", 7, "agent ran")
			if !strings.Contains(out, "BECKON_NO_DATABASES=true\n") ||
				!strings.Contains(out, "BECKON_NO_REMOTE_UPGRADES=1\n") {
				m.t.Errorf("the agent's environment lacks the restrictions:\n%s", out)
			}
		},
		"sudo keeps the Docker socket": func(m *machine) {
			m.fakeSudo()
			m.setup = "export DOCKER_HOST=unix:///run/podman/podman.sock"
			out := m.install("", 7, "agent ran")
			if !strings.Contains(out, "DOCKER_HOST=unix:///run/podman/podman.sock\n") {
				m.t.Errorf("the agent's environment lacks DOCKER_HOST:\n%s", out)
			}
		},
		"sudo fails": func(m *machine) {
			m.fakeCommand("id", "echo 1000")
			m.fakeCommand("sudo", "echo wrong password; exit 1")
			m.install("", 1, "wrong password")
		},
		"no systemd": func(m *machine) {
			m.setup = "rmdir /run/systemd/system"
			m.install("", 1, "is not running systemd")
			if n := m.requests.Load(); n != 0 {
				m.t.Errorf("the agent was requested %d times, want 0", n)
			}
		},
		"missing architecture": func(m *machine) {
			m.fakeCommand("uname", `[ $1 = -s ] && echo Linux || echo armv7l`)
			m.install("", 1, "release 1.2.3 has no agent for linux/arm, only for: linux/s390x linux/"+runtime.GOARCH)
		},
		"captive portal": func(m *machine) {
			m.serveAgent = respond(http.StatusOK, 1)
			m.install("", 1, "does not match its SHA-256")
		},
		"deleted binary": func(m *machine) {
			m.serveAgent = respond(http.StatusNotFound, 1)
			m.install("", 1, "create a new token")
		},
		"busy server": func(m *machine) {
			m.serveAgent = respond(http.StatusServiceUnavailable, 6)
			m.install("", 0, "agent ran")
		},
		"broken gateway": func(m *machine) {
			m.serveAgent = respond(http.StatusBadGateway, 5)
			m.install("", 1, "cannot download the agent")
		},
		"every response is interrupted": func(m *machine) {
			m.serveAgent = func(_ int32, w http.ResponseWriter, r *http.Request) bool {
				interrupt(w, r)
				return true
			}
			m.install("", 0, "agent ran")
		},
		"interrupted without support for ranges": func(m *machine) {
			m.serveAgent = func(n int32, w http.ResponseWriter, r *http.Request) bool {
				if r.Header.Del("Range"); n == 1 {
					interrupt(w, r)
				}
				return false
			}
			m.install("", 0, "agent ran")
		},
		"always interrupted without support for ranges": func(m *machine) {
			m.serveAgent = func(_ int32, w http.ResponseWriter, r *http.Request) bool {
				r.Header.Del("Range")
				interrupt(w, r)
				return true
			}
			m.install("", 1, "cannot download the agent")
		},
	} {
		t.Run(name, func(t *testing.T) { test(newMachine(t)) })
	}
}

func TestInstallScriptUsesProxy(t *testing.T) {
	testenv.SkipUnlessFull(t)
	const credentials = `me:p"a \ss`
	file := filepath.Join(t.TempDir(), "credentials")
	if err := os.WriteFile(file, []byte(credentials+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var tunnels, authorized atomic.Int32
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		tunnels.Add(1)
		if r.Header.Get("Proxy-Authorization") == "Basic "+base64.StdEncoding.EncodeToString([]byte(credentials)) {
			authorized.Add(1)
		}
		tunnel(t, w, r.Host)
	}))
	defer proxy.Close()
	for _, tt := range []struct {
		env, flags          string
		tunnels, authorized int32 // for the script and the agent together
	}{
		{"HTTPS_PROXY=" + proxy.URL, "", 2, 0},
		{"https_proxy=" + proxy.URL, "", 2, 0},
		{"HTTPS_PROXY=" + proxy.URL + " NO_PROXY=127.0.0.1", "", 0, 0},
		{"HTTPS_PROXY=" + proxy.URL, "--proxy none", 0, 0},
		{"https_proxy=" + proxy.URL, "--proxy=none --no-proxy example.com", 0, 0},
		{"HTTPS_PROXY=" + proxy.URL, "--no-proxy 127.0.0.1", 0, 0},
		{"HTTPS_PROXY=" + proxy.URL + " no_proxy=example.com", "--no-proxy='*'", 0, 0},
		{"HTTPS_PROXY=" + proxy.URL, "--no-proxy example.com", 2, 0},
		{"A=", "--proxy=" + proxy.URL + " --tier 1", 2, 0},
		{"A=", "--proxy none", 0, 0},
		{"A=", "--proxy=" + proxy.URL + " --no-proxy 127.0.0.1", 0, 0},
		{"A=", "--proxy " + proxy.URL + " --proxy-credentials " + file, 2, 1},
	} {
		m := newMachine(t)
		m.setup = "export " + tt.env
		m.install(tt.flags, 0, "agent ran")
		if n, a := tunnels.Swap(0), authorized.Swap(0); n != tt.tunnels || a != tt.authorized {
			t.Errorf("%s %s: %d tunnels, %d authorized; want %d, %d", tt.env, tt.flags, n, a, tt.tunnels, tt.authorized)
		}
	}
}

// tunnel completes a CONNECT request.
func tunnel(t *testing.T, w http.ResponseWriter, address string) {
	server, err := net.Dial("tcp", address)
	if err != nil {
		t.Error(err)
		return
	}
	client, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		t.Error(err)
		return
	}
	io.WriteString(client, "HTTP/1.1 200 OK\r\n\r\n")
	var wg sync.WaitGroup
	wg.Go(func() {
		io.Copy(server, client)
		server.Close()
	})
	io.Copy(client, server)
	client.Close()
	wg.Wait()
}
