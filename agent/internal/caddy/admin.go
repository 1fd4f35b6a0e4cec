package caddy

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"syscall"
	"time"
)

// Errors of this package, to be tested with errors.Is.
var (
	ErrRejected  = errors.New("rejected by Caddy")
	ErrPortInUse = errors.New("already in use by another program")
	ErrTooOld    = errors.New("too old") // the Caddy binary is older than the minimum version
)

const (
	queryTimeout = 10 * time.Second
	loadTimeout  = 2 * time.Minute
)

// Admin is a client for Caddy's admin API.
type Admin struct {
	dir       RuntimeDir
	transport *http.Transport
}

// NewAdmin returns a client for the Caddy that uses dir.
func NewAdmin(dir RuntimeDir) *Admin {
	return &Admin{dir: dir, transport: &http.Transport{
		DisableKeepAlives: true, // each load restarts the admin server
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			// A compromised Caddy could leave a link to another socket, such as Docker's.
			path := dir.path(adminSocket)
			if info, err := os.Lstat(path); err != nil || info.Mode()&os.ModeSocket == 0 {
				return nil, errors.New("the admin socket does not exist")
			}
			return (&net.Dialer{}).DialContext(ctx, "unix", path)
		},
	}}
}

// Has reports whether Caddy has loaded c. It fails if Caddy does not respond.
func (a *Admin) Has(ctx context.Context, c Config) (bool, error) {
	err := a.get(ctx, "/id/"+c.Digest, nil)
	if errors.Is(err, ErrRejected) {
		return false, nil
	}
	return err == nil, err
}

// Ping checks that Caddy responds.
func (a *Admin) Ping(ctx context.Context) error { return a.get(ctx, "/config/admin", nil) }

// Load makes Caddy reload with c, which can close client connections. After
// [ErrRejected], the previous configuration is still in effect.
func (a *Admin) Load(ctx context.Context, c Config) error {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	if err := a.dir.write(acmeRootsFile, []byte(c.settings.ACMERoots)); err != nil {
		return err
	}
	return a.do(ctx, http.MethodPost, "/load", c.json, nil)
}

// Save stores c as the configuration that Caddy loads if it restarts.
func (a *Admin) Save(c Config) error { return a.dir.write(configFile, c.json) }

// CheckPorts returns [ErrPortInUse] if another program uses an ingress port of c that
// Caddy has not bound yet. Call it before [Admin.Load], because Caddy itself would
// silently share a port with a program that uses SO_REUSEPORT.
func (a *Admin) CheckPorts(ctx context.Context, c Config) error {
	if !c.settings.Enabled {
		return nil
	}
	var bound [2]int
	for i, field := range []string{"http_port", "https_port"} {
		if err := a.get(ctx, "/config/apps/http/"+field, &bound[i]); err != nil && !errors.Is(err, ErrRejected) {
			return err
		}
	}
	var ports [2]int
	ports[0], ports[1] = c.settings.Ports()
	for i, address := range []string{c.settings.HTTPAddress, c.settings.HTTPSAddress} {
		if slices.Contains(bound[:], ports[i]) {
			continue
		}
		if err := CheckAddress(ctx, address); errors.Is(err, ErrPortInUse) {
			return err
		}
	}
	return nil
}

// CheckAddress returns an error, such as [ErrPortInUse], if it cannot listen on a TCP
// address.
func CheckAddress(ctx context.Context, address string) error {
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", address)
	if errors.Is(err, syscall.EADDRINUSE) {
		_, port, _ := net.SplitHostPort(address) // Listen has parsed it
		return fmt.Errorf("port %s is %w", port, ErrPortInUse)
	} else if err != nil {
		return err
	}
	return l.Close()
}

// MeshListener returns the address of the mesh listener, or "" if there is none.
func (a *Admin) MeshListener(ctx context.Context) (address string, err error) {
	if err = a.get(ctx, "/config/apps/http/servers/mesh/listen/0", &address); errors.Is(err, ErrRejected) {
		return "", nil
	}
	return address, err
}

// InFlight returns the number of unfinished requests to the given upstream
// addresses, including WebSocket connections.
func (a *Admin) InFlight(ctx context.Context, addresses []string) (n int, err error) {
	var upstreams []struct {
		Address  string `json:"address"`
		Requests int    `json:"num_requests"`
	}
	err = a.get(ctx, "/reverse_proxy/upstreams", &upstreams)
	for _, u := range upstreams {
		if slices.Contains(addresses, u.Address) {
			n += u.Requests
		}
	}
	return n, err
}

// InternalCA returns the root certificate of Caddy's private CA in PEM.
func (a *Admin) InternalCA(ctx context.Context) (string, error) {
	var ca struct {
		Root string `json:"root_certificate"`
	}
	err := a.get(ctx, "/pki/ca/local", &ca)
	return ca.Root, err
}

func (a *Admin) get(ctx context.Context, path string, result any) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	return a.do(ctx, http.MethodGet, path, nil, result)
}

func (a *Admin) roundTrip(ctx context.Context, method, path string, body []byte) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://127.0.0.1"+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Cache-Control", "must-revalidate") // reload even if nothing has changed
	return a.transport.RoundTrip(req)                  // does not follow redirects
}

func (a *Admin) do(ctx context.Context, method, path string, body []byte, result any) error {
	res, err := a.roundTrip(ctx, method, path, body)
	if err != nil && ctx.Err() == nil {
		// After a load, the previous admin server stops in the background. It closes
		// any connection that it has just accepted, without handling the request.
		res, err = a.roundTrip(ctx, method, path, body)
	}
	if err != nil {
		return fmt.Errorf("contact Caddy: %w", err)
	}
	defer res.Body.Close()
	decoder := json.NewDecoder(io.LimitReader(res.Body, 32<<20))
	if res.StatusCode != http.StatusOK {
		failure := struct {
			Error string `json:"error"`
		}{res.Status}
		_ = decoder.Decode(&failure) // the status is enough
		return fmt.Errorf("%w: %s", ErrRejected, failure.Error)
	}
	if result == nil {
		return nil
	}
	return decoder.Decode(result)
}
