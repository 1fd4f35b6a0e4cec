package machine

import (
	"context"
	"errors"
	"os"

	"github.com/beckon-fleet/beckon/agent/internal/access"
	"github.com/beckon-fleet/beckon/agent/internal/localapi"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/versions"
	"github.com/beckon-fleet/beckon/api"
)

// Leave removes the node from the fleet, deletes its identity and returns its
// name. See PROTOCOL.md, "Leave".
func Leave(ctx context.Context, cfg EnrollConfig, force bool) (name string, err error) {
	dir, err := state.Open(cfg.StateDir, cfg.Clock, cfg.Log)
	if err != nil {
		return "", err
	}
	id, err := dir.Identity()
	if err != nil {
		return "", err
	}
	if id == nil {
		return resetRevoked(dir, versions.In(cfg.StateDir))
	}
	node, err := state.LoadNode(dir, id)
	if err != nil {
		return "", err
	}
	network, err := cfg.Network.Resolve(id.Network, os.Getenv)
	if err != nil {
		return "", err
	}
	client := network.TemporaryClient(node.Server(), id, id.Pins())
	defer client.Close()
	_, err = serverclient.Call(ctx, client, api.Leave, api.LeaveRequest{Force: force}, 0)
	// The node is already revoked if the response to an earlier attempt was lost.
	if err != nil && !errors.Is(err, api.NodeRevoked) {
		return "", err
	}
	return id.Name, errors.Join(dir.Reset(), versions.In(cfg.StateDir).RequestReset(),
		access.RemoveCachedGrants(localapi.PublicDirFor(cfg.StateDir)))
}

// resetRevoked clears the state of a node that the server has already revoked.
func resetRevoked(dir *state.Dir, downloaded versions.Dir) (name string, err error) {
	revoked, err := dir.Revocation()
	if err != nil || revoked == nil {
		return "", errors.Join(err, state.ErrNotJoined)
	}
	return revoked.Name, errors.Join(dir.Reset(), downloaded.RequestReset())
}
