package conformance

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
)

// Target identifies a running server, which may also be serving real nodes.
type Target struct {
	URL      string         // base URL of the agent API
	Operator *client.Client // operator API client with an admin token
}

// operatorTimeout limits one operator request, and the cleanup after a rule.
const operatorTimeout = 30 * time.Second

// Server checks a server by acting as its operator and as agents. Objects that
// it creates have names starting with "conformance-" and are removed after each
// rule, even if ctx is canceled.
//
// Failed rules are passed to o.Report. Server returns an error only if ctx is
// done or if setup or cleanup fails.
func Server(ctx context.Context, t Target, o Options) error {
	prefix := "conformance-" + strings.ToLower(rand.Text()[:6])
	s := &serverFixture{Target: t, namePrefix: prefix, ruleTimeout: o.Timeout}
	// Check access before running any rule.
	if _, err := s.createToken(ctx, api.CreateJoinTokenRequest{}); err != nil {
		return err
	}
	cleanupErr := s.cleanup(context.WithoutCancel(ctx))
	err := runRules(ctx, o, serverRules, func(ctx context.Context, r rule[*serverFixture]) error {
		ruleCtx, cancel := context.WithTimeout(ctx, o.Timeout+streamIdleTimeout)
		defer cancel()
		err := r.check(s, ruleCtx)
		cleanupErr = errors.Join(cleanupErr, s.cleanup(context.WithoutCancel(ctx)))
		return err
	})
	if cleanupErr != nil { // takes precedence over cancellation
		return fmt.Errorf("cleanup failed; remove the objects named %s-* manually: %w", s.namePrefix, cleanupErr)
	}
	return err
}

// serverFixture is the server under test. It tracks the objects that a rule
// creates.
type serverFixture struct {
	Target
	namePrefix  string // for the names of created objects
	ruleTimeout time.Duration
	nameCount   int
	cleanups    []func(context.Context) error
}

// uniqueName returns a name for a new object.
func (s *serverFixture) uniqueName() string {
	s.nameCount++
	return fmt.Sprintf("%s-%d", s.namePrefix, s.nameCount)
}

// addCleanup registers fn to run after the current rule. Cleanups run in
// reverse order.
func (s *serverFixture) addCleanup(fn func(context.Context) error) {
	s.cleanups = append(s.cleanups, fn)
}

func (s *serverFixture) cleanup(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, operatorTimeout)
	defer cancel()
	for len(s.cleanups) > 0 {
		last := len(s.cleanups) - 1
		err = errors.Join(err, s.cleanups[last](ctx))
		s.cleanups = s.cleanups[:last]
	}
	return err
}

// operatorCall sends an operator request. It ignores cancellation of ctx,
// because the response is needed to clean up whatever the request created.
func operatorCall[Req, Res any](ctx context.Context, s *serverFixture, e api.Endpoint[Req, Res], req Req) (Res, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), operatorTimeout)
	defer cancel()
	res, err := client.Call(ctx, s.Operator, e, req)
	if err != nil {
		err = fmt.Errorf("%s %s: %w", e.Method, e.Path, err)
	}
	return res, err
}

// deleteFunc returns a cleanup function that sends req and ignores
// [api.NotFound].
func deleteFunc[Req, Res any](s *serverFixture, e api.Endpoint[Req, Res], req Req) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := operatorCall(ctx, s, e, req)
		if errors.Is(err, api.NotFound) {
			return nil
		}
		return err
	}
}

// createToken creates a join token. It expires after ten minutes, in case
// cleanup never runs.
func (s *serverFixture) createToken(ctx context.Context, req api.CreateJoinTokenRequest) (api.CreatedJoinToken, error) {
	req.Name, req.ExpiresInS = s.uniqueName(), 600
	t, err := operatorCall(ctx, s, api.CreateJoinToken, req)
	if err != nil {
		return t, err
	}
	s.addCleanup(func(ctx context.Context) error {
		_, err := operatorCall(ctx, s, api.RevokeJoinToken, api.RevokeJoinTokenRequest{ID: t.ID})
		if errors.Is(err, api.TokenUsed) {
			_, err = operatorCall(ctx, s, api.RevokeNode, api.RevokeNodeRequest{Node: t.NodeID})
		}
		return err
	})
	return t, nil
}

// dial returns an agent API client that trusts the CA with the given pin.
func (s *serverFixture) dial(pin string, certificate *tls.Certificate, header http.Header) *client.Client {
	config := client.PinnedTLS(time.Now, seal.Pin(pin))
	if certificate != nil { // present it regardless of which CAs the server accepts
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return certificate, nil
		}
	}
	transport := &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: true, DisableCompression: true}
	s.addCleanup(func(context.Context) error {
		transport.CloseIdleConnections()
		return nil
	})
	return client.New(s.URL, transport, header)
}

// expectState fetches a command and checks its state.
func (s *serverFixture) expectState(ctx context.Context, id string, want api.State) (api.CommandStatus, error) {
	c, err := operatorCall(ctx, s, api.GetCommand, api.CommandRequest{ID: id})
	if err == nil && c.State != want {
		err = expected("the command to be "+string(want), c.State)
	}
	return c, err
}

// rawResponse is an HTTP response with its body read into memory.
type rawResponse struct {
	*http.Response
	body []byte
}

// sendRaw sends a request that the typed client cannot express. The header
// arguments are alternating names and values.
func sendRaw(
	ctx context.Context, c *client.Client, method, path, body string, header ...string,
) (resp rawResponse, err error) {
	r, err := http.NewRequestWithContext(ctx, method, c.Base+path, strings.NewReader(body))
	if err != nil {
		return resp, err
	}
	r.Header = c.Header.Clone()
	for i := 0; i+1 < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	return readResponse(c.HTTP.Do(r))
}

// readResponse reads and closes the body of r.
func readResponse(r *http.Response, err error) (rawResponse, error) {
	if err != nil {
		return rawResponse{}, err
	}
	defer r.Body.Close()
	body, err := io.ReadAll(io.LimitReader(r.Body, api.MaxBody+1))
	return rawResponse{r, body}, err
}

// apiError returns the error that the typed client would report, or nil on
// success.
func (resp rawResponse) apiError() error {
	if resp.StatusCode < 300 {
		return nil
	}
	return client.ResponseError(resp.Response, resp.body)
}

// sleep waits for d, or until ctx is done.
func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}
