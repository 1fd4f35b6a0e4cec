package docker

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"
)

// An attachment describes a network and a container's endpoint on it.
type attachment struct {
	Name     string                `json:"name"` // the network's name in the engine
	Network  api.NetworkSpec       `json:"network,omitzero"`
	Endpoint api.NetworkAttachment `json:"endpoint"`
}

func (a attachment) sameNetwork(other attachment) bool { return a.Name == other.Name }

// configHash returns a hash of the network's settings. If the hash changes, the
// network must be recreated.
func (a attachment) configHash() string {
	spec := a.Network
	spec.Driver = cmp.Or(spec.Driver, "bridge")
	encoded, _ := json.Marshal(spec) // cannot fail: the spec has only strings and booleans
	return shortHash(string(encoded))
}

func (a attachment) endpointSettings() (settings *network.EndpointSettings, err error) {
	e := a.Endpoint
	settings = &network.EndpointSettings{
		Aliases:    e.Aliases,
		MacAddress: network.HardwareAddr(parseSetting(&err, "mac_address", e.MACAddress, net.ParseMAC)),
	}
	if e.IPv4Address != "" || e.IPv6Address != "" {
		settings.IPAMConfig = &network.EndpointIPAMConfig{
			IPv4Address: parseSetting(&err, "ipv4_address", e.IPv4Address, netip.ParseAddr),
			IPv6Address: parseSetting(&err, "ipv6_address", e.IPv6Address, netip.ParseAddr),
		}
	}
	return settings, err
}

func (a attachment) createOptions(ns namespace, app string) (options client.NetworkCreateOptions, err error) {
	spec := a.Network
	options = client.NetworkCreateOptions{
		Driver: cmp.Or(spec.Driver, "bridge"), Options: spec.DriverOpts,
		Internal: spec.Internal, Attachable: spec.Attachable,
		Labels: ns.labels(app, spec.Labels, map[string]string{labelConfigHash: a.configHash()}),
	}
	if spec.EnableIPv6 {
		options.EnableIPv6 = new(true)
	}
	for _, subnet := range spec.Subnets {
		pool := network.IPAMConfig{
			Subnet:     parseSetting(&err, "subnet", subnet.CIDR, netip.ParsePrefix),
			IPRange:    parseSetting(&err, "ip_range", subnet.IPRange, netip.ParsePrefix),
			Gateway:    parseSetting(&err, "gateway", subnet.Gateway, netip.ParseAddr),
			AuxAddress: map[string]netip.Addr{},
		}
		for host, addr := range subnet.AuxAddresses {
			pool.AuxAddress[host] = parseSetting(&err, "aux_addresses", addr, netip.ParseAddr)
		}
		options.IPAM = cmp.Or(options.IPAM, &network.IPAM{})
		options.IPAM.Config = append(options.IPAM.Config, pool)
	}
	return options, err
}

// find returns the networks that have the attachment's name. Before Docker
// Engine 25, an interrupted create request can leave several with the same name.
// find fails if an external network is missing, or if the agent generated the name
// and a network with that name does not belong to app.
func (a attachment) find(ns namespace, app string, all []network.Summary) (found []network.Summary, err error) {
	for _, n := range all {
		if n.Name != a.Name {
			continue
		}
		if !a.Network.External && a.Network.Name == "" && !ns.owns(app, n.Labels) {
			return nil, errorf(NameInUse, "network %s exists but does not belong to app %s: "+
				"remove it or declare it as external", a.Name, app)
		}
		found = append(found, n)
	}
	if len(found) == 0 && a.Network.External {
		return nil, errorf(Refused,
			"external network %s does not exist: create it with 'docker network create'", a.Name)
	}
	return found, nil
}

// obsoletes reports whether n, a network of the same app, must be removed
// before the attachment's network can be created.
func (a attachment) obsoletes(n network.Summary) bool {
	if n.Name == a.Name {
		return true
	}
	// A network that was renamed in the spec still holds its fixed subnet.
	return slices.ContainsFunc(a.Network.Subnets, func(subnet api.Subnet) bool {
		prefix, err := netip.ParsePrefix(subnet.CIDR)
		return err == nil && slices.ContainsFunc(subnetsOf(n), prefix.Overlaps)
	})
}

func (d *Driver) listNetworks(ctx context.Context) ([]network.Summary, error) {
	resp, err := request(ctx, d, (*client.Client).NetworkList, client.NetworkListOptions{})
	return resp.Items, err
}

// ensureNetworks creates or recreates networks as needed. It then connects the
// app's running containers that should be on them, and the container with the
// given ID, if any. It works only from the engine's state, so calling it again
// completes an interrupted call.
func (d *Driver) ensureNetworks(ctx context.Context, app string, wanted []attachment, id string) error {
	if err := d.setupLock.Acquire(ctx, 1); err != nil {
		return err
	}
	defer d.setupLock.Release(1)
	for _, a := range wanted {
		networkID, err := d.ensureNetwork(ctx, app, a, wanted)
		if err != nil {
			return err
		}
		members, err := d.listOwnContainers(ctx, app)
		if err != nil {
			return err
		}
		for _, c := range members {
			attachments := metadataOf(c.Labels).Networks
			i := slices.IndexFunc(attachments, a.sameNetwork)
			if i < 0 || c.ID != id && c.State != container.StateRunning {
				continue
			}
			// A container of another revision may have a static address outside
			// the new subnet. It is about to be replaced.
			err := d.attach(ctx, c, attachments[i], networkID)
			if err != nil && attachments[i].configHash() == a.configHash() {
				return fmt.Errorf("connect service %s to network %s: %w", c.Labels[labelService], a.Name, err)
			}
		}
	}
	return nil
}

// ensureNetwork returns the ID of the attachment's network. It creates the
// network if necessary, after removing outdated networks of the app that have
// the same name or an overlapping subnet.
func (d *Driver) ensureNetwork(ctx context.Context, app string, a attachment, wanted []attachment) (string, error) {
	all, err := d.listNetworks(ctx)
	if err != nil {
		return "", err
	}
	found, err := a.find(d.namespace, app, all)
	if err != nil {
		return "", err
	}
	for _, n := range found {
		current := len(found) == 1 && n.Labels[labelConfigHash] == a.configHash()
		if current || a.Network.External || !d.namespace.owns(app, n.Labels) {
			return n.ID, nil
		}
	}
	for _, n := range all {
		retained := n.Name != a.Name && slices.ContainsFunc(wanted, func(w attachment) bool {
			return w.Name == n.Name && w.configHash() == n.Labels[labelConfigHash]
		})
		if d.namespace.owns(app, n.Labels) && a.obsoletes(n) && !retained {
			if err := d.forceRemoveNetwork(ctx, app, n); err != nil {
				return "", fmt.Errorf("replace network %s: %w", n.Name, err)
			}
		}
	}
	id, err := d.createNetwork(ctx, app, a)
	if err != nil {
		return "", fmt.Errorf("create network %s: %w", a.Name, err)
	}
	return id, nil
}

func (d *Driver) createNetwork(ctx context.Context, app string, a attachment) (id string, err error) {
	options, err := a.createOptions(d.namespace, app)
	if err != nil {
		return "", err
	}
	created, err := requestFor(ctx, d, (*client.Client).NetworkCreate, a.Name, options)
	if err == nil || options.IPAM != nil || !isPoolExhausted(err) {
		return created.ID, err
	}
	subnet, err := d.fallbackSubnet(ctx)
	if err != nil {
		return "", err
	}
	options.IPAM = &network.IPAM{Config: []network.IPAMConfig{{Subnet: subnet}}}
	created, err = requestFor(ctx, d, (*client.Client).NetworkCreate, a.Name, options)
	return created.ID, err
}

// forceRemoveNetwork disconnects the app's containers from a network and
// removes it. It changes nothing if a container that does not belong to the app is on
// the network.
func (d *Driver) forceRemoveNetwork(ctx context.Context, app string, n network.Summary) error {
	all, err := d.listContainers(ctx, nil)
	if err != nil {
		return err
	}
	members := slices.DeleteFunc(all, func(c container.Summary) bool { return !isAttached(c, n.Name, n.ID) })
	for _, c := range members {
		if !d.namespace.ownsContainer(app, c.Labels, c.ImageID) {
			return errorf(Conflict, "container %.12s uses the network and does not belong to app %s: "+
				"disconnect it or restore the network's settings", c.ID, app)
		}
	}
	for _, c := range members {
		if err := d.detach(ctx, c.ID, n.ID); err != nil {
			return err
		}
	}
	return d.removeNetwork(ctx, n.ID)
}

// attach connects a container to a network, replacing any endpoint that refers
// to a deleted network of the same name.
func (d *Driver) attach(ctx context.Context, c container.Summary, a attachment, networkID string) error {
	if isAttached(c, a.Name, networkID) {
		return nil
	}
	settings, err := a.endpointSettings()
	if err == nil && endpointOf(c, a.Name) != nil {
		err = d.detach(ctx, c.ID, a.Name)
	}
	if err == nil {
		_, err = requestFor(ctx, d, (*client.Client).NetworkConnect, a.Name,
			client.NetworkConnectOptions{Container: c.ID, EndpointConfig: settings})
	}
	return err
}

func (d *Driver) detach(ctx context.Context, containerID, nameOrID string) error {
	_, err := requestFor(ctx, d, (*client.Client).NetworkDisconnect, nameOrID,
		client.NetworkDisconnectOptions{Container: containerID, Force: true})
	return err
}

func endpointOf(c container.Summary, networkName string) *network.EndpointSettings {
	if c.NetworkSettings == nil {
		return nil
	}
	return c.NetworkSettings.Networks[networkName]
}

// isAttached reports whether c is on a network. Docker records the network's ID
// only at the first start, and Podman reports the name in its place.
func isAttached(c container.Summary, name, id string) bool {
	e := endpointOf(c, name)
	return e != nil && (e.NetworkID == id || e.NetworkID == "" || e.NetworkID == name)
}

// removeUnusedNetworks removes the app's networks that no container refers to.
// The engine itself protects only the networks of running containers.
func (d *Driver) removeUnusedNetworks(ctx context.Context, app string) error {
	if err := d.setupLock.Acquire(ctx, 1); err != nil {
		return err
	}
	defer d.setupLock.Release(1)
	networks, err := d.listNetworks(ctx)
	if err != nil {
		return err
	}
	all, err := d.listContainers(ctx, nil)
	if err != nil {
		return err
	}
	for _, n := range networks {
		used := slices.ContainsFunc(all, func(c container.Summary) bool { return endpointOf(c, n.Name) != nil })
		if !used && d.namespace.owns(app, n.Labels) {
			err = errors.Join(err, d.removeNetwork(ctx, n.ID))
		}
	}
	return err
}

func (d *Driver) removeNetwork(ctx context.Context, id string) error {
	_, err := requestFor(ctx, d, (*client.Client).NetworkRemove, id, client.NetworkRemoveOptions{})
	return ignore(err, NotFound)
}
