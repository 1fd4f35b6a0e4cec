// Package secret manages secret sets, which are named, versioned groups of secret
// key-value pairs. Values are encrypted in the database and encrypted to each node
// that receives them. See PROTOCOL.md, "Secrets".
package secret

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/nudge"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// Service stores secret sets and delivers them to nodes.
type Service struct {
	store     *store.Store
	hub       *nudge.Hub
	vault     *vault.Vault
	authority *pki.Authority
	clock     func() time.Time
	consumers Consumers
}

// Consumers finds the apps that use a secret set.
type Consumers interface {
	// SecretConsumers maps the name of each app that uses set to the names of
	// all the sets that app uses.
	SecretConsumers(tx *store.Tx, set string) (map[string][]string, error)
}

// New returns a Service that stores values in v.
func New(
	st *store.Store, hub *nudge.Hub, authority *pki.Authority,
	v *vault.Vault, consumers Consumers, clock func() time.Time,
) *Service {
	return &Service{
		store: st, hub: hub, authority: authority,
		vault: v, consumers: consumers, clock: clock,
	}
}

// set is a secret set without its values.
type set struct {
	id, name, asUser string
	version          int64
	selector         api.NodeSelector // nodes that receive the set independently of any app
	allowedApps      []string         // empty if any app may use the set
	created, updated int64
	bytes            int64 // encoded size of the values
}

// setOverhead is an upper bound on a set's encoded size in bytes, excluding its
// values.
const setOverhead = 200

func (s set) size() int64 { return s.bytes + setOverhead }

const selectSets = `
	SELECT s.id, s.name, s.as_user, s.version, s.nodes, s.labels, s.all_nodes, s.created_at, s.updated_at,
		s.allowed_apps, COALESCE((SELECT SUM(v.encoded_bytes) FROM secret_values v WHERE v.secret_id = s.id), 0)
	FROM secrets s `

func scan(row store.Scanner) (s set, err error) {
	err = row.Scan(&s.id, &s.name, &s.asUser, &s.version,
		store.JSON(&s.selector.Nodes), store.JSON(&s.selector.Labels), &s.selector.AllNodes,
		&s.created, &s.updated, store.JSON(&s.allowedApps), &s.bytes)
	return s, err
}

func list(tx *store.Tx, where string, args ...any) ([]set, error) {
	rows, err := tx.Query(selectSets+where, args...)
	if err != nil {
		return nil, fmt.Errorf("list secret sets: %w", err)
	}
	return store.Collect(rows, scan)
}

// find returns the set with the given ID or name.
func find(tx *store.Tx, ref string) (set, error) {
	all, err := list(tx, `WHERE s.id = $1 OR s.name = $1`, ref)
	if err == nil && len(all) == 0 {
		err = api.Errorf(api.NotFound,
			"secret set %q not found; create it with `beckon secret set`", api.Truncate(ref, 40))
	}
	if err != nil {
		return set{}, err
	}
	return all[0], nil
}

// toAPI returns the set's metadata, without plaintext values.
func (s set) toAPI(tx *store.Tx) (out api.Secret, err error) {
	out = api.Secret{
		ID: s.id, Name: s.name, Version: s.version, AsUser: s.asUser, AllowedApps: s.allowedApps,
		CreatedAt: *store.Time(s.created), UpdatedAt: *store.Time(s.updated),
	}
	if out.NodeSelector, err = node.SelectorWithNames(tx, s.selector); err != nil {
		return out, err
	}
	rows, err := tx.Query(`
		SELECT name, version, size_bytes FROM secret_values WHERE secret_id = $1 ORDER BY name`, s.id)
	if err != nil {
		return out, fmt.Errorf("list values: %w", err)
	}
	out.Values, err = store.Collect(rows, func(row store.Scanner) (v api.SecretValue, err error) {
		err = row.Scan(&v.Name, &v.Version, &v.SizeBytes)
		return v, err
	})
	return out, err
}

// List handles [api.ListSecrets]. It returns sets in name order.
func (s *Service) List(ctx context.Context, req api.ListSecretsRequest) (page api.Page[api.Secret], err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		sets, err := list(tx, `WHERE s.name > $1 ORDER BY s.name LIMIT $2`, req.After, req.PageLimit()+1)
		if err != nil {
			return err
		}
		out := make([]api.Secret, len(sets))
		for i, item := range sets {
			if out[i], err = item.toAPI(tx); err != nil {
				return err
			}
		}
		page, err = store.Paginate(out, req.PageLimit(), func(item api.Secret) string { return item.Name })
		return err
	})
	return page, err
}

// Get handles [api.GetSecret]. It returns a set's metadata, consumers and
// recent deliveries and reads, or [api.NotFound].
func (s *Service) Get(ctx context.Context, req api.SecretRequest) (details api.SecretDetails, err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		item, err := find(tx, req.Secret)
		if err != nil {
			return err
		}
		details = api.SecretDetails{AssignedNodes: []string{}, Apps: []string{}}
		if details.Secret, err = item.toAPI(tx); err != nil {
			return err
		}
		nodes, err := node.ListActiveMachines(tx)
		if err != nil {
			return err
		}
		for _, n := range nodes {
			if !n.Matches(item.selector) {
				continue
			}
			if details.AssignedCount++; details.AssignedCount <= api.MaxPage {
				details.AssignedNodes = append(details.AssignedNodes, n.Name)
			}
		}
		consumers, err := s.consumers.SecretConsumers(tx, item.name)
		if err != nil {
			return err
		}
		details.Apps = slices.AppendSeq(details.Apps, maps.Keys(consumers))
		slices.Sort(details.Apps)
		if details.Deliveries, err = recentDeliveries(tx, item); err != nil {
			return err
		}
		details.Reads, err = recentReads(tx, item)
		return err
	})
	return details, err
}
