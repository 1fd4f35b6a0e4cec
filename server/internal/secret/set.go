package secret

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// maxValues is how many values a set may have.
const maxValues = 200

// Set is api.SetSecret.
func (s *Service) Set(ctx context.Context, req api.SetSecretRequest) (res api.SetSecretResponse, err error) {
	s.storing.RLock()
	defer s.storing.RUnlock()
	err = s.store.Mutate(ctx, func(tx *store.Tx) error {
		before, created, err := begin(tx, req)
		if err != nil {
			return err
		}
		if err := s.change(tx, before, req); err != nil {
			return err
		}
		after, err := find(tx, before.id)
		if err != nil {
			return err
		}
		nodes, err := node.ListActive(tx)
		if err != nil {
			return err
		}
		if err := reachable(tx, nodes, req.NodeSelector, after); err != nil {
			return err
		}
		if err := s.fits(tx, nodes, before, after); err != nil {
			return err
		}
		if err := s.tell(tx, nodes, before, after); err != nil {
			return err
		}
		res.Created = created
		if res.Secret, err = after.show(tx); err != nil {
			return err
		}
		return event.Record(tx, api.Event{Kind: "secret_stored", Subject: after.id, Message: fmt.Sprintf("%s, version %d", after.name, after.version)})
	})
	return res, err
}

// begin finds the set, or makes it without values and for nobody.
func begin(tx *store.Tx, req api.SetSecretRequest) (s set, created bool, err error) {
	created, err = tx.Changed(`
		INSERT INTO secrets (id, name, version, as_user, labels, created_at, updated_at) VALUES ($1, $2, 0, '', '{}', $3, $3)
		ON CONFLICT (name) DO NOTHING`, tx.NewID("sec"), req.Secret, tx.Now.UnixMilli())
	if err != nil {
		return s, false, fmt.Errorf("make secret set: %w", err)
	}
	s, err = find(tx, req.Secret)
	return s, created, err
}

// change writes what the request names. A set begins with version 1.
func (s *Service) change(tx *store.Tx, of set, req api.SetSecretRequest) error {
	version := of.version
	if len(req.Values) > 0 || len(req.Unset) > 0 || version == 0 {
		version++
	}
	asUser, places := of.asUser, of.places
	if req.AsUser != nil {
		asUser = *req.AsUser
	}
	if req.NodeSelector != nil {
		var err error
		if places, err = node.ResolveSelector(tx, *req.NodeSelector); err != nil {
			return err
		}
	}
	_, err := tx.Exec(`UPDATE secrets SET version = $2, as_user = $3, nodes = $4, labels = $5, all_nodes = $6, updated_at = $7 WHERE id = $1`,
		of.id, version, asUser, store.JSON(places.Nodes), store.JSON(places.Labels), places.AllNodes, tx.Now.UnixMilli())
	if err != nil {
		return fmt.Errorf("change secret set: %w", err)
	}
	for _, name := range req.Unset {
		there, err := tx.Changed(`DELETE FROM secret_values WHERE secret_id = $1 AND name = $2`, of.id, name)
		if err != nil {
			return fmt.Errorf("take value away: %w", err)
		}
		if !there {
			return api.Errorf(api.Invalid, "unset: secret set %s has no value %q; nothing was changed", of.name, api.Truncate(name, 128))
		}
	}
	return s.keep(tx, of, version, req.Values)
}

// keep stores values, encrypted.
func (s *Service) keep(tx *store.Tx, of set, version int64, values map[string]string) error {
	with := s.keys.current()
	for _, name := range slices.Sorted(maps.Keys(values)) {
		value := values[name]
		sent, err := encode(map[string]string{name: value})
		if err != nil {
			return err
		}
		_, err = tx.Exec(`
			INSERT INTO secret_values (secret_id, name, version, size_bytes, encoded_bytes, key_id, sealed) VALUES ($1, $2, $3, $4, $5, $6, $7)
			ON CONFLICT (secret_id, name) DO UPDATE SET version = excluded.version, size_bytes = excluded.size_bytes,
				encoded_bytes = excluded.encoded_bytes, key_id = excluded.key_id, sealed = excluded.sealed`,
			of.id, name, version, len(value), len(sent), with.id, with.seal(place{of.id, name, version}, value))
		if err != nil {
			return fmt.Errorf("store value: %w", err)
		}
	}
	n := 0
	if err := tx.QueryRow(`SELECT COUNT(*) FROM secret_values WHERE secret_id = $1`, of.id).Scan(&n); err != nil {
		return fmt.Errorf("count values: %w", err)
	}
	if n > maxValues {
		return api.Errorf(api.Invalid, "values: secret set %s would have %d, and %d is the most", of.name, n, maxValues)
	}
	return nil
}

// reachable refuses to name a node for which nothing can be sealed.
func reachable(tx *store.Tx, nodes []node.Row, asked *api.NodeSelector, after set) error {
	if asked == nil {
		return nil
	}
	for _, n := range nodes {
		if !slices.Contains(after.places.Nodes, n.ID) {
			continue
		}
		if _, err := node.EncryptionKey(tx, n.ID, ""); err != nil {
			return err
		}
	}
	return nil
}

// Delete is api.DeleteSecret.
func (s *Service) Delete(ctx context.Context, req api.DeleteSecretRequest) (gone api.Secret, err error) {
	err = s.store.Mutate(ctx, func(tx *store.Tx) error {
		one, err := find(tx, req.Secret)
		if err != nil {
			return err
		}
		takers, err := s.consumers.SecretConsumers(tx, one.name)
		if err != nil {
			return err
		}
		if len(takers) > 0 && !req.Force {
			return api.Errorf(api.SecretInUse, "the secret set %s is taken by %s; put them without it, or force it: then they cannot be deployed as they are",
				one.name, strings.Join(slices.Sorted(maps.Keys(takers)), ", "))
		}
		if gone, err = one.show(tx); err != nil {
			return err
		}
		nodes, err := node.ListActive(tx)
		if err != nil {
			return err
		}
		if err := s.tell(tx, nodes, one, set{}); err != nil {
			return err
		}
		for _, part := range []string{
			`DELETE FROM secret_values WHERE secret_id = $1`, `DELETE FROM secrets WHERE id = $1`,
		} {
			if _, err := tx.Exec(part, one.id); err != nil {
				return fmt.Errorf("remove secret set: %w", err)
			}
		}
		return event.Record(tx, api.Event{Kind: "secret_removed", Subject: one.id, Message: one.name})
	})
	return gone, err
}

// tell moves the cursor of each node that may have the set, or might before, and
// wakes it.
func (s *Service) tell(tx *store.Tx, nodes []node.Row, before, after set) error {
	for _, n := range nodes {
		if !n.Matches(before.places) && !n.Matches(after.places) {
			continue
		}
		if err := node.Secrets.BumpCursor(tx, s.hub, n.ID); err != nil {
			return err
		}
	}
	return nil
}

// fits refuses a change by which a node or an app would get more than there is
// room for in an answer.
func (s *Service) fits(tx *store.Tx, nodes []node.Row, before, after set) error {
	grown := after.size() > before.size()
	all, err := list(tx, ``)
	if err != nil {
		return err
	}
	for _, n := range nodes {
		if !n.Matches(after.places) || !grown && n.Matches(before.places) {
			continue
		}
		if err := room("node "+n.Name, given(all, n)); err != nil {
			return err
		}
	}
	if !grown {
		return nil
	}
	takers, err := s.consumers.SecretConsumers(tx, after.name)
	if err != nil {
		return err
	}
	for app, names := range takers {
		if err := room("app "+app, called(all, names)); err != nil {
			return err
		}
	}
	return nil
}

func given(all []set, n node.Row) (some []set) {
	for _, one := range all {
		if n.Matches(one.places) {
			some = append(some, one)
		}
	}
	return some
}

// called are the sets with these names, in their order.
func called(all []set, names []string) (some []set) {
	for _, name := range names {
		if at := slices.IndexFunc(all, func(one set) bool { return one.name == name }); at >= 0 {
			some = append(some, all[at])
		}
	}
	return some
}

// room refuses sets that do not fit into one answer.
func room(whose string, sets []set) error {
	size := int64(0)
	for _, one := range sets {
		size += one.size()
	}
	if size > api.MaxSecretSetsBytes {
		return api.Errorf(api.SecretsTooLarge, "the secret sets of %s would have %d bytes, and %d is the most that fit into one answer", whose, size, api.MaxSecretSetsBytes)
	}
	return nil
}
