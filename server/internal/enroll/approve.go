package enroll

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"database/sql"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Approve implements [api.ApproveNode]. It returns [api.ApprovalCodeWrong] for an
// incorrect code and [api.ApprovalLocked] after [api.MaxApprovalAttempts]. Each
// attempt is counted before the code is checked, so concurrent requests cannot
// exceed the limit. See PROTOCOL.md, "Approval".
func (s *Service) Approve(ctx context.Context, req api.ApproveNodeRequest) (n api.Node, err error) {
	code, err := seal.ParseApprovalCode(req.Code)
	if err != nil {
		return n, err
	}
	s.approveMu.Lock()
	defer s.approveMu.Unlock()
	// A request that was canceled while waiting for the lock uses no attempt.
	if err := ctx.Err(); err != nil {
		return n, err
	}
	attempt, err := s.countAttempt(ctx, req.Node)
	if err != nil {
		return n, err
	}
	if !code.Matches(attempt.joinKey, attempt.codeHash) {
		return n, s.rejectCode(ctx, attempt)
	}
	err = s.retryOnConflict(ctx, func(tx *store.Tx) error {
		if err := s.activate(tx, attempt.nodeID); err != nil {
			return err
		}
		if n, err = s.nodes.Load(tx, attempt.nodeID); err != nil {
			return err
		}
		return idempotency.StoreResponse(tx, n)
	})
	return n, err
}

// approvalAttempt holds the data needed to check an approval code.
type approvalAttempt struct {
	nodeID, nodeName string
	kind             api.NodeKind
	remaining        int // attempts left after this one
	codeHash         []byte
	joinKey          ed25519.PublicKey // the identity key the node joined with
}

// countAttempt uses up one approval attempt. It commits separately, so that the
// attempt counts even if the request then fails.
func (s *Service) countAttempt(ctx context.Context, ref string) (a approvalAttempt, err error) {
	err = s.store.Update(store.WithoutHooks(ctx), func(tx *store.Tx) error {
		n, err := node.Find(tx, ref)
		if err != nil {
			return err
		}
		if n.Status != api.StatusAwaitingApproval {
			return notAwaitingError(tx, n)
		}
		// Failures that are unrelated to the code do not use an attempt.
		if _, _, err := planActivation(tx, n.ID); err != nil {
			return err
		}
		if err := checkApproverScope(tx, n, auth.OperatorFrom(ctx).Scope); err != nil {
			return err
		}
		a = approvalAttempt{nodeID: n.ID, nodeName: n.Name, kind: n.Kind}
		var hash, key string
		err = tx.QueryRow(`
			UPDATE nodes SET approval_attempts = approval_attempts + 1 WHERE id = $1 AND approval_attempts < $2
			RETURNING $2 - approval_attempts, approval_hash, approval_key`,
			n.ID, api.MaxApprovalAttempts).Scan(&a.remaining, &hash, &key)
		if errors.Is(err, sql.ErrNoRows) {
			return api.Errorf(api.ApprovalLocked,
				"node %s is locked after %d wrong codes; revoke it and join it again with a new token",
				n.Name, api.MaxApprovalAttempts)
		}
		if err != nil {
			return fmt.Errorf("count approval attempt: %w", err)
		}
		return a.decode(hash, key)
	})
	return a, err
}

// checkApproverScope requires the admin scope to approve a node with labels that
// its agent chose. Labels can grant secrets and SSH access, which only admins may
// assign.
func checkApproverScope(tx *store.Tx, n node.Row, scope api.Scope) error {
	var hasAgentLabels bool
	if err := tx.QueryRow(`SELECT self_labeled FROM nodes WHERE id = $1`, n.ID).Scan(&hasAgentLabels); err != nil {
		return fmt.Errorf("read label source: %w", err)
	}
	if hasAgentLabels && !scope.Includes(api.ScopeAdmin) {
		return api.Errorf(api.InsufficientScope,
			"node %s chose some of its own labels (%s), which can grant secrets and SSH access; "+
				"approving it requires scope admin, but this token has scope %s", n.Name, n.Labels, scope)
	}
	return nil
}

// decode sets codeHash and joinKey from their stored base64 forms.
func (a *approvalAttempt) decode(hash, key string) error {
	spki, err := base64.StdEncoding.DecodeString(key)
	if err != nil {
		return fmt.Errorf("decode approval key: %w", err)
	}
	public, err := x509.ParsePKIXPublicKey(spki)
	if err != nil {
		return fmt.Errorf("parse approval key: %w", err)
	}
	a.joinKey, _ = public.(ed25519.PublicKey) // Join accepts only Ed25519 keys
	if a.codeHash, err = base64.StdEncoding.DecodeString(hash); err != nil {
		return fmt.Errorf("decode approval hash: %w", err)
	}
	return nil
}

// rejectCode records an event for a wrong code and returns the error to show the
// operator.
func (s *Service) rejectCode(ctx context.Context, a approvalAttempt) error {
	message := fmt.Sprintf("%s: wrong approval code; attempts left: %d", a.nodeName, a.remaining)
	if a.remaining == 0 {
		message = a.nodeName + ": wrong approval code; no attempts left, so the node can no longer be approved"
	}
	err := s.store.Update(store.WithoutHooks(ctx), func(tx *store.Tx) error {
		return event.Record(tx, api.Event{Kind: "node_approval_failed", NodeID: a.nodeID, Message: message})
	})
	if err != nil {
		return err
	}
	if a.kind == api.NodeKindKubernetes {
		return api.Errorf(api.ApprovalCodeWrong,
			"cluster %s; to see the code, run `kubectl logs` for the agent's pod", message)
	}
	return api.Errorf(api.ApprovalCodeWrong,
		"node %s; to see the code, check the agent's log or run `beckon-agent status` on the node", message)
}

// activate makes an approved node active and revokes the node it replaces, if any.
func (s *Service) activate(tx *store.Tx, id string) error {
	name, replacedID, err := planActivation(tx, id)
	if err != nil {
		return err
	}
	if replacedID != "" {
		if err := s.remove(tx, replacedID, api.StatusRevoked, "node_replaced"); err != nil {
			return err
		}
	}
	tx.MarkChanged(store.Nodes, id)
	node.Invalidate(tx, id)
	updated, err := tx.ExecAffected(`
		UPDATE nodes SET status = 'active', name = $2, approval_hash = '', approval_key = ''
		WHERE id = $1 AND status = 'awaiting_approval'`, id, name)
	if err != nil {
		return fmt.Errorf("approve node: %w", err)
	}
	n, err := node.Find(tx, id)
	if err != nil {
		return err
	}
	if !updated {
		return notAwaitingError(tx, n)
	}
	if n.Kind == api.NodeKindKubernetes {
		if err := supersedePredecessors(tx, id, replacedID); err != nil {
			return err
		}
	}
	tx.AfterCommit(func() { s.hub.Nudge(id) })
	message := name + " was approved"
	if len(n.Labels) > 0 { // recorded because the agent may have chosen some of them
		message += " with labels " + n.Labels.String()
	}
	return event.Record(tx, api.Event{Kind: "node_approved", NodeID: id, Message: message})
}

// planActivation returns the name that a node will have after approval and the ID
// of the node it will replace, if any. A node with a generated name inherits the
// replaced node's name. It fails if the machine is already enrolled.
func planActivation(tx *store.Tx, id string) (name, replacedID string, err error) {
	var machineID, replacedName string
	err = tx.QueryRow(`
		SELECT n.name, n.machine_lock, t.replaces, COALESCE(r.name, '')
		FROM nodes n JOIN join_tokens t ON t.node_id = n.id LEFT JOIN nodes r ON r.id = t.replaces
		WHERE n.id = $1`, id).Scan(&name, &machineID, &replacedID, &replacedName)
	if err != nil {
		return "", "", fmt.Errorf("read unapproved node: %w", err)
	}
	if err := checkNotEnrolled(tx, machineID, "", replacedID); err != nil {
		return "", "", err
	}
	if replacedName == "" || !strings.HasSuffix(name, idSuffix(id)) {
		return name, replacedID, nil
	}
	taken, err := nameTaken(tx, replacedName, replacedID, false)
	if !taken {
		name = replacedName
	}
	return name, replacedID, err
}

func notAwaitingError(tx *store.Tx, n node.Row) error {
	if n.Status == api.StatusPending && n.Kind == api.NodeKindKubernetes {
		return api.Errorf(api.NotAwaitingApproval,
			"cluster %s is pending; run its Helm command first to get the approval code", n.Name)
	}
	if n.Status == api.StatusPending {
		return api.Errorf(api.NotAwaitingApproval,
			"node %s is pending; run its join command on the machine first to get the approval code", n.Name)
	}
	var replacement, hint string
	err := tx.QueryRow(`
		SELECT r.name FROM join_tokens t JOIN nodes r ON r.id = t.node_id
		WHERE t.replaces = $1 AND r.status = 'awaiting_approval' ORDER BY r.joined_at DESC LIMIT 1`,
		n.ID).Scan(&replacement)
	switch {
	case err == nil:
		hint = "; to approve its replacement, run `beckon node approve " + replacement + " --code CODE`"
	case !errors.Is(err, sql.ErrNoRows):
		return fmt.Errorf("find replacement: %w", err)
	}
	return api.Errorf(api.NotAwaitingApproval,
		"node %s is not awaiting approval (status: %s)%s", n.Name, n.Status, hint)
}
