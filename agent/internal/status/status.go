// Package status tracks the running agent's health and publishes it in a file
// for `beckon-agent status`.
package status

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/versions"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable"
)

// fileName is the status file in the state directory. It is informational, so it
// is written without fsync and can be deleted safely.
const fileName = "status.json"

// Status describes a node and its agent.
type Status struct {
	NodeID string `json:"node_id"`
	Name   string `json:"name"`
	Server string `json:"server"`
	// CertificateExpiresAt is zero once the node is revoked.
	CertificateExpiresAt time.Time `json:"certificate_expires_at,omitzero"`
	// Agent is "running", "stopped" or "revoked".
	Agent string `json:"agent"`
	// ApprovalCode is set while the node awaits an operator's approval.
	ApprovalCode string `json:"approval_code,omitempty"`
	// LastHeartbeatAt is the time of the last successful heartbeat.
	LastHeartbeatAt *time.Time `json:"last_heartbeat_at,omitempty"`
	// LastFailure is the most recent error since that heartbeat.
	LastFailure string `json:"last_failure,omitempty"`
	// DiskFull reports that the state directory's file system has no free space,
	// so the other fields may be out of date.
	DiskFull bool `json:"disk_full,omitempty"`
	// Upgrade is omitted if the machine has never been asked to upgrade.
	Upgrade *Upgrade `json:"upgrade,omitempty"`

	// The remaining fields are set only while the agent is running.

	PID int `json:"pid,omitempty"`
	// Version is the version of the running agent.
	Version string `json:"version,omitempty"`
	// UpgradesDisabled is the reason why the agent refuses remote upgrades.
	UpgradesDisabled string `json:"upgrades_disabled,omitempty"`
	// Transport is "stream", "long_poll" or "interval".
	Transport string `json:"transport,omitempty"`
	// TransportReason explains why a better transport is not in use.
	TransportReason string     `json:"transport_reason,omitempty"`
	TransportSince  *time.Time `json:"transport_since,omitempty"`
	// ClockSkewS is the local time minus the server's time, in seconds.
	ClockSkewS *int64 `json:"clock_skew_s,omitempty"`
	// ProxyRoute describes the forward proxy in use, or why there is none.
	ProxyRoute string `json:"proxy_route,omitempty"`
	// Proxy identifies the proxy that intercepts TLS, if any.
	Proxy *api.Proxy `json:"proxy,omitempty"`
	// Runtimes is the health of each runtime, by name.
	Runtimes map[string]api.RuntimeHealth `json:"runtimes,omitempty"`
	// Isolation reports whether the node offers managed databases.
	Isolation *Isolation `json:"isolation,omitempty"`
	// Mesh is omitted unless the node has the mesh enabled.
	Mesh *Mesh `json:"mesh,omitempty"`
}

// Mesh is the state of the node's WireGuard mesh.
type Mesh struct {
	Health api.MeshHealth `json:"health"`
	// Unreachable lists the first few peers whose tunnel does not work.
	Unreachable []api.MeshPeerStatus `json:"unreachable,omitempty"`

	// The remaining fields are set if the interface exists.

	Interface string `json:"interface,omitempty"`
	Address   string `json:"address,omitempty"` // with the prefix length
	Driver    string `json:"driver,omitempty"`  // "kernel" or "userspace"
	MTU       int    `json:"mtu,omitempty"`
}

// String summarizes the mesh in one line.
func (m Mesh) String() string {
	if !m.Health.Ready {
		return strings.TrimSuffix(fmt.Sprintf("not ready (%s): %s", m.Health.Reason, m.Health.Message), ": ")
	}
	return fmt.Sprintf("%s on %s (%s WireGuard, MTU %d), recent handshakes with %d of %d peers",
		m.Address, m.Interface, m.Driver, m.MTU, m.Health.Connected, m.Health.Peers)
}

// Isolation is the result of the isolation self-check. The zero value means that
// it passed, so the node offers managed databases.
type Isolation struct {
	Disabled bool   `json:"disabled,omitempty"` // managed databases are turned off
	Error    string `json:"error,omitempty"`    // why the node does not offer them
}

// Upgrade is the most recent upgrade request and the versions on the machine.
type Upgrade struct {
	versions.Outcome
	// The remaining fields are set if an upgrade has replaced the installed version.

	InstalledVersion string `json:"installed_version,omitempty"`
	ActiveVersion    string `json:"active_version,omitempty"`
	// FallbackVersion is used if the active version no longer starts.
	FallbackVersion string `json:"fallback_version,omitempty"`
}

// String describes the request, for example "1.2.0 failed: REASON".
func (u Upgrade) String() string {
	return strings.TrimSuffix(fmt.Sprintf("%s %s: %s", u.Version, u.State, u.Message), ": ")
}

func readUpgrade(stateDir string, log *slog.Logger) *Upgrade {
	r, err := versions.In(stateDir).Read()
	if err != nil {
		log.Warn("cannot read the upgrade record", "err", err)
	}
	if r.Latest() == nil {
		return nil
	}
	u := &Upgrade{Outcome: *r.Latest()}
	if r.Active != nil {
		u.InstalledVersion, u.ActiveVersion, u.FallbackVersion = r.InstalledVersion, r.Active.Version, r.InstalledVersion
	}
	if r.Fallback != nil {
		u.FallbackVersion = r.Fallback.Version
	}
	return u
}

// Read returns the status of the node in stateDir, whether or not its agent is
// running. It returns [state.ErrNotJoined] if there is no identity.
func Read(stateDir string, log *slog.Logger) (s Status, err error) {
	if _, err := os.Stat(stateDir); errors.Is(err, fs.ErrNotExist) {
		return s, state.ErrNotJoined
	}
	dir := state.OpenReadOnly(stateDir, time.Now, log)
	id, err := dir.Identity()
	if err != nil {
		return s, err
	}
	revoked, err := dir.Revocation()
	switch {
	case err != nil:
		return s, err
	case revoked.AppliesTo(id) && revoked.Name != "": // the identity has been deleted
		return Status{NodeID: revoked.NodeID, Name: revoked.Name, Server: revoked.Server, Agent: "revoked"}, nil
	case id == nil:
		return s, state.ErrNotJoined
	}
	if data, err := os.ReadFile(dir.Path(fileName)); err == nil {
		if err := json.Unmarshal(data, &s); err != nil {
			log.Warn("cannot parse the status file", "err", err)
		}
	}
	switch {
	case revoked.AppliesTo(id):
		s = Status{Agent: "revoked"}
	case !processExists(s.PID):
		s = Status{Agent: "stopped", LastHeartbeatAt: s.LastHeartbeatAt, LastFailure: s.LastFailure}
	default:
		s.Agent = "running"
	}
	s.DiskFull, s.Upgrade = diskFull(stateDir), readUpgrade(stateDir, log)
	s.NodeID, s.Name = id.NodeID, id.Name
	s.CertificateExpiresAt, s.ApprovalCode = id.ValidUntil(), string(id.ApprovalCode)
	cached, err := dir.LoadCachedState(id.NodeID)
	s.Server = cmp.Or(cached.Server, id.Server)
	return s, err
}

// diskFull reports whether dir's file system is known to have no free space.
func diskFull(dir string) bool {
	var stat syscall.Statfs_t
	return syscall.Statfs(dir, &stat) == nil && stat.Blocks > 0 && stat.Bavail == 0
}

// processExists reports whether pid is running as any user.
func processExists(pid int) bool {
	return pid > 0 && syscall.Kill(pid, 0) != syscall.ESRCH
}

// write atomically replaces the status file.
func write(dir *state.Dir, s Status) error {
	data, err := json.Marshal(s)
	if err != nil {
		return err
	}
	path := dir.Path(fileName)
	temp, err := os.CreateTemp(filepath.Dir(path), ".tmp-status-")
	if err != nil {
		return err
	}
	_, err = temp.Write(data)
	if err = errors.Join(err, temp.Close()); err == nil {
		err = durable.Rename(temp.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(temp.Name()))
	}
	return nil
}

// FormatError formats err for display, putting a server error's code last.
func FormatError(err error) string {
	if apiErr, ok := errors.AsType[*api.Error](err); ok {
		return fmt.Sprintf("%s (%s)", apiErr.Detail, apiErr.Code)
	}
	return err.Error()
}
