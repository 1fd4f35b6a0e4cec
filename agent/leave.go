package agent

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"os"

	"github.com/beckon-fleet/beckon/agent/internal/access"
	"github.com/beckon-fleet/beckon/agent/internal/link"
	"github.com/beckon-fleet/beckon/agent/internal/localapi"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// Leave takes this machine out of its cluster (PROTOCOL.md section 2) and
// forgets who it was. The agent may be running: it learns it from its next
// call. While instances run here the error is api.WorkloadsRunning, unless
// forced. A server that does not answer is an error: nothing is forgotten.
func Leave(ctx context.Context, cfg Config, force bool) (node string, err error) {
	if cfg, err = cfg.withDefaults(); err != nil {
		return "", err
	}
	folder, err := state.Open(cfg.StateDir, cfg.Clock, cfg.Log)
	if err != nil {
		return "", err
	}
	id, err := folder.Identity()
	if err != nil {
		return "", err
	}
	if id == nil {
		return forgetRevoked(folder)
	}
	trusted, err := id.Trusted()
	if err != nil {
		return "", err
	}
	memo, err := folder.LoadCachedState(id.NodeID)
	if err != nil {
		return "", err
	}
	if cfg, _, err = cfg.reach(id.Network, os.Getenv); err != nil {
		return "", err
	}
	certificate, to := id.TLS(), cfg.link(cmp.Or(memo.Server, id.Server))
	to.Session, to.Keys = aside().String(), func() seal.Keys { return trusted.Keys }
	way := link.New(to, &certificate, trusted.Pins()...)
	defer way.Close()
	_, err = link.Call(ctx, way, api.Leave, api.LeaveRequest{Force: force}, 0)
	if err != nil && !errors.Is(err, api.NodeRevoked) { // that one says it is out already: an earlier answer was lost
		return "", err
	}
	return id.Name, errors.Join(folder.Reset(), access.RemoveSnapshot(localapi.PublicDirFor(cfg.StateDir)))
}

// aside is a process beside the agent that holds the node. Whoever asks to leave
// need not hold it.
func aside() api.AgentSession {
	return api.AgentSession{Epoch: rand.Text(), Starts: 1, Random: rand.Text()}
}

// forgetRevoked is all there is to do where the node is out already.
func forgetRevoked(folder *state.Dir) (node string, err error) {
	revoked, err := folder.Revocation()
	if err != nil || revoked == nil {
		return "", errors.Join(err, ErrNotJoined)
	}
	return revoked.Name, folder.Reset()
}
