package servertest

import (
	"context"
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
)

// Agent speaks for a node that has joined.
type Agent struct {
	*Fleet
	ID, Name string
	Session  api.AgentSession
	Key      ed25519.PrivateKey // its identity; what is sealed to the node is for seal.SealingKey of it
}

// CSR is a certificate request of key.
func CSR(t testing.TB, key crypto.Signer) string {
	t.Helper()
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}))
}

// Key is a new identity key.
func Key(t testing.TB) ed25519.PrivateKey {
	t.Helper()
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// Token makes a join token. Its node needs no approval.
func (f *Fleet) Token(t testing.TB, req api.CreateJoinTokenRequest) api.CreatedJoinToken {
	t.Helper()
	req.AutoApprove = true
	token, err := f.Enroll.CreateToken(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	return token
}

// Join makes an active node.
func (f *Fleet) Join(t testing.TB, name string) *Agent {
	t.Helper()
	return f.JoinWith(t, api.CreateJoinTokenRequest{Name: name}, api.JoinRequest{})
}

// JoinWith is Join by a token and with words of the machine's own.
func (f *Fleet) JoinWith(t testing.TB, token api.CreateJoinTokenRequest, req api.JoinRequest) *Agent {
	t.Helper()
	key := Key(t)
	req.Token, req.CSR = f.Token(t, token).Token, CSR(t, key)
	if req.EncryptionKey == nil { // an empty one is none
		req.EncryptionKey = seal.SealingKey(key).PublicKey().Bytes()
	}
	res, err := f.Enroll.Join(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	return &Agent{f, res.NodeID, res.Name, api.AgentSession{Epoch: "e1", Starts: 1, Random: "r1"}, key}
}

// code is what the agents that Await makes show. They join with a key of zeros,
// for which this is its hash: to work it out each time would take long.
const (
	code     = "K7QF-2M9X"
	approval = "l+y8XVpcMO/qoyyT0FjQ8nvvrUmtWKICghR0BxhAdvw="
)

// JoinUnapproved makes a node that awaits approval. Approve has the code.
func (f *Fleet) JoinUnapproved(t testing.TB, token api.CreateJoinTokenRequest, req api.JoinRequest) *Agent {
	t.Helper()
	made, err := f.Enroll.CreateToken(t.Context(), token)
	if err != nil {
		t.Fatal(err)
	}
	hash, err := base64.StdEncoding.DecodeString(approval)
	if err != nil {
		t.Fatal(err)
	}
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	req.Token, req.CSR, req.Approval = made.Token, CSR(t, key), hash
	res, err := f.Enroll.Join(t.Context(), req)
	if err != nil || res.Status != api.StatusAwaiting {
		t.Fatalf("the node is %s, %v", res.Status, err)
	}
	return &Agent{f, res.NodeID, res.Name, api.AgentSession{Epoch: "e1", Starts: 1, Random: "r1"}, key}
}

// Approve approves a node that Await made.
func (a *Agent) Approve(t testing.TB) (api.Node, error) {
	t.Helper()
	return a.ApproveAs(t, api.ScopeAdmin)
}

// ApproveAs is Approve by an operator of a scope.
func (a *Agent) ApproveAs(t testing.TB, scope api.Scope) (api.Node, error) {
	t.Helper()
	return a.Enroll.Approve(auth.WithOperator(t.Context(), auth.Operator{Scope: scope}), api.ApproveNodeRequest{Node: a.ID, Code: code})
}

// Authorize says whether a node may call.
func (f *Fleet) Authorize(t testing.TB, node string) error {
	t.Helper()
	_, err := f.Nodes.Authorize(t.Context(), auth.Caller{Node: node})
	return err
}

// WithSession is the same node, spoken for by another process.
func (a *Agent) WithSession(epoch string, starts int64, random string) *Agent {
	return &Agent{a.Fleet, a.ID, a.Name, api.AgentSession{Epoch: epoch, Starts: starts, Random: random}, a.Key}
}

// WithServer is the same agent, calling another server.
func (a *Agent) WithServer(f *Fleet) *Agent { return &Agent{f, a.ID, a.Name, a.Session, a.Key} }

// Context is that of a call by the agent.
func (a *Agent) Context(ctx context.Context) context.Context {
	return auth.WithCaller(ctx, auth.Caller{
		Node: a.ID, Protocol: api.Protocol, Version: "1.2.3", Session: a.Session, Address: "192.0.2.7",
		Key: seal.KeyHash(a.Key.Public().(ed25519.PublicKey)),
	})
}

// Heartbeat sends a heartbeat; what says more than that the node is there.
func (a *Agent) Heartbeat(t testing.TB, what api.HeartbeatRequest) api.HeartbeatResponse {
	t.Helper()
	res, err := a.TryHeartbeat(t, what)
	if err != nil {
		t.Fatal(err)
	}
	return res
}

// TryHeartbeat is Beat for a process that may be kept out.
func (a *Agent) TryHeartbeat(t testing.TB, what api.HeartbeatRequest) (res api.HeartbeatResponse, err error) {
	t.Helper()
	what.CPUCores, what.MemBytes, what.DiskBytes = 8, 32<<30, 512<<30
	if err := a.Heartbeats.AcquireSession(a.Context(t.Context())); err != nil {
		return res, err
	}
	return a.Heartbeats.Heartbeat(a.Context(t.Context()), what)
}

// LoseJournal is the next process of the node, which begins a journal. It is let
// in once the earlier one was silent for long enough.
func (a *Agent) LoseJournal(t testing.TB) *Agent {
	t.Helper()
	a.Clock.Advance(api.OfflineAfter(api.HeartbeatInterval))
	next := a.WithSession("e2", 1, "r2")
	next.Heartbeat(t, api.HeartbeatRequest{})
	return next
}

// SendStop queues a command of the kind that needs least.
func (a *Agent) SendStop(t testing.TB) api.SendCommandResponse {
	t.Helper()
	return a.Send(t, api.SendCommandRequest{Kind: "stop", Payload: json.RawMessage(`{"app_id": "app_1", "app": "web"}`)})
}

// Send queues a command for the node.
func (a *Agent) Send(t testing.TB, req api.SendCommandRequest) api.SendCommandResponse {
	t.Helper()
	req.Node = a.ID
	res, err := a.Commands.Send(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	return res
}

// SigningKeys are those by which nodes know the server.
func (f *Fleet) SigningKeys() seal.Keys {
	signer := f.Authority.Signer()
	return seal.Keys{signer.ID: signer.Private.Public().(ed25519.PublicKey)}
}

// OpenEnvelope verifies an envelope as the agent does, and reads what it says.
func (a *Agent) OpenEnvelope(t testing.TB, tag seal.Tag, e api.Envelope, into any) {
	t.Helper()
	if err := seal.Verify(e, tag, a.ID, a.SigningKeys()); err != nil {
		t.Fatal(err)
	}
	if err := api.Unmarshal([]byte(e.Data), into); err != nil {
		t.Fatal(err)
	}
}

// Fetch is what the agent's queue answers.
func (a *Agent) Fetch(t testing.TB) api.CommandsResponse {
	t.Helper()
	res, err := a.Commands.Fetch(a.Context(t.Context()), api.CommandsRequest{})
	if err != nil {
		t.Fatal(err)
	}
	return res
}

// Ack acks a command.
func (a *Agent) Ack(t testing.TB, id string) error {
	t.Helper()
	_, err := a.Commands.Ack(a.Context(t.Context()), api.AckRequest{ID: id})
	return err
}

// Result says what became of a command.
func (a *Agent) Result(t testing.TB, id string, r api.Result) (api.State, error) {
	t.Helper()
	res, err := a.Commands.Result(a.Context(t.Context()), api.ResultRequest{ID: id, Result: r})
	return res.State, err
}

// Run acks a command and says what became of it.
func (a *Agent) Run(t testing.TB, id string, r api.Result) {
	t.Helper()
	a.Fetch(t)
	if err := a.Ack(t, id); err != nil {
		t.Fatal(err)
	}
	if _, err := a.Result(t, id, r); err != nil {
		t.Fatal(err)
	}
}

// CommandStatus is where a command stands.
func (f *Fleet) CommandStatus(t testing.TB, id string) api.CommandStatus {
	t.Helper()
	status, err := f.Commands.Get(t.Context(), api.CommandRequest{ID: id})
	if err != nil {
		t.Fatal(err)
	}
	return status
}
