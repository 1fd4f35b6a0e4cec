package docker_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/docker/dockertest"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/dockerenv"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

func TestDial(t *testing.T) {
	t.Parallel()
	dockerenv.Require(t)
	name, _ := dockertest.Image(t)
	var unroutable atomic.Bool // container IPs are unreachable, as with Docker Desktop
	d, err := docker.New(docker.Config{
		Namespace: "test-" + strings.ToLower(rand.Text()[:8]), NodeID: dockertest.Node(t),
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			if unroutable.Load() && network == "tcp" && !strings.HasPrefix(address, "127.") {
				return nil, syscall.ENETUNREACH
			}
			return new(net.Dialer).DialContext(ctx, network, address)
		},
	})
	must(t, err)
	defer d.Close()
	f := fixture{Driver: d, t: t, app: "dial"}
	freePort := func() int { return int(netip.MustParseAddrPort(proc.FreeAddr(t)).Port()) }
	serve := func(mode string, port int, ports ...api.Port) string {
		id := f.run(f.spec("web", api.Service{
			Image: name, Command: []string{"serve"}, Env: map[string]string{"PORT": fmt.Sprint(port)},
			Ports: ports, Container: api.ContainerOptions{NetworkMode: mode},
		}))
		wait.For(t, "a response in network mode "+mode, func() error { return httpGet(t, d, id, port) })
		return id
	}
	id := serve("", 80, api.Port{Target: 80, Published: freePort()}, api.Port{Target: 81, Published: freePort()})
	sidecar := serve("container:"+id, 82)
	serve("host", freePort())
	wantError(t, httpGet(t, d, id, 81), syscall.ECONNREFUSED, "")

	unroutable.Store(true)
	must(t, httpGet(t, d, id, 80))
	wantError(t, httpGet(t, d, sidecar, 82), docker.Refused, "publish the port")
}

func httpGet(t *testing.T, d *docker.Driver, id string, port int) error {
	conn, err := d.Dial(t.Context(), id, port)
	if err != nil {
		return err
	}
	defer conn.Close()
	fmt.Fprint(conn, "GET / HTTP/1.0\r\n\r\n")
	if response, err := io.ReadAll(conn); !bytes.Contains(response, []byte("200 OK")) {
		return errors.Join(fmt.Errorf("unexpected response %q", response), err)
	}
	return nil
}
