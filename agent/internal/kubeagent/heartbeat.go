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

// reporter implements heartbeat.Agent for a cluster. It needs nothing from the
// Kubernetes API, so heartbeats continue while that is down.
type reporter struct {
	capacity api.HeartbeatRequest // as seen by the container; the server does not show it
	tier     int
	info     *clusterInfo
	scope    *scopeEnforcer
	store    *kubestate.Store
	stop     context.CancelCauseFunc // stops the agent with an error

	connected   chan struct{} // closed once the server has accepted a hello
	connectOnce sync.Once
}

func (r *reporter) BuildRequest() (api.HeartbeatRequest, error) {
	req := r.capacity
	req.DiskBytes = max(req.DiskBytes, 1) // required, but some sandboxes report zero
	req.ConfigDigest = r.scope.enforcedDigest()
	return req, nil
}

func (r *reporter) Hello() *api.Hello {
	info := r.info.current()
	return &api.Hello{
		Hostname: defaultName(info.UID), OS: runtime.GOOS, Arch: runtime.GOARCH,
		Capabilities: api.KubeCapabilities(), Tier: &r.tier, Kubernetes: &info,
		Installation: &api.Installation{Kind: "helm", UpgradesDisabled: "upgrade this agent with `helm upgrade`"},
	}
}

func (r *reporter) RecordRequest(error) {}

func (r *reporter) HandleResponse(_ api.HeartbeatResponse, sentHello bool) error {
	if sentHello {
		r.connectOnce.Do(func() { close(r.connected) })
	}
	return nil
}

// RecordAttempt stops the agent if it has lost its identity, so that the pod's status
// shows the problem. A superseded pod exits before the server would report it as a
// duplicate.
func (r *reporter) RecordAttempt(err error) {
	switch {
	case rejectsIdentity(err):
		r.stop(err)
	case (errors.Is(err, api.Unavailable) || errors.Is(err, api.DuplicateIdentity)) && r.store.Superseded():
		r.stop(kubestate.ErrSuperseded)
	}
}

func (r *reporter) NewSession() api.AgentSession {
	session := r.store.Session()
	session.Random = rand.Text()
	return session
}
