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

// Target is a server that runs, and may have nodes of its own.
type Target struct {
	URL      string         // of the agent listener
	Operator *client.Client // with an admin token
}

// leftovers bounds how long it takes to remove what a rule has made.
const leftovers = 30 * time.Second

// Server tries the rules on a server, as its operator and as agents. What it makes
// there is named conformance-…, and removed when the rule has ended, also where ctx
// ends first. The error is ctx's, or says what could not be tried or removed.
func Server(ctx context.Context, t Target, o Options) error {
	s := &site{Target: t, name: "conformance-" + strings.ToLower(rand.Text()[:6]), patience: o.Timeout}
	if _, err := s.token(ctx, api.CreateJoinTokenRequest{}); err != nil { // without which nothing can be tried
		return err
	}
	left := s.clear(context.WithoutCancel(ctx))
	err := check(ctx, o, serverRules, func(ctx context.Context, r rule[*site]) error {
		trying, cancel := context.WithTimeout(ctx, o.Timeout+silence)
		defer cancel()
		err := r.holds(s, trying)
		left = errors.Join(left, s.clear(context.WithoutCancel(ctx)))
		return err
	})
	if left != nil { // which whoever interrupted must know
		return fmt.Errorf("not all that was made could be removed; it is named %s-…: %w", s.name, left)
	}
	return err
}

// site is a server, and what a rule has made there.
type site struct {
	Target
	name     string // before that of all that is made
	patience time.Duration
	made     int
	undo     []func(context.Context) error
}

// next is a name for something that is made.
func (s *site) next() string {
	s.made++
	return fmt.Sprintf("%s-%d", s.name, s.made)
}

// later has something done when the rule has ended, before what was said earlier.
func (s *site) later(do func(context.Context) error) { s.undo = append(s.undo, do) }

func (s *site) clear(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, leftovers)
	defer cancel()
	for len(s.undo) > 0 {
		last := len(s.undo) - 1
		err = errors.Join(err, s.undo[last](ctx))
		s.undo = s.undo[:last]
	}
	return err
}

// operate makes one call of an operator. It is not interrupted: what it makes must
// be known, to be removed.
func operate[Req, Res any](ctx context.Context, s *site, e api.Endpoint[Req, Res], req Req) (Res, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leftovers)
	defer cancel()
	res, err := client.Call(ctx, s.Operator, e, req)
	if err != nil {
		err = fmt.Errorf("%s %s: %w", e.Method, e.Path, err)
	}
	return res, err
}

// remove is operate for what may be gone already.
func remove[Req, Res any](s *site, e api.Endpoint[Req, Res], req Req) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := operate(ctx, s, e, req)
		if errors.Is(err, api.NotFound) {
			return nil
		}
		return err
	}
}

// token makes a join token, which is worth nothing after ten minutes should nobody be
// left to revoke it.
func (s *site) token(ctx context.Context, req api.CreateJoinTokenRequest) (api.CreatedJoinToken, error) {
	req.Name, req.ExpiresInS = s.next(), 600
	t, err := operate(ctx, s, api.CreateJoinToken, req)
	if err != nil {
		return t, err
	}
	s.later(func(ctx context.Context) error {
		_, err := operate(ctx, s, api.RevokeJoinToken, api.RevokeJoinTokenRequest{ID: t.ID})
		if errors.Is(err, api.TokenUsed) {
			_, err = operate(ctx, s, api.RevokeNode, api.RevokeNodeRequest{Node: t.NodeID})
		}
		return err
	})
	return t, nil
}

// dial is a way to the agents' listener, under the pin that came with a token.
func (s *site) dial(pin string, certificate *tls.Certificate, header http.Header) *client.Client {
	config := client.PinnedTLS(time.Now, seal.Pin(pin))
	if certificate != nil { // shown whatever CAs the server asks for
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return certificate, nil }
	}
	transport := &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: true, DisableCompression: true}
	s.later(func(context.Context) error {
		transport.CloseIdleConnections()
		return nil
	})
	return client.New(s.URL, transport, header)
}

// state wants a command to stand somewhere.
func (s *site) state(ctx context.Context, id string, want api.State) (api.CommandStatus, error) {
	c, err := operate(ctx, s, api.GetCommand, api.CommandRequest{ID: id})
	if err == nil && c.State != want {
		err = expected("the command to be "+string(want), c.State)
	}
	return c, err
}

// answer is what came, as it came.
type answer struct {
	*http.Response
	body []byte
}

// ask sends a request that no client of ours would: header is names and values.
func ask(ctx context.Context, c *client.Client, method, path, body string, header ...string) (a answer, err error) {
	r, err := http.NewRequestWithContext(ctx, method, c.Base+path, strings.NewReader(body))
	if err != nil {
		return a, err
	}
	r.Header = c.Header.Clone()
	for i := 0; i+1 < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	return heard(c.HTTP.Do(r))
}

// heard reads an answer to its end.
func heard(r *http.Response, err error) (answer, error) {
	if err != nil {
		return answer{}, err
	}
	defer r.Body.Close()
	body, err := io.ReadAll(io.LimitReader(r.Body, api.MaxBody+1))
	return answer{r, body}, err
}

// verdict is what the client makes of it; nil for a success.
func (a answer) verdict() error {
	if a.StatusCode < 300 {
		return nil
	}
	return client.ResponseError(a.Response, a.body)
}

// pause lets time pass that the server is to notice.
func pause(ctx context.Context, long time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(long):
		return nil
	}
}
