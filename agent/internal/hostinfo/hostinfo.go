// Package hostinfo reads the machine's properties, capacity and resource usage.
// Values that cannot be read are omitted, not reported as zero.
package hostinfo

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// machineIDSalt is hashed with the machine ID to avoid disclosing it. Other
// software uses the ID as a secret.
const machineIDSalt = "beckon-machine:v1:"

// Capacity returns a heartbeat with the core count, memory size and disk size
// filled in. The disk is the file system that contains dir.
func Capacity(dir string) (api.HeartbeatRequest, error) {
	memory, err := memoryBytes()
	if err != nil {
		return api.HeartbeatRequest{}, fmt.Errorf("read memory size: %w", err)
	}
	var disk syscall.Statfs_t
	if err := syscall.Statfs(dir, &disk); err != nil {
		return api.HeartbeatRequest{}, fmt.Errorf("read disk size of %s: %w", dir, err)
	}
	return api.HeartbeatRequest{
		CPUCores: runtime.NumCPU(), MemBytes: memory, DiskBytes: int64(disk.Blocks) * int64(disk.Bsize),
	}, nil
}

// Hello returns the host properties that rarely change.
func Hello() *api.Hello {
	return &api.Hello{
		BootID:       readTrimmed("/proc/sys/kernel/random/boot_id"),
		Hostname:     Hostname(),
		OS:           runtime.GOOS,
		Arch:         runtime.GOARCH,
		Kernel:       readTrimmed("/proc/sys/kernel/osrelease"),
		Installation: &api.Installation{Kind: Installation()},
	}
}

// Hostname returns the host name, or "" if it is unavailable.
func Hostname() string {
	name, err := os.Hostname()
	if err != nil {
		return ""
	}
	return name
}

// Container is the [Installation] of an agent in an application container.
const Container = "container"

// Installation returns how the agent was started: "systemd", [Container] or "manual".
// A container that boots systemd counts as a machine.
func Installation() string {
	switch {
	case os.Getenv("INVOCATION_ID") != "":
		return "systemd"
	case exists("/run/systemd/system"):
		return "manual"
	case exists("/.dockerenv"), exists("/run/.containerenv"),
		os.Getenv("container") != "", os.Getenv("KUBERNETES_SERVICE_HOST") != "":
		return Container
	}
	return "manual"
}

// ProcessStats returns the resource usage of the agent process.
func ProcessStats() *api.ProcessStats {
	stats := &api.ProcessStats{Goroutines: runtime.NumGoroutine()}
	// The second field of statm is the number of resident pages.
	var size, resident int64
	if _, err := fmt.Sscan(readTrimmed("/proc/self/statm"), &size, &resident); err == nil {
		stats.RSSBytes = resident * int64(os.Getpagesize())
	}
	return stats
}

// MachineID returns a hex-encoded salted hash of the machine ID, or "" if there
// is no valid ID. root is a path prefix for tests.
func MachineID(root string) string {
	for _, path := range []string{"/etc/machine-id", "/var/lib/dbus/machine-id"} {
		id := strings.ToLower(readTrimmed(root + path))
		if validMachineID(id) {
			sum := sha256.Sum256([]byte(machineIDSalt + id))
			return hex.EncodeToString(sum[:])
		}
	}
	return ""
}

// validMachineID rejects values that many misconfigured machines share: empty,
// "uninitialized", or one repeated digit.
func validMachineID(id string) bool {
	raw, err := hex.DecodeString(id)
	return err == nil && len(raw) == 16 && strings.Trim(id, id[:1]) != ""
}

func readTrimmed(path string) string {
	data, err := os.ReadFile(path)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(data))
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// Uptime returns the boot ID and the time since boot, including time suspended.
// The ID is empty if they are unavailable.
func Uptime() (bootID string, up time.Duration) {
	var seconds float64
	if _, err := fmt.Sscan(readTrimmed("/proc/uptime"), &seconds); err != nil {
		return "", 0
	}
	return readTrimmed("/proc/sys/kernel/random/boot_id"), time.Duration(seconds * float64(time.Second))
}
