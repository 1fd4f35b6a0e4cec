// Package node knows who the nodes are, how they came to be and how they are.
package node

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/nudge"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Service is the nodes. Fill the exported fields, then use it.
type Service struct {
	Store     *store.Store
	Hub       *nudge.Hub
	Authority *pki.Authority
	Clock     func() time.Time
	Log       *slog.Logger
	Pace      time.Duration // of heartbeats
	Protocol  api.ProtocolRange
	AgentURL  string // printed in join commands
	AllSigned bool   // every node may sign its requests

	// What the packages above have to say of a node, in the transaction at
	// hand. Left ends what a node that is shut out had to do; Reset ends what was
	// acked and next does not go on with. Forgotten reports whether a journal had
	// acked commands above the highest seq that it knows, and SetBack draws the
	// conclusions. Wanted lists the commands whose result
	// is missing, Active the deployments believed to be there.
	Left      func(tx *store.Tx, node string, reason string) error
	Reset     func(tx *store.Tx, node string, next api.AgentSession) error
	Forgotten func(tx *store.Tx, node, epoch string, applied int64) (bool, error)
	SetBack   func(tx *store.Tx, node string, applied int64) error
	Wanted    func(tx *store.Tx, node string, hello bool) ([]string, error)
	Active    func(tx *store.Tx, node string) ([]string, error)
	// Running lists those as well that are under way.
	Running func(tx *store.Tx, node string) ([]string, error)
	// Logs is the cursor of what is to be read of the node's apps.
	Logs func(node string) int64

	hashing sync.Mutex // one approval code at a time

	mu      sync.Mutex
	started time.Time // from which silence counts
	latest  time.Time // that the clock has shown
	lives   map[string]*life
	vitals  map[string]*vitals
}

// Start marks the moment from which silence counts: a server that has just
// started declares nobody offline.
func (s *Service) Start() {
	s.started = s.Clock()
	s.latest = s.started
	s.lives, s.vitals = map[string]*life{}, map[string]*vitals{}
}

// Row is what other packages need to know of a node.
type Row struct {
	ID, Name string
	Status   api.NodeStatus
	Labels   api.Labels
	Tier     *int // the ceiling that counts
}

const selectRows = `SELECT id, name, status, labels, tier, settings, ` + ofAll + ` FROM nodes `

func scanRow(row store.Scanner) (r Row, err error) {
	var t told
	err = row.Scan(&r.ID, &r.Name, &r.Status, store.JSON(&r.Labels), &r.Tier, store.JSON(&t.own), store.JSON(&t.all))
	r.Tier = t.own.WithDefaults(t.all).EffectiveTier(r.Tier)
	return r, err
}

// Find resolves an id or a name. A name means the node that holds it now, else
// the one that was revoked last under it.
func Find(tx *store.Tx, ref string) (r Row, err error) {
	r, err = scanRow(tx.QueryRow(selectRows+`
		WHERE id = $1 OR name = $1
		ORDER BY CASE WHEN id = $1 THEN 0 WHEN status NOT IN ('revoked', 'left') THEN 1 ELSE 2 END, revoked_at DESC LIMIT 1`, ref))
	if errors.Is(err, sql.ErrNoRows) {
		return r, api.Errorf(api.NotFound, "there is no node %q", ref)
	}
	if err != nil {
		return r, fmt.Errorf("find node: %w", err)
	}
	return r, nil
}

// ListActive lists the active nodes, by name.
func ListActive(tx *store.Tx) ([]Row, error) {
	rows, err := tx.Query(selectRows + `WHERE status = 'active' ORDER BY name`)
	if err != nil {
		return nil, fmt.Errorf("list active nodes: %w", err)
	}
	return store.Collect(rows, scanRow)
}

// HasLabels reports whether the node carries all of the labels.
func (r Row) HasLabels(labels api.Labels) bool {
	for key, value := range labels {
		if have, ok := r.Labels[key]; !ok || have != value {
			return false
		}
	}
	return true
}

// CheckTier says whether the node lets commands of kind k in; where it states no
// ceiling, its agent decides.
func (r Row) CheckTier(k api.AnyKind) error {
	if r.Tier != nil && *r.Tier < int(k.Tier()) {
		return api.Errorf(api.TierTooLow, "node %s allows tier %d, and %s needs %d", r.Name, *r.Tier, k.Name(), k.Tier())
	}
	return nil
}

// Authorize says whether a node may call at all, and fills in what is known of it.
func (s *Service) Authorize(ctx context.Context, c auth.Caller) (auth.Caller, error) {
	err := s.Store.View(ctx, func(tx *store.Tx) error {
		if err := s.admit(tx, &c); err != nil {
			return err
		}
		return s.maySign(tx, c)
	})
	return c, err
}

func (s *Service) check(tx *store.Tx, id string) error {
	return s.admit(tx, &auth.Caller{Node: id})
}

func (s *Service) admit(tx *store.Tx, c *auth.Caller) error {
	var status api.NodeStatus
	err := tx.QueryRow(`SELECT status, holder FROM nodes WHERE id = $1`, c.Node).Scan(&status, &c.ActiveSession)
	c.AwaitingApproval = status == api.StatusAwaiting
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return api.Errorf(api.NodeUnknown, "no node %s is known here; the server may have been restored from an older backup", c.Node)
	case err != nil:
		return fmt.Errorf("check node: %w", err)
	case status == api.StatusLeft:
		return s.isOut(c.Node, "has left")
	case status == api.StatusRevoked:
		return s.isOut(c.Node, "was revoked")
	case !status.Joined():
		return api.Errorf(api.NodeUnknown, "node %s is %s here; the server may have been restored from an older backup", c.Node, status)
	}
	return nil
}

// isOut refuses a node for good. It says so once more as the server's own
// word: on a way where somebody opens the TLS, anybody could write the rest.
func (s *Service) isOut(node, why string) error {
	e := api.Errorf(api.NodeRevoked, "node %s %s; join again with a new token", node, why)
	word := s.Authority.Signer().Sign(seal.TagRevoked, node, s.Clock().UnixMilli(), []byte("{}"))
	e.Revoked = &word
	return e
}

// Cursors says what the node should have. That of work comes with the approval,
// which is how the agent learns of it.
func (s *Service) cursors(tx *store.Tx, id string) (c api.Cursors, err error) {
	var t told
	var secrets, access int64
	err = tx.QueryRow(`SELECT CASE WHEN status <> 'awaiting_approval' THEN command_count END, secrets_cursor, access_cursor, settings, `+ofAll+` FROM nodes WHERE id = $1`, id).
		Scan(&c.Commands, &secrets, &access, store.JSON(&t.own), store.JSON(&t.all))
	if err != nil {
		return c, fmt.Errorf("read cursors: %w", err)
	}
	generation := s.Authority.State().Generation
	c.Trust = &generation
	if c.Commands != nil {
		logs := s.Logs(id)
		c.Logs, c.Secrets, c.Access = &logs, &secrets, &access
	}
	config, err := t.config()
	c.Config = config.Digest
	return c, err
}
