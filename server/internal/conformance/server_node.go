package conformance

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
)

// node is a simulated agent.
type node struct {
	*client.Client
	fixture     *serverFixture
	id, pin     string
	key         ed25519.PrivateKey
	certificate tls.Certificate
	joined      api.JoinResponse
	trust       seal.TrustStore
	seq         int64 // sequence number of the last heartbeat
}

// join enrolls a new active node.
func (s *serverFixture) join(ctx context.Context) (*node, error) {
	return s.joinWith(ctx, api.CreateJoinTokenRequest{AutoApprove: true}, api.JoinRequest{})
}

// withNode joins a new node and passes it to a rule's check function.
func withNode(check func(*serverFixture, context.Context, *node) error) func(*serverFixture, context.Context) error {
	return func(s *serverFixture, ctx context.Context) error {
		n, err := s.join(ctx)
		if err != nil {
			return err
		}
		return check(s, ctx, n)
	}
}

// joinWith enrolls a node with custom token and join requests.
func (s *serverFixture) joinWith(
	ctx context.Context, tokenReq api.CreateJoinTokenRequest, req api.JoinRequest,
) (*node, error) {
	t, err := s.createToken(ctx, tokenReq)
	if err != nil {
		return nil, err
	}
	n := &node{fixture: s, pin: t.CASHA256}
	if n.key, req.CSR, err = newKey(); err != nil {
		return nil, err
	}
	if req.EncryptionKey == nil { // pass an empty slice to join without a key
		req.EncryptionKey = seal.SealingKey(n.key).PublicKey().Bytes()
	}
	req.Token = t.Token
	if n.joined, err = client.Call(ctx, s.dial(t.CASHA256, nil, agentHeaders()), api.Join, req); err != nil {
		return nil, fmt.Errorf("join: %w", err)
	}
	n.id = n.joined.NodeID
	if n.trust, _, err = seal.VerifyTrustDocument(n.joined.Trust, n.id, seal.Pin(n.pin)); err != nil {
		return nil, fmt.Errorf("join: verify trust document: %w", err)
	}
	if err := n.useCertificate(n.joined.Certificate, n.key); err != nil {
		return nil, err
	}
	return n, nil
}

// agentHeaders returns the headers that every agent request carries.
func agentHeaders() http.Header {
	return http.Header{api.HeaderProtocol: {"1"}, api.HeaderAgentVersion: {"conformance"}}
}

// clientForSession returns a client with n's identity and the given agent session
// ID, which has the form JOURNAL_EPOCH.START_COUNT.RANDOM.
func (n *node) clientForSession(session string) *client.Client {
	header := agentHeaders()
	header.Set(api.HeaderAgentSession, session)
	return n.fixture.dial(n.pin, &n.certificate, header)
}

// useCertificate switches n to a new client certificate.
func (n *node) useCertificate(certificate string, key ed25519.PrivateKey) error {
	block, _ := pem.Decode([]byte(certificate))
	if block == nil {
		return expected("a PEM certificate", fmt.Sprintf("%q", api.Truncate(certificate, 80)))
	}
	n.certificate = tls.Certificate{Certificate: [][]byte{block.Bytes}, PrivateKey: key}
	n.Client = n.clientForSession("e1.1.r1")
	return nil
}

// newKey generates a node key and a PEM certificate signing request for it.
func newKey() (ed25519.PrivateKey, string, error) {
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, "", err
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	return key, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})), err
}

// minimalHeartbeat has only the required fields.
var minimalHeartbeat = api.HeartbeatRequest{CPUCores: 1, MemBytes: 1 << 30, DiskBytes: 1 << 30}

// heartbeat sends req with the required fields filled in.
func (n *node) heartbeat(ctx context.Context, req api.HeartbeatRequest) (api.HeartbeatResponse, error) {
	n.seq++
	req.Seq = n.seq
	req.CPUCores = minimalHeartbeat.CPUCores
	req.MemBytes = minimalHeartbeat.MemBytes
	req.DiskBytes = minimalHeartbeat.DiskBytes
	res, err := client.Call(ctx, n.Client, api.Heartbeat, req)
	if err != nil {
		err = fmt.Errorf("heartbeat: %w", err)
	}
	return res, err
}

// noopCommand returns a command with no effect: it stops an app that does not
// exist.
func noopCommand(node string) api.SendCommandRequest {
	return api.SendCommandRequest{
		Node: node, Kind: "stop", Payload: json.RawMessage(`{"app_id":"app_conformance","app":"conformance"}`),
	}
}

// enqueue queues a no-op command for n.
func (n *node) enqueue(ctx context.Context) (api.CommandStatus, error) {
	res, err := operatorCall(ctx, n.fixture, api.SendCommand, noopCommand(n.id))
	return res.CommandStatus, err
}

// enqueueAndAck queues a no-op command, then fetches and acks it.
func (n *node) enqueueAndAck(ctx context.Context) (api.CommandStatus, error) {
	c, err := n.enqueue(ctx)
	if err == nil {
		_, err = n.fetch(ctx, api.CommandsRequest{})
	}
	if err == nil {
		err = n.ack(ctx, c.ID)
	}
	return c, err
}

func (n *node) ack(ctx context.Context, id string) error {
	_, err := client.Call(ctx, n.Client, api.Ack, api.AckRequest{ID: id, Capabilities: api.Capabilities()})
	return err
}

func (n *node) postResult(ctx context.Context, id string, r api.Result) (api.State, error) {
	res, err := client.Call(ctx, n.Client, api.PostResult, api.ResultRequest{ID: id, Result: r})
	return res.State, err
}

// fetch fetches n's commands and verifies their signatures.
func (n *node) fetch(ctx context.Context, req api.CommandsRequest) (items []api.CommandItem, err error) {
	res, err := client.Call(ctx, n.Client, api.FetchCommands, req)
	if err != nil {
		return nil, fmt.Errorf("fetch commands: %w", err)
	}
	for _, raw := range res.Commands {
		var item api.CommandItem
		if err := json.Unmarshal(raw, &item); err != nil {
			return nil, expected("a command item", err)
		}
		if err := seal.Verify(item.Envelope, seal.TagCommand, n.id, n.trust.Keys); err != nil {
			return nil, expected("each command signed for its node", err)
		}
		items = append(items, item)
	}
	return items, nil
}

// openDocument verifies a document signed for n and decodes it into v.
func (n *node) openDocument(e api.Envelope, tag seal.Tag, v any) error {
	if err := seal.Verify(e, tag, n.id, n.trust.Keys); err != nil {
		return expected("a document with the tag "+string(tag)+", signed for its node", err)
	}
	return json.Unmarshal([]byte(e.Data), v)
}
