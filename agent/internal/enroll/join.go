// Package enroll manages a node's membership in the fleet: joining, waiting for
// approval and renewing its certificate.
package enroll

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/beckon-fleet/beckon/agent/internal/netconf"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
)

// Target identifies the server to join and holds the join token.
type Target struct {
	Server string // https://host:port of the server's agent listener
	Token  string
	Pin    seal.Pin // fingerprint of the fleet CA
}

// ParseTarget checks the parameters of a join without using the network. pin is in
// any format accepted by [seal.ParsePin].
func ParseTarget(url, token, pin string) (Target, error) {
	if !strings.HasPrefix(url, "https://") {
		return Target{}, api.Errorf(api.Invalid, "the URL must begin with https://, not %q", url)
	}
	if !strings.HasPrefix(token, "bkn_join_") {
		return Target{}, api.Errorf(api.Invalid,
			"a join token begins with bkn_join_; create one with `beckon token create`")
	}
	parsed, err := seal.ParsePin(pin)
	return Target{Server: strings.TrimSuffix(url, "/"), Token: token, Pin: parsed}, err
}

// Joiner exchanges a join token for an identity. See PROTOCOL.md, "Join".
type Joiner struct {
	Target  Target
	Network netconf.Network
	Jitter  *retry.Jitter
	Log     *slog.Logger
}

// Join returns the identity that the server issues for key. req describes the node;
// Join adds the token, keys and platform. The caller must store key first, so that
// it can repeat the join after a crash, and must then validate and store the identity.
//
// It returns an *api.Error if the server rejects the join and a *client.PinError if
// the server's CA does not match the pin. Transient errors are retried until ctx is
// done.
func (j Joiner) Join(ctx context.Context, key state.Key, req api.JoinRequest) (*state.Identity, error) {
	csr, err := key.CSR()
	if err != nil {
		return nil, err
	}
	req.Token, req.CSR, req.EncryptionKey = j.Target.Token, csr, key.EncryptionKey()
	req.OS, req.Arch = runtime.GOOS, runtime.GOARCH
	res, err := j.send(ctx, req)
	if errors.Is(err, api.ApprovalRequired) {
		// Hashing the approval code needs 64 MiB, so do it only when the server asks,
		// and then release the memory, which an idle agent would otherwise retain.
		req.Approval = key.ApprovalHash()
		debug.FreeOSMemory()
		res, err = j.send(ctx, req)
	}
	if err != nil {
		return nil, err
	}
	trust, doc, err := seal.VerifyTrustDocument(res.Trust, res.NodeID, j.Target.Pin)
	if err != nil {
		return nil, fmt.Errorf("invalid join response: %w", err)
	}
	id := &state.Identity{
		NodeID: res.NodeID, Name: res.Name, Server: j.Target.Server, Tier: req.Tier,
		Key: key.PEM, Certificate: res.Certificate,
	}
	id.SetTrust(trust, doc)
	if res.Status == api.StatusAwaitingApproval {
		id.ApprovalCode = key.Code
	}
	return id, nil
}

// send retries the request until it succeeds, fails permanently, or ctx is done.
func (j Joiner) send(ctx context.Context, req api.JoinRequest) (api.JoinResponse, error) {
	c := j.Network.AnonymousClient(j.Target.Server, j.Target.Pin)
	defer c.Close()
	for failures := 1; ; failures++ {
		res, err := serverclient.Call(ctx, c, api.Join, req, 0)
		if err == nil || isPermanent(err) || ctx.Err() != nil {
			return res, err
		}
		j.Log.Warn("join failed; retrying", "url", j.Target.Server, "err", err)
		retry.Sleep(ctx, j.Jitter.Backoff(err, failures))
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
