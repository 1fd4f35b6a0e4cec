package docker

import (
	"cmp"
	"context"
	"fmt"
)

// BridgeNameOption is the driver option that names a network's host interface.
const BridgeNameOption = "com.docker.network.bridge.name"

// Bridge is a Docker network that uses the bridge driver.
type Bridge struct {
	App       string
	Network   string // Docker network name
	Interface string // name of the network interface on the Docker host
}

// Bridges returns the bridge networks that belong to the given namespace, which
// identifies the Docker resources of one agent.
func (d *Driver) Bridges(ctx context.Context, namespaceName string) (bridges []Bridge, err error) {
	networks, err := d.listNetworks(ctx)
	for _, n := range networks {
		if n.Driver == "bridge" && (namespace{name: namespaceName}).owns("", n.Labels) {
			bridges = append(bridges, Bridge{
				App: n.Labels[labelApp], Network: n.Name,
				Interface: cmp.Or(n.Options[BridgeNameOption], fmt.Sprintf("br-%.12s", n.ID)),
			})
		}
	}
	return bridges, err
}

// CheckHostBridges returns [Unsupported] unless the engine is Docker Engine running
// as root on the agent's machine, where the host firewall covers its bridges.
func (d *Driver) CheckHostBridges(ctx context.Context) error {
	f, err := d.detectFeatures(ctx)
	switch {
	case err != nil:
		return err
	case f.podman:
		return errorf(Unsupported, "Podman is not supported: use Docker Engine")
	case !f.routable:
		return errorf(Unsupported, "Docker Desktop, rootless Docker and remote engines are not supported: "+
			"run Docker Engine as root on the agent's machine")
	}
	return nil
}
