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

// ErrAgentUnavailable says that no agent answers on this machine.
var ErrAgentUnavailable = errors.New("the agent of this machine does not answer; does `beckon-agent run` run, with the same --state?")

// Call makes a call to the agent of this machine. The error is an *api.Error where
// the agent said no, and ErrSilent where there is none.
func Call[Req, Res any](ctx context.Context, f PublicDir, e api.Endpoint[Req, Res], req Req) (res Res, err error) {
	if err := f.check(); err != nil { // somebody else's socket would hear what is asked
		return res, errors.Join(ErrAgentUnavailable, err)
	}
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", f.path(socketName))
	}}
	res, err = client.Call(ctx, client.New("http://agent", transport, nil), e, req)
	if _, refused := errors.AsType[*api.Error](err); err != nil && !refused && ctx.Err() == nil {
		err = fmt.Errorf("%w (%v)", ErrAgentUnavailable, err) // not by %w: it would pass for a server that cannot be reached
	}
	return res, err
}
