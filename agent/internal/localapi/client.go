package localapi

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
)

// ErrAgentUnavailable is returned when no agent responds on the local socket.
var ErrAgentUnavailable = errors.New(
	"cannot reach the local agent; is `beckon-agent run` running with the same --state?")

// Call sends req to the local agent. It returns an [*api.Error] if the agent
// rejects the request and [ErrAgentUnavailable] if no agent responds.
func Call[Req, Res any](ctx context.Context, dir PublicDir, e api.Endpoint[Req, Res], req Req) (res Res, err error) {
	if err := dir.checkTrusted(); err != nil { // never send a request to another user's socket
		return res, errors.Join(ErrAgentUnavailable, err)
	}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", dir.path(socketName))
	}
	transport := &http.Transport{DisableKeepAlives: true, DialContext: dial}
	res, err = client.Call(ctx, client.New("http://agent", transport, nil), e, req)
	if _, rejected := errors.AsType[*api.Error](err); err != nil && !rejected && ctx.Err() == nil {
		err = fmt.Errorf("%w (%v)", ErrAgentUnavailable, err) // wrapping err would make it look like a server outage
	}
	return res, err
}
