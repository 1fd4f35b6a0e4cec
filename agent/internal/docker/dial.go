package docker

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
)

const (
	loopback = "127.0.0.1"

	// directDialTimeout is the total time for trying all of a container's addresses.
	directDialTimeout = 800 * time.Millisecond
	// proxyCloseWait is how long to wait for a port proxy to close a connection
	// that the container refused.
	proxyCloseWait = 300 * time.Millisecond
)

// Dial connects to a TCP port of a running container by its IP address. If that
// address is unreachable, as with Docker Desktop or a rootless engine, the port
// must be published.
func (d *Driver) Dial(ctx context.Context, id string, port int) (net.Conn, error) {
	f, err := d.detectFeatures(ctx)
	if err != nil {
		return nil, err
	}
	c, err := d.inspect(ctx, id)
	for err == nil && c.State.Running && c.HostConfig.NetworkMode.IsContainer() {
		c, err = d.inspectAny(ctx, c.HostConfig.NetworkMode.ConnectedContainer())
	}
	switch {
	case err != nil:
		return nil, err
	case !c.State.Running || c.State.Restarting:
		return nil, errorf(Refused, "container %s is not running", c.Name)
	case c.HostConfig.NetworkMode.IsHost():
		return d.dialTCP(ctx, d.engineHost(), port)
	}
	var conn net.Conn
	if f.routable {
		conn, err = d.dialDirect(ctx, c, port)
	}
	if conn == nil && err == nil {
		conn, err = d.dialPublished(ctx, c, port)
	}
	if err != nil && f.routable && listensOnLoopbackOnly(socketTable(c.State.Pid), port) {
		err = fmt.Errorf("the service listens on port %d only on the container's loopback address (127.0.0.1): "+
			"configure it to listen on 0.0.0.0 (%w)", port, err)
	}
	return conn, err
}

// dialDirect tries each address of a container. It returns neither a connection
// nor an error if none of them is reachable. It skips the networks of databases, where
// another app could take over the container's address by ARP spoofing.
func (d *Driver) dialDirect(ctx context.Context, c container.InspectResponse, port int) (_ net.Conn, refused error) {
	endpoints := maps.Clone(c.NetworkSettings.Networks)
	maps.DeleteFunc(endpoints, func(name string, _ *network.EndpointSettings) bool {
		return strings.HasPrefix(name, DatabaseNamespace(d.namespace.name)+"_")
	})
	for _, name := range slices.Sorted(maps.Keys(endpoints)) {
		e := cmp.Or(endpoints[name], &network.EndpointSettings{})
		addr := cmp.Or(e.IPAddress, e.GlobalIPv6Address)
		if !addr.IsValid() {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, directDialTimeout/time.Duration(len(endpoints)))
		conn, err := d.dialTCP(ctx, addr.String(), port)
		cancel()
		if err == nil {
			return conn, nil
		}
		if errors.Is(err, syscall.ECONNREFUSED) {
			refused = err
		}
	}
	return nil, refused
}

func (d *Driver) dialPublished(ctx context.Context, c container.InspectResponse, port int) (net.Conn, error) {
	// The engine ignores the ports of a container that has no network or only internal
	// ones. Their host addresses could then belong to any service or machine.
	key, _ := network.ParsePort(fmt.Sprintf("%d/tcp", port)) // an invalid port has no bindings
	bound := len(c.NetworkSettings.Ports[key]) > 0
	for _, p := range metadataOf(c.Config.Labels).Ports {
		if !bound || p.Target != port || p.Protocol == "udp" {
			continue
		}
		host := d.engineHost()
		if addr, err := netip.ParseAddr(p.HostIP); err == nil && addr != netip.IPv4Unspecified() {
			host = p.HostIP
		}
		conn, err := d.dialTCP(ctx, host, p.Published)
		if err != nil {
			return nil, err
		}
		return confirmAccepted(conn, port)
	}
	return nil, errorf(Refused, "the agent cannot reach port %d at the container's address: "+
		"publish the port, or use a healthcheck instead of a readiness probe", port)
}

// confirmAccepted checks that a connection to a published port reached the
// container. A port proxy accepts every connection, and closes it if the
// container refuses.
func confirmAccepted(conn net.Conn, port int) (net.Conn, error) {
	reader := bufio.NewReader(conn)
	err := conn.SetReadDeadline(time.Now().Add(proxyCloseWait))
	if err == nil {
		_, err = reader.Peek(1)
	}
	if err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		err = conn.SetReadDeadline(time.Time{})
	}
	if err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("connect to port %d: %w (the service must listen on 0.0.0.0)",
			port, syscall.ECONNREFUSED)
	}
	return bufferedConn{conn, reader}, nil
}

// bufferedConn retains the data that confirmAccepted has read ahead.
type bufferedConn struct {
	net.Conn
	reader *bufio.Reader
}

func (c bufferedConn) Read(p []byte) (int, error) { return c.reader.Read(p) }

func (d *Driver) dialTCP(ctx context.Context, host string, port int) (net.Conn, error) {
	return d.dialContext(ctx, "tcp", net.JoinHostPort(host, strconv.Itoa(port)))
}

// engineHost returns the host on which the engine publishes ports.
func (d *Driver) engineHost() string {
	if d.hostURL.Scheme == "unix" || d.hostURL.Hostname() == "localhost" {
		return loopback
	}
	return d.hostURL.Hostname()
}

// socketTable returns the TCP sockets in a process's network namespace, or
// nothing if they cannot be read.
func socketTable(pid int) string {
	v4, _ := os.ReadFile(fmt.Sprintf("/proc/%d/net/tcp", pid))
	v6, _ := os.ReadFile(fmt.Sprintf("/proc/%d/net/tcp6", pid))
	return string(v4) + string(v6)
}

func listensOnLoopbackOnly(table string, port int) (found bool) {
	const stateListen = "0A"
	for line := range strings.Lines(table) {
		fields := strings.Fields(line)
		if len(fields) < 4 || fields[3] != stateListen {
			continue
		}
		if addr, ok := strings.CutSuffix(fields[1], fmt.Sprintf(":%04X", port)); ok {
			if found = parseProcAddr(addr).IsLoopback(); !found {
				return false
			}
		}
	}
	return found
}
