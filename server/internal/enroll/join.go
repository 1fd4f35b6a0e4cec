package enroll

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"database/sql"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Join implements [api.Join]. It consumes the token, admits the node and issues
// its certificate in one transaction, so only one of several concurrent joins
// succeeds and a rejected join leaves the token unused. See PROTOCOL.md, "Join".
func (s *Service) Join(ctx context.Context, req api.JoinRequest) (res api.JoinResponse, err error) {
	key, err := pki.CSRPublicKey(req.CSR)
	if err != nil {
		return res, err
	}
	if err := validateEncryptionKey(req.EncryptionKey); err != nil {
		return res, err
	}
	j := joinAttempt{Service: s, req: req, key: key, signed: auth.CallerFrom(ctx).Signed}
	err = s.retryOnConflict(ctx, func(tx *store.Tx) error {
		res, err = j.run(tx)
		return err
	})
	if errors.Is(err, api.MachineEnrolled) {
		s.recordDuplicateMachine(ctx, j.token.nodeID, err)
	}
	// A cluster's agent adds its own advice, which includes the name of its Helm release.
	if req.Kind != api.NodeKindKubernetes &&
		(errors.Is(err, api.TokenInvalid) || errors.Is(err, api.TokenUsed) || errors.Is(err, api.TokenExpired)) {
		e := api.AsError(err)
		err = api.Errorf(e.Code, "%s; create a new one with `beckon token create`", e.Detail)
	}
	return res, err
}

// joinAttempt holds the state of one join request.
type joinAttempt struct {
	*Service
	req    api.JoinRequest
	key    ed25519.PublicKey // from the CSR
	signed bool              // the agent signs its requests instead of using mutual TLS
	token  joinToken         // set by consumeToken
}

// joinToken is a row of the join_tokens table.
type joinToken struct {
	id, nodeID                     string
	kind                           api.NodeKind
	replaces                       string   // ID of the node to replace, if any
	usedKeyHash                    string   // hash of the public key of the agent that used the token
	ca                             seal.Pin // the CA fingerprint in the join command
	allowMachineReuse, autoApprove bool
	expiresAt, usedAt, revokedAt   int64 // Unix milliseconds; 0 if unset
}

func (j *joinAttempt) run(tx *store.Tx) (res api.JoinResponse, err error) {
	retry, err := j.consumeToken(tx)
	if err != nil {
		return res, err
	}
	if err := j.nodes.CheckSignedMode(tx, auth.Caller{Node: j.token.nodeID, Signed: j.signed}); err != nil {
		return res, err
	}
	if retry {
		err = event.Record(tx, api.Event{
			Kind: "node_join_retried", NodeID: j.token.nodeID,
			Message: "the agent retried its join after a lost response",
		})
	} else {
		err = j.admit(tx)
	}
	if err != nil {
		return res, err
	}
	return j.issueCredentials(tx)
}

// tokenError returns an error for an unusable join token.
func tokenError(code api.Code, problem string) error {
	return api.Errorf(code, "join token %s", problem)
}

// consumeToken loads the token and marks it used. retry is true if the same key
// already used it within [api.JoinRetryWindow], which means that the agent did
// not receive the first response.
func (j *joinAttempt) consumeToken(tx *store.Tx) (retry bool, err error) {
	t := &j.token
	err = tx.QueryRow(`
		SELECT id, node_id, kind, replaces, machine_reuse, auto_approve, ca_sha256,
			expires_at, used_at, used_key, revoked_at
		FROM join_tokens WHERE hash = $1`, auth.TokenHash(j.req.Token)).
		Scan(&t.id, &t.nodeID, &t.kind, &t.replaces, &t.allowMachineReuse, &t.autoApprove, &t.ca,
			&t.expiresAt, &t.usedAt, &t.usedKeyHash, &t.revokedAt)
	now, keyHash := tx.Now.UnixMilli(), seal.KeyHash(j.key)
	kind := cmp.Or(j.req.Kind, api.NodeKindMachine)
	formatTime := func(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return false, tokenError(api.TokenInvalid, "is unknown")
	case err != nil:
		return false, fmt.Errorf("find join token: %w", err)
	case t.usedAt != 0 && t.usedKeyHash == keyHash && now-t.usedAt <= api.JoinRetryWindow.Milliseconds():
		return true, j.nodes.CheckJoined(tx, t.nodeID)
	case t.usedAt != 0:
		// A reinstalled Helm release reuses its old token. Report that the cluster is
		// already connected, because a new token would fail for that reason too.
		if kind == api.NodeKindKubernetes && !t.allowMachineReuse {
			if err := checkNotEnrolled(tx, j.req.MachineID, "", ""); err != nil {
				return false, err
			}
		}
		return false, tokenError(api.TokenUsed, "was used at "+formatTime(t.usedAt))
	case t.revokedAt != 0:
		return false, tokenError(api.TokenInvalid, "was revoked")
	case now >= t.expiresAt:
		return false, tokenError(api.TokenExpired, "expired at "+formatTime(t.expiresAt))
	case kind != t.kind:
		return false, api.Errorf(api.WrongNodeKind, "this join token is for a %s, not a %s; %s",
			kindNames[t.kind], kindNames[kind], tokenHint(kind, ""))
	}
	updated, err := tx.ExecAffected(`
		UPDATE join_tokens SET used_at = $2, used_key = $3 WHERE id = $1 AND used_at = 0`,
		t.id, now, keyHash)
	if err != nil {
		return false, fmt.Errorf("consume join token: %w", err)
	}
	if !updated {
		return false, tokenError(api.TokenUsed, "was used by a concurrent request")
	}
	return false, nil
}

// admit moves the token's pending node to active or to awaiting approval. A node
// that is being replaced is revoked only when its replacement becomes active.
func (j *joinAttempt) admit(tx *store.Tx) error {
	status, message := api.StatusActive, "joined"
	var approval []byte // stored until the node is approved
	switch {
	case !j.token.autoApprove && len(j.req.Approval) == 0:
		return api.Errorf(api.ApprovalRequired,
			"this token requires approval, but the request has no approval code hash (field \"approval\"); "+
				"if the agent cannot provide one, create a token with --auto-approve")
	case !j.token.autoApprove:
		status, message, approval = api.StatusAwaitingApproval, "joined and is awaiting approval", j.req.Approval
	case j.token.replaces != "":
		if err := j.remove(tx, j.token.replaces, api.StatusRevoked, "node_replaced"); err != nil {
			return err
		}
	}
	var uniqueMachineID string
	if !j.token.allowMachineReuse {
		uniqueMachineID = j.req.MachineID
		if err := checkNotEnrolled(tx, j.req.MachineID, j.req.PriorNodeID, j.token.replaces); err != nil {
			return err
		}
	}
	name, labels, hasAgentLabels, err := j.nameAndLabels(tx)
	if err != nil {
		return err
	}
	if j.token.autoApprove && len(j.req.Labels) > 0 {
		message += "; the agent's own labels were ignored because the node was approved automatically"
	}
	spki, err := x509.MarshalPKIXPublicKey(j.key)
	if err != nil {
		return fmt.Errorf("encode public key: %w", err)
	}
	encode := base64.StdEncoding.EncodeToString
	tx.MarkChanged(store.Nodes, j.token.nodeID)
	node.Invalidate(tx, j.token.nodeID)
	updated, err := tx.ExecAffected(`
		UPDATE nodes SET name = $2, labels = $3, machine_id = $4, machine_lock = $5, hostname = $6,
			os = $7, arch = $8, agent_version = $9, tier = $10, joined_at = $11, status = $12,
			approval_hash = $13, approval_key = $14, ca_sha256 = $15, self_labeled = $16
		WHERE id = $1`,
		j.token.nodeID, name, store.JSON(labels), j.req.MachineID, uniqueMachineID, j.req.Hostname,
		j.req.OS, j.req.Arch, j.req.AgentVersion, j.req.Tier, tx.Now.UnixMilli(), status,
		encode(approval), encode(spki), j.token.ca, hasAgentLabels)
	if err != nil {
		return fmt.Errorf("admit node: %w", err)
	}
	if !updated {
		return tokenError(api.TokenInvalid, "belongs to a deleted node")
	}
	if j.token.kind == api.NodeKindKubernetes && status == api.StatusActive {
		if err := supersedePredecessors(tx, j.token.nodeID, j.token.replaces); err != nil {
			return err
		}
	}
	return event.Record(tx, api.Event{Kind: "node_joined", NodeID: j.token.nodeID, Message: name + " " + message})
}

// checkNotEnrolled returns [api.MachineEnrolled] if the machine is already an
// active node other than replacedID. A machine without an ID is identified by
// priorNodeID, the node that its state directory last belonged to.
//
// Nodes awaiting approval are ignored. Otherwise anyone with a join token could
// block a machine by claiming its ID.
func checkNotEnrolled(tx *store.Tx, machineID, priorNodeID, replacedID string) error {
	if machineID == "" && priorNodeID == "" {
		return nil
	}
	var id, name string
	var kind api.NodeKind
	err := tx.QueryRow(`
		SELECT id, name, kind FROM nodes
		WHERE status = 'active' AND id <> $3
			AND (($1 <> '' AND machine_lock = $1) OR ($1 = '' AND id = $2))
		LIMIT 1`, machineID, priorNodeID, replacedID).Scan(&id, &name, &kind)
	if errors.Is(err, sql.ErrNoRows) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("find node by machine ID: %w", err)
	}
	if kind == api.NodeKindKubernetes {
		return api.Errorf(api.MachineEnrolled,
			"this cluster is already connected as %s; to reconnect it, run the command that "+
				"`beckon token create --kubernetes --replaces %[1]s` prints", name)
	}
	return api.Errorf(api.MachineEnrolled,
		"this machine is already enrolled as node %s (%s); to join it again, use a token from "+
			"`beckon token create --replaces %[1]s`; cloned machines each need their own machine-id, and a "+
			"second agent on one machine needs a token with --allow-machine-reuse", name, id)
}

// nameAndLabels returns the new node's name and labels, and whether any label
// came from the agent. Values from the token take precedence. Labels select nodes
// for secrets, apps and SSH access, so the agent's labels are accepted only if an
// operator will review them during approval.
func (j *joinAttempt) nameAndLabels(tx *store.Tx) (name string, labels api.Labels, hasAgentLabels bool, err error) {
	var tokenLabels api.Labels
	err = tx.QueryRow(`SELECT name, labels FROM nodes WHERE id = $1`, j.token.nodeID).
		Scan(&name, store.JSON(&tokenLabels))
	if err != nil {
		return "", nil, false, fmt.Errorf("read pending node: %w", err)
	}
	labels = api.Labels{}
	if !j.token.autoApprove {
		maps.Copy(labels, j.req.Labels)
	}
	maps.Copy(labels, tokenLabels)
	if err := labels.Validate(); err != nil {
		return "", nil, false, err
	}
	if name == placeholderName(j.token.nodeID) {
		name, err = generateName(tx, j.token, j.req.Hostname)
	}
	return name, labels, len(labels) > len(tokenLabels), err
}

// issueCredentials issues the node's certificate and builds the response.
func (j *joinAttempt) issueCredentials(tx *store.Tx) (res api.JoinResponse, err error) {
	id := j.token.nodeID
	certPEM, cert, err := j.authority.NodeCertificate(id, j.req.CSR, j.token.ca)
	if err != nil {
		return res, err
	}
	if err := j.nodes.SaveKeys(tx, id, cert, j.req.EncryptionKey); err != nil {
		return res, err
	}
	trust, err := j.signTrustDocument(id, "")
	if err != nil {
		return res, err
	}
	res = api.JoinResponse{
		NodeID: id, Certificate: certPEM, Trust: trust,
		ServerTime: tx.Now, NextHeartbeatS: int(j.presence.Interval().Seconds()),
	}
	err = tx.QueryRow(`SELECT name, status FROM nodes WHERE id = $1`, id).Scan(&res.Name, &res.Status)
	return res, err
}

// recordDuplicateMachine records a rejected join as an event for operators. It
// needs its own transaction because the join's was rolled back.
func (s *Service) recordDuplicateMachine(ctx context.Context, nodeID string, cause error) {
	err := s.store.Update(store.WithoutHooks(ctx), func(tx *store.Tx) error {
		return event.Record(tx, api.Event{
			Kind: "machine_already_enrolled", NodeID: nodeID, Message: api.AsError(cause).Detail,
		})
	})
	if err != nil {
		s.log.WarnContext(ctx, "failed to record duplicate machine event", "node", nodeID, "err", err)
	}
}
