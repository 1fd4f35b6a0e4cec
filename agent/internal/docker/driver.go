// Package docker is a thin driver for Docker Engine 20.10 and later. It
// contains no deployment logic and exposes no Docker client types. Every
// request has a timeout, and engine failures are returned as [*Error].
package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"
)

// Request timeouts.
const (
	connectTimeout      = 10 * time.Second // connecting and other quick requests
	requestTimeout      = time.Minute      // all other requests
	defaultStallTimeout = 2 * time.Minute  // a pull that makes no progress
	streamTimeout       = time.Hour        // a whole pull or log stream
)

// DialFunc opens a network connection, like [net.Dialer.DialContext].
type DialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// Driver is a client for one Docker engine. It connects on demand, so it can be
// created before the engine is running and survives engine restarts.
type Driver struct {
	dialContext  DialFunc
	host         string // as configured, for error messages
	hostURL      *url.URL
	stallTimeout time.Duration

	mu     sync.Mutex
	engine *client.Client // nil until an API version is negotiated
}

// New returns a driver for the engine at host, such as
// unix:///var/run/docker.sock. An empty host means DOCKER_HOST or the default
// socket, and a nil dial means a [net.Dialer]. New does not connect; it fails
// only if the configuration is invalid.
func New(host string, dial DialFunc) (*Driver, error) {
	host = cmp.Or(host, os.Getenv(client.EnvOverrideHost), client.DefaultDockerHost)
	hostURL, err := client.ParseHostURL(host)
	if err != nil || hostURL.Scheme != "unix" && hostURL.Scheme != "tcp" {
		return nil, fmt.Errorf("invalid Docker host %q: set DOCKER_HOST to unix:///path or tcp://host:port", host)
	}
	if dial == nil {
		dial = (&net.Dialer{Timeout: connectTimeout}).DialContext
	}
	d := &Driver{dialContext: dial, host: host, hostURL: hostURL, stallTimeout: defaultStallTimeout}
	engine, err := d.newClient()
	if err != nil {
		return nil, fmt.Errorf(
			"create Docker client (check DOCKER_HOST, DOCKER_CERT_PATH and DOCKER_TLS_VERIFY): %w", err)
	}
	return d, engine.Close()
}

// Close closes idle connections.
func (d *Driver) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.engine == nil {
		return nil
	}
	return d.engine.Close()
}

// Version returns the engine's version, such as "20.10.24".
func (d *Driver) Version(ctx context.Context) (version string, err error) {
	err = d.call(ctx, connectTimeout, func(ctx context.Context, engine *client.Client) error {
		v, err := engine.ServerVersion(ctx, client.ServerVersionOptions{})
		version, _, _ = strings.Cut(v.Version, "+") // drop distribution suffixes such as +dfsg1
		return err
	})
	return version, err
}

// call runs fn with a timeout and translates its error. If an upgraded engine
// rejects the negotiated API version, the request has had no effect, so call
// renegotiates and retries once.
func (d *Driver) call(
	ctx context.Context, timeout time.Duration, fn func(context.Context, *client.Client) error,
) error {
	callCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	engine, err := d.connect(callCtx)
	if err != nil {
		return d.translateError(ctx, err)
	}
	err = fn(callCtx, engine)
	if err != nil && strings.Contains(err.Error(), "client version ") {
		d.dropClient(engine)
		if engine, err = d.connect(callCtx); err == nil {
			err = fn(callCtx, engine)
		}
	}
	return d.translateError(ctx, err)
}

// connect returns the client, negotiating the API version on first use. The
// client's automatic negotiation is unsuitable: it falls back to the newest
// version on failure and holds a lock that ignores context cancellation.
func (d *Driver) connect(ctx context.Context) (*client.Client, error) {
	d.mu.Lock()
	engine := d.engine
	d.mu.Unlock()
	if engine != nil {
		return engine, nil
	}
	engine, err := d.newClient()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	if _, err := engine.Ping(ctx, client.PingOptions{NegotiateAPIVersion: true}); err != nil {
		if errdefs.IsInvalidArgument(err) {
			detail := fmt.Sprintf("the Docker engine at %s is too old: upgrade it to 20.10 or newer", d.host)
			err = &Error{TooOld, detail}
		}
		return nil, errors.Join(err, engine.Close())
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.engine = engine
	return engine, nil
}

func (d *Driver) dropClient(engine *client.Client) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.engine == engine {
		d.engine = nil
	}
}

func (d *Driver) newClient() (*client.Client, error) {
	return client.New(client.FromEnv, client.WithHost(d.host), client.WithDialContext(d.dial))
}

// dial translates connection errors itself, because the client discards their
// cause.
func (d *Driver) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	if d.hostURL.Scheme == "unix" {
		network, addr = "unix", d.hostURL.Host
	}
	conn, err := d.dialContext(ctx, network, addr)
	if err == nil || ctx.Err() != nil {
		return conn, err
	}
	return nil, d.dialError(err)
}
