package agent

import (
	"context"
	"fmt"

	"github.com/beckon-fleet/beckon/agent/internal/caddy"
	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/process"
	"github.com/beckon-fleet/beckon/agent/internal/state"
)

func ingressDir(cfg Config) string { return process.NamedDir(cfg.StateDir, "ingress") }

// newCaddyLauncher returns the component that starts and stops Caddy, the node's
// ingress (reverse proxy).
func newCaddyLauncher(cfg Config, dir *state.Dir) (*caddy.Launcher, error) {
	ns, err := dir.Namespace()
	if err != nil {
		return nil, err
	}
	name := ns.Name + "-ingress"
	engine, err := docker.New(docker.Config{Host: cfg.Docker, Dial: cfg.Dial, Namespace: name})
	if err != nil {
		return nil, err
	}
	return caddy.NewLauncher(ingressDir(cfg), caddy.DefaultRuntimeDir(name), engine), nil
}

// uninstallIngress stops the reverse proxy and deletes its private keys.
func uninstallIngress(ctx context.Context, cfg Config, dir *state.Dir) error {
	launcher, err := newCaddyLauncher(cfg, dir)
	if err != nil {
		return err
	}
	if err := launcher.Uninstall(ctx); err != nil {
		return fmt.Errorf("remove ingress: %w", err)
	}
	return nil
}
