package agent

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/link"
	"github.com/beckon-fleet/beckon/agent/internal/localapi"
	"github.com/beckon-fleet/beckon/agent/internal/secret"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// ExecWithSecrets makes this process the program that command names, with secret sets of this
// node in its environment, and before that one of the user as, unless that is "". It
// returns only when it has failed. The agent of the machine must run.
func ExecWithSecrets(ctx context.Context, cfg Config, sets []string, as string, command []string) error {
	if as != "" {
		if err := secret.SwitchUser(as); err != nil {
			return err
		}
	}
	return secret.Exec(ctx, localapi.PublicDirFor(cfg.StateDir), sets, command)
}

// secretsDocument are the secret sets of the node.
func (a *Agent) secretsDocument() document {
	there, err := a.folder.Secrets(a.identity.NodeID)
	if err != nil {
		a.cfg.Log.Warn("the secret sets of this node cannot be read and are fetched anew", "err", errors.Join(err, a.folder.DeleteSecrets()))
	}
	cursor := ""
	if there.Seq > 0 {
		cursor = strconv.FormatInt(there.Cursor, 10)
	}
	return document{
		name: "secrets", call: api.GetSecrets, tag: seal.TagSecrets, take: a.takeSecrets, wake: newSignal(), seq: there.Seq, cursor: cursor,
	}
}

// takeSecrets puts the sets on the disk, and nowhere else. Where that fails, what may
// have been withdrawn goes all the same.
func (a *Agent) takeSecrets(e api.Envelope) (cursor string, err error) {
	var d api.SecretsDocument
	if err := api.Unmarshal([]byte(e.Data), &d); err != nil {
		return "", api.Errorf(api.Invalid, "the secrets cannot be read: %v", err)
	}
	id := a.current()
	text, err := id.Open(seal.DocumentInfo(seal.TagSecrets, id.NodeID, e.Seq), d.Sealed)
	if err != nil {
		return "", err
	}
	var opened api.SecretSets
	if api.Unmarshal(text, &opened) != nil { // the error would quote secrets
		return "", api.Errorf(api.Invalid, "what is sealed are no secret sets")
	}
	err = a.folder.SaveSecrets(state.Secrets{NodeID: id.NodeID, Seq: e.Seq, Cursor: d.Cursor, Sets: opened.Sets})
	if err != nil {
		return "", errors.Join(err, a.folder.DeleteSecrets())
	}
	return strconv.FormatInt(d.Cursor, 10), nil
}

// tellReads tells who has read secrets.
func (a *Agent) tellReads(ctx context.Context) (time.Duration, error) {
	err := a.secrets.Tell(func(reads []api.SecretRead) error {
		_, err := link.Call(ctx, a.link, api.PostSecretReads, api.SecretReadsRequest{Reads: reads}, 0)
		if refused(err) {
			a.cfg.Log.Error("the server did not take who has read secrets", "reads", len(reads), "err", err)
			return nil
		}
		return err
	})
	if err == nil {
		onceASecond(ctx, &a.toldAt) // any user of the machine may ask as often as he likes
	}
	return a.cfg.Intervals.Refetch, err
}

// given opens what came with an ack. It stays in memory, and goes with the command.
func (a *Agent) given(command string, sealed []byte) ([]api.SecretSet, error) {
	if len(sealed) == 0 {
		return nil, nil
	}
	id := a.current()
	text, err := id.Open(seal.CommandInfo(id.NodeID, command), sealed)
	if err != nil {
		return nil, api.Errorf(api.Internal, "the secrets of a command do not open").WithCause(err) // asked again, they may
	}
	var opened api.SecretSets
	if api.Unmarshal(text, &opened) != nil {
		return nil, api.Errorf(api.Internal, "the secrets of a command are no secret sets")
	}
	return opened.Sets, nil
}
