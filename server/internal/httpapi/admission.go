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
	"github.com/beckon-fleet/beckon/server/internal/rest"
)

// limiterFor returns the limiter and the client key for a request without an
// operator token. nodeID is empty if the caller is anonymous.
func (s *Server) limiterFor(r *http.Request, nodeID string) (_ *admission.Limiter, client string) {
	switch {
	case nodeID == "":
		return &s.svc.Limiters.Anonymous, clientNetwork(r)
	case r.URL.Path == api.Heartbeat.Path:
		return &s.svc.Limiters.Heartbeat, nodeID
	}
	return &s.svc.Limiters.Agent, nodeID
}

// throttle applies the rate limit of the calling node, or else of the client's
// address. It is for endpoints that require neither a node nor an operator.
func (s *Server) throttle(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		limiter, client := s.limiterFor(r, auth.CallerFrom(r.Context()).Node)
		if err := limiter.Throttle(r.Context(), client); err != nil {
			rest.WriteError(w, r, err)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// admitAgent implements [rest.Admitter] for the agent API.
func (s *Server) admitAgent(r *http.Request) (context.Context, error) {
	caller := auth.CallerFrom(r.Context())
	limiter, client := s.limiterFor(r, caller.Node)
	ctx, err := limiter.Acquire(r.Context(), client)
	if limiter == &s.svc.Limiters.Heartbeat && errors.Is(err, api.Overloaded) {
		s.svc.Presence.RecordShed(caller)
	}
	return ctx, err
}

// admitOperator implements [rest.Admitter] for authenticated operator requests.
func (s *Server) admitOperator(r *http.Request) (context.Context, error) {
	return s.svc.Limiters.Operator.Acquire(r.Context(), auth.OperatorFrom(r.Context()).ID)
}

// authenticateOperator checks the request's token. That reads the database, so it
// needs an admission slot before the caller is known. The slot is charged to the
// token if the token was valid when last used, and otherwise to the client's
// address.
func (s *Server) authenticateOperator(r *http.Request) (auth.Operator, error) {
	credential := sha256.Sum256([]byte(r.Header.Get("Authorization")))
	limiter, client := &s.svc.Limiters.Operator, s.credentials.get(credential)
	if client == "" {
		limiter, client = &s.svc.Limiters.Anonymous, clientNetwork(r)
	}
	if err := limiter.Throttle(r.Context(), client); err != nil {
		return auth.Operator{}, err
	}
	ctx, err := limiter.Acquire(r.Context(), client)
	if err != nil {
		return auth.Operator{}, err
	}
	defer admission.ReleaseSlot(ctx)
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
// last used to operator IDs. It is used only to select an admission queue, and
// never grants access.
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
