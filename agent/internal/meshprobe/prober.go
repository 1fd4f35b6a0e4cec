package meshprobe

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"golang.org/x/time/rate"
)

const (
	// responseTimeout is how long a request may take beyond its long-poll wait.
	responseTimeout = 2 * time.Second
	// maxPause is how long a node may report [Status.Paused], which it does while it
	// reloads its proxy, before its probe fails.
	maxPause = 20 * time.Second
	// A padded probe detects a path that drops full-sized packets. Padding only some
	// probes saves traffic on metered links.
	paddingSize     = 2048
	paddingInterval = 30 * time.Second
	// These limit the work that a node can cause by responding without waiting.
	minPollInterval = 200 * time.Millisecond
	pollBurst       = 10
	// quickRetries is how many consecutive failures are retried at a short interval.
	quickRetries = 60
)

// ErrTimeout is the [Result] of a node that did not respond, as when it is down or
// the tunnel drops packets.
var ErrTimeout = errors.New("the probe timed out")

// errAgentDown means that the node's proxy responded but could not reach its agent.
var errAgentDown = errors.New("the agent is not running")

// Result is the outcome of probing a node. It must not be modified.
type Result struct {
	// Status is the last status that the node published. It is nil if only the node's
	// proxy has responded so far.
	Status *Status
	// Err is why the last probe failed. It is nil if the proxy responded, even if the
	// agent did not. Its text does not vary between attempts that fail the same way.
	Err error
}

// An Observer receives the results of probing one node.
type Observer interface {
	// Apply updates the gateway's pools according to r. Only if Apply returns nil does
	// the next poll tell the node that the gateway has applied the status.
	Apply(r Result) error
	// PollWait returns how long the next poll should wait for a change.
	PollWait() time.Duration
}

// DialFunc opens a network connection, like [net.Dialer.DialContext].
type DialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// Prober polls the status of one node, which it does not trust.
type Prober struct {
	url       string
	observer  Observer
	transport *http.Transport
}

// NewProber returns a Prober for the node with the given mesh address.
func NewProber(node netip.Addr, dial DialFunc, observer Observer) *Prober {
	return &Prober{
		url: "http://" + ListenerAddress(node) + statusPath, observer: observer,
		transport: &http.Transport{
			// The transport does not cancel a dial along with its request.
			DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
				ctx, cancel := context.WithTimeout(ctx, responseTimeout)
				defer cancel()
				return dial(ctx, network, address)
			},
			MaxResponseHeaderBytes: maxHeaderSize, DisableCompression: true,
		},
	}
}

// Run probes until ctx is done.
func (p *Prober) Run(ctx context.Context) {
	defer p.transport.CloseIdleConnections()
	var last Result
	var applied uint64
	var paddedAt time.Time
	limiter := rate.NewLimiter(rate.Every(minPollInterval), pollBurst)
	for failures, unpausedAt := 0, time.Now(); limiter.Wait(ctx) == nil; {
		wait, pad := p.observer.PollWait(), last.Err != nil || time.Since(paddedAt) > paddingInterval
		if pad {
			// Use a new connection. An open one keeps its TCP segment size after the
			// MTU is raised, so it would not send full-sized packets.
			p.transport.CloseIdleConnections()
			paddedAt = time.Now()
		}
		status, err := p.probe(ctx, applied, wait, pad)
		if ctx.Err() != nil {
			return
		}
		if err != nil || !cmp.Or(status, last.Status).Paused {
			unpausedAt = time.Now()
		} else if time.Since(unpausedAt) > wait+maxPause {
			err = errors.New("its proxy has not finished reloading")
		}
		if err == nil && status == nil {
			continue
		}
		last, applied = nextResult(last, status, err), 0
		if p.observer.Apply(last) == nil && err == nil {
			applied, failures = status.Version, 0
			continue
		}
		if failures++; failures <= quickRetries {
			wait /= 4
		}
		retry.Sleep(ctx, wait)
	}
}

// probe polls the node, and confirms a failure with a second request.
func (p *Prober) probe(ctx context.Context, version uint64, wait time.Duration, pad bool) (*Status, error) {
	status, err := p.poll(ctx, ProbeBackend, version, wait, pad)
	switch {
	case err == nil, errors.Is(err, errAgentDown):
		return status, err
	case errors.Is(err, ErrTimeout): // check whether the proxy responds without the agent
		return p.poll(ctx, PingBackend, 0, 0, true)
	}
	return p.poll(ctx, ProbeBackend, 0, 0, true) // a reload of the proxy closes connections
}

// nextResult combines the previous result with the outcome of a poll.
func nextResult(last Result, status *Status, err error) Result {
	switch {
	case err == nil:
		return Result{Status: status}
	case !errors.Is(err, errAgentDown):
		return Result{Status: last.Status, Err: err}
	case last.Status != nil && last.Status.Paused: // the agent is down, so it cannot unpause
		return Result{Status: &Status{Version: last.Status.Version, Services: last.Status.Services}}
	}
	return Result{Status: last.Status}
}

// poll tells the node that the gateway has applied the status with the given version.
// It returns the next status, or nil if there was none within wait. Version 0 asks
// for the current status.
func (p *Prober) poll(
	ctx context.Context, backend string, version uint64, wait time.Duration, pad bool,
) (*Status, error) {
	if version == 0 {
		wait = 0
	}
	ctx, cancel := context.WithTimeout(ctx, wait+responseTimeout)
	defer cancel()
	url := fmt.Sprintf("%s?version=%d&wait_ms=%d", p.url, version, wait.Milliseconds())
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set(BackendHeader, backend)
	if pad {
		req.Header.Set(PaddingHeader, strings.Repeat("0", paddingSize))
	}
	res, err := p.transport.RoundTrip(req) // does not follow redirects
	if err != nil {
		return nil, networkError(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(io.LimitReader(res.Body, maxStatusSize+1))
	switch code := res.StatusCode; {
	case err != nil:
		return nil, networkError(err)
	case code == http.StatusNoContent && version != 0:
		return nil, nil
	case code == http.StatusBadGateway, code == http.StatusServiceUnavailable:
		return nil, errAgentDown
	case code == http.StatusForbidden:
		return nil, errors.New("the node does not accept requests from this gateway")
	case code != http.StatusOK:
		return nil, fmt.Errorf("the probe returned status %d", code)
	}
	return decodeStatus(body)
}

func decodeStatus(body []byte) (*Status, error) {
	if len(body) > maxStatusSize {
		return nil, fmt.Errorf("the node's status exceeds %d KiB", maxStatusSize>>10)
	}
	var status Status
	if json.Unmarshal(body, &status) != nil || status.Version == 0 {
		return nil, errors.New("the node's status is invalid")
	}
	return &status, nil
}

// networkError removes addresses and any text that the node chose from err.
func networkError(err error) error {
	if netErr, ok := errors.AsType[net.Error](err); ok && netErr.Timeout() {
		return ErrTimeout
	}
	if opErr, ok := errors.AsType[*net.OpError](err); ok {
		return opErr.Err
	}
	return errors.New("the probe's response is incomplete or invalid")
}
