package command

import (
	"context"

	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// Acker acknowledges commands for the dispatcher. See PROTOCOL.md, "Acknowledgement".
type Acker struct {
	node   *state.Node
	client *serverclient.Client
}

// NewAcker returns an Acker.
func NewAcker(node *state.Node, client *serverclient.Client) *Acker {
	return &Acker{node: node, client: client}
}

// Ack requests permission to run a command and returns its decrypted secrets. If
// they cannot be decrypted it returns [api.Internal], so that the ack is retried.
//
// Ack blocks until the node is approved, because the journal may hold commands
// from the machine's previous identity.
func (a *Acker) Ack(ctx context.Context, commandID string) (secrets api.CommandSecrets, err error) {
	if err := a.node.WaitApproved(ctx); err != nil {
		return api.CommandSecrets{}, err
	}
	req := api.AckRequest{ID: commandID, Capabilities: api.Capabilities()}
	res, err := serverclient.Call(ctx, a.client, api.Ack, req, 0)
	if err == nil && res.Secrets != nil { // the node joined without an encryption key
		return *res.Secrets, nil
	}
	if err != nil || len(res.Sealed) == 0 {
		return api.CommandSecrets{}, err
	}
	id := a.node.Identity()
	plaintext, err := id.Open(seal.CommandInfo(id.NodeID, commandID), res.Sealed)
	if err != nil {
		return api.CommandSecrets{}, api.Errorf(api.Internal, "cannot decrypt the command's secrets").WithCause(err)
	}
	if api.Unmarshal(plaintext, &secrets) != nil { // the error could quote a secret
		return api.CommandSecrets{}, api.Errorf(api.Internal, "the command's secrets are malformed")
	}
	return secrets, nil
}
