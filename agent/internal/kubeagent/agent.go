// Package kubeagent implements the agent for Kubernetes clusters. It shares the
// join, HTTP client, heartbeat, nudge and configuration code of the agent for
// machines. It stores its identity in a Secret and, instead of running apps, reports an
// inventory of the cluster's resources.
// See PROTOCOL.md, "Kubernetes clusters" and ADR 51.
package kubeagent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/kubeapi"
	"github.com/beckon-fleet/beckon/agent/internal/kubestate"
	"github.com/beckon-fleet/beckon/agent/internal/netconf"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
)

// Agent connects one cluster to the server.
type Agent struct {
	cfg     Config
	log     *slog.Logger
	level   *slog.LevelVar
	jitter  *retry.Jitter
	network netconf.Network
	kube    *kubeapi.Client
	// settingsHash is a hash of the server URL, token, CA pin and proxy settings. A
	// change to any of them lets an agent that the server has rejected try again
	// immediately.
	settingsHash string
}

// New returns an Agent, or [api.Invalid] for an invalid setting. It does not use
// the network.
func New(cfg Config) (*Agent, error) {
	cfg, err := cfg.normalized()
	if err != nil {
		return nil, err
	}
	level := new(slog.LevelVar)
	log := slog.New(slog.NewTextHandler(cfg.LogOutput, &slog.HandlerOptions{Level: level}))
	options := netconf.Options{
		Flags: cfg.Network, ClientConfig: serverclient.Config{Version: cfg.Version, Clock: time.Now}, Log: log,
	}
	network, err := options.Resolve(state.NetworkSettings{}, os.Getenv)
	if err != nil {
		return nil, err
	}
	kube, err := kubeapi.NewClient(cfg.REST)
	if err != nil {
		return nil, err
	}
	// The Helm chart always mounts the proxy's CA at the same path, so hash the file's
	// contents to detect a new CA. There is no file if ProxyCA is empty or "system".
	proxyCA, _ := os.ReadFile(cfg.Network.ProxyCA)
	return &Agent{
		cfg: cfg, log: log, level: level, jitter: retry.NewJitter(0), network: network, kube: kube,
		settingsHash: hash(cfg.Server, cfg.Token, cfg.Pin, network.ClientConfig.Proxy.Describe(cfg.Server),
			cfg.Network.ProxyCA, string(proxyCA)),
	}, nil
}

// Logger returns the agent's logger, whose level the server controls.
func (a *Agent) Logger() *slog.Logger { return a.log }

// Run joins if necessary and then runs until ctx is done, when it returns nil. It
// retries during outages of the server and of the Kubernetes API.
//
// A returned error explains the cause and how to fix it, and never contains the
// approval code. It is [api.NodeRevoked] if the cluster was revoked.
func (a *Agent) Run(ctx context.Context) error {
	if err := a.run(ctx); ctx.Err() == nil {
		return err
	}
	return nil
}

func (a *Agent) run(ctx context.Context) error {
	var store *kubestate.Store
	err := a.retryKube(ctx, func() (err error) {
		store, err = kubestate.Open(ctx, a.kube, a.cfg.Namespace, a.cfg.IdentitySecret)
		return err
	})
	if err != nil {
		return err
	}
	join, err := shouldJoin(store.State(), a.cfg, a.settingsHash, time.Now())
	if err == nil && join {
		err = a.join(ctx, store)
	}
	if err != nil {
		return err
	}
	err = a.serve(ctx, store)
	id := store.State().Identity
	switch {
	case errors.Is(err, api.NodeRevoked):
		revocation := state.Revocation{NodeID: id.NodeID, Name: id.Name, At: time.Now().UTC()}
		a.warnUnsaved(store.Revoke(revocation))
		return revokedError(revocation)
	case errors.Is(err, api.NodeUnknown):
		return a.recordRejection(store, "the server does not know this cluster", err,
			"to join again, "+a.cfg.upgradeHint())
	case rejectsIdentity(err):
		return a.recordRejection(store, "the server rejected this cluster's certificate", err,
			"to join again, "+replaceHint(id.Name))
	}
	return err
}

// retryKube calls op until it succeeds, fails permanently or ctx is done. It adds
// recovery instructions to a permanent error.
func (a *Agent) retryKube(ctx context.Context, op func() error) error {
	for failures := 1; ; failures++ {
		err := op()
		switch {
		case err == nil, ctx.Err() != nil, errors.Is(err, kubestate.ErrSuperseded):
			return err
		case kubeapi.IsRejected(err):
			return fmt.Errorf("%w; run `helm upgrade` to restore the Secret and the RBAC rules of release %s",
				err, a.cfg.Release)
		case errors.Is(err, kubestate.ErrUnreadable):
			return fmt.Errorf("%w; restore the Secret, or delete it with `kubectl -n %s delete secret %s`, %s",
				err, a.cfg.Namespace, a.cfg.IdentitySecret, replaceHint("NAME"))
		}
		delay := a.jitter.Backoff(err, failures)
		a.log.Warn("request to the Kubernetes API failed; retrying",
			"retry_in", delay.Round(time.Second).String(), "err", err)
		retry.Sleep(ctx, delay)
	}
}

// warnUnsaved logs a failure to save state. That is not fatal, because the agent
// can get the same information from the server again.
func (a *Agent) warnUnsaved(err error) {
	if err != nil {
		a.log.Warn("failed to save the agent's state", "err", err)
	}
}
