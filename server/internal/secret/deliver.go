package secret

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"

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

// SealForCommand encrypts the named sets to the calling node for one command and
// returns their versions by name. It returns the errors of [Service.CheckSets],
// or [api.NoEncryptionKey] if the node has no encryption key.
func (s *Service) SealForCommand(
	tx *store.Tx, caller auth.Caller, commandID string, names []string,
) (sealed []byte, versions map[string]int64, err error) {
	sets, err := s.resolve(tx, names)
	if err != nil {
		return nil, nil, err
	}
	versions = map[string]int64{}
	for _, item := range sets {
		versions[item.name] = item.version
	}
	sealed, err = s.seal(tx, caller, "the app", sets, seal.CommandInfo(caller.Node, commandID))
	return sealed, versions, err
}

// CheckSets checks that an app can use the named sets. It returns
// [api.SecretMissing] if one does not exist, and [api.SecretsTooLarge] if
// together they exceed the size limit.
func (s *Service) CheckSets(tx *store.Tx, names []string) error {
	if len(names) == 0 { // skip the query in the common case
		return nil
	}
	_, err := s.resolve(tx, names)
	return err
}

func (s *Service) resolve(tx *store.Tx, names []string) ([]set, error) {
	all, err := list(tx, ``)
	if err != nil {
		return nil, err
	}
	sets := setsByName(all, names)
	for _, name := range names {
		if !slices.ContainsFunc(sets, func(item set) bool { return item.name == name }) {
			return nil, api.Errorf(api.SecretMissing,
				"secret set %q not found; create it with `beckon secret set %[1]s` or remove it from the app", name)
		}
	}
	return sets, checkSize("the app", sets)
}

// seal encrypts sets to the caller's key. consumer is used in error messages.
func (s *Service) seal(tx *store.Tx, caller auth.Caller, consumer string, sets []set, info seal.Info) ([]byte, error) {
	recipient, err := node.EncryptionKey(tx, caller.Node, caller.Key)
	if err != nil {
		return nil, err
	}
	if err := checkSize(consumer, sets); err != nil {
		return nil, err
	}
	all := api.SecretSets{Sets: []api.SecretSet{}}
	for _, item := range sets {
		values, err := s.values(tx, `WHERE secret_id = $1`, item.id)
		if err != nil {
			return nil, err
		}
		plain := api.SecretSet{Name: item.name, Version: item.version, AsUser: item.asUser, Values: map[string]string{}}
		for _, v := range values {
			plain.Values[v.name] = v.text
		}
		all.Sets = append(all.Sets, plain)
	}
	text, err := encode(all)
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

// value is a decrypted secret value.
type value struct {
	valueRef
	text string
}

// values returns the decrypted values that match the WHERE clause.
func (s *Service) values(tx *store.Tx, where string, args ...any) ([]value, error) {
	rows, err := tx.Query(`SELECT secret_id, name, version, key_id, sealed FROM secret_values `+where, args...)
	if err != nil {
		return nil, fmt.Errorf("read values: %w", err)
	}
	return store.Collect(rows, func(row store.Scanner) (v value, err error) {
		var key string
		var sealed []byte
		if err := row.Scan(&v.set, &v.name, &v.version, &key, &sealed); err != nil {
			return v, err
		}
		v.text, err = s.keys.open(key, v.valueRef, sealed)
		return v, err
	})
}
