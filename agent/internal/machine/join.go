package machine

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/access"
	"github.com/beckon-fleet/beckon/agent/internal/enroll"
	"github.com/beckon-fleet/beckon/agent/internal/hostinfo"
	"github.com/beckon-fleet/beckon/agent/internal/localapi"
	"github.com/beckon-fleet/beckon/agent/internal/netconf"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/versions"
	"github.com/beckon-fleet/beckon/api"
)

// EnrollConfig holds the settings for [Join] and [Leave].
type EnrollConfig struct {
	StateDir string
	Version  string
	Tier     *int // highest command tier allowed; nil means no limit
	Network  netconf.Options
	Jitter   *retry.Jitter
	Clock    func() time.Time
	Log      *slog.Logger
}

// JoinOptions are the parameters of a join.
type JoinOptions struct {
	URL    string // https://host:port of the server's agent listener
	Token  string
	Pin    string // fleet CA pin, in any format accepted by seal.ParsePin
	Labels api.Labels
	Rejoin bool // replace an existing identity once the join succeeds
}

// JoinResult describes the node after a join.
type JoinResult struct {
	NodeID, Name, Server string
	AlreadyJoined        bool   // the machine had an identity, so the token was not used
	ApprovalCode         string // set while the node awaits an operator's approval
}

// Join registers the machine with the server and saves its identity, unless it
// already has one. See PROTOCOL.md, "Join".
func Join(ctx context.Context, cfg EnrollConfig, opts JoinOptions) (JoinResult, error) {
	dir, err := state.Open(cfg.StateDir, cfg.Clock, cfg.Log)
	if err != nil {
		return JoinResult{}, err
	}
	revoked, err := dir.Revocation()
	if err != nil {
		return JoinResult{}, err
	}
	id, err := dir.Identity()
	if id != nil && !revoked.AppliesTo(id) && !opts.Rejoin {
		return joinResult(id, true), nil
	}
	if err != nil && !errors.Is(err, state.ErrCorrupt) {
		return JoinResult{}, err
	}
	target, err := enroll.ParseTarget(opts.URL, opts.Token, opts.Pin)
	if err != nil {
		return JoinResult{}, err
	}
	req := api.JoinRequest{
		Hostname: hostinfo.Hostname(), MachineID: hostinfo.MachineID(""),
		AgentVersion: cfg.Version, Tier: cfg.Tier, Labels: opts.Labels,
	}
	switch {
	case revoked != nil:
		req.PriorNodeID = revoked.NodeID
	case id != nil:
		req.PriorNodeID = id.NodeID
	}
	sameFleet := id != nil && slices.Contains(id.Pins(), target.Pin)
	if id, err = requestIdentity(ctx, cfg, dir, target, req); err != nil {
		return JoinResult{}, err
	}
	if !sameFleet {
		if err := versions.In(cfg.StateDir).RequestReset(); err != nil {
			return JoinResult{}, err
		}
	}
	// Any existing SSH access list belongs to a previous identity.
	err = errors.Join(dir.CompleteJoin(id), access.RemoveCachedGrants(localapi.PublicDirFor(cfg.StateDir)))
	if err != nil {
		return JoinResult{}, err
	}
	return joinResult(id, false), nil
}

// requestIdentity sends the join request and returns the new identity. If an earlier
// attempt used the same token, it reuses the private key that was saved in dir.
func requestIdentity(
	ctx context.Context, cfg EnrollConfig, dir *state.Dir, target enroll.Target, req api.JoinRequest,
) (*state.Identity, error) {
	network, err := cfg.Network.Resolve(state.NetworkSettings{}, os.Getenv)
	if err != nil {
		return nil, err
	}
	cfg.Log.Info("connecting to the server",
		"server", target.Server, "proxy", network.ClientConfig.Proxy.Describe(target.Server))
	key, err := dir.JoinKey(target.Token)
	if err != nil {
		return nil, err
	}
	id, err := enroll.Joiner{Target: target, Network: network, Jitter: cfg.Jitter, Log: cfg.Log}.Join(ctx, key, req)
	if err != nil {
		return nil, err
	}
	id.Network = network.SettingsToSave()
	return id, nil
}

func joinResult(id *state.Identity, alreadyJoined bool) JoinResult {
	return JoinResult{id.NodeID, id.Name, id.Server, alreadyJoined, string(id.ApprovalCode)}
}
