package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/mesh"
	"github.com/beckon-fleet/beckon/agent/internal/process"
	"github.com/beckon-fleet/beckon/agent/internal/state"
)

func meshDir(cfg Config) string { return process.NamedDir(cfg.StateDir, "mesh") }

// newMesh constructs the service that connects the node to the mesh, the WireGuard
// network between nodes.
func newMesh(cfg Config, s services) (*mesh.Manager, error) {
	ns, err := s.dir.Namespace()
	if err != nil {
		return nil, err
	}
	return mesh.New(mesh.Config{
		Allowed: cfg.Mesh, Names: mesh.NewNames(ns.Name, meshDir(cfg)), State: s.dir, Node: s.node,
		Proxy: s.ingress, Server: s.client, Status: s.tracker, Heartbeat: s.trigger.Wakeup, Log: cfg.Log,
	}), nil
}

// uninstallNetworking removes the ingress proxy and the mesh interface of a node
// that has left the fleet or was revoked. It proceeds even if ctx is done.
func uninstallNetworking(ctx context.Context, cfg Config) error {
	ifInstalled := func(path string, uninstall func(context.Context, Config, *state.Dir) error) error {
		if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
		defer cancel()
		dir, err := state.Open(cfg.StateDir, cfg.Clock, cfg.Log)
		if err != nil {
			return err
		}
		return uninstall(ctx, cfg, dir)
	}
	return errors.Join(ifInstalled(meshDir(cfg), uninstallMesh), ifInstalled(ingressDir(cfg), uninstallIngress))
}

func uninstallMesh(ctx context.Context, cfg Config, dir *state.Dir) error {
	ns, err := dir.Namespace()
	if err != nil {
		return err
	}
	if err := mesh.Uninstall(ctx, mesh.NewNames(ns.Name, meshDir(cfg))); err != nil {
		return fmt.Errorf("remove the mesh: %w", err)
	}
	return nil
}
