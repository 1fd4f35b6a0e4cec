package enroll

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// CreateToken implements [api.CreateJoinToken]. It also creates the token's node,
// with status pending. See PROTOCOL.md, "Join tokens".
func (s *Service) CreateToken(
	ctx context.Context, req api.CreateJoinTokenRequest,
) (res api.CreatedJoinToken, err error) {
	token, hash := auth.NewToken(auth.JoinPrefix)
	pin, ttl := s.authority.Pin(), api.DefaultJoinTokenTTL
	if req.ExpiresInS > 0 {
		ttl = time.Duration(req.ExpiresInS) * time.Second
	}
	err = idempotency.Mutate(ctx, s.store, &res, func(tx *store.Tx) error {
		replacedID, err := resolveReplaced(tx, req.Replaces, req.Kind())
		if err != nil {
			return err
		}
		nodeID, name, err := createPendingNode(tx, req)
		if err != nil {
			return err
		}
		t := api.JoinToken{
			ID: tx.NewID("jtk"), NodeID: nodeID, Node: name, Kind: req.Kind(), State: api.TokenStateUnused,
			AutoApprove: req.AutoApprove, CreatedAt: tx.Now, ExpiresAt: tx.Now.Add(ttl),
		}
		_, err = tx.Exec(`
			INSERT INTO join_tokens (id, hash, node_id, replaces, machine_reuse, auto_approve,
				ca_sha256, created_at, expires_at, kind)
			VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10)`,
			t.ID, hash, nodeID, replacedID, req.AllowMachineReuse, t.AutoApprove,
			pin, t.CreatedAt.UnixMilli(), t.ExpiresAt.UnixMilli(), t.Kind)
		if err != nil {
			return fmt.Errorf("store join token: %w", err)
		}
		res = api.CreatedJoinToken{JoinToken: t, Token: token, CASHA256: string(pin)}
		if req.Kubernetes != nil {
			if res.Kubernetes, err = prepareCluster(tx, nodeID, replacedID, *req.Kubernetes); err != nil {
				return err
			}
		}
		if err := s.addJoinCommands(tx, &res, replacedID); err != nil {
			return err
		}
		return event.Record(tx, api.Event{Kind: "join_token_created", NodeID: nodeID, Subject: t.ID})
	})
	if s.store.IsUniqueViolation(err) && req.Name != "" {
		err = api.Errorf(api.NameTaken,
			"a node named %q already exists; choose another name, revoke that node or its unused join token, "+
				"or join it again with --replaces %[1]s instead of --name", req.Name).WithCause(err)
	}
	return res, err
}

// ReissueToken handles a retry of [Service.CreateToken] with the same idempotency
// key. The secret from the first response is not stored, so the token gets a new
// secret under the same ID. It returns [api.TokenUsed] if the token is no longer
// usable.
func (s *Service) ReissueToken(ctx context.Context, first api.CreatedJoinToken) (res api.CreatedJoinToken, err error) {
	token, hash := auth.NewToken(auth.JoinPrefix)
	pin := s.authority.Pin()
	err = s.store.Mutate(ctx, func(tx *store.Tx) error {
		var replacedID string
		err := tx.QueryRow(`
			UPDATE join_tokens SET hash = $2, ca_sha256 = $4
			WHERE id = $1 AND used_at = 0 AND revoked_at = 0 AND expires_at > $3 RETURNING replaces`,
			first.ID, hash, tx.Now.UnixMilli(), pin).Scan(&replacedID)
		if errors.Is(err, sql.ErrNoRows) {
			return api.Errorf(api.TokenUsed,
				"the token created with this idempotency key is used, revoked or expired and cannot be reissued")
		}
		if err != nil {
			return fmt.Errorf("replace join token: %w", err)
		}
		res = first
		res.Token, res.CASHA256 = token, string(pin)
		if err := s.addJoinCommands(tx, &res, replacedID); err != nil {
			return err
		}
		return event.Record(tx, api.Event{Kind: "join_token_replaced", NodeID: first.NodeID, Subject: first.ID})
	})
	return res, err
}

// addJoinCommands adds to res the server's URL, any warnings, and the shell commands
// that join a node with the token.
func (s *Service) addJoinCommands(tx *store.Tx, res *api.CreatedJoinToken, replacedID string) (err error) {
	res.URL = s.agentURL
	if res.Warnings, err = labelWarnings(tx, res.NodeID, replacedID); err != nil {
		return err
	}
	if res.Kubernetes != nil {
		return s.addHelmCommand(tx, res, replacedID)
	}
	flags := fmt.Sprintf("--url %s --token %s --ca-sha256 %s", shellQuote(res.URL), res.Token, res.CASHA256)
	res.Command = "beckon-agent join " + flags
	res.InstallCommand, err = s.releases.InstallCommand(tx, flags, res.ExpiresAt)
	return err
}

// labelWarnings reports the labels of the replaced node that the new one lacks. Labels
// are not inherited, because they can grant secrets and SSH access.
func labelWarnings(tx *store.Tx, id, replacedID string) ([]string, error) {
	if replacedID == "" {
		return nil, nil
	}
	replaced, err := node.Find(tx, replacedID)
	if errors.Is(err, api.NotFound) { // purged before the token was reissued
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	n, err := node.Find(tx, id)
	for key := range n.Labels {
		delete(replaced.Labels, key)
	}
	if err != nil || len(replaced.Labels) == 0 {
		return nil, err
	}
	return []string{fmt.Sprintf("the replacement does not inherit these labels of %s: %s; "+
		"create the token with --label, or run `beckon node label` after the join", replaced.Name, replaced.Labels)}, nil
}

var shellSafePattern = regexp.MustCompile(`^[\w:/.@+=-]+$`)

// shellQuote quotes s if it contains shell metacharacters, such as the brackets of an
// IPv6 URL.
func shellQuote(s string) string {
	if shellSafePattern.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// resolveReplaced returns the ID of the node to replace, or "" if ref is empty. A
// node that was already removed is accepted, so that its machine can join again and
// take over the old node's databases.
func resolveReplaced(tx *store.Tx, ref string, kind api.NodeKind) (string, error) {
	if ref == "" {
		return "", nil
	}
	n, err := node.Find(tx, ref)
	switch {
	case err != nil:
	case n.Kind != kind:
		err = api.Errorf(api.WrongNodeKind, "%s is a %s and can only be replaced by one; %s",
			n.Name, kindNames[n.Kind], tokenHint(n.Kind, " --replaces "+ref))
	case n.Status == api.StatusPending, n.Status == api.StatusAwaitingApproval:
		err = api.Errorf(api.NodeInactive,
			"node %s has status %s; a node that was never active cannot be replaced", n.Name, n.Status)
	}
	return n.ID, err
}

var kindNames = map[api.NodeKind]string{api.NodeKindMachine: "machine", api.NodeKindKubernetes: "Kubernetes cluster"}

// tokenHint explains how to get a token for a kind of node. flags is appended to the command.
func tokenHint(kind api.NodeKind, flags string) string {
	if kind == api.NodeKindKubernetes {
		return "create a token with `beckon token create --kubernetes" + flags + "`"
	}
	return "create a token without --kubernetes"
}

func createPendingNode(tx *store.Tx, req api.CreateJoinTokenRequest) (id, name string, err error) {
	id = tx.NewID("node")
	name = cmp.Or(req.Name, placeholderName(id))
	if req.Labels == nil {
		req.Labels = api.Labels{}
	}
	tx.MarkChanged(store.Nodes, id)
	_, err = tx.Exec(`
		INSERT INTO nodes (id, name, kind, status, labels, allow_signed, created_at)
		VALUES ($1, $2, $3, 'pending', $4, $5, $6)`,
		id, name, req.Kind(), store.JSON(req.Labels), req.AllowSigned, tx.Now.UnixMilli())
	if err != nil {
		return "", "", fmt.Errorf("store pending node: %w", err)
	}
	return id, name, nil
}

const selectTokens = `
	SELECT t.id, t.node_id, COALESCE(n.name, ''), t.kind, t.auto_approve,
		t.created_at, t.expires_at, t.used_at, t.revoked_at
	FROM join_tokens t LEFT JOIN nodes n ON n.id = t.node_id `

// ListTokens implements [api.ListJoinTokens].
func (s *Service) ListTokens(
	ctx context.Context, req api.ListJoinTokensRequest,
) (page api.Page[api.JoinToken], err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		rows, err := tx.Query(selectTokens+`WHERE ($1 = '' OR t.id < $1) ORDER BY t.id DESC LIMIT $2`,
			req.After, req.PageLimit()+1)
		if err != nil {
			return fmt.Errorf("list join tokens: %w", err)
		}
		page, err = store.Page(rows, req.PageLimit(), scanToken(tx.Now), func(t api.JoinToken) string { return t.ID })
		return err
	})
	return page, err
}

func scanToken(now time.Time) func(store.Scanner) (api.JoinToken, error) {
	return func(row store.Scanner) (t api.JoinToken, err error) {
		var created, expires, used, revoked int64
		err = row.Scan(&t.ID, &t.NodeID, &t.Node, &t.Kind, &t.AutoApprove, &created, &expires, &used, &revoked)
		if err != nil {
			return t, err
		}
		t.CreatedAt, t.ExpiresAt, t.UsedAt = *store.Time(created), *store.Time(expires), store.Time(used)
		switch {
		case used != 0:
			t.State = api.TokenStateUsed
		case revoked != 0:
			t.State = api.TokenStateRevoked
		case !now.Before(t.ExpiresAt):
			t.State = api.TokenStateExpired
		default:
			t.State = api.TokenStateUnused
		}
		return t, nil
	}
}

// RevokeToken implements [api.RevokeJoinToken] and deletes the token's pending
// node. It is idempotent, and returns [api.TokenUsed] if the node has joined.
func (s *Service) RevokeToken(ctx context.Context, req api.RevokeJoinTokenRequest) (t api.JoinToken, err error) {
	err = idempotency.Mutate(ctx, s.store, &t, func(tx *store.Tx) error {
		updated, err := tx.ExecAffected(`
			UPDATE join_tokens SET revoked_at = $2 WHERE id = $1 AND used_at = 0 AND revoked_at = 0`,
			req.ID, tx.Now.UnixMilli())
		if err != nil {
			return fmt.Errorf("revoke join token: %w", err)
		}
		t, err = scanToken(tx.Now)(tx.QueryRow(selectTokens+`WHERE t.id = $1`, req.ID))
		switch {
		case errors.Is(err, sql.ErrNoRows):
			return api.Errorf(api.NotFound, "join token %q not found; see `beckon token list`", req.ID)
		case err != nil:
			return fmt.Errorf("read join token: %w", err)
		case t.State == api.TokenStateUsed:
			return api.Errorf(api.TokenUsed, "this token was already used; revoke node %s instead", t.Node)
		case !updated:
			return nil // already revoked
		}
		return deleteUnjoinable(tx)
	})
	return t, err
}

// unjoinable is an SQL condition that matches pending nodes whose token is revoked or
// expired at time $1.
const unjoinable = `status = 'pending' AND id IN (
	SELECT node_id FROM join_tokens WHERE used_at = 0 AND (revoked_at <> 0 OR expires_at <= $1))`

// Sweep deletes pending nodes whose join token is revoked or expired.
func (s *Service) Sweep(ctx context.Context) error {
	var due bool
	err := s.store.View(ctx, func(tx *store.Tx) error {
		return tx.QueryRow(`SELECT COUNT(*) > 0 FROM nodes WHERE `+unjoinable, tx.Now.UnixMilli()).Scan(&due)
	})
	if err != nil || !due {
		return err
	}
	return s.store.Update(ctx, deleteUnjoinable)
}

func deleteUnjoinable(tx *store.Tx) error {
	rows, err := tx.Query(`DELETE FROM nodes WHERE `+unjoinable+` RETURNING id`, tx.Now.UnixMilli())
	if err != nil {
		return fmt.Errorf("delete pending nodes: %w", err)
	}
	ids, err := store.Collect(rows, store.ScanText)
	for _, id := range ids {
		tx.MarkChanged(store.Nodes, id)
	}
	return err
}
