package enroll

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/app"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/backuprecord"
	"github.com/beckon-fleet/beckon/server/internal/database"
	"github.com/beckon-fleet/beckon/server/internal/dbrecord"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/inventory"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Revoke implements [api.RevokeNode]. It is idempotent. The node's open stream
// and long polls end once the change commits. See PROTOCOL.md, "Revocation".
func (s *Service) Revoke(ctx context.Context, req api.RevokeNodeRequest) (n api.Node, err error) {
	err = idempotency.Mutate(ctx, s.store, &n, func(tx *store.Tx) error {
		row, err := node.Find(tx, req.Node)
		if err != nil {
			return err
		}
		if err := s.remove(tx, row.ID, api.StatusRevoked, "node_revoked"); err != nil {
			return err
		}
		n, err = s.nodes.Load(tx, row.ID)
		return err
	})
	return n, err
}

// DeleteNode implements [api.DeleteNode]. The node's row remains as a tombstone
// until [Service.Purge] deletes it.
func (s *Service) DeleteNode(ctx context.Context, req api.DeleteNodeRequest) (n api.Node, err error) {
	err = idempotency.Mutate(ctx, s.store, &n, func(tx *store.Tx) error {
		row, err := node.Find(tx, req.Node)
		if err != nil {
			return err
		}
		if row.Status == api.StatusActive && !req.Force {
			if err := checkNotInUse(tx, row); err != nil {
				return err
			}
		}
		if err := s.remove(tx, row.ID, api.StatusRevoked, "node_revoked"); err != nil {
			return err
		}
		if err := markDeleted(tx, row.ID); err != nil {
			return err
		}
		if row.Kind == api.NodeKindKubernetes {
			if err := deleteEarlierWithSameName(tx, row.ID); err != nil {
				return err
			}
		}
		n, err = s.nodes.Load(tx, row.ID)
		return err
	})
	return n, err
}

// markDeleted hides nodes that were revoked or have left from lists and from lookups
// by name. For a Kubernetes cluster, it also deletes the inventory. It skips nodes
// that are already deleted.
func markDeleted(tx *store.Tx, ids ...string) error {
	for _, id := range ids {
		var name string
		var kind api.NodeKind
		tx.MarkChanged(store.Nodes, id)
		err := tx.QueryRow(`UPDATE nodes SET deleted = TRUE WHERE id = $1 AND NOT deleted RETURNING name, kind`, id).
			Scan(&name, &kind)
		if errors.Is(err, sql.ErrNoRows) {
			continue
		}
		if err != nil {
			return fmt.Errorf("delete node: %w", err)
		}
		if kind == api.NodeKindKubernetes {
			if err := inventory.Delete(tx, id); err != nil {
				return err
			}
		}
		if err := event.Record(tx, api.Event{Kind: "node_deleted", NodeID: id, Message: name}); err != nil {
			return err
		}
	}
	return nil
}

// checkNoData returns an error with the given code if a node has databases, or has
// backups that have not been copied off the node yet, such as the final backup of a
// removed database.
func checkNoData(tx *store.Tx, id string, code api.Code) error {
	records, err := dbrecord.OnNode(tx, id)
	if err != nil {
		return err
	}
	var names []string
	for _, r := range records {
		names = append(names, r.Name)
	}
	if len(names) > 0 {
		return api.Errorf(code, "node %s still has databases (%s); remove them with `beckon db remove` first, "+
			"or use --force to keep only their off-node backups", records[0].Node, api.Abbreviate(names))
	}
	uncopied, err := backuprecord.Select(tx,
		`WHERE b.node_id = $1 AND b.on_node AND b.deleted_at = 0 AND b.copy_state IN ('pending', 'failed')`, id)
	if err != nil || len(uncopied) == 0 {
		return err
	}
	b := uncopied[0]
	return api.Errorf(code, "backup %s of %s has not been copied off node %s yet; "+
		"wait for the copy (see `beckon backup show %[1]s`), or use --force to discard the backup",
		b.ID, b.Subject, b.Subject.Node)
}

func checkNotInUse(tx *store.Tx, n node.Row) error {
	if err := checkNoData(tx, n.ID, api.NodeInUse); err != nil {
		return err
	}
	running, err := app.ActiveOrPendingDeployments(tx, n.ID)
	if err != nil || len(running) == 0 {
		return err
	}
	return api.Errorf(api.NodeInUse,
		"node %s still has apps or orphans (deployments: %d); run `beckon node drain %s` first, "+
			"or use --force to leave them running unmanaged", n.Name, len(running), n.Name)
}

// Leave implements [api.Leave], which removes the calling node. Unless req.Force
// is set, it returns [api.DuplicateIdentity] if two agents share the node's
// identity and [api.WorkloadsRunning] if it may still have apps or databases.
func (s *Service) Leave(ctx context.Context, req api.LeaveRequest) (api.LeaveResponse, error) {
	id := auth.CallerFrom(ctx).Node
	err := s.store.Mutate(ctx, func(tx *store.Tx) error {
		if err := s.nodes.CheckJoined(tx, id); err != nil {
			return err
		}
		if !req.Force {
			if err := s.checkCanLeave(tx, id); err != nil {
				return err
			}
		}
		return s.remove(tx, id, api.StatusLeft, "node_left")
	})
	return api.LeaveResponse{Status: api.StatusLeft}, err
}

func (s *Service) checkCanLeave(tx *store.Tx, id string) error {
	n, err := s.nodes.Load(tx, id)
	if err != nil {
		return err
	}
	if n.DuplicateAgent != nil {
		return api.Errorf(api.DuplicateIdentity,
			"two agents are using the identity of node %s, and leaving would remove both; "+
				"stop the copied agent and remove its state directory instead, or leave with --force", n.Name)
	}
	if err := checkNoData(tx, id, api.WorkloadsRunning); err != nil {
		return err
	}
	running, err := app.ActiveOrPendingDeployments(tx, id)
	if err != nil || len(running) == 0 {
		return err
	}
	apiErr := api.Errorf(api.WorkloadsRunning,
		"apps may still be running on this node (deployments: %d); remove them first, or leave with --force",
		len(running))
	apiErr.Workloads = running
	return apiErr
}

// remove sets a node's status to revoked or left, revokes its unused join token, and
// updates its commands, deployments, databases and mesh membership accordingly. It
// does nothing if the node is already removed.
func (s *Service) remove(tx *store.Tx, id string, status api.NodeStatus, reason string) error {
	var name string
	tx.MarkChanged(store.Nodes, id)
	node.Invalidate(tx, id)
	err := tx.QueryRow(`
		UPDATE nodes SET status = $2, revoked_at = $3, online = FALSE, duplicate_identity = '', duplicate_seen_at = 0
		WHERE id = $1 AND status NOT IN ('revoked', 'left') RETURNING name`,
		id, status, tx.Now.UnixMilli()).Scan(&name)
	if errors.Is(err, sql.ErrNoRows) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("remove node: %w", err)
	}
	_, err = tx.Exec(`
		UPDATE join_tokens SET revoked_at = $2 WHERE node_id = $1 AND used_at = 0 AND revoked_at = 0`,
		id, tx.Now.UnixMilli())
	if err != nil {
		return fmt.Errorf("revoke join token: %w", err)
	}
	s.hub.Revoke(tx, id)
	tx.AfterCommit(func() {
		s.presence.Remove(id)
		s.controller.Wake()
	})
	if err := s.commands.NodeRemoved(tx, id, reason); err != nil {
		return err
	}
	if err := app.NodeRemoved(tx, id, reason); err != nil {
		return err
	}
	if err := database.NodeRemoved(tx, id); err != nil {
		return err
	}
	if err := s.mesh.NodeRemoved(tx, id); err != nil {
		return err
	}
	return event.Record(tx, api.Event{Kind: "node_" + string(status), NodeID: id, Message: name + ": " + reason})
}
