package kubeagent

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/kubeapi"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/status"
	"github.com/beckon-fleet/beckon/api"
)

const (
	// infoInterval is how often the agent checks whether the cluster was upgraded.
	infoInterval = 10 * time.Minute
	// infoRetryInterval applies instead after a failure.
	infoRetryInterval = 30 * time.Second
)

// clusterInfo keeps the cluster's UID and version up to date. The agent reports them in
// [api.Hello], the self-description that it includes in some heartbeats.
type clusterInfo struct {
	kube      *kubeapi.Client
	heartbeat *status.HeartbeatTrigger
	log       *slog.Logger
	failing   bool // the last refresh failed

	mu   sync.Mutex
	info api.KubernetesInfo
}

// Run refreshes the description until ctx is done.
func (c *clusterInfo) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		delay := infoInterval
		if c.failing {
			delay = infoRetryInterval
		}
		retry.Sleep(ctx, delay)
		c.refresh(ctx)
	}
	return nil
}

// refresh reads the cluster's UID and version. If either has changed, the next
// heartbeat includes an [api.Hello]. A value that cannot be read stays as it was.
func (c *clusterInfo) refresh(ctx context.Context) {
	uid, uidErr := c.kube.ClusterUID(ctx)
	version, versionErr := c.kube.Version(ctx)
	err := cmp.Or(uidErr, versionErr)
	if err != nil && !c.failing && ctx.Err() == nil {
		c.log.Warn("cannot read the cluster's UID or version; retrying", "err", err)
	}
	c.failing = err != nil

	c.mu.Lock()
	defer c.mu.Unlock()
	prev := c.info
	c.info.UID, c.info.Version = cmp.Or(uid, prev.UID), cmp.Or(version, prev.Version)
	if c.info != prev {
		c.heartbeat.RequestHello()
	}
}

func (c *clusterInfo) current() api.KubernetesInfo {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.info
}
