package isolation

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/iptables"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

const (
	selfCheckTimeout = 3 * time.Minute
	cleanupTimeout   = 30 * time.Second
	// allowedTimeout is how long a connection that must succeed may take.
	allowedTimeout = 15 * time.Second
	// blockedTimeout is how long a connection that must fail is attempted. It
	// allows for one retransmission.
	blockedTimeout = 1500 * time.Millisecond
)

// A role is a participant in the self-check. Every role except the host is an app with
// one container and its own network. The linked app also joins the database's network.
type role string

const (
	host        role = "host"
	database    role = "database"
	linkedApp   role = "linked-app"
	unlinkedApp role = "unlinked-app"
)

var containerRoles = []role{database, linkedApp, unlinkedApp}

type connection struct{ from, to role }

// allowed lists the connections that must succeed. Each role connects to itself to
// show that its client and listener work. Otherwise, a broken probe would look like a
// connection that the firewall blocked.
var allowed = []connection{
	{host, host},
	{database, database},
	{linkedApp, linkedApp},
	{unlinkedApp, unlinkedApp},
	{linkedApp, database},
}

// blocked lists the connections that must fail. Those from the database to the
// apps' own networks are routed by the host, like any traffic to the outside.
var blocked = []connection{
	{unlinkedApp, linkedApp},
	{unlinkedApp, database},
	{database, host},
	{database, unlinkedApp},
	{database, linkedApp},
}

// selfCheck creates probe containers and tests the connections between them.
func (m *Manager) selfCheck(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, selfCheckTimeout)
	defer cancel()
	p := &probes{
		engine: m.cfg.Engine, namespace: ProbeNamespace(m.cfg.Namespace),
		containers: map[role]string{}, addresses: map[role]string{},
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		if err := p.remove(ctx); err != nil {
			m.cfg.Log.Warn("failed to remove the isolation probes", "err", err)
		}
	}()
	if err := p.remove(ctx); err != nil { // left by a crash
		return fmt.Errorf("remove old isolation probes: %w", err)
	}
	if err := p.start(ctx, m.Network(p.namespace)); err != nil {
		return fmt.Errorf("start the isolation probes: %w", err)
	}
	gateway, err := p.findAddresses(ctx)
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", netip.AddrPortFrom(gateway, 0).String())
	if err != nil {
		return fmt.Errorf("start the isolation probe on the host: %w", err)
	}
	defer listener.Close()
	p.addresses[host] = listener.Addr().String()
	if err := p.verify(ctx); err != nil {
		return fmt.Errorf("the isolation self-check failed: %w", err)
	}
	return m.checkExistingNetworks(ctx)
}

// checkExistingNetworks detects that Docker's rules were flushed. The probes can
// miss that, because Docker adds rules for their new networks.
func (m *Manager) checkExistingNetworks(ctx context.Context) error {
	var bridges []docker.Bridge
	ns := m.cfg.Namespace
	for _, namespace := range []string{ProbeNamespace(ns), ns, docker.DatabaseNamespace(ns)} {
		found, err := m.cfg.Engine.Bridges(ctx, namespace)
		if err != nil {
			return err
		}
		bridges = append(bridges, found...)
	}
	rules, err := iptables.IPv4.List(ctx, "filter")
	if err != nil {
		return err
	}
	if len(bridges) == 0 || !hasDropRule(rules, bridges[0].Interface) {
		return nil // even a probe's new network has no rule, so Docker isolates networks another way
	}
	for _, b := range bridges {
		// A network that was removed in the meantime has no interface.
		if _, err := net.InterfaceByName(b.Interface); err == nil && !hasDropRule(rules, b.Interface) {
			return fmt.Errorf("the firewall rules that isolate Docker network %s are missing: "+
				"restart Docker to restore them", b.Network)
		}
	}
	return nil
}

// probes holds the containers of one self-check.
type probes struct {
	engine     *docker.Driver
	namespace  string
	containers map[role]string // container IDs
	addresses  map[role]string // listeners, as IP:PORT
}

func (p *probes) image() string { return p.namespace + ":isolation" }

func (p *probes) start(ctx context.Context, databaseNetwork api.NetworkSpec) error {
	r, w := io.Pipe()
	defer r.Close()
	go func() { w.CloseWithError(writeProbeImage(ctx, w)) }()
	imageID, err := p.engine.ImportImage(ctx, p.image(), r)
	if err != nil {
		return err
	}
	const link = "link"
	databaseNetwork.Name = p.namespace + "_database"
	for _, role := range containerRoles {
		spec := workload.InstanceSpec{
			Identity: workload.Identity{App: string(role), Service: "probe", Replica: 1, ConfigHash: "0"},
			ImageID:  imageID,
			Config: api.Service{
				Image: p.image(), Command: []string{probeBinary, ProbeCommand}, Restart: api.RestartNo,
				Networks:  map[string]api.NetworkAttachment{api.DefaultNetwork: {}},
				Container: api.ContainerOptions{User: "65534:65534", ReadOnly: true, CapDrop: []string{"ALL"}},
			},
		}
		switch role {
		case database:
			spec.Networks = map[string]api.NetworkSpec{api.DefaultNetwork: databaseNetwork}
		case linkedApp:
			spec.Config.Networks[link] = api.NetworkAttachment{}
			spec.Networks = map[string]api.NetworkSpec{link: {Name: databaseNetwork.Name, External: true}}
		}
		instance, err := p.engine.Create(ctx, spec)
		if err != nil {
			return err
		}
		p.containers[role] = instance.ID
		if err := p.engine.Start(ctx, instance.ID); err != nil {
			return err
		}
	}
	return nil
}

// findAddresses records the address of each container on its own network. It
// returns the host's address on the database's network.
func (p *probes) findAddresses(ctx context.Context) (gateway netip.Addr, err error) {
	bridges, err := p.engine.Bridges(ctx, p.namespace)
	if err != nil {
		return gateway, err
	}
	instances, err := p.engine.List(ctx, "")
	if err != nil {
		return gateway, err
	}
	for _, b := range bridges {
		subnet, err := interfacePrefix(b.Interface)
		if err != nil {
			return gateway, err
		}
		if role(b.App) == database {
			gateway = subnet.Addr()
		}
		for _, instance := range instances {
			for text := range strings.FieldsSeq(instance.Addresses) {
				if ip, _ := netip.ParseAddr(text); instance.App == b.App && subnet.Contains(ip) {
					p.addresses[role(b.App)] = netip.AddrPortFrom(ip, api.PostgresPort).String()
				}
			}
		}
	}
	for _, role := range containerRoles {
		if p.addresses[role] == "" {
			output, _ := p.engine.Tail(ctx, p.containers[role], 3)
			return gateway, fmt.Errorf("the isolation probe %s is not running: %s",
				role, strings.Join(output, " "))
		}
	}
	return gateway, nil
}

// interfacePrefix returns the IPv4 address and prefix length of an interface.
func interfacePrefix(name string) (netip.Prefix, error) {
	if i, err := net.InterfaceByName(name); err == nil {
		addresses, _ := i.Addrs()
		for _, address := range addresses {
			if prefix, err := netip.ParsePrefix(address.String()); err == nil && prefix.Addr().Is4() {
				return prefix, nil
			}
		}
	}
	return netip.Prefix{}, errors.New("the agent does not share Docker's network namespace, " +
		"so its firewall rules have no effect: run it on the host, not in a container")
}

func (p *probes) verify(ctx context.Context) error {
	reached, err := p.connect(ctx, allowed, allowedTimeout)
	if err != nil {
		return err
	}
	for _, c := range allowed {
		if !slices.Contains(reached, c) {
			return fmt.Errorf("probe %s cannot connect to probe %s: "+
				"check that the firewall allows traffic within a Docker network", c.from, c.to)
		}
	}
	if reached, err = p.connect(ctx, blocked, blockedTimeout); err != nil {
		return err
	}
	for _, c := range blocked {
		if slices.Contains(reached, c) {
			return fmt.Errorf("probe %s can connect to probe %s: remove firewall rules that accept traffic "+
				"between Docker networks, and check that Docker's iptables option is enabled", c.from, c.to)
		}
	}
	return nil
}

// connect attempts the connections concurrently and returns those that succeed.
func (p *probes) connect(ctx context.Context, list []connection, timeout time.Duration) ([]connection, error) {
	succeeded, errs := make([]bool, len(list)), make([]error, len(list))
	var wg sync.WaitGroup
	for i, c := range list {
		wg.Go(func() { succeeded[i], errs[i] = p.dial(ctx, c, timeout) })
	}
	wg.Wait()
	var reached []connection
	for i, c := range list {
		if errs[i] != nil {
			return nil, fmt.Errorf("run probe %s: %w", c.from, errs[i])
		}
		if succeeded[i] {
			reached = append(reached, c)
		}
	}
	return reached, nil
}

func (p *probes) dial(ctx context.Context, c connection, timeout time.Duration) (bool, error) {
	address := p.addresses[c.to]
	if c.from == host {
		return Dial(ctx, timeout, address), nil
	}
	var stdout strings.Builder
	err := p.engine.Exec(ctx, p.containers[c.from], docker.Command{
		Args: []string{probeBinary, ProbeCommand, timeout.String(), address}, Stdout: &stdout,
	})
	if err != nil {
		return false, err
	}
	return strconv.ParseBool(strings.TrimSpace(stdout.String()))
}

// remove deletes the containers, networks and image of any self-check.
func (p *probes) remove(ctx context.Context) error {
	instances, err := p.engine.List(ctx, "")
	for _, instance := range instances {
		err = errors.Join(err, p.engine.Remove(ctx, instance.ID))
	}
	return errors.Join(err, p.engine.Cleanup(ctx, ""), p.engine.RemoveImportedImage(ctx, p.image()))
}
