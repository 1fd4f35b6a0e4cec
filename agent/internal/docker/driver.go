// Package docker runs instances as containers on Docker Engine 20.10 and later
// or on Podman, and manages their images, networks and volumes. It exposes no
// Docker client types. Every request has a timeout, and engine failures are
// returned as [*Error].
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

	"github.com/beckon-fleet/beckon/agent/internal/registry"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"
	"golang.org/x/sync/semaphore"
	"golang.org/x/sync/singleflight"
)

// Request timeouts.
const (
	connectTimeout      = 10 * time.Second // connecting and other quick requests
	requestTimeout      = time.Minute      // all other requests
	defaultStallTimeout = 2 * time.Minute  // a pull that makes no progress
	streamTimeout       = time.Hour        // a whole log stream
	transferTimeout     = 5 * time.Hour    // a whole pull or push; commands have shorter deadlines
)

// DialFunc opens a network connection, like [net.Dialer.DialContext].
type DialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// Config configures a [Driver].
type Config struct {
	// Host is the engine's address, such as unix:///var/run/docker.sock. The
	// default is DOCKER_HOST or the standard socket.
	Host string
	// Dial connects to the engine and to containers. The default is a [net.Dialer].
	Dial DialFunc
	// Namespace separates the resources of agents that share an engine. The
	// default is "beckon".
	Namespace string
	// NodeID is recorded in a label, for information only.
	NodeID string
	// Registry gives the engine access to the built-in registry. It may be nil.
	Registry *registry.Proxy
}

// Driver is a client for one Docker engine. It connects on demand, so it can be
// created before the engine is running and survives engine restarts.
type Driver struct {
	namespace    namespace
	dialContext  DialFunc
	host         string // as configured, for error messages
	hostURL      *url.URL
	stallTimeout time.Duration
	retryDelay   time.Duration // before the first retry of a pull
	registry     *registry.Proxy
	transfers    sync.Map // set of IDs of running pulls and pushes; see the transfer type

	// setupLock serializes changes to resources that containers share. Engines
	// before 25 would otherwise create several networks with the same name.
	setupLock    *semaphore.Weighted
	healthChecks *healthChecker
	cache        instanceCache
	detection    singleflight.Group

	mu       sync.Mutex
	engine   *client.Client // nil until an API version is negotiated
	features *features      // nil until detected
	bootID   string         // as of the last call to Info
}

var _ workload.Runtime = (*Driver)(nil)

// New returns a driver. It does not connect to the engine, and fails only if
// the configuration is invalid.
func New(cfg Config) (*Driver, error) {
	host := cmp.Or(cfg.Host, os.Getenv(client.EnvOverrideHost), client.DefaultDockerHost)
	hostURL, err := client.ParseHostURL(host)
	if err != nil || hostURL.Scheme != "unix" && hostURL.Scheme != "tcp" {
		return nil, fmt.Errorf("invalid Docker host %q: set DOCKER_HOST to unix:///path or tcp://host:port", host)
	}
	if cfg.Dial == nil {
		cfg.Dial = (&net.Dialer{Timeout: connectTimeout}).DialContext
	}
	d := &Driver{
		namespace:   namespace{name: cmp.Or(cfg.Namespace, "beckon"), nodeID: cfg.NodeID},
		dialContext: cfg.Dial, host: host, hostURL: hostURL, stallTimeout: defaultStallTimeout,
		setupLock: semaphore.NewWeighted(1), healthChecks: newHealthChecker(),
		registry: cfg.Registry, retryDelay: defaultPullRetryDelay,
	}
	engine, err := d.newClient()
	if err != nil {
		return nil, fmt.Errorf(
			"create Docker client (check DOCKER_HOST, DOCKER_CERT_PATH and DOCKER_TLS_VERIFY): %w", err)
	}
	return d, engine.Close()
}

// Close cancels background health checks and closes idle connections.
func (d *Driver) Close() error {
	d.healthChecks.close()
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
		version = trimVersion(v.Version)
		return err
	})
	return version, err
}

// trimVersion removes a distribution's suffix, such as +dfsg1.
func trimVersion(version string) string {
	version, _, _ = strings.Cut(version, "+")
	return version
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

// request calls a client method with the default timeout.
func request[Options, Result any](
	ctx context.Context, d *Driver,
	method func(*client.Client, context.Context, Options) (Result, error), options Options,
) (result Result, err error) {
	err = d.call(ctx, requestTimeout, func(ctx context.Context, engine *client.Client) (err error) {
		result, err = method(engine, ctx, options)
		return err
	})
	return result, err
}

// requestFor is like [request] for a method that takes a name or ID.
func requestFor[Options, Result any](
	ctx context.Context, d *Driver,
	method func(*client.Client, context.Context, string, Options) (Result, error), id string, options Options,
) (Result, error) {
	return request(ctx, d, func(engine *client.Client, ctx context.Context, options Options) (Result, error) {
		return method(engine, ctx, id, options)
	}, options)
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
		d.engine, d.features = nil, nil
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
