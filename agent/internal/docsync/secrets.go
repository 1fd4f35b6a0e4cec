package docsync

import (
	"errors"
	"log/slog"
	"strconv"

	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// NewSecretsSyncer returns the Syncer that saves the node's secret sets in dir.
// See PROTOCOL.md, "Secrets".
func NewSecretsSyncer(cfg Config, dir *state.Dir) *Syncer {
	s := &secretsStore{node: cfg.Node, dir: dir, log: cfg.Log}
	return newSyncer(cfg, "secrets", api.GetSecrets, seal.TagSecrets, s)
}

type secretsStore struct {
	node *state.Node
	dir  *state.Dir
	log  *slog.Logger
}

func (s *secretsStore) load() (seq int64, cursor string) {
	stored, err := s.dir.Secrets(s.node.ID())
	if err != nil {
		err = errors.Join(err, s.dir.DeleteSecrets())
		s.log.Warn("cannot read the stored secret sets; fetching them again", "err", err)
	}
	if stored.Seq > 0 {
		cursor = strconv.FormatInt(stored.Cursor, 10)
	}
	return stored.Seq, cursor
}

func (s *secretsStore) apply(e api.Envelope) (cursor string, err error) {
	var doc api.SecretsDocument
	if err := api.Unmarshal([]byte(e.Data), &doc); err != nil {
		return "", api.Errorf(api.Invalid, "invalid secrets document: %v", err)
	}
	id := s.node.Identity()
	plaintext, err := id.Open(seal.DocumentInfo(seal.TagSecrets, id.NodeID, e.Seq), doc.Sealed)
	if err != nil {
		return "", err
	}
	var secrets api.SecretSets
	if api.Unmarshal(plaintext, &secrets) != nil { // the error could quote a secret
		return "", api.Errorf(api.Invalid, "invalid secrets document: malformed secret sets")
	}
	err = s.dir.SaveSecrets(state.Secrets{NodeID: id.NodeID, Seq: e.Seq, Cursor: doc.Cursor, Sets: secrets.Sets})
	if err != nil {
		// The old file may contain sets that are no longer assigned to this node.
		return "", errors.Join(err, s.dir.DeleteSecrets())
	}
	return strconv.FormatInt(doc.Cursor, 10), nil
}
