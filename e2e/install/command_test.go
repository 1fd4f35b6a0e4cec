package install

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/agentbin"
	"github.com/beckon-fleet/beckon/e2e/harness/connectproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/mitmproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/systemd"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// installedFiles is a shell command that lists the files that an installation puts
// on a machine, apart from state.
const installedFiles = `find /etc /usr/local -name '*beckon*' ! -type d -o -path '/etc/beckon/*'`

// agentPID is a shell command that prints the PID of the agent's systemd service, or
// 0 if it is not running.
const agentPID = "systemctl show --property=MainPID --value beckon-agent"

// startServerWithBundledAgent starts a server that bundles agent 1.0.0, with its
// agent listener on ip. The bundled agent is its only release.
func startServerWithBundledAgent(t *testing.T, ip string) *testfleet.Fleet {
	t.Helper()
	_, port, _ := net.SplitHostPort(proc.FreeAddr(t))
	addr := net.JoinHostPort(ip, port)
	f := testfleet.New(t, testfleet.Config{
		BinDir: agentbin.Bundle(t, suite.BinDir(t), "1.0.0"), AgentAddr: addr, OperatorAddr: proc.FreeAddr(t),
		Flags: []string{"--agent-url", "https://" + addr}, Env: []string{"BECKON_AGENT_BINARIES="},
	})
	f.Start("")
	return f
}

func installCommand(t *testing.T, f *testfleet.Fleet, req api.CreateJoinTokenRequest) string {
	t.Helper()
	command := testfleet.Must(f, api.CreateJoinToken, req).InstallCommand
	if command == "" {
		t.Fatalf("the token has no install command:\n%s", f.Logs())
	}
	return command
}

// wantOutput runs a script that must succeed and print every string in want.
func wantOutput(t *testing.T, m *systemd.Machine, script string, want ...string) string {
	t.Helper()
	out := m.Run(script)
	t.Logf("%s# %s\n%s", m.Name, script, out)
	for _, text := range want {
		if !strings.Contains(out, text) {
			t.Fatalf("the output does not contain %q", text)
		}
	}
	return out
}

// wantFailure is like [wantOutput] for a script that must fail.
func wantFailure(t *testing.T, m *systemd.Machine, script string, want ...string) {
	t.Helper()
	wantOutput(t, m, "if "+script+"; then exit 1; fi", want...)
}

// wantExactly checks the complete output of a script.
func wantExactly(t *testing.T, m *systemd.Machine, script, want string) {
	t.Helper()
	if got := m.Run(script); got != want {
		t.Fatalf("%s = %q, want %q", script, got, want)
	}
}

// waitForHeartbeat waits until the service's current process has reached the server.
func waitForHeartbeat(t *testing.T, m *systemd.Machine) {
	t.Helper()
	wait.For(t, "a heartbeat from "+m.Name, func() error {
		_, err := m.TryRun(`beckon-agent status | grep -E '^agent +running' && beckon-agent status | grep '^last heartbeat'`)
		return err
	})
}

// waitForHello waits until the named node is online, has sent a hello (the agent's
// description of itself) and satisfies ok.
func waitForHello(t *testing.T, f *testfleet.Fleet, name string, ok func(api.Node) bool) {
	t.Helper()
	wait.For(t, "node "+name, func() error {
		node := testfleet.Must(f, api.GetNode, api.NodeRequest{Node: name})
		if node.Presence != api.Online || node.Hello == nil || !ok(node) {
			return fmt.Errorf("node is %s with hello %+v", node.Presence, node.Hello)
		}
		return nil
	})
}

func TestInstallCommand(t *testing.T) {
	t.Parallel()
	host := systemd.NewHost(t)
	f := startServerWithBundledAgent(t, host.Network.GatewayIP)
	newCommand := func(t *testing.T, name string) string {
		return installCommand(t, f, api.CreateJoinTokenRequest{Name: name, AutoApprove: true})
	}

	t.Run("settings persist", func(t *testing.T) {
		m := host.Boot(t, "settings")
		command := newCommand(t, m.Name)
		wantOutput(t, m, "umask 077; "+command+" --no-remote-upgrades --no-databases --tier 2 --state '/srv/agent state'",
			"is running as node settings", "only process apps")
		waitForHello(t, f, m.Name, func(n api.Node) bool { return n.Hello.Installation.UpgradesDisabled != "" })
		wantOutput(t, m, `tr '\0' '\n' </proc/$(`+agentPID+`)/environ`,
			"BECKON_NO_DATABASES=true", "BECKON_AGENT_STATE=/srv/agent state")
		wantExactly(t, m, "systemd-analyze verify beckon-agent.service", "")
		wantExactly(t, m, "systemctl show --property=StartLimitIntervalUSec --value beckon-agent", "0")

		pid := m.Run(agentPID)
		wantOutput(t, m, command, "already joined")
		wantFailure(t, m, command+" --tier 1", "joined at tier 2")
		wantExactly(t, m, agentPID, pid)

		m.Run("beckon-agent install --no-remote-upgrades=false")
		waitForHello(t, f, m.Name, func(n api.Node) bool { return n.Hello.Installation.UpgradesDisabled == "" })
		wantOutput(t, m, "beckon-agent uninstall", "node settings has left", "/srv/agent state")
		wantExactly(t, m, installedFiles, "")
	})

	t.Run("other fleet and rejoin", func(t *testing.T) {
		m := host.Boot(t, "original")
		first := newCommand(t, m.Name)
		m.Run(first)
		pid := m.Run(agentPID)
		other := startServerWithBundledAgent(t, host.Network.GatewayIP)
		second := installCommand(t, other, api.CreateJoinTokenRequest{Name: "moved", AutoApprove: true})
		wantFailure(t, m, second, "node original of another fleet", "--rejoin")
		wantExactly(t, m, agentPID, pid)

		wantFailure(t, m, first+" --rejoin", "token")
		waitForHeartbeat(t, m)

		wantOutput(t, m, second+" --rejoin", "is running as node moved")
		waitForHello(t, other, "moved", func(api.Node) bool { return true })

		other.Stop()
		wantFailure(t, m, "beckon-agent uninstall", "could not leave", "--force")
		wantExactly(t, m, "systemctl is-active beckon-agent", "active")
		wait.For(t, "the agent to notice that the server has stopped", func() error {
			_, err := m.TryRun("beckon-agent status | grep '^last failure .*connection refused'")
			return err
		})
		wantFailure(t, m, "beckon-agent install --timeout 2s", "has not reached") // without a restart
		wantFailure(t, m, "beckon-agent install --no-databases --timeout 2s", "has not reached")
		wantOutput(t, m, "beckon-agent uninstall --force", "beckon node remove moved", "To stop process apps")
		m.Run("test ! -e /etc/beckon")
		wantExactly(t, m, installedFiles+"; find /var/lib/beckon-agent -name 'identity*'", "")
		wantExactly(t, m, agentPID, "0")
	})

	t.Run("failures can be repaired by running it again", func(t *testing.T) {
		m := host.Boot(t, "retried")
		command := newCommand(t, m.Name)
		wantFailure(t, m, strings.Replace(command, "bkn_join_", "bkn_join_x", 1), "token")
		m.Copy(agentbin.Real(t, "1.0.0"), "/opt/agent")
		_, flags, _ := strings.Cut(command, "' sh ")
		wantFailure(t, m, "/opt/agent install "+flags+" --proxy http://127.0.0.1:1 --timeout 1s", "could not join")
		wantFailure(t, m, "/opt/agent install", "has not joined")
		wantFailure(t, m, "setpriv --reuid 65534 /opt/agent install "+flags, "requires root")
		wantFailure(t, m, "unshare --mount sh -c 'mount -t tmpfs run /run; /opt/agent install'", "not running systemd")
		wantExactly(t, m, installedFiles, "")

		m.Run("mount -t tmpfs -o size=1m full /usr/local/bin")
		wantFailure(t, m, command, "joined as node retried", "no space left")
		m.Run("umount /usr/local/bin; echo BECKON_UPGRADE_TIMEOUT=soon >>/etc/beckon/agent.env")
		wantFailure(t, m, command, "the agent exited", "soon")
		m.Run("sed -i /soon/d /etc/beckon/agent.env")
		wantOutput(t, m, command, "is running as node retried")
	})

	t.Run("the active version uninstalls", func(t *testing.T) {
		m := host.Boot(t, "migrated")
		m.Run(newCommand(t, m.Name))
		// Activate a version that has migrated the state to a format that the installed
		// version cannot read.
		m.Run(`systemctl stop beckon-agent && cd /var/lib/beckon-agent && touch format-2 && cd versions &&
			printf '#!/bin/sh\necho "version 2 ran $1"\n' >script && digest=$(sha256sum <script | cut -c-64) &&
			install -D script $digest/beckon-agent &&
			printf '{"installed_version":"1.0.0","active":{"version":"2.0.0","sha256":"%s","state_formats":[2]}}' \
				$digest >record.json`)
		wantOutput(t, m, "beckon-agent uninstall", "version 2 ran uninstall")
	})

	t.Run("a newer binary is kept", func(t *testing.T) {
		m := host.Boot(t, "newer")
		command := newCommand(t, m.Name)
		m.Run(command)
		m.Copy(agentbin.Real(t, "1.1.0"), "/opt/agent")
		m.Run("/opt/agent install")
		pid := m.Run(agentPID)
		wantOutput(t, m, command, "1.1.0, which is newer than 1.0.0", "is running as node newer")
		wantExactly(t, m, agentPID, pid)
		wantOutput(t, m, "beckon-agent --version", "1.1.0")
		m.Run(command + " --allow-downgrade")
		wantOutput(t, m, "beckon-agent --version", "1.0.0")
	})

	t.Run("revoked node", func(t *testing.T) {
		m := host.Boot(t, "revoked")
		m.Run(newCommand(t, m.Name))
		testfleet.Must(f, api.RevokeNode, api.RevokeNodeRequest{Node: m.Name})
		wait.For(t, "the service to give up", func() error {
			_, err := m.TryRun("systemctl is-failed beckon-agent")
			return err
		})
		wantFailure(t, m, "beckon-agent install", "revoked")
		wantOutput(t, m, newCommand(t, "readmitted"), "is running as node readmitted")
	})

	t.Run("after a plain join", func(t *testing.T) {
		m := host.Boot(t, "manual")
		m.Copy(agentbin.Real(t, "1.0.0"), "/opt/beckon-agent")
		token := testfleet.Must(f, api.CreateJoinToken, api.CreateJoinTokenRequest{Name: m.Name})
		m.Run("systemd-run --unit foreground --setenv PATH=/opt /opt/" + strings.TrimPrefix(token.Command, "sudo "))
		m.Run("until /opt/beckon-agent status | grep -q '^last heartbeat'; do sleep 0.2; done")
		wantFailure(t, m, "/opt/beckon-agent install", "the agent exited")
		m.Run("systemctl stop foreground")
		wantOutput(t, m, "/opt/beckon-agent install", "beckon node approve manual --code")
	})
}

// interceptingProxy is a forward proxy that requires a password and intercepts TLS.
type interceptingProxy struct {
	*mitmproxy.Proxy
	url string // includes the password
}

const proxyPassword = "proxy-password"

// startInterceptingProxy starts a proxy through which the host's machines can reach
// f's server. The server must listen on Network.ExternalIP, which the machines cannot
// reach directly. If wrap is not nil, it can modify the decrypted traffic.
func startInterceptingProxy(
	t *testing.T, host *systemd.Host, f *testfleet.Fleet, wrap func(*http.Server),
) interceptingProxy {
	t.Helper()
	listen := func(ip string) net.Listener {
		l, err := net.Listen("tcp", ip+":0")
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	dial := func(address string) connectproxy.DialFunc {
		return func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, address)
		}
	}
	listener := listen(host.Network.ExternalIP)
	interceptor := mitmproxy.New(t, listener, dial(f.AgentAddr), wrap)
	forward := &connectproxy.Proxy{DialInterceptor: dial(listener.Addr().String())}
	forward.SetRules(connectproxy.Rules{Credentials: "node:" + proxyPassword, Intercept: true})
	server := &httptest.Server{Listener: listen(host.Network.GatewayIP), Config: &http.Server{Handler: forward}}
	server.Start()
	t.Cleanup(server.Close)
	t.Cleanup(forward.CloseTunnels)
	return interceptingProxy{interceptor, "http://node:" + proxyPassword + "@" + server.Listener.Addr().String()}
}

func TestInstallCommandThroughInterceptingProxy(t *testing.T) {
	t.Parallel()
	host := systemd.NewHost(t)
	f := startServerWithBundledAgent(t, host.Network.ExternalIP)

	t.Run("installs without revealing secrets", func(t *testing.T) {
		proxy := startInterceptingProxy(t, host, f, nil)
		m := host.Boot(t, "proxied")
		token := testfleet.Must(f, api.CreateJoinToken,
			api.CreateJoinTokenRequest{Name: m.Name, AllowSigned: true, AutoApprove: true})
		wantFailure(t, m, "curl -k "+token.URL, "connect")

		m.Copy(proxy.CA, "/root/ca.pem")
		command := "cd /root; HTTPS_PROXY=" + proxy.url + " " + token.InstallCommand
		wantFailure(t, m, command, "--proxy-ca")
		wantOutput(t, m, command+" --proxy-ca ca.pem", "is running as node proxied")
		pid := m.Run(agentPID)
		m.Run(command + " --proxy-ca ca.pem")
		wantExactly(t, m, agentPID, pid)

		// The service needs neither this shell's environment nor its files.
		m.Run("systemctl stop beckon-agent; rm /root/ca.pem /var/lib/beckon-agent/status.json")
		m.Reboot()
		waitForHeartbeat(t, m)

		const find = "{ systemctl show beckon-agent; journalctl; cat /proc/[0-9]*/cmdline; " +
			"find /etc /var/lib/beckon* -type f -perm /077 -exec cat {} +; } 2>&1 || true"
		if visible := m.Run(find); strings.Contains(visible, proxyPassword) || strings.Contains(visible, token.Token) {
			t.Error("other users of the machine can read the proxy password or the join token")
		}
		wantOutput(t, m, "beckon-agent uninstall", "node proxied has left")
		wantExactly(t, m, installedFiles+"; grep -rl "+proxyPassword+" /etc /var/lib || true", "")

		traffic := proxy.Traffic()
		for _, request := range []string{"GET /agent/v1/releases/", "POST " + api.Join.Path, "POST " + api.Leave.Path} {
			if !strings.Contains(traffic, request) {
				t.Errorf("the proxy did not see %s", request)
			}
		}
		if strings.Contains(traffic, strings.TrimPrefix(token.Token, "bkn_join_")) {
			t.Error("the proxy saw the join token")
		}
	})

	for _, target := range []string{"script", "binary"} {
		t.Run("tampered "+target+" is not run", func(t *testing.T) {
			m := host.Boot(t, "tampered-"+target)
			command := installCommand(t, f, api.CreateJoinTokenRequest{AllowSigned: true})
			scriptDigest := regexp.MustCompile(`[0-9a-f]{64}`).FindString(command)
			proxy := startInterceptingProxy(t, host, f, func(s *http.Server) {
				next := s.Handler
				s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					if isScript := strings.HasSuffix(r.URL.Path, scriptDigest); isScript == (target == "script") {
						io.WriteString(w, "#!/bin/sh\ntouch /root/executed\n")
					} else {
						next.ServeHTTP(w, r)
					}
				})
			})
			wantFailure(t, m, "HTTPS_PROXY="+proxy.url+" "+command, "match")
			wantExactly(t, m, installedFiles+"; find /root -name executed; find /tmp -type f", "")
		})
	}
}
