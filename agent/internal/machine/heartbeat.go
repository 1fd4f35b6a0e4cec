package machine

import (
	"cmp"

	"github.com/beckon-fleet/beckon/agent/internal/build"
	"github.com/beckon-fleet/beckon/agent/internal/command"
	"github.com/beckon-fleet/beckon/agent/internal/hostinfo"
	"github.com/beckon-fleet/beckon/agent/internal/ingress"
	"github.com/beckon-fleet/beckon/agent/internal/journal"
	"github.com/beckon-fleet/beckon/agent/internal/metrics"
	"github.com/beckon-fleet/beckon/agent/internal/registryhealth"
	"github.com/beckon-fleet/beckon/agent/internal/report"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/status"
	"github.com/beckon-fleet/beckon/agent/internal/upgrade"
	"github.com/beckon-fleet/beckon/api"
)

const maxUnackedResults = 100

// Heartbeat supplies the contents of a machine's heartbeats and acts on the
// responses. It implements heartbeat.Agent. All fields are required.
type Heartbeat struct {
	Node     *state.Node
	Journal  *journal.Journal
	Status   *status.Tracker
	Metrics  *metrics.Sampler
	Ingress  *ingress.Manager
	Builder  *build.Builder
	Registry *registryhealth.Monitor
	Upgrades *upgrade.Manager
	Results  *command.ResultSender
	Reporter *report.Reporter
}

// BuildRequest collects the machine's capacity, metrics, journal state and health.
func (h *Heartbeat) BuildRequest() (api.HeartbeatRequest, error) {
	highest, err := h.Journal.HighestSeq()
	if err != nil {
		return api.HeartbeatRequest{}, err
	}
	unsent, err := h.Journal.List(journal.Finished)
	if err != nil {
		return api.HeartbeatRequest{}, err
	}
	req := h.Metrics.Take()
	if m := req.Metrics; m != nil {
		m.Traffic, m.TrafficOmitted = h.Ingress.TakeTraffic()
	}
	req.Applied = &api.JournalProgress{Commands: highest}
	req.ConfigDigest = h.Node.Cached().Config.Digest
	for _, e := range unsent[:min(len(unsent), maxUnackedResults)] {
		req.UnackedResults = append(req.UnackedResults, e.ID)
	}
	if health := h.Status.Runtimes().Health; len(health) > 0 {
		req.Health = &api.Health{Runtimes: health, State: h.stateHealth(), Ingress: h.Ingress.Health()}
		req.Health.Registry = h.Registry.Health()
		if mesh := h.Status.Mesh(); mesh != nil {
			req.Health.Mesh = new(mesh.Health)
		}
		if proxy := req.Health.Ingress; proxy != nil && proxy.Ready {
			req.Health.Features = []string{api.FeatureIngress, api.FeatureTrafficMetrics}
		}
		if health[string(api.RuntimeDocker)].Available && h.Builder.HasBuildKit() {
			req.Health.Features = append(req.Health.Features, api.FeatureStaticSites)
		}
		if req.Health.IsolationError = h.Status.Isolation().Error; req.Health.IsolationError == "" {
			req.Health.Features = append(req.Health.Features,
				api.FeatureNetworkIsolation, api.FeatureTenantIsolation, api.FeatureManagedDatabases)
		}
	}
	return req, nil
}

func (h *Heartbeat) stateHealth() *api.StateHealth {
	if err := cmp.Or(h.Journal.RecentWriteError(), h.Status.WriteError()); err != nil {
		return &api.StateHealth{Message: api.Truncate(err.Error(), api.MaxMessage)}
	}
	return &api.StateHealth{Writable: true}
}

// Hello describes the machine and its agent.
func (h *Heartbeat) Hello() *api.Hello {
	hello := hostinfo.Hello()
	hello.Tier = h.Node.Identity().Tier
	hello.Runtimes = h.Status.Runtimes().Versions
	hello.Capabilities = api.Capabilities()
	hello.Installation.UpgradesDisabled = h.Upgrades.Disabled()
	return hello
}

// RecordRequest passes the outcome of a heartbeat request to the upgrade manager,
// which uses it to decide whether to keep or roll back a newly installed version.
func (h *Heartbeat) RecordRequest(err error) { h.Upgrades.RecordHeartbeat(err) }

// HandleResponse updates the status file, resends the results that the server is
// missing and, if the request included an [api.Hello], reports all instances again.
func (h *Heartbeat) HandleResponse(res api.HeartbeatResponse, sentHello bool) error {
	h.Status.RecordHeartbeat()
	if err := h.Results.Resend(res.ResultsRequested); err != nil {
		return err
	}
	if sentHello {
		h.Reporter.Resync(res.ActiveDeployments, res.ServerTime)
	}
	return nil
}

// RecordAttempt passes the final outcome of a heartbeat, after any certificate
// renewal, to the monitor of the built-in registry. The monitor checks the registry
// only after a successful heartbeat.
func (h *Heartbeat) RecordAttempt(err error) { h.Registry.RecordHeartbeat(err) }

// NewSession returns a new session for the same journal.
func (h *Heartbeat) NewSession() api.AgentSession { return h.Journal.NewSession() }
