package kubeagent

import (
	"context"
	"errors"
	"fmt"

	"github.com/beckon-fleet/beckon/agent/internal/enroll"
	"github.com/beckon-fleet/beckon/agent/internal/kubestate"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/status"
	"github.com/beckon-fleet/beckon/api"
)

// machineIDSalt is hashed with a cluster's UID to form the machine ID that it joins
// with, so that the ID cannot equal that of a real machine.
const machineIDSalt = "beckon-cluster:v1"

// defaultName returns the host name that a cluster reports. It becomes the node's
// name unless the join token sets a name. Kubernetes clusters have no name of their
// own.
func defaultName(uid string) string {
	if uid == "" {
		return ""
	}
	return "cluster-" + uid[:min(len(uid), 8)]
}

// join exchanges the token for an identity. If the server refuses and the cluster
// already has an identity, the agent keeps using that identity.
func (a *Agent) join(ctx context.Context, store *kubestate.Store) error {
	stored, tokenHash := store.State(), hash(a.cfg.Token)
	var uid string
	var key state.Key
	err := a.retryKube(ctx, func() (err error) {
		if uid, err = a.kube.ClusterUID(ctx); err == nil {
			key, err = store.JoinKey(tokenHash)
		}
		return err
	})
	if err != nil {
		return err
	}
	id, err := a.requestIdentity(ctx, key, uid)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil && stored.Identity != nil:
		a.log.Warn("ignoring the new join token; the cluster keeps its identity",
			"name", stored.Identity.Name, "err", status.FormatError(err),
			"hint", "to replace the identity, "+replaceHint(stored.Identity.Name))
		a.warnUnsaved(store.Update(func(s *kubestate.State) { s.IgnoredSettings = a.settingsHash }))
		return nil
	case err != nil:
		return a.recordRejection(store, "cannot join", err, a.joinHint(err))
	}
	if err := a.retryKube(ctx, func() error { return store.CompleteJoin(id, tokenHash) }); err != nil {
		return err
	}
	a.log.Info("joined", "name", id.Name, "node", id.NodeID, "server", id.Server)
	if prev := stored.Identity; prev != nil {
		a.log.Warn("the new join token has replaced this cluster's identity", "previous_node", prev.NodeID,
			"hint", "unless it is already revoked or the token was created with --replaces, "+
				"run `beckon node revoke "+prev.NodeID+"`")
	}
	return nil
}

// requestIdentity retries transient errors, so an error is permanent unless ctx is done.
func (a *Agent) requestIdentity(ctx context.Context, key state.Key, uid string) (*state.Identity, error) {
	target, err := enroll.ParseTarget(a.cfg.Server, a.cfg.Token, a.cfg.Pin)
	if err != nil {
		return nil, err
	}
	a.log.Info("joining", "server", target.Server, "proxy", a.network.ClientConfig.Proxy.Describe(target.Server))
	joiner := enroll.Joiner{Target: target, Network: a.network, Jitter: a.jitter.Fork("join"), Log: a.log}
	id, err := joiner.Join(ctx, key, api.JoinRequest{
		Kind: api.NodeKindKubernetes, Hostname: defaultName(uid), MachineID: hash(machineIDSalt, uid),
		AgentVersion: a.cfg.Version, Tier: &a.cfg.Tier,
	})
	if err != nil {
		return nil, err
	}
	if err := id.Validate(); err != nil {
		return nil, fmt.Errorf("invalid identity: %w", err)
	}
	return id, nil
}

// joinHint explains how to fix a rejected join, unless err already does.
func (a *Agent) joinHint(err error) string {
	_, fromAPI := errors.AsType[*api.Error](err)
	switch {
	case errors.Is(err, api.MachineEnrolled):
		return "" // the server's message already includes the command to run
	case fromAPI:
		return "to use another token, " + a.cfg.upgradeHint()
	}
	return "check the Helm values server.url, server.caSHA256 and proxy, and correct them with `helm upgrade`"
}
