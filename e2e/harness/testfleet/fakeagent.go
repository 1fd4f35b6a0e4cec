package testfleet

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
)

// FakeAgent is a node for which the test acts as the agent. It has a real client
// certificate and its own connection.
type FakeAgent struct {
	ID string

	client    *client.Client
	transport *http.Transport
}

// JoinFakeAgent joins a new node. If wrap is not nil, it wraps the HTTP transport.
func JoinFakeAgent(
	ctx context.Context, token api.CreatedJoinToken, wrap func(http.RoundTripper) http.RoundTripper,
) (*FakeAgent, error) {
	pin, err := seal.ParsePin(token.CASHA256)
	if err != nil {
		return nil, err
	}
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, err
	}
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	if err != nil {
		return nil, fmt.Errorf("create CSR: %w", err)
	}
	anonymous := newFakeAgent(token.URL, client.PinnedTLS(time.Now, pin), wrap)
	defer anonymous.Close()
	res, err := client.Call(ctx, anonymous.client, api.Join, api.JoinRequest{
		Token: token.Token, CSR: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: csr})),
	})
	if err != nil {
		return nil, fmt.Errorf("join: %w", err)
	}
	block, _ := pem.Decode([]byte(res.Certificate))
	if block == nil {
		return nil, fmt.Errorf("certificate is not PEM-encoded: %q", res.Certificate)
	}
	config := client.PinnedTLS(time.Now, pin)
	config.Certificates = []tls.Certificate{{Certificate: [][]byte{block.Bytes}, PrivateKey: key}}
	a := newFakeAgent(token.URL, config, wrap)
	a.ID = res.NodeID
	return a, nil
}

func newFakeAgent(url string, config *tls.Config, wrap func(http.RoundTripper) http.RoundTripper) *FakeAgent {
	transport := &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: true}
	var rt http.RoundTripper = transport
	if wrap != nil {
		rt = wrap(rt)
	}
	header := http.Header{}
	header.Set(api.HeaderProtocol, strconv.Itoa(api.Protocol))
	header.Set(api.HeaderAgentVersion, "0.0.0-test")
	header.Set(api.HeaderAgentSession, api.AgentSession{Epoch: rand.Text(), Starts: 1, Random: rand.Text()}.String())
	return &FakeAgent{client: client.New(url, rt, header), transport: transport}
}

// CallAsAgent sends an agent API request with a's identity.
func CallAsAgent[Req, Res any](ctx context.Context, a *FakeAgent, e api.Endpoint[Req, Res], req Req) (Res, error) {
	return client.Call(ctx, a.client, e, req)
}

// Close closes the agent's idle connections.
func (a *FakeAgent) Close() { a.transport.CloseIdleConnections() }
