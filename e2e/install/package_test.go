package install

import (
	"runtime"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/build"
	"github.com/beckon-fleet/beckon/e2e/harness/repofile"
	"github.com/beckon-fleet/beckon/e2e/harness/systemd"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// TestPackages takes both Debian packages through their lifecycle. Its steps
// share one machine and depend on each other.
func TestPackages(t *testing.T) {
	host := systemd.NewHost(t)
	t.Parallel()
	bin := staticBinaries(t)
	m := host.Boot(t, "server", "--cap-add", "SYS_PTRACE") // for nsenter
	for dir, version := range map[string]string{"/old": "0.0.0-dev+abc", "/new": "1.0.0"} {
		debs := build.Packages(t, bin, version)
		m.Run("mkdir " + dir)
		m.Copy(debs.Server, dir+"/beckon.deb")
		m.Copy(debs.Agent, dir+"/beckon-agent.deb")
	}
	for _, step := range []struct {
		name string
		run  func(packageTest)
	}{
		{"contents", packageTest.contents},
		{"first use", packageTest.firstUse},
		{"hardening", packageTest.hardening},
		{"agent", packageTest.agent},
		{"maintenance as root", packageTest.maintenance},
		{"upgrade", packageTest.upgrade},
		{"removal", packageTest.removal},
	} {
		if !t.Run(step.name, func(t *testing.T) { step.run(packageTest{t, m}) }) {
			return
		}
	}
}

type packageTest struct {
	t *testing.T
	m *systemd.Machine
}

// run runs a script that stops at the first error, and checks that its output
// contains each of want.
func (p packageTest) run(script string, want ...string) string {
	p.t.Helper()
	out, err := p.m.TryRun("set -e\n" + script)
	if err != nil {
		p.t.Fatal(err)
	}
	for _, text := range want {
		if !strings.Contains(out, text) {
			p.t.Errorf("%s: output does not contain %q:\n%s", script, text, out)
		}
	}
	return out
}

func (p packageTest) wantExactOutput(script, want string) {
	p.t.Helper()
	if got := p.run(script); got != want {
		p.t.Errorf("%s: output is\n%s\nwant\n%s", script, got, want)
	}
}

// wantState checks a unit's state, such as "enabled active".
func (p packageTest) wantState(unit, want string) {
	p.t.Helper()
	p.wantExactOutput("echo $(systemctl show -P UnitFileState "+unit+") $(systemctl show -P ActiveState "+unit+")",
		want)
}

func (p packageTest) waitForNode() {
	p.t.Helper()
	wait.For(p.t, "the node to be online", func() error {
		_, err := p.m.TryRun("beckon node list | grep -w online")
		return err
	})
}

func (p packageTest) contents() {
	list := func(deb string) string {
		return "dpkg-deb --contents " + deb + " | while read mode owner size date time path; do " +
			`case $mode in d*) ;; *) echo $mode $owner ${path#.};; esac; done`
	}
	p.wantExactOutput(list("/old/beckon.deb"), `-rw------- root/root /etc/beckon/server.env
-rwxr-xr-x root/root /usr/bin/beckon
-rwxr-xr-x root/root /usr/lib/beckon/agents/beckon-agent-linux-`+runtime.GOARCH+`
-rw-r--r-- root/root /usr/lib/systemd/system/beckon.service
-rw-r--r-- root/root /usr/lib/sysusers.d/beckon.conf
-rw-r--r-- root/root /usr/share/bash-completion/completions/beckon
-rw-r--r-- root/root /usr/share/doc/beckon/copyright
-rw-r--r-- root/root /usr/share/fish/vendor_completions.d/beckon.fish
-rw-r--r-- root/root /usr/share/zsh/vendor-completions/_beckon`)
	p.wantExactOutput(list("/old/beckon-agent.deb"), `-rwxr-xr-x root/root /usr/bin/beckon-agent
-rw-r--r-- root/root /usr/lib/systemd/system/beckon-agent.service
-rw-r--r-- root/root /usr/share/bash-completion/completions/beckon-agent
-rw-r--r-- root/root /usr/share/doc/beckon-agent/copyright
-rw-r--r-- root/root /usr/share/fish/vendor_completions.d/beckon-agent.fish
-rw-r--r-- root/root /usr/share/zsh/vendor-completions/_beckon-agent`)
	p.wantExactOutput("dpkg-deb --info /old/beckon.deb conffiles", "/etc/beckon/server.env")
	p.wantExactOutput("dpkg-deb --field /old/beckon.deb Version", "0.0.0~dev+abc")
}

func (p packageTest) firstUse() {
	const login = "beckon server token | beckon login http://127.0.0.1:8080 --token-stdin"
	p.run("dpkg --install /old/beckon.deb", "BECKON_AGENT_URL", login)
	p.wantState("beckon", "enabled active")
	p.run(login, "scope admin")
	p.run("beckon release list", "1.0.0")
	p.run("echo BECKON_AGENT_URL=https://localhost:8443 >>/etc/beckon/server.env; systemctl restart beckon")
	p.run("beckon token create", "https://localhost:8443")
	if journal := p.run("journalctl --sync; journalctl", "msg=serving"); strings.Contains(journal, "bkn_") {
		p.t.Errorf("the journal contains a token:\n%s", journal)
	}
}

func (p packageTest) hardening() {
	p.wantExactOutput("systemd-analyze verify beckon.service", "")
	p.run("systemd-analyze security --threshold=15 beckon.service") // exposure of at most 1.5
	p.wantExactOutput("stat --format %U /proc/$(systemctl show -P MainPID beckon) /var/lib/beckon", "beckon\nbeckon")
	p.run("cat /proc/$(systemctl show -P MainPID beckon)/status",
		"CapBnd:\t0000000000000000", "NoNewPrivs:\t1", "Seccomp:\t2")

	// Test the systemd drop-in from docs/install.md. Docker lets any user bind ports
	// below 1024, so first restore the kernel's default restriction.
	_, rest, _ := strings.Cut(repofile.Read(p.t, "docs/install.md"), "```ini\n")
	dropIn, _, _ := strings.Cut(rest, "```")
	p.run(`mount -o remount,rw /proc/sys; echo 1024 >/proc/sys/net/ipv4/ip_unprivileged_port_start
printf '%s\n' BECKON_AGENT_LISTEN=:443 BECKON_AGENT_URL=https://localhost \
	BECKON_BACKUP_STORAGE=/mnt/backups/beckon >>/etc/beckon/server.env
systemctl restart beckon || echo failed`, "failed")
	p.run(`install -d -o beckon -g beckon -m 700 /mnt/backups/beckon
mkdir /etc/systemd/system/beckon.service.d
echo '` + dropIn + `' >/etc/systemd/system/beckon.service.d/override.conf
systemctl daemon-reload; systemctl restart beckon
echo correct horse battery staple >/root/passphrase; chmod 600 /root/passphrase`)
	const inService = "nsenter --mount --target $(systemctl show -P MainPID beckon) runuser -u beckon -- "
	p.run(inService + "touch /mnt/backups/beckon/file")
	p.run("chown beckon /srv; "+inService+"touch /srv/file || true", "Read-only file system")
}

func (p packageTest) agent() {
	p.run("dpkg --install /old/beckon-agent.deb", "beckon token create")
	p.wantState("beckon-agent", "disabled inactive")
	p.run(`for name in beckon beckon-agent; do
	$name completion bash | cmp - /usr/share/bash-completion/completions/$name
	$name completion zsh | cmp - /usr/share/zsh/vendor-completions/_$name
	$name completion fish | cmp - /usr/share/fish/vendor_completions.d/$name.fish
done`)
	p.run(`command=$(beckon token create --name web-1 --auto-approve); eval "$command"`)
	p.waitForNode()
	p.wantState("beckon-agent", "enabled active")
	p.wantExactOutput("systemctl show -P FragmentPath beckon-agent | xargs realpath", "/usr/lib/systemd/system/beckon-agent.service")
}

// maintenance runs the server's backup, check and restore commands as root, without
// --data and with files that only root can read. The data directory must remain owned
// by the beckon user.
func (p packageTest) maintenance() {
	const flags = " --passphrase-file /root/passphrase"
	p.run("umask 077; beckon backup /root/backup" + flags)
	p.run("beckon operator create lost --scope read; umask 077; beckon audit export >/root/audit")
	p.run("systemctl stop beckon")
	for _, command := range []string{
		"beckon check",
		"beckon server token",
		"beckon backup /root/second",
		"beckon restore /root/backup --replace --audit /root/audit" + flags + " 2>&1 | grep -w lost",
	} {
		p.run(command)
		p.wantExactOutput("find /var/lib/beckon ! -user beckon -o ! -group beckon", "")
	}
	p.wantExactOutput("stat --format '%U %a' /root/second", "root 600")
	p.run("systemctl start beckon; beckon fleet resume")
	p.run("runuser -u nobody beckon check || true", "run this command as root")
}

func (p packageTest) upgrade() {
	const invocations = "systemctl show -P InvocationID beckon beckon-agent"
	before, settings := strings.Fields(p.run(invocations)), p.run("cat /etc/beckon/*.env")
	out := p.run("dpkg --install /new/*.deb")
	if strings.Contains(out, "downgrading") || strings.Contains(out, "token create") {
		p.t.Errorf("dpkg did not treat the packages as an upgrade:\n%s", out)
	}
	if after := p.run(invocations); strings.Contains(after, before[0]) || strings.Contains(after, before[1]) {
		p.t.Errorf("invocation IDs after the upgrade = %q, want both to differ from %q", after, before)
	}
	p.wantExactOutput("cat /etc/beckon/*.env", settings)
	p.wantState("beckon", "enabled active")
	p.wantState("beckon-agent", "enabled active")
	p.waitForNode()

	p.run("systemctl disable --now beckon beckon-agent; dpkg --install /new/*.deb")
	p.wantState("beckon", "disabled inactive")
	p.wantState("beckon-agent", "disabled inactive")
	p.run("systemctl enable --now beckon beckon-agent")
}

func (p packageTest) removal() {
	p.run("dpkg --remove beckon beckon-agent; test -e /etc/beckon/server.env")
	p.wantExactOutput("systemctl is-active beckon beckon-agent || true", "inactive\ninactive")
	p.run("dpkg --install /new/*.deb")
	p.wantState("beckon", "enabled active")
	p.wantState("beckon-agent", "enabled active")

	p.run("ln -sf /usr/bin/beckon-agent /usr/local/bin/beckon-agent") // as after a one-line install
	p.run("dpkg --purge beckon beckon-agent", "/var/lib/beckon ", "/var/lib/beckon-agent ")
	p.wantExactOutput("find /etc /usr ! -path '*/beckon.service.d*' -name '*beckon*'", "")
	p.run("test -n \"$(ls /var/lib/beckon-agent)\"; dpkg --install /new/beckon.deb")
	p.run("beckon node list", "web-1") // with the token from before the purge
}
