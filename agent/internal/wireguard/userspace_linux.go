package wireguard

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/process"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/internal/durable"
)

// Files in the runtime directory. The WireGuard process keeps running while the agent
// is upgraded, so their names and formats must not change.
const (
	socketFile = "wireguard.sock"
	// configFile is loaded when the process starts. It is the body of a UAPI set
	// request whose first line is listen_port.
	configFile = "wireguard.conf"
)

const (
	// requestTimeout is how long the process may take to respond before it is
	// considered hung.
	requestTimeout = 10 * time.Second
	startTimeout   = 30 * time.Second
)

var identity = workload.Identity{App: "wireguard", Service: "tunnel", Replica: 1, ConfigHash: "0"}

// userspaceDriver runs [Serve] under a supervisor and configures it through a Unix
// socket. It does not use wgctrl, which expects the sockets of all network
// namespaces in one directory.
type userspaceDriver struct {
	name       string
	runtimeDir string
	processes  *process.Driver
}

func newUserspaceDriver(opts Options) *userspaceDriver {
	return &userspaceDriver{
		name: opts.Name, runtimeDir: opts.RuntimeDir, processes: process.New(process.Config{Dir: opts.Dir}),
	}
}

func (u *userspaceDriver) status() (Status, error) {
	response, err := u.request("get=1\n\n")
	if err != nil {
		return Status{}, err
	}
	return parseStatus(response)
}

// apply saves the peers before it changes them, so that a crash of the process
// cannot bring back a removed peer.
func (u *userspaceDriver) apply(diff peerDiff) error {
	saved, err := os.ReadFile(filepath.Join(u.runtimeDir, configFile))
	if err != nil {
		return err
	}
	settings, _, _ := strings.Cut(string(saved), "public_key=")
	if err := u.saveConfig(settings + formatPeers(nil, diff.result)); err != nil {
		return err
	}
	_, err = u.request("set=1\n" + formatPeers(diff.remove, diff.set) + "\n")
	return err
}

func (u *userspaceDriver) saveConfig(text string) error {
	return durable.Write(filepath.Join(u.runtimeDir, configFile), []byte(text), 0o600)
}

// request sends a UAPI request and returns the response without its status line.
func (u *userspaceDriver) request(text string) (string, error) {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: filepath.Join(u.runtimeDir, socketFile)})
	if err != nil {
		return "", fmt.Errorf("the WireGuard process is not running: %w", err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(requestTimeout)) // fails only after Close
	var response []byte
	_, err = io.WriteString(conn, text)
	if err = errors.Join(err, conn.CloseWrite()); err == nil {
		response, err = io.ReadAll(conn)
	}
	if err != nil {
		return "", fmt.Errorf("the WireGuard process does not respond: %w", err)
	}
	body, errno, _ := strings.Cut(string(response), "errno=")
	if errno != "0\n\n" {
		return "", fmt.Errorf("the WireGuard process failed a request (errno %q)", strings.TrimSpace(errno))
	}
	return body, nil
}

// configure applies cfg by starting a new WireGuard process. The running process has
// dropped its privileges, so it cannot reopen its sockets with the same options.
func (u *userspaceDriver) configure(ctx context.Context, cfg Config) error {
	if err := u.stop(ctx); err != nil {
		return err
	}
	if err := checkPort(ctx, cfg.ListenPort); err != nil {
		return err
	}
	_, owner, err := u.processes.EnsureDataDir(identity.App)
	if err != nil {
		return err
	}
	if owner == nil {
		return errors.New("the agent must run as root")
	}
	if err := os.Mkdir(u.runtimeDir, 0o700); err != nil {
		return err
	}
	if err := u.saveConfig(formatSettings(cfg)); err != nil {
		return err
	}
	spec := process.Spec{
		Identity: identity, ID: strings.ToLower(rand.Text()),
		// /proc/self/exe is the supervisor's own binary. This path works even after an
		// upgrade has deleted the file.
		Command:     []string{"/proc/self/exe", ServeCommand, u.name, u.runtimeDir, strconv.Itoa(owner.UID)},
		StartAsRoot: true, Restart: process.Always, StopSignal: syscall.SIGKILL,
	}
	if err := u.processes.Create(spec, func(string, *process.Owner) error { return nil }); err != nil {
		return err
	}
	if err := u.processes.Start(ctx, spec.ID); err != nil {
		return err
	}
	return u.waitUntilReady(ctx, spec.ID)
}

func (u *userspaceDriver) waitUntilReady(ctx context.Context, id string) error {
	for start := time.Now(); ctx.Err() == nil; retry.Sleep(ctx, 20*time.Millisecond) {
		if _, err := u.status(); err == nil {
			return nil
		}
		if p, _, _ := u.processes.Inspect(id); p.Exit != nil || time.Since(start) > startTimeout {
			lines, _ := process.NewRuntime(u.processes).Tail(ctx, id, 1) // only for the message
			return fmt.Errorf("the WireGuard process failed to start: %s", strings.Join(lines, ""))
		}
	}
	return ctx.Err()
}

// stop kills the process and deletes its configuration.
func (u *userspaceDriver) stop(ctx context.Context) error {
	if err := ctx.Err(); err != nil { // with ctx done, no replacement process could start
		return err
	}
	instances, err := u.processes.List(identity.App)
	for _, p := range instances {
		err = errors.Join(err, u.processes.Remove(ctx, p.ID))
	}
	return errors.Join(err, os.RemoveAll(u.runtimeDir))
}
