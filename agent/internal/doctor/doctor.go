// Package doctor diagnoses the machine and its network path to the server. See
// PROTOCOL.md, "Network diagnostics".
package doctor

import (
	"cmp"
	"context"
	"log/slog"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/netconf"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/status"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// defaultStreamDuration exceeds the timeouts of many proxies but is short enough
// for interactive use.
const defaultStreamDuration = 20 * time.Second

// Config describes the agent installation to check.
type Config struct {
	StateDir string
	Docker   string // Docker socket URL; empty for the default
	Network  netconf.Options
	Clock    func() time.Time
	Log      *slog.Logger
}

// Options adjust a diagnosis. All are optional on a machine that has joined.
type Options struct {
	URL            string        // server URL; defaults to the node's
	Pin            string        // fleet CA pin; defaults to the node's
	StreamDuration time.Duration // how long to test streams; defaults to 20 seconds
}

// checker holds the state of one diagnosis.
type checker struct {
	cfg      Config
	network  netconf.Network
	id       *state.Identity // nil if the machine has not joined
	server   string
	pins     []seal.Pin
	duration time.Duration // how long the stream and long poll checks run

	mu       sync.Mutex
	findings []api.Finding
}

// Diagnose runs all checks and, if the node can authenticate, uploads the findings.
// A failed check is reported as a finding. Diagnose returns an error only if the
// options are invalid or it cannot determine the server's URL.
func Diagnose(ctx context.Context, cfg Config, opts Options) (_ api.Diagnosis, err error) {
	c := &checker{
		cfg:      cfg,
		server:   strings.TrimSuffix(opts.URL, "/"),
		duration: cmp.Or(opts.StreamDuration, defaultStreamDuration),
	}
	if opts.Pin != "" {
		pin, err := seal.ParsePin(opts.Pin)
		if err != nil {
			return api.Diagnosis{}, err
		}
		c.pins = []seal.Pin{pin}
	}
	saved, err := c.checkStateDir()
	if c.server == "" {
		if err != nil {
			return api.Diagnosis{}, err
		}
		return api.Diagnosis{}, api.Errorf(api.Invalid, "this machine has not joined; specify the server with --url")
	}
	if u, err := url.Parse(c.server); err != nil || u.Scheme != "https" || u.Hostname() == "" {
		return api.Diagnosis{}, api.Errorf(api.Invalid, "the URL must begin with https://, not %q", c.server)
	}
	if c.network, err = cfg.Network.Resolve(saved, os.Getenv); err != nil {
		c.fail("proxy", err, "")
		return c.diagnosis(), nil
	}
	c.checkService(ctx, saved)
	client := c.newClient()
	defer client.Close()
	if c.run(ctx, client) {
		_, err := serverclient.Call(ctx, client, api.PostDiagnosis, api.DiagnosisRequest{Diagnosis: c.diagnosis()}, 0)
		c.passOrFail("report", err, "uploaded to the server", "")
	}
	return c.diagnosis(), nil
}

// Handler runs diagnostics commands in a running agent.
type Handler struct {
	cfg     Config
	network netconf.Network
	node    *state.Node
	client  *serverclient.Client
}

// NewHandler returns a Handler that checks the path to client's current server.
func NewHandler(cfg Config, network netconf.Network, node *state.Node, client *serverclient.Client) *Handler {
	return &Handler{cfg: cfg, network: network, node: node, client: client}
}

// Diagnose implements [api.Diagnostics]. It uses its own connections.
func (h *Handler) Diagnose(ctx context.Context, p api.DiagnosticsPayload) (api.Diagnosis, error) {
	id := h.node.Identity()
	c := &checker{
		cfg: h.cfg, network: h.network, id: id, server: h.client.Server(), pins: id.Pins(),
		duration: cmp.Or(time.Duration(p.StreamDurationS)*time.Second, defaultStreamDuration),
	}
	client := c.newClient()
	defer client.Close()
	c.run(ctx, client)
	return c.diagnosis(), nil
}

func (c *checker) newClient() *serverclient.Client {
	if c.id == nil {
		return c.network.AnonymousClient(c.server, c.pins...)
	}
	return c.network.TemporaryClient(c.server, c.id, c.pins)
}

// run checks Docker and then each step on the path to the server, stopping at the
// first failure. It reports whether the server authenticated the node.
func (c *checker) run(ctx context.Context, client *serverclient.Client) bool {
	hasDocker := c.checkDocker(ctx)
	c.checkIsolation()
	c.checkMesh()
	c.checkUpgrade()
	c.pass("proxy", client.ProxyRoute())
	if c.network.ClientConfig.Dial == nil && !c.checkFirstHop(ctx) {
		return false
	}
	if !c.checkServer(ctx, client) {
		return false
	}
	if hasDocker {
		c.checkRegistry(ctx, client)
	}
	c.checkTransports(ctx, client)
	return true
}

// diagnosis returns the findings so far.
func (c *checker) diagnosis() api.Diagnosis {
	c.mu.Lock()
	defer c.mu.Unlock()
	return api.Diagnosis{TakenAt: c.cfg.Clock().UTC(), Server: c.server, Findings: slices.Clone(c.findings)}
}

func (c *checker) add(check string, result api.FindingStatus, message, advice string) {
	sanitize := func(s string) string { return api.Truncate(api.Printable(s), api.MaxMessage) }
	c.mu.Lock()
	defer c.mu.Unlock()
	c.findings = append(c.findings, api.Finding{
		Check: check, Status: result, Message: sanitize(message), Advice: sanitize(advice),
	})
}

func (c *checker) pass(check, message string) { c.add(check, api.FindingOK, message, "") }

func (c *checker) warn(check, message, advice string) {
	c.add(check, api.FindingWarning, message, advice)
}

func (c *checker) fail(check string, err error, advice string) {
	c.add(check, api.FindingFailure, status.FormatError(err), advice)
}

// passOrFail records message if err is nil, and err with advice otherwise. It
// reports whether the check passed.
func (c *checker) passOrFail(check string, err error, message, advice string) bool {
	if err != nil {
		c.fail(check, err, advice)
		return false
	}
	c.pass(check, message)
	return true
}

// elapsed returns the time since start in whole milliseconds. It is never zero.
func elapsed(start time.Time) time.Duration {
	return max(time.Since(start).Round(time.Millisecond), time.Millisecond)
}
