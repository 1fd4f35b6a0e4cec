// Package probe runs HTTP and TCP readiness probes from outside an instance.
package probe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

const (
	timeout          = 5 * time.Second
	startupInterval  = 50 * time.Millisecond // grows to a second
	interval         = 5 * time.Second
	failureThreshold = 3
	maxHeaderBytes   = 256 << 10 // an error can quote this much of an invalid response
)

// A Dialer connects to a TCP port of an instance.
type Dialer interface {
	Dial(ctx context.Context, id string, port int) (net.Conn, error)
}

// Probe describes a readiness check.
type Probe struct {
	Ports []int  // at least one must pass
	Path  string // path to GET; empty for a TCP probe
	// Implicit is true for the default probe. It runs only until it passes,
	// because some servers block clients that repeatedly connect and hang up.
	Implicit bool
}

// For returns the probe of a service, if it has one.
func For(service api.Service) (p Probe, ok bool) {
	for _, port := range service.Ports {
		if port.Protocol != "udp" {
			p.Ports = append(p.Ports, port.Target)
		}
	}
	if routed := service.RoutedPorts(); len(routed) > 0 {
		p.Ports = routed
	}
	switch r := service.Readiness; {
	case r == nil:
		p.Implicit = true
	case r.Disable:
		return Probe{}, false
	case r.Port != 0:
		p.Path, p.Ports = r.HTTP, []int{r.Port}
	default:
		p.Path, p.Ports = r.HTTP, p.Ports[:min(len(p.Ports), 1)]
	}
	return p, len(p.Ports) > 0
}

// Check probes an instance once. If no port passes, it returns the first error.
func (p Probe) Check(ctx context.Context, d Dialer, id string) (first error) {
	for _, port := range p.Ports {
		err := p.checkPort(ctx, d, id, port)
		if err == nil {
			return nil
		}
		first = cmp.Or(first, err)
	}
	return first
}

func (p Probe) checkPort(ctx context.Context, d Dialer, id string, port int) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := d.Dial(ctx, id, port)
	if err != nil {
		return fmt.Errorf("port %d does not accept connections (%w); "+
			"check that the service listens on it, and not only on 127.0.0.1", port, withoutAddresses(err))
	}
	defer conn.Close()
	if p.Path == "" {
		return nil
	}
	if err := get(ctx, conn, fmt.Sprintf("http://localhost:%d%s", port, p.Path)); err != nil {
		path, _, _ := strings.Cut(p.Path, "?") // the query may contain a token
		return fmt.Errorf("GET %s on port %d: %w", path, port, withoutAddresses(err))
	}
	return nil
}

// get sends one request on conn. It does not follow redirects.
func get(ctx context.Context, conn net.Conn, url string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	req.Header.Set("User-Agent", "beckon-probe")
	transport := http.Transport{
		DialContext:       func(context.Context, string, string) (net.Conn, error) { return conn, nil },
		DisableKeepAlives: true, MaxResponseHeaderBytes: maxHeaderBytes,
	}
	res, err := transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode < 200 || res.StatusCode > 399 {
		return fmt.Errorf("status %d", res.StatusCode)
	}
	return nil
}

// withoutAddresses removes the network addresses from err. They include an ephemeral
// port, which would make each error message different.
func withoutAddresses(err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Err
	}
	return err
}

// Result is the state of a [Monitor].
type Result struct {
	Health  api.InstanceHealth // empty until the first check has finished
	Message string             // why the probe fails
}

// A Monitor probes one run of an instance in the background: rapidly until the
// first success, and then every 5 seconds. After that, three consecutive
// failures make the instance unhealthy.
type Monitor struct {
	cancel context.CancelFunc
	wg     sync.WaitGroup
	result atomic.Pointer[Result]
}

// Start starts a Monitor that notifies changed whenever its result changes. The
// caller must call [Monitor.Stop].
func Start(p Probe, d Dialer, id string, changed loop.Signal) *Monitor {
	ctx, cancel := context.WithCancel(context.Background())
	m := &Monitor{cancel: cancel}
	m.result.Store(&Result{})
	m.wg.Go(func() { m.run(ctx, p, d, id, changed) })
	return m
}

func (m *Monitor) run(ctx context.Context, p Probe, d Dialer, id string, changed loop.Signal) {
	passed, failures := false, 0
	for start := time.Now(); ctx.Err() == nil; {
		result, delay := m.Result(), interval
		switch err := p.Check(ctx, d, id); {
		case err == nil:
			result, passed, failures = Result{Health: api.Healthy}, true, 0
		case !passed:
			result = Result{Health: api.HealthStarting, Message: err.Error()}
			delay = min(startupInterval+time.Since(start)/20, time.Second)
		case !errors.Is(err, workload.ErrUnavailable):
			if failures++; failures == failureThreshold {
				result = Result{Health: api.Unhealthy, Message: err.Error()}
			}
		}
		if *m.result.Swap(&result) != result {
			changed.Notify()
		}
		if passed && p.Implicit {
			return
		}
		retry.Sleep(ctx, delay)
	}
}

// Result returns the latest result.
func (m *Monitor) Result() Result { return *m.result.Load() }

// Stop stops probing and waits for the goroutine to exit. The Monitor may be nil.
func (m *Monitor) Stop() {
	if m != nil {
		m.cancel()
		m.wg.Wait()
	}
}
