package database

import (
	"cmp"
	"crypto/rand"
	"strconv"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/dbrecord"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/operation"
	"github.com/beckon-fleet/beckon/server/internal/scheduler"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Create places a new database, queues its provisioning and returns the operation.
// If req.FromBackup is set, the caller must authorize its use, apply its defaults
// to req, and add the restore to the operation.
//
// It returns [api.NameTaken], or [api.NoEligibleNode] with each node's missing
// requirement.
func (s *Service) Create(tx *store.Tx, req api.CreateDatabaseRequest) (op api.Operation, err error) {
	if other, err := findByName(tx, req.Name); err != nil {
		return op, err
	} else if other.State == api.DatabaseLost {
		return op, api.Errorf(api.NameTaken, "database %s was lost with node %s; "+
			"run `beckon db remove %[1]s` to free its name, which keeps its backups for 7 days",
			other.Name, other.Node)
	} else if other.ID != "" {
		return op, api.Errorf(api.NameTaken, "a database named %q already exists", req.Name)
	}
	id, err := dbrecord.NewID(tx, s.cfg.Vault, req.Name)
	if err != nil {
		return op, err
	}
	r := dbrecord.Record{
		ID: id, DatabaseSpec: req.Spec(), AllowedApps: sortedSet(req.AllowedApps),
		AwaitingRestore: req.FromBackup != "", CreatedAt: tx.Now.UnixMilli(),
	}
	r.Image = s.cfg.image(r.Version)
	n, err := s.chooseNode(tx, req, r.MemBytes)
	if err != nil {
		return op, err
	}
	r.NodeID, r.Node = n.ID, n.Name
	if err := dbrecord.SetPassword(tx, s.cfg.Vault, r.ID, cmp.Or(req.Password, rand.Text())); err != nil {
		return op, err
	}
	if err := s.provision(tx, &r, r.DatabaseSpec); err != nil {
		return op, err
	}
	if err := dbrecord.Save(tx, r); err != nil {
		return op, err
	}
	auditAllowedApps(tx, r)
	op = api.Operation{Kind: api.OperationCreate, Subject: r.Subject(), BackupID: req.FromBackup}
	return operation.Create(tx, op, r.CommandID)
}

// findByName returns the database with the given name, ignoring removed ones, or
// the zero value.
func findByName(tx *store.Tx, name string) (dbrecord.Record, error) {
	found, err := dbrecord.Select(tx, `WHERE d.name = $1 AND d.removed_at = 0`, name)
	if len(found) == 0 {
		return dbrecord.Record{}, err
	}
	return found[0], nil
}

func (c Config) image(version int) string {
	return strings.ReplaceAll(cmp.Or(c.Image, DefaultImage), "{version}", strconv.Itoa(version))
}

// chooseNode returns the eligible node that has the fewest databases.
func (s *Service) chooseNode(
	tx *store.Tx, req api.CreateDatabaseRequest, memBytes int64,
) (*scheduler.Node, error) {
	var ids []string
	if req.Node != "" {
		n, err := node.Find(tx, req.Node)
		if err == nil {
			err = s.commands.CheckNode(n, api.Requirements{})
		}
		if err != nil {
			return nil, err
		}
		ids = []string{n.ID}
	}
	nodes, err := s.cfg.Nodes.SchedulerNodes(tx, ids...)
	if err != nil {
		return nil, err
	}
	existing, err := dbrecord.Select(tx, `WHERE d.removed_at = 0`)
	if err != nil {
		return nil, err
	}
	counts := map[string]int{}
	for _, r := range existing {
		counts[r.NodeID]++
	}
	return scheduler.PlaceDatabase(req.Labels, memBytes, nodes, counts)
}
