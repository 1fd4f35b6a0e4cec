package docker

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
)

const (
	defaultHealthInterval = 30 * time.Second
	healthTimerSlack      = time.Second      // time allowed for Podman's own timer to fire
	healthRequestTimeout  = 10 * time.Minute // Podman applies the check's own timeout
)

func hasHealthCheck(c container.InspectResponse) bool {
	h := c.Config.Healthcheck
	return h != nil && len(h.Test) > 0 && !strings.EqualFold(h.Test[0], "NONE")
}

// healthOf returns the health of a running container and, unless it is healthy,
// the output of the last failed check.
func healthOf(c container.InspectResponse) (health api.InstanceHealth, output string) {
	switch {
	case c.State.Paused:
		return api.Unhealthy, "the container is paused: run 'docker unpause' on the node or restart the service"
	case !hasHealthCheck(c):
		return "", ""
	case c.State.Health == nil:
		return api.HealthStarting, ""
	case c.State.Health.Status == container.Healthy:
		return api.Healthy, ""
	}
	for _, result := range c.State.Health.Log {
		if result != nil && result.ExitCode != 0 {
			output = cmp.Or(strings.TrimSpace(result.Output), fmt.Sprint("exit code ", result.ExitCode))
		}
	}
	if c.State.Health.Status == container.Unhealthy {
		return api.Unhealthy, output
	}
	return api.HealthStarting, output
}

// podmanHealthTest quotes a CMD check for the shell if necessary, because
// Podman joins its arguments and splits them again at whitespace.
func podmanHealthTest(test []string) []string {
	if len(test) == 0 || test[0] != "CMD" || slices.Equal(strings.Fields(strings.Join(test, " ")), test) {
		return test
	}
	words := []string{"exec"}
	for _, arg := range test[1:] {
		words = append(words, "'"+strings.ReplaceAll(arg, "'", `'\''`)+"'")
	}
	return []string{"CMD-SHELL", strings.Join(words, " ")}
}

// healthCheckOverdue reports whether the engine has missed a scheduled check.
func healthCheckOverdue(c container.InspectResponse, now time.Time) bool {
	if !hasHealthCheck(c) || c.State.Paused {
		return false
	}
	last := parseTime(c.State.StartedAt)
	for _, result := range cmp.Or(c.State.Health, &container.Health{}).Log {
		if result != nil && result.End.After(last) {
			last = result.End
		}
	}
	return now.Sub(last) > cmp.Or(c.Config.Healthcheck.Interval, defaultHealthInterval)+healthTimerSlack
}

// healthChecker triggers health checks on Podman, which schedules them with
// systemd timers and never runs them on a machine without systemd.
type healthChecker struct {
	wg      sync.WaitGroup
	mu      sync.Mutex
	running map[string]context.CancelFunc // by container ID; nil once closed
}

func newHealthChecker() *healthChecker {
	return &healthChecker{running: map[string]context.CancelFunc{}}
}

// start runs a container's check in the background, unless it is in progress.
// Podman records the result. If the request fails, the check remains overdue.
func (h *healthChecker) start(engine *client.Client, id string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.running == nil || h.running[id] != nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), healthRequestTimeout)
	h.running[id] = cancel
	h.wg.Go(func() {
		defer cancel()
		_ = runPodmanHealthCheck(ctx, engine, id)
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.running, id)
	})
}

func (h *healthChecker) close() {
	h.mu.Lock()
	for _, cancel := range h.running {
		cancel()
	}
	h.running = nil
	h.mu.Unlock()
	h.wg.Wait()
}

// runPodmanHealthCheck runs a container's health check through Podman's native API,
// which the Docker client library does not support.
func runPodmanHealthCheck(ctx context.Context, engine *client.Client, id string) error {
	endpoint := "http://podman/v4.0.0/libpod/containers/" + id + "/healthcheck"
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, endpoint, nil)
	if err != nil {
		return err
	}
	transport := &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return engine.Dialer()(ctx) },
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}
