package node

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"database/sql"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Trust is api.Trust: signed for the caller where there is one.
func (s *Service) Trust(ctx context.Context, req api.TrustRequest) (api.Envelope, error) {
	return s.trust(auth.CallerFrom(ctx).Node, req.Nonce)
}

func (s *Service) trust(node, nonce string) (e api.Envelope, err error) {
	data, err := json.Marshal(s.Authority.TrustDocument(nonce))
	if err != nil {
		return e, fmt.Errorf("encode trust document: %w", err)
	}
	return s.Authority.Signer().Sign(seal.TagTrust, node, s.Clock().UnixMilli(), data), nil
}

// Join is api.Join. Token, node and certificate are one transaction: of racing
// joins one wins, and a join that is refused spends nothing.
func (s *Service) Join(ctx context.Context, req api.JoinRequest) (res api.JoinResponse, err error) {
	key, err := pki.PublicKey(req.CSR)
	if err != nil {
		return res, err
	}
	if err := checkRecipient(req.EncryptionKey); err != nil {
		return res, err
	}
	j := joining{Service: s, req: req, public: key, key: seal.KeyHash(key), signed: auth.CallerFrom(ctx).Signed}
	err = s.contend(ctx, func(tx *store.Tx) error {
		j.tx = tx
		res, err = j.join()
		return err
	})
	if errors.Is(err, api.MachineEnrolled) {
		s.tellOfDuplicate(ctx, j.token.node, err)
	}
	return res, err
}

// contend is an update that makes a node. A conflict is another node, of this
// machine or by this hostname, that was faster. The next try sees it, and
// refuses the one and renames the other.
func (s *Service) contend(ctx context.Context, do func(*store.Tx) error) (err error) {
	for tries := 0; tries == 0 || s.Store.IsUniqueViolation(err) && tries < 3; tries++ {
		err = s.Store.Mutate(ctx, do)
	}
	return err
}

// joining is one join in one transaction.
type joining struct {
	*Service
	tx     *store.Tx
	req    api.JoinRequest
	public ed25519.PublicKey
	key    string // its hash
	token  joinToken

	signed bool // it came sealed, and so will the node sign its requests
	own    bool // it has labels that no operator has given it
}

type joinToken struct {
	id, node, replaces, usedKey  string
	ca                           seal.Pin // that the joiner was given
	reuse, autoApprove           bool
	expiresAt, usedAt, revokedAt int64
}

func (j *joining) join() (res api.JoinResponse, err error) {
	repeat, err := j.spend()
	if err == nil {
		err = j.maySign(j.tx, auth.Caller{Node: j.token.node, Signed: j.signed})
	}
	if err != nil {
		return res, err
	}
	if !repeat {
		if err := j.admit(); err != nil {
			return res, err
		}
	}
	return j.answer(repeat)
}

// spend takes the token. The repeat of a join (same token, same key, within
// ten minutes) is recognised first: its answer was lost.
func (j *joining) spend() (repeat bool, err error) {
	t := &j.token
	err = j.tx.QueryRow(`
		SELECT id, node_id, replaces, machine_reuse, auto_approve, ca_sha256, expires_at, used_at, used_key, revoked_at
		FROM join_tokens WHERE hash = $1`, auth.TokenHash(j.req.Token)).
		Scan(&t.id, &t.node, &t.replaces, &t.reuse, &t.autoApprove, &t.ca, &t.expiresAt, &t.usedAt, &t.usedKey, &t.revokedAt)
	now := j.tx.Now.UnixMilli()
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return false, api.Errorf(api.TokenInvalid, "this join token is not known here; make one with `beckon token create`")
	case err != nil:
		return false, fmt.Errorf("find join token: %w", err)
	case t.usedAt != 0 && t.usedKey == j.key && now-t.usedAt <= api.JoinRetryWindow.Milliseconds():
		return true, j.check(j.tx, t.node)
	case t.usedAt != 0:
		return false, api.Errorf(api.TokenUsed, "this join token was used at %s; make a new one with `beckon token create`", time.UnixMilli(t.usedAt).UTC().Format(time.RFC3339))
	case t.revokedAt != 0:
		return false, api.Errorf(api.TokenInvalid, "this join token was revoked; make a new one with `beckon token create`")
	case now >= t.expiresAt:
		return false, api.Errorf(api.TokenExpired, "this join token expired at %s; make a new one with `beckon token create`", time.UnixMilli(t.expiresAt).UTC().Format(time.RFC3339))
	}
	won, err := j.tx.Changed(`UPDATE join_tokens SET used_at = $2, used_key = $3 WHERE id = $1 AND used_at = 0`, t.id, now, j.key)
	if err != nil {
		return false, fmt.Errorf("spend join token: %w", err)
	}
	if !won {
		return false, api.Errorf(api.TokenUsed, "this join token has just been used; make a new one with `beckon token create`")
	}
	return false, nil
}

// admit makes the pending node of the token an active one, or one that awaits
// approval: until then the node that it replaces stays as it is.
func (j *joining) admit() error {
	status, said := api.StatusActive, "joined"
	switch {
	case !j.token.autoApprove && len(j.req.Approval) == 0:
		return api.Errorf(api.ApprovalRequired, "an operator approves this node by a code, and the join brought no hash of one (approval); "+
			"an agent that cannot make it needs a token made with --auto-approve")
	case !j.token.autoApprove:
		status, said = api.StatusAwaiting, "joined, and awaits approval"
	case j.token.replaces != "":
		if err := j.revoke(j.tx, j.token.replaces, "node_replaced"); err != nil {
			return err
		}
	}
	if err := j.refuseDuplicate(); err != nil {
		return err
	}
	name, labels, err := j.describe()
	if err != nil {
		return err
	}
	if j.token.autoApprove && len(j.req.Labels) > 0 {
		said += "; labels that it gives itself do not count, since nobody has approved it"
	}
	lock := j.req.MachineID
	if j.token.reuse {
		lock = ""
	}
	spki, err := x509.MarshalPKIXPublicKey(j.public)
	if err != nil {
		return fmt.Errorf("encode public key: %w", err)
	}
	admitted, err := j.tx.Changed(`
		UPDATE nodes SET status = $12, name = $2, labels = $3, machine_id = $4, machine_lock = $5, hostname = $6,
			os = $7, arch = $8, agent_version = $9, tier = $10, joined_at = $11, approval_hash = $13, approval_key = $14, ca_sha256 = $15, own_labels = $16 WHERE id = $1`,
		j.token.node, name, store.JSON(labels), j.req.MachineID, lock, j.req.Hostname,
		j.req.OS, j.req.Arch, j.req.AgentVersion, j.req.Tier, j.tx.Now.UnixMilli(),
		status, base64.StdEncoding.EncodeToString(j.req.Approval), base64.StdEncoding.EncodeToString(spki), j.token.ca, j.own)
	if err != nil {
		return fmt.Errorf("admit node: %w", err)
	}
	if !admitted {
		return api.Errorf(api.TokenInvalid, "the node of this join token is gone; make a new one with `beckon token create`")
	}
	return event.Record(j.tx, api.Event{Kind: "node_joined", NodeID: j.token.node, Message: name + " " + said})
}

// refuseDuplicate keeps one machine from being two nodes.
func (j *joining) refuseDuplicate() error {
	if j.token.reuse {
		return nil
	}
	return refuseDuplicate(j.tx, j.req.MachineID, j.req.PriorNodeID, j.token.replaces)
}

// refuseDuplicate looks for the machine among the active nodes. Where it has no
// id, the node that its state folder was before stands for it. The node that is
// to be replaced is not in the way. Those that await approval reserve nothing:
// whoever has a token could keep a machine out.
func refuseDuplicate(tx *store.Tx, machine, prior, replaces string) error {
	if machine == "" && prior == "" {
		return nil
	}
	var id, name string
	err := tx.QueryRow(`
		SELECT id, name FROM nodes
		WHERE status = 'active' AND id <> $3 AND (($1 <> '' AND machine_lock = $1) OR ($1 = '' AND id = $2)) LIMIT 1`,
		machine, prior, replaces).Scan(&id, &name)
	if errors.Is(err, sql.ErrNoRows) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("look for the machine: %w", err)
	}
	return api.Errorf(api.MachineEnrolled, "this machine is node %s (%s) already: revoke that one (beckon node revoke %s), "+
		"or make a token with --replaces %s; two machines that were cloned need a machine-id each", name, id, name, name)
}

// describe is the name and the labels that the node gets: the token's words
// win over the machine's. Labels bring secrets, apps and logins: so the machine's own
// count only where an operator has yet to approve it.
func (j *joining) describe() (name string, all api.Labels, err error) {
	var said api.Labels
	if err := j.tx.QueryRow(`SELECT name, labels FROM nodes WHERE id = $1`, j.token.node).Scan(&name, store.JSON(&said)); err != nil {
		return "", nil, fmt.Errorf("read pending node: %w", err)
	}
	all = api.Labels{}
	if !j.token.autoApprove {
		maps.Copy(all, j.req.Labels)
	}
	maps.Copy(all, said)
	j.own = len(all) > len(said)
	if err := all.Validate(); err != nil {
		return "", nil, err
	}
	if name == placeholder(j.token.node) {
		name, err = j.freeName()
	}
	return name, all, err
}

// freeName is the replaced node's name, else one after the hostname, with the
// end of the node's id where that is taken. Apps are put on names: so no machine gets
// that of a node that is out by calling itself so.
func (j *joining) freeName() (string, error) {
	tail := tailOf(j.token.node)
	base := nameAfter(j.req.Hostname)
	if j.token.replaces != "" {
		if err := j.tx.QueryRow(`SELECT name FROM nodes WHERE id = $1`, j.token.replaces).Scan(&base); err != nil {
			return "", fmt.Errorf("read replaced node: %w", err)
		}
	}
	if base == "" {
		return "node-" + tail, nil
	}
	taken, err := taken(j.tx, base, j.token.node, j.token.replaces == "")
	if taken {
		base = strings.Trim(base[:min(len(base), 31)], "-") + "-" + tail
	}
	return base, err
}

// taken reports whether another node has the name, or ever had it.
func taken(tx *store.Tx, name, node string, ever bool) (taken bool, err error) {
	err = tx.QueryRow(`SELECT COUNT(*) > 0 FROM nodes WHERE name = $1 AND id <> $2 AND ($3 OR status NOT IN ('revoked', 'left'))`, name, node, ever).Scan(&taken)
	return taken, err
}

func (j *joining) answer(repeat bool) (res api.JoinResponse, err error) {
	pem, c, err := j.Authority.NodeCertificate(j.token.node, j.req.CSR, j.token.ca)
	if err != nil {
		return res, err
	}
	if err := j.keepKeys(j.tx, j.token.node, c, j.req.EncryptionKey); err != nil {
		return res, err
	}
	trust, err := j.trust(j.token.node, "")
	if err != nil {
		return res, err
	}
	res = api.JoinResponse{
		NodeID: j.token.node, Certificate: pem, Trust: trust,
		ServerTime: j.tx.Now, NextHeartbeatS: int(j.Pace.Seconds()),
	}
	err = j.tx.QueryRow(`SELECT name, status FROM nodes WHERE id = $1`, j.token.node).Scan(&res.Name, &res.Status)
	if err == nil && repeat {
		err = event.Record(j.tx, api.Event{Kind: "node_join_retried", NodeID: j.token.node, Message: "the answer to the join was lost and given again"})
	}
	return res, err
}

// tellOfDuplicate lets operators see what the joiner was told. It is a
// transaction of its own: the join's was undone.
func (s *Service) tellOfDuplicate(ctx context.Context, pending string, cause error) {
	err := s.Store.Update(store.WithoutHooks(ctx), func(tx *store.Tx) error {
		return event.Record(tx, api.Event{Kind: "machine_already_enrolled", NodeID: pending, Message: api.AsError(cause).Detail})
	})
	if err != nil {
		s.Log.WarnContext(ctx, "duplicate not recorded", "node", pending, "err", err)
	}
}

// Renew is api.Renew.
func (s *Service) Renew(ctx context.Context, req api.RenewRequest) (res api.RenewResponse, err error) {
	caller := auth.CallerFrom(ctx)
	if err := checkRecipient(req.EncryptionKey); err != nil {
		return res, err
	}
	pem, c, err := s.Authority.NodeCertificate(caller.Node, req.CSR, seal.Pin(req.CASHA256))
	if err != nil {
		return res, err
	}
	err = s.Store.Update(ctx, func(tx *store.Tx) error {
		res = api.RenewResponse{Certificate: pem, ServerTime: tx.Now}
		if err := s.check(tx, caller.Node); err != nil {
			return err
		}
		if err := dropKeys(tx, caller); err != nil {
			return err
		}
		return s.keepKeys(tx, caller.Node, c, req.EncryptionKey)
	})
	return res, err
}
