package secret

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Fetch handles [api.GetSecrets]. It returns a signed [api.SecretsDocument]
// with the calling node's sets encrypted to its key. An inactive node gets no
// sets.
func (s *Service) Fetch(ctx context.Context, req api.DocumentRequest) (e api.Envelope, err error) {
	caller := auth.CallerFrom(ctx)
	seq := max(s.clock().UnixMilli(), req.After+1)
	var document api.SecretsDocument
	err = s.store.View(ctx, func(tx *store.Tx) error {
		n, err := node.Find(tx, caller.Node)
		if err != nil {
			return err
		}
		var sets []set
		if n.Status == api.StatusActive {
			if sets, err = list(tx, `ORDER BY s.name`); err != nil {
				return err
			}
			sets = setsForNode(sets, n)
		}
		err = tx.QueryRow(`SELECT secrets_cursor FROM nodes WHERE id = $1`, n.ID).Scan(&document.Cursor)
		if err != nil {
			return fmt.Errorf("read secrets cursor: %w", err)
		}
		document.Sealed, err = s.seal(tx, caller, "node "+n.Name, sets, seal.DocumentInfo(seal.TagSecrets, n.ID, seq))
		return err
	})
	if err != nil {
		return e, err
	}
	data, err := json.Marshal(document)
	if err != nil {
		return e, fmt.Errorf("encode secrets: %w", err)
	}
	return s.authority.Signer().Sign(seal.TagSecrets, caller.Node, seq, data), nil
}

// seal encrypts sets to the caller's key. consumer names the node or app that needs
// the sets, for use in error messages.
func (s *Service) seal(tx *store.Tx, caller auth.Caller, consumer string, sets []set, info seal.Info) ([]byte, error) {
	recipient, err := node.EncryptionKey(tx, caller.Node, caller.Key)
	if err != nil {
		return nil, err
	}
	if err := checkSize(consumer, sets); err != nil {
		return nil, err
	}
	decrypted, err := s.decrypt(tx, sets)
	if err != nil {
		return nil, err
	}
	text, err := encode(api.SecretSets{Sets: decrypted})
	if err != nil {
		return nil, err
	}
	return seal.Seal(recipient, info, text)
}

// encode marshals v without HTML escaping, which would inflate its size.
func encode(v any) ([]byte, error) {
	var text bytes.Buffer
	enc := json.NewEncoder(&text)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil {
		return nil, fmt.Errorf("encode secrets: %w", err)
	}
	return text.Bytes(), nil
}

// decrypt returns sets with their values.
func (s *Service) decrypt(tx *store.Tx, sets []set) ([]api.SecretSet, error) {
	all := make([]api.SecretSet, len(sets))
	for i, item := range sets {
		refs, err := queryValues(tx, `SELECT secret_id, name, version FROM `+valuesAtVersion, item.id, item.version)
		if err != nil {
			return nil, err
		}
		values := map[string]string{}
		for _, ref := range refs {
			value, err := s.vault.Get(tx, ref.vaultID())
			if err != nil {
				return nil, err
			}
			values[ref.name] = string(value)
		}
		all[i] = api.SecretSet{Name: item.name, Version: item.version, AsUser: item.asUser, Values: values}
	}
	return all, nil
}
