package systemd

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/engine"
)

// startDockerScript installs Docker and iptables from /opt/docker and starts the
// daemon. The machine is not privileged, because systemd would then change the
// host's kernel settings, so the script makes writable only what Docker needs.
const startDockerScript = `set -e
triplet=$(uname -m)-linux-gnu
cd /opt/docker/usr
ln -s $PWD/sbin/dockerd $PWD/sbin/docker-proxy $PWD/sbin/runc $PWD/bin/containerd* /usr/local/sbin
ln -s $PWD/bin/tini-static /usr/local/sbin/docker-init
for name in iptables ip6tables; do
	for suffix in '' -save -restore; do ln -s $PWD/sbin/xtables-nft-multi /usr/local/sbin/$name$suffix; done
done
ln -s $PWD/lib/$triplet/xtables /usr/lib/$triplet
printf '%s\n' /opt/docker/usr/lib/$triplet /opt/docker/lib/$triplet >/etc/ld.so.conf.d/zz-docker.conf
ldconfig -X

mount --bind /proc/sys/net /proc/sys/net
for dir in /proc/sys/net $(awk '$3 ~ /^cgroup/ { print $2 }' /proc/mounts); do mount -o remount,bind,rw $dir; done
systemd-run --unit docker --service-type notify --property Delegate=yes \
	dockerd --host unix:///run/docker.sock --host unix:///opt/engine/api.sock --dns 127.0.0.1 ||
	{ journalctl --unit docker; exit 1; }`

// BootWithDocker is like [Host.Boot] for a machine that runs its own Docker
// Engine, which has no images and does not start again after a reboot. It also
// returns a client for that engine.
func (h *Host) BootWithDocker(t testing.TB, name string, flags ...string) (*Machine, *engine.Engine) {
	t.Helper()
	root, client := engine.Debian12Root(t), engine.NewClient(t)
	m := h.Boot(t, name, append([]string{
		"--cap-add", "NET_ADMIN", "--cap-add", "SYS_PTRACE", "--security-opt", "seccomp=unconfined",
		"--volume", "/var/lib/docker", // overlayfs cannot be nested
		"--volume", filepath.Join(root, "usr") + ":/opt/docker/usr:ro",
		"--volume", filepath.Join(root, "lib") + ":/opt/docker/lib:ro",
		"--volume", filepath.Dir(strings.TrimPrefix(client.Host, "unix://")) + ":/opt/engine",
	}, flags...)...)
	m.Run(startDockerScript)
	return m, client
}
