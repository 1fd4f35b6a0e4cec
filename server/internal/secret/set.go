package secret

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// maxValues is the maximum number of values in a set.
const maxValues = 200

// Set handles [api.SetSecret]. It creates or updates a secret set and notifies the
// affected nodes. It returns [api.SecretsTooLarge] if a node or app would
// exceed the size limit, and [api.NoEncryptionKey] if a named node has no encryption
// key.
func (s *Service) Set(ctx context.Context, req api.SetSecretRequest) (res api.SetSecretResponse, err error) {
	err = idempotency.Mutate(ctx, s.store, &res, func(tx *store.Tx) error {
		before, created, err := findOrCreate(tx, req)
		if err != nil {
			return err
		}
		if err := s.update(tx, before, created, req); err != nil {
			return err
		}
		after, err := find(tx, before.id)
		if err != nil {
			return err
		}
		nodes, err := node.Select(tx, before.selector, after.selector)
		if err != nil {
			return err
		}
		if err := checkEncryptionKeys(tx, nodes, req.NodeSelector, after); err != nil {
			return err
		}
		if err := s.checkGrowth(tx, nodes, before, after); err != nil {
			return err
		}
		if err := node.Secrets.BumpCursorsOf(tx, s.hub, nodes); err != nil {
			return err
		}
		consumers, err := s.consumers.SecretConsumers(tx, after.name)
		if err != nil {
			return err
		}
		res.Created, res.Apps = created, slices.Sorted(maps.Keys(consumers))
		if res.Secret, err = after.toAPI(tx); err != nil {
			return err
		}
		message := fmt.Sprintf("%s, version %d", after.name, after.version)
		if req.AllowedApps != nil {
			message += ", allowed apps: " + cmp.Or(strings.Join(after.allowedApps, ", "), "(any)")
		}
		return event.Record(tx, api.Event{Kind: "secret_stored", Subject: after.id, Message: message})
	})
	return res, err
}

// findOrCreate returns the requested set, creating an empty one if necessary.
func findOrCreate(tx *store.Tx, req api.SetSecretRequest) (s set, created bool, err error) {
	created, err = tx.ExecAffected(`
		INSERT INTO secrets (id, name, version, as_user, labels, created_at, updated_at)
		VALUES ($1, $2, COALESCE((SELECT version FROM secret_tombstones WHERE name = $2), 0), '', '{}', $3, $3)
		ON CONFLICT (name) DO NOTHING`, tx.NewID("sec"), req.Secret, tx.Now.UnixMilli())
	if err != nil {
		return s, false, fmt.Errorf("create secret set: %w", err)
	}
	s, err = find(tx, req.Secret)
	return s, created, err
}

// update applies req to a set. The version increases when the set is created
// and whenever values are set or unset.
func (s *Service) update(tx *store.Tx, current set, created bool, req api.SetSecretRequest) error {
	version := current.version
	if len(req.Values) > 0 || len(req.Unset) > 0 || created {
		version++
	}
	asUser, selector, allowedApps := current.asUser, current.selector, current.allowedApps
	if req.AllowedApps != nil {
		allowedApps = slices.Compact(slices.Sorted(slices.Values(*req.AllowedApps)))
	}
	if req.AsUser != nil {
		asUser = *req.AsUser
	}
	if req.NodeSelector != nil {
		var err error
		if selector, err = node.ResolveSelector(tx, *req.NodeSelector); err != nil {
			return err
		}
	}
	_, err := tx.Exec(`
		UPDATE secrets SET version = $2, as_user = $3, nodes = $4, labels = $5, all_nodes = $6, updated_at = $7,
			allowed_apps = $8
		WHERE id = $1`,
		current.id, version, asUser, store.JSON(selector.Nodes),
		store.JSON(selector.Labels), selector.AllNodes, tx.Now.UnixMilli(), store.JSON(allowedApps))
	if err != nil {
		return fmt.Errorf("update secret set: %w", err)
	}
	for _, name := range req.Unset {
		existed, err := retireValue(tx, current, name)
		if err != nil {
			return fmt.Errorf("unset value: %w", err)
		}
		if !existed {
			return api.Errorf(api.Invalid, "unset: secret set %s has no value %q; nothing was changed",
				current.name, api.Truncate(name, 128))
		}
	}
	if err := s.storeValues(tx, current, version, req.Values); err != nil {
		return err
	}
	return pruneValues(tx, current.id)
}

// storeValues encrypts and stores values.
func (s *Service) storeValues(tx *store.Tx, current set, version int64, values map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(values)) {
		value := values[name]
		encoded, err := encode(map[string]string{name: value})
		if err != nil {
			return err
		}
		if _, err := retireValue(tx, current, name); err != nil {
			return fmt.Errorf("replace value: %w", err)
		}
		if err := s.vault.Put(tx, valueRef{current.id, name, version}.vaultID(), []byte(value)); err != nil {
			return err
		}
		_, err = tx.Exec(`
			INSERT INTO secret_values (secret_id, name, version, size_bytes, encoded_bytes)
			VALUES ($1, $2, $3, $4, $5)`, current.id, name, version, len(value), len(encoded))
		if err != nil {
			return fmt.Errorf("store value: %w", err)
		}
	}
	n := 0
	if err := tx.QueryRow(`SELECT COUNT(*) FROM secret_values WHERE secret_id = $1`, current.id).Scan(&n); err != nil {
		return fmt.Errorf("count values: %w", err)
	}
	if n > maxValues {
		return api.Errorf(api.Invalid, "values: secret set %s would have %d values; the limit is %d",
			current.name, n, maxValues)
	}
	return nil
}

// checkEncryptionKeys rejects a new selector that names a node without an
// encryption key.
func checkEncryptionKeys(tx *store.Tx, nodes []node.Row, requested *api.NodeSelector, after set) error {
	if requested == nil {
		return nil
	}
	for _, n := range nodes {
		if !slices.Contains(after.selector.Nodes, n.ID) {
			continue
		}
		if _, err := node.EncryptionKey(tx, n.ID, ""); err != nil {
			return err
		}
	}
	return nil
}

// Delete handles [api.DeleteSecret]. It returns [api.SecretInUse] if an app
// uses the set, unless req.Force is set.
func (s *Service) Delete(ctx context.Context, req api.DeleteSecretRequest) (deleted api.Secret, err error) {
	err = idempotency.Mutate(ctx, s.store, &deleted, func(tx *store.Tx) error {
		item, err := find(tx, req.Secret)
		if err != nil {
			return err
		}
		consumers, err := s.consumers.SecretConsumers(tx, item.name)
		if err != nil {
			return err
		}
		if len(consumers) > 0 && !req.Force {
			return api.Errorf(api.SecretInUse, "secret set %s is used by %s; "+
				"remove it from those apps, or use --force (their deploys will then fail)",
				item.name, strings.Join(slices.Sorted(maps.Keys(consumers)), ", "))
		}
		if deleted, err = item.toAPI(tx); err != nil {
			return err
		}
		nodes, err := node.Select(tx, item.selector)
		if err != nil {
			return err
		}
		if err := node.Secrets.BumpCursorsOf(tx, s.hub, nodes); err != nil {
			return err
		}
		if err := deleteSet(tx, item); err != nil {
			return fmt.Errorf("remove secret set: %w", err)
		}
		return event.Record(tx, api.Event{Kind: "secret_removed", Subject: item.id, Message: item.name})
	})
	return deleted, err
}

// deleteSet deletes all versions of a set, including those pinned by app revisions.
func deleteSet(tx *store.Tx, item set) error {
	for _, table := range []string{"secret_values", "secret_retained_values"} {
		if err := deleteValues(tx, `DELETE FROM `+table+` WHERE secret_id = $1`, item.id); err != nil {
			return err
		}
	}
	if _, err := tx.Exec(`DELETE FROM secrets WHERE id = $1`, item.id); err != nil {
		return err
	}
	_, err := tx.Exec(`
		INSERT INTO secret_tombstones (name, version) VALUES ($1, $2)
		ON CONFLICT (name) DO UPDATE SET version = excluded.version`, item.name, item.version)
	return err
}

// NodeRelabeled makes a node fetch its secret sets again. It returns
// [api.SecretsTooLarge] if the node gains a set and would be over the size limit.
func (s *Service) NodeRelabeled(tx *store.Tx, before, after node.Row) error {
	all, err := list(tx, ``)
	if err != nil {
		return err
	}
	sets := setsForNode(all, after)
	if slices.ContainsFunc(sets, func(item set) bool { return !before.Matches(item.selector) }) {
		if err := checkSize("node "+after.Name, sets); err != nil {
			return err
		}
	}
	return node.Secrets.BumpCursor(tx, s.hub, after.ID)
}

// checkGrowth rejects a change that adds to a node's or app's secrets and
// leaves them over the size limit.
func (s *Service) checkGrowth(tx *store.Tx, nodes []node.Row, before, after set) error {
	grown := after.size() > before.size()
	all, err := list(tx, ``)
	if err != nil {
		return err
	}
	for _, n := range nodes {
		if !n.Matches(after.selector) || !grown && n.Matches(before.selector) {
			continue
		}
		if err := checkSize("node "+n.Name, setsForNode(all, n)); err != nil {
			return err
		}
	}
	if !grown {
		return nil
	}
	consumers, err := s.consumers.SecretConsumers(tx, after.name)
	if err != nil {
		return err
	}
	for app, names := range consumers {
		if err := checkSize("app "+app, setsByName(all, names)); err != nil {
			return err
		}
	}
	return nil
}

func setsForNode(all []set, n node.Row) (sets []set) {
	for _, item := range all {
		if n.Matches(item.selector) {
			sets = append(sets, item)
		}
	}
	return sets
}

// setsByName returns the named sets in the order given, skipping unknown names.
func setsByName(all []set, names []string) (sets []set) {
	for _, name := range names {
		if i := slices.IndexFunc(all, func(item set) bool { return item.name == name }); i >= 0 {
			sets = append(sets, all[i])
		}
	}
	return sets
}

// checkSize returns [api.SecretsTooLarge] if sets do not fit in one response.
func checkSize(consumer string, sets []set) error {
	size := int64(0)
	for _, item := range sets {
		size += item.size()
	}
	if size > api.MaxSecretSetsBytes {
		return api.Errorf(api.SecretsTooLarge, "secret sets for %s would total %d bytes; the limit is %d",
			consumer, size, api.MaxSecretSetsBytes)
	}
	return nil
}
