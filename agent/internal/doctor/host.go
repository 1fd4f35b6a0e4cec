package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/status"
	"github.com/beckon-fleet/beckon/api"
)

// checkStateDir loads the node's identity, which supplies the default server URL and
// CA pins, and checks that the state directory is writable. It returns the saved
// network settings and the error, if any, from reading the identity.
func (c *checker) checkStateDir() (state.NetworkSettings, error) {
	const check = "state directory"
	_, err := os.Stat(c.cfg.StateDir)
	if errors.Is(err, fs.ErrNotExist) {
		c.warn(check, c.cfg.StateDir+" does not exist", "join the fleet, or specify the directory with --state")
		return state.NetworkSettings{}, nil
	}
	dir := state.OpenReadOnly(c.cfg.StateDir, c.cfg.Clock, c.cfg.Log)
	if err == nil {
		c.id, err = dir.Identity()
	}
	if err != nil {
		advice := "run this command with sudo, or as the agent's user"
		if errors.Is(err, state.ErrUnsupportedFormat) {
			advice = "" // the error explains how to fix it
		}
		c.fail(check, err, advice)
		return state.NetworkSettings{}, err
	}
	if c.id == nil {
		c.warn(check, c.cfg.StateDir+" contains no identity", "join the fleet")
		return state.NetworkSettings{}, nil
	}
	if len(c.pins) == 0 {
		c.pins = c.id.Pins()
	}
	cached, err := dir.LoadCachedState(c.id.NodeID)
	c.server = cmp.Or(c.server, cached.Server, c.id.Server)
	c.passOrFail(check, errors.Join(err, probeWrite(c.cfg.StateDir)), "node "+c.id.Name+" ("+c.id.NodeID+")",
		"free some disk space, or run this command as the agent's user")
	return c.id.Network, nil
}

// probeWrite writes and removes a file in dir. The file needs content, because an
// empty one can be created on a full disk.
func probeWrite(dir string) error {
	f, err := os.CreateTemp(dir, ".tmp-doctor-")
	if err != nil {
		return err
	}
	_, err = f.Write(make([]byte, 4096))
	return errors.Join(err, f.Close(), os.RemoveAll(f.Name()))
}

// checkDocker reports whether the node has an engine that can use the built-in
// registry.
func (c *checker) checkDocker(ctx context.Context) bool {
	var version string
	var supportErr error
	engine, err := docker.New(docker.Config{Host: c.cfg.Docker, Dial: c.network.ClientConfig.Dial})
	if err == nil {
		if version, err = engine.Version(ctx); err == nil {
			supportErr = engine.CheckRegistrySupport(ctx)
		}
		err = errors.Join(err, engine.Close())
	}
	if err != nil {
		c.warn("docker", "apps can run only as processes: "+err.Error(), "")
		return false
	}
	c.pass("docker", "version "+version)
	if errors.Is(supportErr, docker.Unsupported) {
		c.fail("registry", supportErr, "")
		return false
	}
	return true
}

// checkIsolation reports the result of the running agent's isolation self-check, which
// tests the network isolation of containers that managed databases require. It
// reports nothing if no agent is running or managed databases are turned off.
func (c *checker) checkIsolation() {
	const check = "managed databases"
	s, err := status.Read(c.cfg.StateDir, c.cfg.Log)
	switch {
	case err != nil || s.Isolation == nil || s.Isolation.Disabled:
	case s.Isolation.Error != "":
		c.warn(check, "unavailable: "+s.Isolation.Error, "")
	default:
		c.pass(check, "the isolation self-check passed")
	}
}

// checkMesh reports the state of the running agent's mesh, if it is enabled.
func (c *checker) checkMesh() {
	const check = "mesh"
	s, err := status.Read(c.cfg.StateDir, c.cfg.Log)
	switch {
	case err != nil || s.Mesh == nil:
	case s.Mesh.Health.Reason == api.MeshStarting:
		c.warn(check, s.Mesh.String(), "")
	case !s.Mesh.Health.Ready:
		c.add(check, api.FindingFailure, s.Mesh.String(), "")
	case len(s.Mesh.Unreachable) > 0:
		message := s.Mesh.String()
		for _, p := range s.Mesh.Unreachable {
			message += fmt.Sprintf("; node %s is unreachable (%s): %s", p.NodeID, p.Reason, p.Message)
			message = strings.TrimSuffix(message, ": ")
		}
		c.warn(check, message, "check that the peer is running and that UDP can reach the gateway's endpoint; "+
			"`beckon mesh status` shows both ends")
	default:
		c.pass(check, s.Mesh.String())
	}
}

// checkUpgrade reports the most recent upgrade request, if there has been one.
func (c *checker) checkUpgrade() {
	const check = "upgrade"
	s, err := status.Read(c.cfg.StateDir, c.cfg.Log)
	switch {
	case err != nil || s.Upgrade == nil:
	case s.Upgrade.State == api.UpgradeFailed || s.Upgrade.State == api.UpgradeRolledBack:
		c.warn(check, s.Upgrade.String(), "fix the cause, then run `beckon node upgrade` again")
	default:
		c.pass(check, s.Upgrade.String())
	}
}
