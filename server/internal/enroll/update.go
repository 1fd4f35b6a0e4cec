package enroll

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// errDryRun rolls back the transaction of a dry run.
var errDryRun = errors.New("dry run")

// UpdateNode implements [api.UpdateNode]. A dry run makes the same changes in a
// transaction that is never committed.
func (s *Service) UpdateNode(ctx context.Context, req api.UpdateNodeRequest) (res api.NodeUpdate, err error) {
	if req.ChangesNameOrLabels() && !auth.HasScope(ctx, api.ScopeAdmin) {
		return res, api.Errorf(api.InsufficientScope,
			"changing a node's name or labels requires scope admin, because they can grant secrets and SSH access")
	}
	err = idempotency.Mutate(ctx, s.store, &res, func(tx *store.Tx) (err error) {
		if res, err = s.updateNode(tx, req); err == nil && req.DryRun {
			return errDryRun
		}
		return err
	})
	switch {
	case errors.Is(err, errDryRun):
		return res, nil
	case s.store.IsUniqueViolation(err):
		err = api.Errorf(api.NameTaken,
			"a node named %q already exists; choose another name, or remove that node first", req.Name).WithCause(err)
	}
	return res, err
}

func (s *Service) updateNode(tx *store.Tx, req api.UpdateNodeRequest) (res api.NodeUpdate, err error) {
	before, err := node.Find(tx, req.Node)
	if err != nil {
		return res, err
	}
	if !before.Status.Joined() {
		return res, api.Errorf(api.NodeInactive,
			"node %s has status %s; only a node that is active or awaiting approval can be changed",
			before.Name, before.Status)
	}
	after := applyUpdate(before, req)
	if err := before.CheckMachine(); err != nil && after.Availability != before.Availability {
		return res, err
	}
	if err := after.Labels.Validate(); err != nil {
		return res, err
	}
	tx.MarkChanged(store.Nodes, after.ID)
	_, err = tx.Exec(`UPDATE nodes SET name = $2, labels = $3, availability = $4 WHERE id = $1`,
		after.ID, after.Name, store.JSON(after.Labels), after.Availability)
	if err != nil {
		return res, fmt.Errorf("update node: %w", err)
	}
	for _, propagate := range []func(tx *store.Tx, before, after node.Row) error{
		s.propagateName, s.propagateLabels, recordAvailability,
	} {
		if err := propagate(tx, before, after); err != nil {
			return res, err
		}
	}
	tx.AfterCommit(s.controller.Wake)
	if res.Node, err = s.nodes.Load(tx, after.ID); err != nil {
		return res, err
	}
	apps, err := s.controller.NodeApps(tx, after.ID)
	res.Apps = append([]api.NodeApp{}, apps...)
	return res, err
}

func applyUpdate(n node.Row, req api.UpdateNodeRequest) node.Row {
	labels := api.Labels{}
	maps.Copy(labels, n.Labels)
	maps.Copy(labels, req.SetLabels)
	for _, key := range req.UnsetLabels {
		delete(labels, key)
	}
	n.Name, n.Labels = cmp.Or(req.Name, n.Name), labels
	n.Availability = cmp.Or(req.Availability, n.Availability)
	return n
}

// propagateName updates app placements and the agent. Everything else, including
// secret sets, SSH grants and settings, refers to a node by its ID.
func (s *Service) propagateName(tx *store.Tx, before, after node.Row) error {
	if before.Name == after.Name {
		return nil
	}
	if err := s.controller.NodeRenamed(tx, after.ID, before.Name, after.Name); err != nil {
		return err
	}
	// An agent receives its name in the response to a heartbeat with an [api.Hello].
	tx.AfterCommit(func() { s.presence.RequestHello(after.ID) })
	return event.Record(tx, api.Event{
		Kind: "node_renamed", NodeID: after.ID, Message: before.Name + " was renamed to " + after.Name,
	})
}

func (s *Service) propagateLabels(tx *store.Tx, before, after node.Row) error {
	if maps.Equal(before.Labels, after.Labels) {
		return nil
	}
	if err := s.secrets.NodeRelabeled(tx, before, after); err != nil {
		return err
	}
	if err := s.access.NodeRelabeled(tx, before, after); err != nil {
		return err
	}
	if err := s.mesh.NodeRelabeled(tx, before, after); err != nil {
		return err
	}
	changes := slices.Concat(
		labelsOnlyIn(after.Labels, before.Labels, "added "), labelsOnlyIn(before.Labels, after.Labels, "removed "))
	return event.Record(tx, api.Event{
		Kind: "node_relabeled", NodeID: after.ID, Message: after.Name + ": " + strings.Join(changes, ", "),
	})
}

// labelsOnlyIn lists the key=value pairs that are in a but not in b, sorted.
func labelsOnlyIn(a, b api.Labels, prefix string) (pairs []string) {
	for _, key := range slices.Sorted(maps.Keys(a)) {
		if value, ok := b[key]; !ok || value != a[key] {
			pairs = append(pairs, prefix+key+"="+a[key])
		}
	}
	return pairs
}

func recordAvailability(tx *store.Tx, before, after node.Row) error {
	if before.Availability == after.Availability {
		return nil
	}
	return event.Record(tx, api.Event{
		Kind: "node_availability_changed", NodeID: after.ID,
		Message: after.Name + " is " + string(after.Availability),
	})
}
