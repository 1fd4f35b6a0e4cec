package agent

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/access"
	"github.com/beckon-fleet/beckon/agent/internal/hostinfo"
	"github.com/beckon-fleet/beckon/agent/internal/link"
	"github.com/beckon-fleet/beckon/agent/internal/localapi"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
)

// JoinOptions is what a join needs beside the Config.
type JoinOptions struct {
	URL    string // https://host:port of the agent listener
	Token  string
	Pin    string // of the cluster's CA, in any accepted spelling
	Labels api.Labels
	Rejoin bool // though the machine is a node: that one cannot come back, and is given up once the join has worked
}

// JoinResult is who the node has become.
type JoinResult struct {
	NodeID, Name, Server string
	AlreadyJoined        bool   // it was somebody before; the token was not used
	ApprovalCode         string // what an operator has to type in before there is work; "" where that is done
}

// Join makes a node of this machine (PROTOCOL.md section 2), unless it is one
// already: then nothing is asked and the token is not spent, but for Anew. What the server
// refuses is returned at once as an *api.Error, what another server shows as a
// *client.PinError; while there is no answer of the server's, Join tries again
// until ctx ends.
func Join(ctx context.Context, cfg Config, o JoinOptions) (joined JoinResult, err error) {
	cfg, err = cfg.withDefaults()
	if err != nil {
		return joined, err
	}
	folder, err := state.Open(cfg.StateDir, cfg.Clock, cfg.Log)
	if err != nil {
		return joined, err
	}
	revoked, err := folder.Revocation()
	if err != nil {
		return joined, err
	}
	id, err := folder.Identity()
	if id != nil && !revoked.AppliesTo(id) && !o.Rejoin {
		return joinedAs(id, true), nil
	}
	if err != nil && !errors.Is(err, state.ErrCorrupt) {
		return joined, err
	}
	pin, err := o.check()
	if err != nil {
		return joined, err
	}
	o.URL = strings.TrimSuffix(o.URL, "/")
	cfg, way, err := cfg.reach(state.NetworkSettings{}, os.Getenv)
	if err != nil {
		return joined, err
	}
	cfg.sayWay(o.URL)
	j := joiner{cfg: cfg, JoinOptions: o, pin: pin, folder: folder, way: kept(way)}
	switch {
	case revoked != nil:
		j.prior = revoked.NodeID
	case id != nil:
		j.prior = id.NodeID
	}
	if id, err = j.join(ctx); err != nil {
		return joined, err
	}
	return joinedAs(id, false), nil
}

func joinedAs(id *state.Identity, already bool) JoinResult {
	return JoinResult{id.NodeID, id.Name, id.Server, already, string(id.ApprovalCode)}
}

// check refuses what could never work before anything is dialled.
func (o JoinOptions) check() (seal.Pin, error) {
	if !strings.HasPrefix(o.URL, "https://") {
		return "", api.Errorf(api.Invalid, "the URL must begin with https://, not %q", o.URL)
	}
	if !strings.HasPrefix(o.Token, "bkn_join_") {
		return "", api.Errorf(api.Invalid, "a join token begins with bkn_join_; make one with `beckon token create`")
	}
	return seal.ParsePin(o.Pin)
}

type joiner struct {
	JoinOptions
	cfg    Config
	pin    seal.Pin
	prior  string
	folder *state.Dir
	way    state.NetworkSettings
}

func (j *joiner) join(ctx context.Context) (*state.Identity, error) {
	key, err := j.folder.JoinKey(j.Token)
	if err != nil {
		return nil, err
	}
	csr, err := key.CSR()
	if err != nil {
		return nil, err
	}
	req := api.JoinRequest{
		Token: j.Token, CSR: csr, Hostname: hostinfo.Hostname(), MachineID: hostinfo.MachineID(""), PriorNodeID: j.prior,
		OS: runtime.GOOS, Arch: runtime.GOARCH, AgentVersion: j.cfg.Version, Tier: j.cfg.Tier, Labels: j.Labels,
		EncryptionKey: key.EncryptionKey(),
	}
	res, err := j.ask(ctx, req)
	if errors.Is(err, api.ApprovalRequired) {
		req.Approval = key.ApprovalHash() // only now: it takes 64 MiB
		debug.FreeOSMemory()              // which the agent would else keep for as long as it rests
		res, err = j.ask(ctx, req)
	}
	if err != nil {
		return nil, err
	}
	trusted, doc, err := seal.OpenTrust(res.Trust, res.NodeID, j.pin)
	if err != nil {
		return nil, fmt.Errorf("the answer to the join was refused: %w", err)
	}
	id := &state.Identity{
		NodeID: res.NodeID, Name: res.Name, Server: j.URL, Tier: j.cfg.Tier, Network: j.way,
		Key: key.PEM, Certificate: res.Certificate,
	}
	id.SetTrust(trusted, doc)
	if res.Status == api.StatusAwaiting {
		id.ApprovalCode = key.Code
	}
	return id, errors.Join(j.folder.CompleteJoin(id), access.RemoveSnapshot(localapi.PublicDirFor(j.cfg.StateDir))) // that was another node's
}

// ask posts the join until there is an answer of the server's.
func (j *joiner) ask(ctx context.Context, req api.JoinRequest) (res api.JoinResponse, err error) {
	way := link.New(j.cfg.link(j.URL), nil, j.pin)
	defer way.Close()
	for failures := 1; ; failures++ {
		res, err = link.Call(ctx, way, api.Join, req, 0)
		if err == nil || final(err) || ctx.Err() != nil {
			return res, err
		}
		j.cfg.Log.Warn("join not answered; trying again", "url", j.URL, "err", err)
		select {
		case <-ctx.Done():
			return res, ctx.Err()
		case <-time.After(link.Pause(err, failures)):
		}
	}
}

// final reports whether trying the same again would be in vain.
func final(err error) bool {
	if refused, ok := errors.AsType[*client.PinError](err); ok && !refused.OutsideValidity() || errors.Is(err, http.ErrSchemeMismatch) { // the second speaks plain HTTP
		return true
	}
	problem, ok := errors.AsType[*api.Error](err)
	return ok && problem.NextAction() != api.ActionRetry
}
