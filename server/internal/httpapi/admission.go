package httpapi

import (
	"context"
	"crypto/sha256"
	"errors"
	"net/http"
	"net/netip"
	"sync"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/admission"
	"github.com/beckon-fleet/beckon/server/internal/auth"
)

// admitAgent implements [rest.Admitter] for the agent API.
func (s *Server) admitAgent(r *http.Request) (context.Context, error) {
	caller := auth.CallerFrom(r.Context())
	switch {
	case caller.Node == "":
		return s.svc.Limiters.Anonymous.Acquire(r.Context(), clientNetwork(r))
	case r.URL.Path != api.Heartbeat.Path:
		return s.svc.Limiters.Agent.Acquire(r.Context(), caller.Node)
	}
	ctx, err := s.svc.Limiters.Heartbeat.Acquire(r.Context(), caller.Node)
	if errors.Is(err, api.Overloaded) {
		s.svc.Presence.RecordShed(caller)
	}
	return ctx, err
}

// admitOperator implements [rest.Admitter] for authenticated operator requests.
func (s *Server) admitOperator(r *http.Request) (context.Context, error) {
	return s.svc.Limiters.Operator.Acquire(r.Context(), auth.OperatorFrom(r.Context()).ID)
}

// authenticateOperator checks the request's token. That reads the database, so it
// needs a slot before the caller is known: the token's own if it was valid last
// time, and otherwise one of the client's address.
func (s *Server) authenticateOperator(r *http.Request) (auth.Operator, error) {
	credential := sha256.Sum256([]byte(r.Header.Get("Authorization")))
	limiter, client := &s.svc.Limiters.Operator, s.credentials.get(credential)
	if client == "" {
		limiter, client = &s.svc.Limiters.Anonymous, clientNetwork(r)
	}
	ctx, err := limiter.Acquire(r.Context(), client)
	if err != nil {
		return auth.Operator{}, err
	}
	defer admission.Release(ctx)
	operator, err := s.svc.Operators.Authenticate(r)
	if err == nil || errors.Is(err, api.OperatorTokenInvalid) {
		s.credentials.set(credential, operator.ID)
	}
	return operator, err
}

// clientNetwork identifies an anonymous client: by its address for IPv4, and by
// its /64 for IPv6, where one host can use any number of addresses.
func clientNetwork(r *http.Request) string {
	addrPort, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil {
		return r.RemoteAddr
	}
	addr := addrPort.Addr().Unmap()
	if addr.Is4() {
		return addr.String()
	}
	return netip.PrefixFrom(addr, 64).Masked().String()
}

// maxKnownCredentials bounds the memory of [knownCredentials].
const maxKnownCredentials = 10_000

// knownCredentials maps the hashes of Authorization headers that were valid when
// last used to operator IDs. It selects only a queue, and never grants access.
type knownCredentials struct {
	mu  sync.Mutex
	ids map[[sha256.Size]byte]string
}

func (k *knownCredentials) get(credential [sha256.Size]byte) (operatorID string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.ids[credential]
}

// set stores a credential, or removes it if operatorID is empty.
func (k *knownCredentials) set(credential [sha256.Size]byte, operatorID string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if operatorID == "" {
		delete(k.ids, credential)
		return
	}
	if k.ids == nil || len(k.ids) >= maxKnownCredentials {
		k.ids = map[[sha256.Size]byte]string{}
	}
	k.ids[credential] = operatorID
}
