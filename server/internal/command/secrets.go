package command

import (
	"encoding/json"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// A SecretObserver is an [Observer] that also supplies the secrets for the command
// kinds that it observes, in place of the service's [SecretSealer]. The secrets are
// always encrypted for the node.
type SecretObserver interface {
	Observer
	// CommandSecrets returns the secrets of a command that is being acknowledged,
	// or nil if it needs none. An [*api.Error] that is not retryable terminates the
	// command.
	CommandSecrets(tx *store.Tx, c Command) (*api.CommandSecrets, error)
}

func (s *Service) sealSecrets(tx *store.Tx, c Command, to auth.Caller) (res api.AckResponse, err error) {
	observer, ok := s.observers[c.Kind].(SecretObserver)
	if !ok {
		return s.secrets.SealSecrets(tx, c, to)
	}
	secrets, err := observer.CommandSecrets(tx, c)
	if err != nil || secrets == nil {
		return res, err
	}
	key, err := node.EncryptionKey(tx, to.Node, to.Key)
	if err != nil {
		return res, err
	}
	plaintext, err := json.Marshal(secrets)
	if err != nil {
		return res, fmt.Errorf("encode command secrets: %w", err)
	}
	res.Sealed, err = seal.Seal(key, seal.CommandInfo(to.Node, c.ID), plaintext)
	return res, err
}
