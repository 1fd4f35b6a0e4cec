package install

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/agentbin"
	"github.com/beckon-fleet/beckon/e2e/harness/build"
	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/systemd"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// counterApp appends a line to a file in its data directory whenever it starts.
const counterApp = `echo started >>"$BECKON_DATA_DIR/starts"; while :; do sleep 1; done`

// counterStarts prints how often counterApp has started.
const counterStarts = "find /var/lib/beckon-agent-apps -name starts -exec cat {} + | wc -l"

// counterRunning fails unless counterApp is running.
const counterRunning = `grep -lzx 'counter[.]sh' /proc/[0-9]*/cmdline 2>/dev/null | grep .`

// waitForOutput waits until the output of a script matches a regular expression.
func waitForOutput(t *testing.T, m *systemd.Machine, script, pattern string) {
	t.Helper()
	wait.For(t, script, func() error {
		out, err := m.TryRun(script)
		if err == nil && !regexp.MustCompile(pattern).MatchString(out) {
			err = fmt.Errorf("the output does not match %q:\n%s", pattern, out)
		}
		return err
	})
}

// TestJourney uses Beckon as the guides describe, from installing the server's
// package to uninstalling the agents. Node "bare" gets its agent from the install
// command and runs a process. Node "packaged" gets it from a package and runs a
// container.
func TestJourney(t *testing.T) {
	t.Parallel()
	host := systemd.NewHost(t)
	host.Import(engine.Image{Name: "sleeper", Instructions: []string{`CMD ["sleep", "100000"]`}})
	debs := build.Packages(t, agentbin.Bundle(t, suite.BinDir(t), "1.0.0"), "1.0.0")
	server := host.Boot(t, "server", "--publish", "8443:8443")
	bare := host.Boot(t, "bare")
	packaged := host.Boot(t, "packaged", host.DockerFlags()...)
	waitForNode := func(m *systemd.Machine, version string) {
		t.Helper()
		wait.For(t, "node "+m.Name, func() error {
			var node api.Node
			err := json.Unmarshal([]byte(server.Run("beckon node show --output json "+m.Name)), &node)
			if err == nil && (node.Presence != api.Online || node.AgentVersion != version) {
				err = fmt.Errorf("node is %s with version %s, want online with %s", node.Presence, node.AgentVersion, version)
			}
			return err
		})
	}

	t.Log("install the server")
	server.Copy(debs.Server, "/root/beckon.deb")
	server.Run("dpkg -i /root/beckon.deb")
	server.Run("echo BECKON_AGENT_URL=https://" + host.Network.InternalIP + ":8443 >>/etc/beckon/server.env")
	server.Run("systemctl restart beckon && beckon server token | beckon login --token-stdin http://127.0.0.1:8080")

	t.Log("run the install command twice, and approve the node")
	command := server.Run("beckon token create --name bare 2>/dev/null")
	approve := regexp.MustCompile(`beckon node approve bare --code \S+`).
		FindString(wantOutput(t, bare, command, "beckon node approve bare", "only process apps"))
	const installation = agentPID + "; " + installedFiles + " | xargs stat -c '%n %i %z'"
	before := bare.Run(installation)
	wantOutput(t, bare, command, "already joined", approve)
	wantExactly(t, bare, installation, before)
	server.Run(approve)

	t.Log("install the agent's package")
	packaged.Copy(debs.Agent, "/root/beckon-agent.deb")
	packaged.Run("dpkg -i /root/beckon-agent.deb")
	_, flags, _ := strings.Cut(server.Run("beckon token create --name packaged --auto-approve 2>/dev/null"), "' sh ")
	if out := packaged.Run("beckon-agent install --no-databases " + flags); strings.Contains(out, "warning") {
		t.Errorf("install on a machine with Docker printed a warning:\n%s", out)
	}
	wantExactly(t, packaged, "find /usr/local/bin /etc/systemd/system -name 'beckon*' -type f", "")

	t.Log("deploy")
	waitForNode(bare, "1.0.0")
	waitForNode(packaged, "1.0.0")
	server.Run("mkdir /root/counter && echo '" + counterApp + "' >/root/counter/counter.sh")
	server.Run("beckon app push counter /root/counter --command 'sh counter.sh' --node bare && beckon deploy counter")
	server.Run("beckon app put sleeper --image sleeper --node packaged && beckon deploy sleeper")
	waitForOutput(t, bare, counterStarts, "^1$")

	t.Log("reboot every machine")
	for _, m := range []*systemd.Machine{bare, packaged} {
		m.Run("printf 'BECKON_UPGRADE_TRIAL_PERIOD=3s\nBECKON_UPGRADE_TIMEOUT=30s\n' >>/etc/beckon/agent.env")
		m.Reboot()
	}
	server.Reboot()
	waitForOutput(t, bare, counterStarts, "^2$")
	waitForNode(bare, "1.0.0")
	waitForNode(packaged, "1.0.0")

	containerStart := func() string {
		id := host.Docker("ps", "--quiet", "--filter", "label=beckon.app=sleeper")
		return host.Docker("inspect", "--format", "{{.Id}} {{.State.StartedAt}}", id)
	}
	container := containerStart()
	wantAppsUndisturbed := func() {
		t.Helper()
		bare.Run(counterRunning)
		wantExactly(t, bare, counterStarts, "2")
		if got := containerStart(); got != container {
			t.Fatalf("container = %s, want %s", got, container)
		}
	}

	t.Log("upgrade")
	server.Copy(agentbin.Real(t, "1.1.0"), "/root/agent-1.1.0")
	wantOutput(t, server, "beckon release add /root/agent-1.1.0 && beckon node upgrade --to 1.1.0")
	waitForNode(bare, "1.1.0")
	waitForNode(packaged, "1.1.0")
	wantAppsUndisturbed()
	wantExactly(t, packaged, "dpkg --verify beckon-agent | grep -v /usr/share/doc || true", "")

	t.Log("the install command and a service restart keep the new version")
	pid := bare.Run(agentPID)
	wantOutput(t, bare, command, "already joined")
	wantExactly(t, bare, agentPID, pid)
	bare.Run("systemctl restart beckon-agent")
	waitForHeartbeat(t, bare)
	waitForNode(bare, "1.1.0")
	wantAppsUndisturbed()

	t.Log("kill the whole service during the trial of a bad version")
	server.Copy(agentbin.Fake(t, "1.2.0", agentbin.Behavior{Hang: true, Log: "/root/fake.log"}), "/root/agent-1.2.0")
	server.Run("beckon release add /root/agent-1.2.0 && beckon node upgrade --to 1.2.0 --detach bare")
	waitForOutput(t, bare, "cat /root/fake.log", "run")
	bare.Run("systemctl kill --kill-whom=all --signal=KILL beckon-agent")
	waitForOutput(t, server, "beckon node show bare --output json", `"rolled_back"`)
	waitForNode(bare, "1.1.0")
	wantOutput(t, server, "beckon node show bare", "1.2.0")
	waitForOutput(t, bare, counterStarts, "^3$") // the app was in the killed control group

	t.Log("uninstall")
	wantFailure(t, bare, "beckon-agent uninstall", "--force")
	wantExactly(t, bare, "systemctl is-active beckon-agent", "active")
	server.Run("beckon app remove counter")
	wantOutput(t, bare, "beckon-agent uninstall", "node bare has left", "/var/lib/beckon-agent-apps")
	wantExactly(t, bare, installedFiles+"; find /var/lib/beckon-agent -name versions -o -name 'identity*'", "")
	wantExactly(t, bare, "systemctl list-units --all --no-legend 'beckon*'", "")
	wantExactly(t, bare, counterStarts, "3")

	wantOutput(t, packaged, "beckon-agent uninstall --force", "node packaged has left", "apt purge")
	wantExactly(t, packaged, agentPID+"; systemctl is-enabled beckon-agent || true", "0\ndisabled")
	wantOutput(t, packaged, "beckon-agent uninstall", "The agent is uninstalled")
	packaged.Run("dpkg --purge beckon-agent")
	wantExactly(t, packaged, installedFiles, "")
	if got := containerStart(); got != container {
		t.Errorf("container after uninstall --force = %s, want %s", got, container)
	}
	if nodes := server.Run("beckon node list"); strings.Contains(nodes, "online") {
		t.Errorf("nodes are still online:\n%s", nodes)
	}
}
