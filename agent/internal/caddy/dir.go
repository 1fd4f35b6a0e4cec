// Package caddy runs and configures the Caddy web server as the node's reverse
// proxy. Caddy runs under its own user ID and outlives the agent.
package caddy

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/beckon-fleet/beckon/agent/internal/hostinfo"
	"github.com/beckon-fleet/beckon/agent/internal/process"
	"github.com/beckon-fleet/beckon/agent/internal/upstream"
	"github.com/beckon-fleet/beckon/internal/durable"
)

// Files in a [RuntimeDir].
const (
	bootIDFile       = "boot-id"
	configFile       = "caddy.json" // the last configuration that Caddy accepted
	sourceFile       = "source"     // see Launcher.Source
	imageSettingFile = "image"      // the image passed to the last Launcher.Start
	acmeRootsFile    = "acme-roots.pem"
	probeSocket      = "probe.sock"
	writableDir      = "caddy" // the only part that Caddy can modify
	adminSocket      = writableDir + "/admin.sock"
	accessLogFile    = writableDir + "/access.log"
	tlsLogFile       = writableDir + "/tls.log"
)

// RuntimeDir is the directory that the agent shares with Caddy. Its contents are
// valid only until the next reboot.
type RuntimeDir string

// DefaultRuntimeDir returns a directory with the given name in a memory-backed
// file system, if there is one.
func DefaultRuntimeDir(name string) RuntimeDir {
	parent := "/run"
	if uid := os.Geteuid(); uid != 0 {
		parent, name = "/dev/shm", fmt.Sprintf("%s-%d", name, uid)
	}
	if _, err := os.Stat(parent); err != nil {
		parent = "/tmp"
	}
	return RuntimeDir(filepath.Join(parent, name))
}

func (d RuntimeDir) path(name string) string { return filepath.Join(string(d), name) }

// Upstreams returns the directory of the upstream files, from which Caddy reads the
// addresses of app instances.
func (d RuntimeDir) Upstreams() upstream.Dir { return upstream.Dir(d.path("upstreams")) }

// GatewayUpstreams returns the directory of a gateway's second set of upstream
// files, which also point to other nodes.
func (d RuntimeDir) GatewayUpstreams() upstream.Dir { return upstream.Dir(d.path("gateway")) }

// ProbeSocket returns the path of the agent's Unix socket to which Caddy forwards the
// status requests that gateways send over the WireGuard mesh.
func (d RuntimeDir) ProbeSocket() string { return d.path(probeSocket) }

// Prepare creates the directory, or empties it if it is from an earlier boot.
func (d RuntimeDir) Prepare() error {
	if err := os.Mkdir(string(d), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	info, err := os.Lstat(string(d))
	if err != nil {
		return err
	}
	if stat, ok := info.Sys().(*syscall.Stat_t); !ok || !info.IsDir() || int(stat.Uid) != os.Geteuid() {
		return fmt.Errorf("%s is not a directory of the agent's user: remove it", d)
	}
	bootID, _ := hostinfo.Uptime()
	if old, err := os.ReadFile(d.path(bootIDFile)); err == nil && string(old) == bootID {
		return nil
	}
	if err := errors.Join(os.RemoveAll(string(d)), os.Mkdir(string(d), 0o700)); err != nil {
		return err
	}
	return d.write(bootIDFile, []byte(bootID))
}

// grantAccess gives Caddy's user access to the directory. owner is nil if Caddy runs
// as the agent's user.
func (d RuntimeDir) grantAccess(owner *process.Owner) error {
	writable := d.path(writableDir)
	if err := errors.Join(os.RemoveAll(writable), os.Mkdir(writable, 0o700)); err != nil || owner == nil {
		return err
	}
	return errors.Join(os.Chown(writable, owner.UID, owner.GID),
		os.Chown(string(d), -1, owner.GID), os.Chmod(string(d), 0o750))
}

// write replaces a file. The mode of the directory prevents other users from reading it.
func (d RuntimeDir) write(name string, data []byte) error {
	return durable.Write(d.path(name), data, 0o644)
}
