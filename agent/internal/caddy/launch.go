package caddy

import (
	"cmp"
	"context"
	"crypto/rand"
	"debug/buildinfo"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/process"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable"
)

const (
	// minVersion is the first release that counts requests in flight by address and
	// can retry a request that has a body.
	minVersion = "2.11.4"

	startTimeout = time.Minute
	// containerMarker names a file that exists in the launcher's directory while there
	// may be a Caddy container. If the file is absent, the launcher does not ask Docker
	// for instances, because the node may not have Docker.
	containerMarker = ".container"
	imagePrefix     = "image "
)

var identity = workload.Identity{App: "caddy", Service: "proxy", Replica: 1, ConfigHash: "0"}

// Launcher starts and stops Caddy, as a supervised process or as a container. It
// is not safe for concurrent use, except for Source and UID.
type Launcher struct {
	dir        string
	runtimeDir RuntimeDir
	processes  *process.Driver
	engine     *docker.Driver
}

// NewLauncher returns a Launcher that stores Caddy's binary, output and
// certificates in dir. The engine must use a different Docker driver namespace than
// apps do, so that Caddy's container is not mistaken for an app.
func NewLauncher(dir string, runtimeDir RuntimeDir, engine *docker.Driver) *Launcher {
	return &Launcher{dir: dir, runtimeDir: runtimeDir, engine: engine, processes: process.New(process.Config{Dir: dir})}
}

// RuntimeDir returns the directory that the agent shares with Caddy.
func (l *Launcher) RuntimeDir() RuntimeDir { return l.runtimeDir }

// UID returns the user ID that Caddy runs as, or will once it is started. It is safe
// for concurrent use.
func (l *Launcher) UID() (int, error) {
	_, owner, err := l.processes.EnsureDataDir(identity.App)
	if err != nil || owner == nil {
		return os.Geteuid(), err
	}
	return owner.UID, nil
}

// Source describes the last Caddy that was started, as "caddy VERSION" or
// "image REFERENCE".
func (l *Launcher) Source() string {
	source, _ := os.ReadFile(l.runtimeDir.path(sourceFile)) // missing before the first start
	return string(source)
}

// UsesOtherImage reports whether Caddy runs from an image and was started with a
// different image setting. A new default image does not count, so that upgrading the
// agent never restarts Caddy.
func (l *Launcher) UsesOtherImage(image string) bool {
	setting, err := os.ReadFile(l.runtimeDir.path(imageSettingFile))
	return err == nil && string(setting) != image && strings.HasPrefix(l.Source(), imagePrefix)
}

// Running reports whether Caddy was started during this boot and has not exited.
func (l *Launcher) Running(ctx context.Context) bool {
	return l.Source() != "" && slices.ContainsFunc(l.runtimes(), func(r workload.Runtime) bool {
		instances, _ := r.List(ctx, identity.App) // Start reports a broken runtime
		return len(instances) > 0 && instances[0].State == workload.Running
	})
}

func (l *Launcher) runtimes() []workload.Runtime {
	runtimes := []workload.Runtime{process.NewRuntime(l.processes)}
	if _, err := os.Stat(filepath.Join(l.dir, containerMarker)); err == nil {
		runtimes = append(runtimes, l.engine)
	}
	return runtimes
}

// Start replaces any existing Caddy with one that has no routes, and waits for its
// admin API. It uses the caddy binary on the PATH if that is recent enough, and
// otherwise the given image or the default one. If neither is usable, it changes
// nothing.
func (l *Launcher) Start(ctx context.Context, imageSetting string) error {
	image := cmp.Or(imageSetting, api.DefaultCaddyImage)
	binary, version, binaryErr := findBinary(ctx)
	var pulled docker.Image
	if binaryErr != nil {
		var err error
		pulled, err = l.engine.EnsureImage(ctx, docker.ImageRequest{Reference: image, Policy: api.PullMissing})
		if err == nil {
			err = l.checkImage(ctx, image, pulled.ID)
		}
		if err != nil {
			return fmt.Errorf("%w, and image %s cannot be used (%w); install Caddy %s or later on the agent's PATH, "+
				"or set a recent image that the node can pull", binaryErr, image, err, minVersion)
		}
	}
	if err := l.removeInstances(ctx); err != nil {
		return err
	}
	dataDir, owner, err := l.processes.EnsureDataDir(identity.App)
	if err != nil {
		return err
	}
	initial, err := json.Marshal(object{"admin": adminConfig(l.runtimeDir)})
	err = errors.Join(err, l.runtimeDir.grantAccess(owner), l.runtimeDir.write(configFile, initial),
		l.runtimeDir.write(imageSettingFile, []byte(imageSetting)))
	if err != nil {
		return err
	}
	if binaryErr != nil {
		id, err := l.createContainer(ctx, image, pulled.ID, dataDir, owner)
		if err != nil {
			return err
		}
		return l.startInstance(ctx, l.engine, id, imagePrefix+image)
	}
	id, err := l.createProcess(binary, dataDir)
	if err != nil {
		return err
	}
	return l.startInstance(ctx, process.NewRuntime(l.processes), id, "caddy "+version)
}

func findBinary(ctx context.Context) (path, version string, err error) {
	if path, err = exec.LookPath("caddy"); err != nil {
		return "", "", errors.New("caddy is not installed")
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, path, "version").Output()
	if err != nil {
		return "", "", fmt.Errorf("run %s version: %w", path, err)
	}
	version, _, _ = strings.Cut(strings.TrimPrefix(strings.TrimSpace(string(out)), "v"), " ")
	if info, err := buildinfo.ReadFile(path); err == nil && version == "unknown" { // built with go install
		version = strings.TrimPrefix(info.Main.Version, "v")
	}
	return path, version, checkVersion(path, version)
}

// checkImage runs "caddy version" in an image and returns an error if the version is
// older than minVersion. It accepts an image whose version cannot be parsed.
func (l *Launcher) checkImage(ctx context.Context, image, imageID string) error {
	id := identity
	id.App = "caddy-version"
	inst, err := l.engine.Create(ctx, workload.InstanceSpec{Identity: id, ImageID: imageID, Config: api.Service{
		Image: image, Entrypoint: []string{"caddy"}, Command: []string{"version"},
		Container: api.ContainerOptions{NetworkMode: "none", Logging: &api.Logging{Driver: "json-file"}},
	}})
	if err != nil {
		return err
	}
	defer l.engine.Remove(context.WithoutCancel(ctx), inst.ID) // the next check replaces a leftover
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for err = l.engine.Start(ctx, inst.ID); err == nil && inst.State != workload.Exited; {
		retry.Sleep(ctx, 100*time.Millisecond)
		inst, err = l.engine.Inspect(ctx, inst.ID)
	}
	if err != nil {
		return err
	}
	lines, err := l.engine.Tail(ctx, inst.ID, 1)
	version, _, _ := strings.Cut(strings.TrimPrefix(strings.Join(lines, ""), "v"), " ")
	if err != nil || parseVersion(version)[0] == 0 {
		return err
	}
	return checkVersion(image, version)
}

func checkVersion(name, version string) error {
	if slices.Compare(parseVersion(version), parseVersion(minVersion)) < 0 {
		return fmt.Errorf("%s is %w (version %.40s)", name, ErrTooOld, version)
	}
	return nil
}

func parseVersion(text string) []int {
	v := make([]int, 3)
	_, _ = fmt.Sscanf(text, "%d.%d.%d", &v[0], &v[1], &v[2]) // missing parts are zero
	return v
}

func (l *Launcher) arguments() []string {
	return []string{"run", "--config", l.runtimeDir.path(configFile)}
}

// environment returns Caddy's environment, including the agent's proxy variables
// for ACME requests. It omits HTTP_PROXY, which would apply to upstreams.
func environment() map[string]string {
	env := map[string]string{"XDG_DATA_HOME": "data", "XDG_CONFIG_HOME": "data"}
	for _, name := range []string{"HTTPS_PROXY", "https_proxy", "NO_PROXY", "no_proxy"} {
		if value := os.Getenv(name); value != "" {
			env[name] = value
		}
	}
	return env
}

// createProcess creates the supervised Caddy process. It copies the binary into the
// process's directory and adds a relative symlink to dataDir, because Caddy's user
// may not have access to the parent directories of the binary or of dataDir.
func (l *Launcher) createProcess(binary, dataDir string) (id string, err error) {
	spec := process.Spec{
		Identity: identity, ID: strings.ToLower(rand.Text()), Command: append([]string{"./caddy"}, l.arguments()...),
		Restart: process.Always, StopSignal: syscall.SIGTERM, StopGracePeriod: 10 * time.Second, PrivilegedPorts: true,
	}
	for name, value := range environment() {
		spec.Env = append(spec.Env, name+"="+value)
	}
	relative, err := filepath.Rel(l.processes.RootDir(identity.App, spec.ID), dataDir)
	if err != nil {
		return "", err
	}
	return spec.ID, l.processes.Create(spec, func(root string, _ *process.Owner) error {
		return errors.Join(
			copyExecutable(binary, filepath.Join(root, "caddy")), os.Symlink(relative, filepath.Join(root, "data")))
	})
}

func copyExecutable(from, to string) error {
	src, err := os.Open(from)
	if err != nil {
		return err
	}
	defer src.Close()
	dst, err := os.Create(to)
	if err != nil {
		return err
	}
	_, err = io.Copy(dst, src)
	return errors.Join(err, dst.Chmod(0o755), dst.Close())
}

func (l *Launcher) createContainer(
	ctx context.Context, image, imageID, dataDir string, owner *process.Owner,
) (id string, err error) {
	if owner == nil {
		owner = &process.Owner{UID: os.Geteuid(), GID: os.Getegid()}
	}
	if err := durable.Write(filepath.Join(l.dir, containerMarker), nil, 0o600); err != nil {
		return "", err
	}
	service := api.Service{
		Image: image, Entrypoint: []string{"caddy"}, Command: l.arguments(), Env: environment(),
		Restart: api.RestartAlways,
		Mounts: []api.Mount{
			{Type: api.MountBind, Source: dataDir, Target: "/data"},
			{Type: api.MountBind, Source: string(l.runtimeDir), Target: string(l.runtimeDir)},
		},
		Container: api.ContainerOptions{
			// From the host network, Caddy can reach every app network without
			// attaching to it. It needs the host's PID namespace because upstream
			// files refer to host PIDs.
			NetworkMode: "host", PID: "host", UsernsMode: "host",
			User: fmt.Sprintf("%d:%d", owner.UID, owner.GID), WorkingDir: "/", ReadOnly: true,
			CapDrop: []string{"ALL"}, CapAdd: []string{"NET_BIND_SERVICE"},
		},
	}
	inst, err := l.engine.Create(ctx, workload.InstanceSpec{Identity: identity, ImageID: imageID, Config: service})
	return inst.ID, err
}

func (l *Launcher) startInstance(ctx context.Context, runtime workload.Runtime, id, source string) error {
	if err := l.runtimeDir.write(sourceFile, []byte(source)); err != nil {
		return err
	}
	if err := runtime.Start(ctx, id); err != nil {
		return fmt.Errorf("start %s: %w", source, err)
	}
	admin := NewAdmin(l.runtimeDir)
	for start := time.Now(); admin.Ping(ctx) != nil; retry.Sleep(ctx, 100*time.Millisecond) {
		if ctx.Err() != nil || time.Since(start) > startTimeout || !l.Running(ctx) {
			lines, _ := runtime.Tail(ctx, id, 3) // only for the message
			return fmt.Errorf("%s failed to start: %s", source, strings.Join(lines, "; "))
		}
	}
	return nil
}

func (l *Launcher) removeInstances(ctx context.Context) error {
	for _, runtime := range l.runtimes() {
		instances, err := runtime.List(ctx, identity.App)
		for _, inst := range instances {
			_ = runtime.Stop(ctx, inst.ID) // Remove kills it if necessary
			err = errors.Join(err, runtime.Remove(ctx, inst.ID))
		}
		if err != nil {
			return fmt.Errorf("stop Caddy: %w", err)
		}
	}
	return os.RemoveAll(filepath.Join(l.dir, containerMarker))
}

// Stop stops Caddy and deletes the runtime directory. It retains issued
// certificates and the internal CA.
func (l *Launcher) Stop(ctx context.Context) error {
	return errors.Join(l.removeInstances(ctx), os.RemoveAll(string(l.runtimeDir)))
}

// Uninstall is like Stop, but also deletes all certificates and keys.
func (l *Launcher) Uninstall(ctx context.Context) error {
	if err := l.Stop(ctx); err != nil { // keep the state for a retry; delete only the data
		dataDir, _, dirErr := l.processes.EnsureDataDir(identity.App)
		return errors.Join(err, dirErr, os.RemoveAll(dataDir))
	}
	return os.RemoveAll(l.dir)
}
