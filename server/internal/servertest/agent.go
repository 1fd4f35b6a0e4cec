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

// Agent simulates one agent process of a joined node. It calls the server's services
// directly, without HTTP.
type Agent struct {
	*Fleet
	ID, Name string
	Session  api.AgentSession
	Key      ed25519.PrivateKey // identity key; seal.SealingKey derives the encryption key from it
	Kind     api.NodeKind
}

// CSR returns a PEM-encoded certificate signing request for key.
func CSR(t testing.TB, key crypto.Signer) string {
	t.Helper()
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}))
}

// Key generates an identity key.
func Key(t testing.TB) ed25519.PrivateKey {
	t.Helper()
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// Token creates a join token with automatic approval.
func (f *Fleet) Token(t testing.TB, req api.CreateJoinTokenRequest) api.CreatedJoinToken {
	t.Helper()
	req.AutoApprove = true
	token, err := f.Enroll.CreateToken(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	return token
}

// Join creates an active node with the given name.
func (f *Fleet) Join(t testing.TB, name string) *Agent {
	t.Helper()
	return f.JoinWith(t, api.CreateJoinTokenRequest{Name: name}, api.JoinRequest{})
}

// JoinCluster creates an active Kubernetes cluster whose Helm release allows the
// given access tier.
func (f *Fleet) JoinCluster(t testing.TB, name string, tier int) *Agent {
	t.Helper()
	return f.JoinWith(t, api.CreateJoinTokenRequest{Name: name, Kubernetes: &api.KubernetesInstall{}},
		api.JoinRequest{Kind: api.NodeKindKubernetes, Tier: &tier})
}

// JoinWith creates an active node from the given requests. It fills in the
// token and keys of req.
func (f *Fleet) JoinWith(t testing.TB, token api.CreateJoinTokenRequest, req api.JoinRequest) *Agent {
	t.Helper()
	key := Key(t)
	req.Token, req.CSR = f.Token(t, token).Token, CSR(t, key)
	if req.EncryptionKey == nil { // an empty, non-nil key joins without one
		req.EncryptionKey = seal.SealingKey(key).PublicKey().Bytes()
	}
	res, err := f.Enroll.Join(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	return &Agent{f, res.NodeID, res.Name, api.AgentSession{Epoch: "e1", Starts: 1, Random: "r1"}, key, token.Kind()}
}

// The approval code of every node created by JoinUnapproved, and its hash for
// the all-zero key seed. The hash is precomputed because it is expensive.
const (
	approvalCode = "K7QF-2M9X"
	approvalHash = "l+y8XVpcMO/qoyyT0FjQ8nvvrUmtWKICghR0BxhAdvw="
)

// JoinUnapproved creates a node that is awaiting [Agent.Approve].
func (f *Fleet) JoinUnapproved(t testing.TB, token api.CreateJoinTokenRequest, req api.JoinRequest) *Agent {
	t.Helper()
	created, err := f.Enroll.CreateToken(t.Context(), token)
	if err != nil {
		t.Fatal(err)
	}
	hash, err := base64.StdEncoding.DecodeString(approvalHash)
	if err != nil {
		t.Fatal(err)
	}
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	req.Token, req.CSR, req.Approval = created.Token, CSR(t, key), hash
	res, err := f.Enroll.Join(t.Context(), req)
	if err != nil || res.Status != api.StatusAwaitingApproval {
		t.Fatalf("Join() = %s, %v; want awaiting_approval", res.Status, err)
	}
	return &Agent{f, res.NodeID, res.Name, api.AgentSession{Epoch: "e1", Starts: 1, Random: "r1"}, key, token.Kind()}
}

// Approve approves a node created by [Fleet.JoinUnapproved], as an admin.
func (a *Agent) Approve(t testing.TB) (api.Node, error) {
	t.Helper()
	return a.ApproveAs(t, api.ScopeAdmin)
}

// ApproveAs is like Approve, for an operator with the given scope.
func (a *Agent) ApproveAs(t testing.TB, scope api.Scope) (api.Node, error) {
	t.Helper()
	return a.Enroll.Approve(auth.WithOperator(t.Context(), auth.Operator{Scope: scope}),
		api.ApproveNodeRequest{Node: a.ID, Code: approvalCode})
}

// Authorize returns nil if the node may use the agent API.
func (f *Fleet) Authorize(t testing.TB, node string) error {
	t.Helper()
	_, err := f.Nodes.Authorize(t.Context(), auth.Caller{Node: node})
	return err
}

// WithSession returns another agent process of the same node. The arguments are
// the parts of its [api.AgentSession]: the ID of its command journal, the number of
// agent starts, and a value unique to the process. A new agent has "e1", 1, "r1".
func (a *Agent) WithSession(epoch string, starts int64, random string) *Agent {
	next := *a
	next.Session = api.AgentSession{Epoch: epoch, Starts: starts, Random: random}
	return &next
}

// WithServer returns the same agent process, connected to f.
func (a *Agent) WithServer(f *Fleet) *Agent { return &Agent{f, a.ID, a.Name, a.Session, a.Key, a.Kind} }

// Context returns ctx with the agent as the authenticated caller.
func (a *Agent) Context(ctx context.Context) context.Context {
	return auth.WithCaller(ctx, auth.Caller{
		Node: a.ID, Kind: a.Kind, Protocol: api.Protocol, Version: "1.2.3", Session: a.Session, Address: "192.0.2.7",
		Key: seal.KeyHash(a.Key.Public().(ed25519.PublicKey)),
	})
}

// Heartbeat sends req with fixed CPU, memory and disk sizes, and fails the test on
// error.
func (a *Agent) Heartbeat(t testing.TB, req api.HeartbeatRequest) api.HeartbeatResponse {
	t.Helper()
	res, err := a.TryHeartbeat(t, req)
	if err != nil {
		t.Fatal(err)
	}
	return res
}

// TryHeartbeat is like Heartbeat but returns the error.
func (a *Agent) TryHeartbeat(t testing.TB, req api.HeartbeatRequest) (res api.HeartbeatResponse, err error) {
	t.Helper()
	req.CPUCores, req.MemBytes, req.DiskBytes = 8, 32<<30, 512<<30
	if err := a.Heartbeats.AcquireSession(a.Context(t.Context())); err != nil {
		return res, err
	}
	return a.Heartbeats.Heartbeat(a.Context(t.Context()), req)
}

// LoseJournal simulates an agent restart after the loss of its journal, the
// on-disk record of the commands it has received. It advances the clock until the
// new process can take over, and returns that process.
func (a *Agent) LoseJournal(t testing.TB) *Agent {
	t.Helper()
	a.Clock.Advance(api.OfflineAfter(api.HeartbeatInterval))
	next := a.WithSession("e2", 1, "r2")
	next.Heartbeat(t, api.HeartbeatRequest{})
	return next
}

// SendStop queues a stop command, for tests in which the kind does not matter.
func (a *Agent) SendStop(t testing.TB) api.SendCommandResponse {
	t.Helper()
	return a.Send(t, api.SendCommandRequest{
		Kind: "stop", Payload: json.RawMessage(`{"app_id": "app_1", "app": "web"}`),
	})
}

// Send queues a command for the node.
func (a *Agent) Send(t testing.TB, req api.SendCommandRequest) api.SendCommandResponse {
	t.Helper()
	req.Node = a.ID
	res, err := a.Commands.Send(Admin(t), req)
	if err != nil {
		t.Fatal(err)
	}
	return res
}

// SigningKeys returns the public keys that agents use to verify envelopes.
func (f *Fleet) SigningKeys() seal.Keys {
	signer := f.Authority.Signer()
	return seal.Keys{signer.ID: signer.Private.Public().(ed25519.PublicKey)}
}

// OpenEnvelope verifies e as an agent would and decodes its data into dst.
func (a *Agent) OpenEnvelope(t testing.TB, tag seal.Tag, e api.Envelope, dst any) {
	t.Helper()
	if err := seal.Verify(e, tag, a.ID, a.SigningKeys()); err != nil {
		t.Fatal(err)
	}
	if err := api.Unmarshal([]byte(e.Data), dst); err != nil {
		t.Fatal(err)
	}
}

// Fetch fetches the node's pending commands.
func (a *Agent) Fetch(t testing.TB) api.CommandsResponse {
	t.Helper()
	res, err := a.Commands.Fetch(a.Context(t.Context()), api.CommandsRequest{})
	if err != nil {
		t.Fatal(err)
	}
	return res
}

// Ack acknowledges a command.
func (a *Agent) Ack(t testing.TB, id string) error {
	t.Helper()
	_, err := a.Commands.Ack(a.Context(t.Context()), api.AckRequest{ID: id, Capabilities: api.Capabilities()})
	return err
}

// Result reports a command's result and returns its new state.
func (a *Agent) Result(t testing.TB, id string, r api.Result) (api.State, error) {
	t.Helper()
	res, err := a.Commands.Result(a.Context(t.Context()), api.ResultRequest{ID: id, Result: r})
	return res.State, err
}

// Run fetches and acknowledges a command, then reports the result r.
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

// CommandStatus returns a command as operators see it.
func (f *Fleet) CommandStatus(t testing.TB, id string) api.CommandStatus {
	t.Helper()
	status, err := f.Commands.Get(t.Context(), api.CommandRequest{ID: id})
	if err != nil {
		t.Fatal(err)
	}
	return status
}
