package kubeagent

import (
	"context"
	"crypto/rand"
	"errors"
	"runtime"
	"sync"

	"github.com/beckon-fleet/beckon/agent/internal/kubestate"
	"github.com/beckon-fleet/beckon/api"
)

// heartbeatAgent implements heartbeat.Agent for a cluster. It does not use the
// Kubernetes API, so heartbeats continue during an outage of that API.
type heartbeatAgent struct {
	capacity api.HeartbeatRequest // CPU, memory and disk of the container; the server does not show them
	tier     int
	info     *clusterInfo
	scope    *scopeEnforcer
	store    *kubestate.Store
	stop     context.CancelCauseFunc // stops the agent with an error

	connected   chan struct{} // closed once the server has accepted a heartbeat with an [api.Hello]
	connectOnce sync.Once
}

func (h *heartbeatAgent) BuildRequest() (api.HeartbeatRequest, error) {
	req := h.capacity
	req.DiskBytes = max(req.DiskBytes, 1) // required, but some sandboxes report zero
	req.ConfigDigest = h.scope.enforcedDigest()
	return req, nil
}

func (h *heartbeatAgent) Hello() *api.Hello {
	info := h.info.current()
	return &api.Hello{
		Hostname: defaultName(info.UID), OS: runtime.GOOS, Arch: runtime.GOARCH,
		Capabilities: api.KubeCapabilities(), Tier: &h.tier, Kubernetes: &info,
		Installation: &api.Installation{Kind: "helm", UpgradesDisabled: "upgrade this agent with `helm upgrade`"},
	}
}

func (h *heartbeatAgent) RecordRequest(error) {}

func (h *heartbeatAgent) HandleResponse(_ api.HeartbeatResponse, sentHello bool) error {
	if sentHello {
		h.connectOnce.Do(func() { close(h.connected) })
	}
	return nil
}

// RecordAttempt stops the agent if the server rejects its identity, so that the pod's
// status shows the problem. It also stops the agent if another pod has taken over the
// identity Secret, before the server would report the two pods as duplicates.
func (h *heartbeatAgent) RecordAttempt(err error) {
	switch {
	case rejectsIdentity(err):
		h.stop(err)
	case (errors.Is(err, api.Unavailable) || errors.Is(err, api.DuplicateIdentity)) && h.store.Superseded():
		h.stop(kubestate.ErrSuperseded)
	}
}

func (h *heartbeatAgent) NewSession() api.AgentSession {
	session := h.store.Session()
	session.Random = rand.Text()
	return session
}
