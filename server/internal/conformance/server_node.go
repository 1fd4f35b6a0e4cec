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

// node is an agent that the rules play.
type node struct {
	*client.Client
	site        *site
	id, pin     string
	key         ed25519.PrivateKey
	certificate tls.Certificate
	joined      api.JoinResponse
	trust       seal.TrustStore
	seqs        int64 // counts heartbeats
}

// join makes an active node.
func (s *site) join(ctx context.Context) (*node, error) {
	return s.joinAs(ctx, api.CreateJoinTokenRequest{AutoApprove: true}, api.JoinRequest{})
}

// asNode has a rule begin with a node of its own.
func asNode(holds func(*site, context.Context, *node) error) func(*site, context.Context) error {
	return func(s *site, ctx context.Context) error {
		n, err := s.join(ctx)
		if err != nil {
			return err
		}
		return holds(s, ctx, n)
	}
}

// joinAs is join by a token, and with words of the machine's own.
func (s *site) joinAs(ctx context.Context, by api.CreateJoinTokenRequest, req api.JoinRequest) (*node, error) {
	t, err := s.token(ctx, by)
	if err != nil {
		return nil, err
	}
	n := &node{site: s, pin: t.CASHA256}
	if n.key, req.CSR, err = newKey(); err != nil {
		return nil, err
	}
	if req.EncryptionKey == nil { // an empty one is none
		req.EncryptionKey = seal.SealingKey(n.key).PublicKey().Bytes()
	}
	req.Token = t.Token
	if n.joined, err = client.Call(ctx, s.dial(t.CASHA256, nil, described()), api.Join, req); err != nil {
		return nil, fmt.Errorf("join: %w", err)
	}
	n.id = n.joined.NodeID
	if n.trust, _, err = seal.OpenTrust(n.joined.Trust, n.id, seal.Pin(n.pin)); err != nil {
		return nil, fmt.Errorf("join: its trust document: %w", err)
	}
	if err := n.show(n.joined.Certificate, n.key); err != nil {
		return nil, err
	}
	return n, nil
}

// described is what every request of an agent says.
func described() http.Header {
	return http.Header{api.HeaderProtocol: {"1"}, api.HeaderAgentVersion: {"conformance"}}
}

// as is the way of another process with the identity of n.
func (n *node) as(instance string) *client.Client {
	header := described()
	header.Set(api.HeaderAgentSession, instance)
	return n.site.dial(n.pin, &n.certificate, header)
}

// show has n call with another certificate.
func (n *node) show(certificate string, key ed25519.PrivateKey) error {
	block, _ := pem.Decode([]byte(certificate))
	if block == nil {
		return expected("a certificate in PEM", fmt.Sprintf("%q", api.Truncate(certificate, 80)))
	}
	n.certificate = tls.Certificate{Certificate: [][]byte{block.Bytes}, PrivateKey: key}
	n.Client = n.as("e1.1.r1")
	return nil
}

// newKey makes an identity, and its certificate request.
func newKey() (ed25519.PrivateKey, string, error) {
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, "", err
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	return key, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})), err
}

// capacity is a heartbeat that says no more than it must.
var capacity = api.HeartbeatRequest{CPUCores: 1, MemBytes: 1 << 30, DiskBytes: 1 << 30}

// beat sends a heartbeat.
func (n *node) beat(ctx context.Context, what api.HeartbeatRequest) (api.HeartbeatResponse, error) {
	n.seqs++
	what.Seq, what.CPUCores, what.MemBytes, what.DiskBytes = n.seqs, capacity.CPUCores, capacity.MemBytes, capacity.DiskBytes
	res, err := client.Call(ctx, n.Client, api.Heartbeat, what)
	if err != nil {
		err = fmt.Errorf("heartbeat: %w", err)
	}
	return res, err
}

// harmless is a command that changes nothing anywhere: it stops what is not there.
func harmless(node string) api.SendCommandRequest {
	return api.SendCommandRequest{Node: node, Kind: "stop", Payload: json.RawMessage(`{"app_id":"app_conformance","app":"conformance"}`)}
}

// send queues a command for n.
func (n *node) send(ctx context.Context) (api.CommandStatus, error) {
	res, err := operate(ctx, n.site, api.SendCommand, harmless(n.id))
	return res.CommandStatus, err
}

// acked sends a command and acks it.
func (n *node) acked(ctx context.Context) (api.CommandStatus, error) {
	c, err := n.send(ctx)
	if err == nil {
		_, err = n.fetch(ctx, api.CommandsRequest{})
	}
	if err == nil {
		err = n.ack(ctx, c.ID)
	}
	return c, err
}

func (n *node) ack(ctx context.Context, id string) error {
	_, err := client.Call(ctx, n.Client, api.Ack, api.AckRequest{ID: id})
	return err
}

func (n *node) result(ctx context.Context, id string, r api.Result) (api.State, error) {
	res, err := client.Call(ctx, n.Client, api.PostResult, api.ResultRequest{ID: id, Result: r})
	return res.State, err
}

// fetch is what n's queue answers, verified.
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

// read verifies a document that n is told, and decodes it.
func (n *node) read(e api.Envelope, tag seal.Tag, into any) error {
	if err := seal.Verify(e, tag, n.id, n.trust.Keys); err != nil {
		return expected("a document with the tag "+string(tag)+", signed for its node", err)
	}
	return json.Unmarshal([]byte(e.Data), into)
}
