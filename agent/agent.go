// Package agent implements the Beckon node agent.
//
// The agent opens all connections to the server. It consists of independent loops
// that send heartbeats, wait for nudges (change notifications from the server),
// run commands, report the state of containers and processes, and stream logs.
// Each loop lives in a package under internal; wire.go connects them.
package agent

import (
	"context"
	"errors"
	"os"

	"github.com/beckon-fleet/beckon/agent/internal/access"
	"github.com/beckon-fleet/beckon/agent/internal/desired"
	"github.com/beckon-fleet/beckon/agent/internal/dispatch"
	"github.com/beckon-fleet/beckon/agent/internal/isolation"
	"github.com/beckon-fleet/beckon/agent/internal/journal"
	"github.com/beckon-fleet/beckon/agent/internal/localapi"
	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
)

// ErrNotJoined is returned when the state directory contains no identity
// (node ID and credentials), because the machine has not joined a fleet.
var ErrNotJoined = state.ErrNotJoined

// Agent runs one node.
type Agent struct {
	cfg        Config
	dir        *state.Dir
	publicDir  localapi.PublicDir
	node       *state.Node
	journal    *journal.Journal
	appStore   *desired.Store
	client     *serverclient.Client
	dispatcher *dispatch.Dispatcher
	isolation  *isolation.Manager

	tasks         []loop.Task // started immediately
	approvedTasks []loop.Task // started once the node is approved to join the fleet
}

// New opens and locks the state directory of a node. The caller must call
// [Agent.Run], which releases it. New returns [ErrNotJoined] if the machine has not
// joined and [api.NodeRevoked] if the node is known to be revoked.
func New(cfg Config) (*Agent, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	dir, err := state.Open(cfg.StateDir, cfg.Clock, cfg.Log)
	if err != nil {
		return nil, err
	}
	id, err := loadIdentity(dir, localapi.PublicDirFor(cfg.StateDir))
	if errors.Is(err, api.NodeRevoked) {
		err = errors.Join(err, uninstallNetworking(context.Background(), cfg))
	}
	if err != nil {
		return nil, err
	}
	network, err := cfg.networkOptions().Resolve(id.Network, os.Getenv)
	if err != nil {
		return nil, err
	}
	j, err := journal.Open(dir.Path("journal.db"), cfg.Clock)
	if err != nil {
		return nil, err
	}
	// The journal's lock guarantees that no other agent is using the directory.
	if err := dir.RemoveTempFiles(); err != nil {
		return nil, errors.Join(err, j.Close())
	}
	a, err := wire(cfg, network, dir, id, j)
	if err != nil {
		return nil, errors.Join(err, j.Close())
	}
	cfg.Log.Info("connecting to the server", "server", a.client.Server(), "proxy", a.client.ProxyRoute())
	return a, nil
}

// loadIdentity returns the node's identity. If the node was revoked, it completes
// any cleanup that a crash interrupted and returns api.NodeRevoked.
func loadIdentity(dir *state.Dir, publicDir localapi.PublicDir) (*state.Identity, error) {
	revoked, err := dir.Revocation()
	if err != nil {
		return nil, err
	}
	id, err := dir.Identity()
	if revoked.AppliesTo(id) {
		err = api.Errorf(api.NodeRevoked, "this node was revoked; join again with a new token")
		if id != nil && id.NodeID == revoked.NodeID {
			err = errors.Join(err, dir.Revoke(id.NodeID))
		}
		return nil, errors.Join(err, access.RemoveCachedGrants(publicDir))
	}
	if err == nil && id == nil {
		return nil, ErrNotJoined
	}
	return id, err
}

// NodeID returns the ID of the agent's node.
func (a *Agent) NodeID() string { return a.node.ID() }

// Run runs the agent until ctx is done, and then returns nil. If the server revokes
// the node, Run deletes its credentials and returns [api.NodeRevoked].
// If a task fails for any other reason, Run returns its error.
func (a *Agent) Run(ctx context.Context) error {
	tasks, ctx := loop.NewGroup(ctx)
	defer tasks.Stop()
	defer a.journal.Close()
	defer a.appStore.Close()
	defer a.client.Close()
	if err := a.dispatcher.Resume(ctx); err != nil {
		return err
	}

	tasks.Start(a.tasks...)
	if a.node.WaitApproved(ctx) == nil {
		tasks.Start(a.approvedTasks...)
	}
	err := tasks.Wait()
	a.dispatcher.Wait()
	a.isolation.Close()

	if errors.Is(err, api.NodeRevoked) {
		return errors.Join(err, a.dir.Revoke(a.node.ID()), access.RemoveCachedGrants(a.publicDir),
			uninstallNetworking(ctx, a.cfg))
	}
	return err
}
