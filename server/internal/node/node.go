// Package node stores nodes with their labels and keys, and authorizes their
// requests. Package enroll adds and removes nodes.
package node

import (
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/presence"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Service looks up and authorizes nodes.
type Service struct {
	store       *store.Store
	authority   *pki.Authority
	presence    *presence.Tracker
	allowSigned bool
}

// New returns a Service. If allowSigned is true, every node may use signed mode
// (request signatures instead of a client certificate); otherwise an operator has
// to allow it for each node.
func New(st *store.Store, authority *pki.Authority, tracker *presence.Tracker, allowSigned bool) *Service {
	return &Service{store: st, authority: authority, presence: tracker, allowSigned: allowSigned}
}

// Row is the part of a node's record that is needed to select it for work.
type Row struct {
	ID, Name string
	Kind     api.NodeKind
	Status   api.NodeStatus
	Labels   api.Labels
	// Tier is the highest privilege level of the commands that the node accepts: the
	// lower of the agent's own limit and the limit in its settings. It is nil if unknown.
	Tier *int

	Availability api.Availability
	Ingress      bool // whether ingress is enabled
	// Online status as last stored, which lags slightly behind heartbeats. LastSeen is
	// zero if the node has never sent a heartbeat.
	Online   bool
	LastSeen time.Time
}

const selectRows = `
	SELECT id, name, kind, status, labels, tier, availability, ingress, online, seen_at, ` + settingsColumns + `
	FROM nodes `

const findQuery = selectRows + `
	WHERE id = $1 OR (name = $1 AND NOT deleted)
	ORDER BY CASE WHEN id = $1 THEN 0 WHEN status NOT IN ('revoked', 'left') THEN 1 ELSE 2 END,
		revoked_at DESC
	LIMIT 1`

func scanRow(row store.Scanner) (r Row, err error) {
	var settings layeredSettings
	var seen int64
	err = row.Scan(&r.ID, &r.Name, &r.Kind, &r.Status, store.JSON(&r.Labels), &r.Tier, &r.Availability,
		&r.Ingress, &r.Online, &seen,
		store.JSON(&settings.node), store.JSON(&settings.global), &settings.maxClusterTier)
	if seen != 0 {
		r.LastSeen = *store.Time(seen)
	}
	r.Tier = settings.merged().EffectiveTier(r.Tier)
	return r, err
}

// Find returns the node with the given ID or name, or [api.NotFound]. Names can
// be reused: a name refers to the node that has it now or, if there is none, to
// the node with that name that most recently left or was revoked. A soft-deleted
// node is found only by ID.
func Find(tx *store.Tx, ref string) (Row, error) {
	r, err := scanRow(tx.QueryRow(findQuery, ref))
	if errors.Is(err, sql.ErrNoRows) {
		return r, api.Errorf(api.NotFound, "node %q not found", ref)
	}
	if err != nil {
		return r, fmt.Errorf("find node: %w", err)
	}
	return r, nil
}

// FindMachine is like [Find] for a node that is to be given work. It returns the
// error of [Row.CheckMachine] for a Kubernetes cluster.
func FindMachine(tx *store.Tx, ref string) (Row, error) {
	r, err := Find(tx, ref)
	if err != nil {
		return r, err
	}
	return r, r.CheckMachine()
}

// CheckMachine returns [api.WrongNodeKind] if the node is a Kubernetes cluster.
func (r Row) CheckMachine() error {
	if r.Kind == api.NodeKindKubernetes {
		return api.Errorf(api.WrongNodeKind,
			"%s is a Kubernetes cluster, which only reports its inventory; this operation requires a machine", r.Name)
	}
	return nil
}

// IsActiveMachine is an SQL condition for the rows of the nodes table that can be
// given work. It excludes Kubernetes clusters, which only report their inventory.
const IsActiveMachine = `status = 'active' AND kind = 'machine'`

// ListActiveMachines returns the active machines, sorted by name.
func ListActiveMachines(tx *store.Tx) ([]Row, error) {
	rows, err := tx.Query(selectRows + `WHERE ` + IsActiveMachine + ` ORDER BY name`)
	if err != nil {
		return nil, fmt.Errorf("list active nodes: %w", err)
	}
	return store.Collect(rows, scanRow)
}

// HasLabels reports whether the node has all of the given labels.
func (r Row) HasLabels(labels api.Labels) bool {
	for key, want := range labels {
		if got, ok := r.Labels[key]; !ok || got != want {
			return false
		}
	}
	return true
}

// Hello returns the node's latest description of its agent and machine, and the
// session ID of the agent process that sent it. See [presence.Tracker.Hello].
func (s *Service) Hello(id string) (*api.Hello, api.AgentSession) { return s.presence.Hello(id) }

// CheckSupport returns [api.TierTooLow] unless the node allows the highest tier, and
// [api.CapabilityMissing] unless its agent has the capability. It accepts a node that
// has not reported its tier or capabilities yet. feature is the name to use in
// errors, such as "the mesh".
func (s *Service) CheckSupport(n Row, capability, feature string) error {
	if n.Tier != nil && *n.Tier < int(api.TierManage) {
		return api.Errorf(api.TierTooLow,
			"node %s allows tier %d, but %s requires tier %d", n.Name, *n.Tier, feature, api.TierManage)
	}
	if hello, _ := s.Hello(n.ID); hello != nil && !slices.Contains(hello.Capabilities, capability) {
		return api.Errorf(api.CapabilityMissing,
			"the agent on node %s does not support %s; upgrade the agent", n.Name, feature)
	}
	return nil
}

// Delete deletes a node and its keys. Other packages must have purged the rows
// that refer to it.
func Delete(tx *store.Tx, id string) error {
	if err := deleteKeys(tx, `node_id = $1`, id); err != nil {
		return err
	}
	Invalidate(tx, id)
	tx.MarkChanged(store.Nodes, id)
	if _, err := tx.Exec(`DELETE FROM nodes WHERE id = $1`, id); err != nil {
		return fmt.Errorf("delete node: %w", err)
	}
	return nil
}

// Predecessors returns the IDs of the nodes that a node has replaced, directly or
// indirectly, according to their join tokens. The chain ends at a node that was
// purged along with its token.
func Predecessors(tx *store.Tx, id string) ([]string, error) {
	return tx.QueryStrings(`
		WITH RECURSIVE chain(id) AS (
			SELECT replaces FROM join_tokens WHERE node_id = $1
			UNION SELECT t.replaces FROM join_tokens t JOIN chain ON t.node_id = chain.id)
		SELECT id FROM chain WHERE id <> ''`, id)
}
