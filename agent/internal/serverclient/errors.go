package serverclient

import (
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
)

// IsNoResponse reports whether a connection was apparently established but no HTTP
// response arrived. This is the symptom of a network that blocks HTTP/2.
func IsNoResponse(err error) bool {
	_, fromIntermediary := errors.AsType[*client.IntermediaryError](err)
	_, fromServer := errors.AsType[*api.Error](err)
	_, pinMismatch := errors.AsType[*client.PinError](err)
	_, proxyRefused := errors.AsType[*ProxyError](err)
	if fromIntermediary || fromServer || pinMismatch || proxyRefused || errors.Is(err, net.ErrClosed) {
		return false
	}
	opErr, ok := errors.AsType[*net.OpError](err)
	return !ok || opErr.Op == "read" || opErr.Op == "write"
}

var errConnectionCut = errors.New("the connection was cut")

// explainClosedConn adds the likely cause to errors, such as a bare EOF, that
// occur when the connection is closed during a request.
func explainClosedConn(err error) error {
	cut := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET)
	if !cut || errors.Is(err, errConnectionCut) {
		return err
	}
	return fmt.Errorf("%w, possibly by a proxy timeout: %w", errConnectionCut, err)
}
