// Package enroll manages a node's membership in the fleet: joining, waiting for
// approval, renewing its certificate and leaving.
package enroll

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/access"
	"github.com/beckon-fleet/beckon/agent/internal/hostinfo"
	"github.com/beckon-fleet/beckon/agent/internal/link"
	"github.com/beckon-fleet/beckon/agent/internal/localapi"
	"github.com/beckon-fleet/beckon/agent/internal/netconf"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/versions"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
)

// Config holds the settings for [Join] and [Leave].
type Config struct {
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
	Pin    string // fleet CA pin, in any format accepted by [seal.ParsePin]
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
func Join(ctx context.Context, cfg Config, opts JoinOptions) (JoinResult, error) {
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
	j := joiner{cfg: cfg, opts: opts, dir: dir, server: strings.TrimSuffix(opts.URL, "/")}
	if j.pin, err = opts.validate(); err != nil {
		return JoinResult{}, err
	}
	if j.network, err = cfg.Network.Resolve(state.NetworkSettings{}, os.Getenv); err != nil {
		return JoinResult{}, err
	}
	cfg.Log.Info("connecting to the server", "server", j.server, "proxy", j.network.Link.Proxy.Describe(j.server))
	switch {
	case revoked != nil:
		j.priorNodeID = revoked.NodeID
	case id != nil:
		j.priorNodeID = id.NodeID
	}
	j.sameFleet = id != nil && slices.Contains(id.Pins(), j.pin)
	if id, err = j.join(ctx); err != nil {
		return JoinResult{}, err
	}
	return joinResult(id, false), nil
}

func joinResult(id *state.Identity, alreadyJoined bool) JoinResult {
	return JoinResult{id.NodeID, id.Name, id.Server, alreadyJoined, string(id.ApprovalCode)}
}

// validate checks the options without using the network and returns the parsed pin.
func (o JoinOptions) validate() (seal.Pin, error) {
	if !strings.HasPrefix(o.URL, "https://") {
		return "", api.Errorf(api.Invalid, "the URL must begin with https://, not %q", o.URL)
	}
	if !strings.HasPrefix(o.Token, "bkn_join_") {
		return "", api.Errorf(api.Invalid, "a join token begins with bkn_join_; create one with `beckon token create`")
	}
	return seal.ParsePin(o.Pin)
}

// joiner holds the validated inputs of one join.
type joiner struct {
	cfg         Config
	opts        JoinOptions
	dir         *state.Dir
	server      string
	pin         seal.Pin
	network     netconf.Network
	priorNodeID string
	sameFleet   bool // the identity being replaced trusts the same CA
}

func (j *joiner) join(ctx context.Context) (*state.Identity, error) {
	key, err := j.dir.JoinKey(j.opts.Token)
	if err != nil {
		return nil, err
	}
	csr, err := key.CSR()
	if err != nil {
		return nil, err
	}
	req := api.JoinRequest{
		Token: j.opts.Token, CSR: csr, EncryptionKey: key.EncryptionKey(),
		Hostname: hostinfo.Hostname(), MachineID: hostinfo.MachineID(""), PriorNodeID: j.priorNodeID,
		OS: runtime.GOOS, Arch: runtime.GOARCH, AgentVersion: j.cfg.Version,
		Tier: j.cfg.Tier, Labels: j.opts.Labels,
	}
	res, err := j.send(ctx, req)
	if errors.Is(err, api.ApprovalRequired) {
		// The hash needs 64 MiB, so compute it only on demand and release the
		// memory, which an idle agent would otherwise retain.
		req.Approval = key.ApprovalHash()
		debug.FreeOSMemory()
		res, err = j.send(ctx, req)
	}
	if err != nil {
		return nil, err
	}
	trust, doc, err := seal.VerifyTrustDocument(res.Trust, res.NodeID, j.pin)
	if err != nil {
		return nil, fmt.Errorf("invalid join response: %w", err)
	}
	id := &state.Identity{
		NodeID: res.NodeID, Name: res.Name, Server: j.server, Tier: j.cfg.Tier,
		Network: j.network.SettingsToSave(), Key: key.PEM, Certificate: res.Certificate,
	}
	id.SetTrust(trust, doc)
	if res.Status == api.StatusAwaiting {
		id.ApprovalCode = key.Code
	}
	if !j.sameFleet {
		if err := versions.In(j.cfg.StateDir).RequestReset(); err != nil {
			return nil, err
		}
	}
	// Any existing SSH access list belongs to a previous identity.
	return id, errors.Join(j.dir.CompleteJoin(id), access.RemoveCachedGrants(localapi.PublicDirFor(j.cfg.StateDir)))
}

// send retries the request until it succeeds, fails permanently, or ctx is done.
func (j *joiner) send(ctx context.Context, req api.JoinRequest) (api.JoinResponse, error) {
	l := j.network.AnonymousLink(j.server, j.pin)
	defer l.Close()
	for failures := 1; ; failures++ {
		res, err := link.Call(ctx, l, api.Join, req, 0)
		if err == nil || isPermanent(err) || ctx.Err() != nil {
			return res, err
		}
		j.cfg.Log.Warn("join failed; retrying", "url", j.server, "err", err)
		retry.Sleep(ctx, j.cfg.Jitter.Backoff(err, failures))
		if ctx.Err() != nil {
			return res, ctx.Err()
		}
	}
}

// isPermanent reports whether a join would fail the same way if retried.
func isPermanent(err error) bool {
	if pinErr, ok := errors.AsType[*client.PinError](err); ok && !pinErr.OutsideValidity() {
		return true
	}
	if errors.Is(err, http.ErrSchemeMismatch) { // the peer serves plain HTTP
		return true
	}
	apiErr, ok := errors.AsType[*api.Error](err)
	return ok && apiErr.NextAction() != api.ActionRetry
}
