package access

import (
	"cmp"
	"context"
	"crypto/rsa"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"golang.org/x/crypto/ssh"
)

// Create handles [api.CreateGrant]. It returns [api.Invalid] for a malformed or
// weak key, and [api.TooLarge] if a node's grants would exceed
// [api.MaxAccessBytes].
func (s *Service) Create(ctx context.Context, req api.CreateGrantRequest) (created api.Grant, err error) {
	key, comment, err := parseKey(req.Key)
	if err != nil {
		return created, err
	}
	ttl := cmp.Or(time.Duration(req.ExpiresInS)*time.Second, api.DefaultGrantTTL)
	err = idempotency.Mutate(ctx, s.store, &created, func(tx *store.Tx) error {
		selector, err := node.ResolveSelector(tx, req.NodeSelector)
		if err != nil {
			return err
		}
		id := tx.NewID("grant")
		_, err = tx.Exec(`
			INSERT INTO grants (id, local_user, public_key, fingerprint, comment, options,
				nodes, labels, all_nodes, created_at, expires_at)
			VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11)`,
			id, req.User, strings.TrimSpace(string(ssh.MarshalAuthorizedKey(key))),
			ssh.FingerprintSHA256(key), comment, store.JSON(req.Options),
			store.JSON(selector.Nodes), store.JSON(selector.Labels), selector.AllNodes,
			tx.Now.UnixMilli(), tx.Now.Add(ttl).UnixMilli())
		if err != nil {
			return fmt.Errorf("store grant: %w", err)
		}
		grants, err := queryGrants(tx, `WHERE g.id = $1`, id)
		if err != nil {
			return err
		}
		if err := checkSize(tx, grants[0]); err != nil {
			return err
		}
		detailed, err := s.publishChange(tx, "access_granted", grants)
		if err != nil {
			return err
		}
		created = detailed[0]
		return nil
	})
	return created, err
}

// parseKey parses an authorized_keys line into a key and a sanitized comment.
func parseKey(text string) (ssh.PublicKey, string, error) {
	key, comment, _, _, err := ssh.ParseAuthorizedKey([]byte(text))
	if err != nil {
		return nil, "", api.Errorf(api.Invalid, "key: %v; provide a single public key (a .pub file)", err)
	}
	switch key.Type() {
	case ssh.KeyAlgoED25519, ssh.KeyAlgoSKED25519, ssh.KeyAlgoECDSA256,
		ssh.KeyAlgoECDSA384, ssh.KeyAlgoECDSA521, ssh.KeyAlgoSKECDSA256:
	case ssh.KeyAlgoRSA:
		if rsaKey, ok := key.(ssh.CryptoPublicKey).CryptoPublicKey().(*rsa.PublicKey); !ok || rsaKey.N.BitLen() < 2048 {
			return nil, "", api.Errorf(api.Invalid,
				"key: RSA keys must be at least 2048 bits; generate a new key with `ssh-keygen -t ed25519`")
		}
	default:
		return nil, "", api.Errorf(api.Invalid,
			"key: unsupported type %s; generate a new key with `ssh-keygen -t ed25519`", key.Type())
	}
	comment = strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return -1
		}
		return r
	}, comment)
	return key, api.Truncate(comment, 255), nil
}

// checkSize rejects a grant that would make a node's access document too large.
// It skips the per-node check in the common case that all grants together fit.
func checkSize(tx *store.Tx, added api.Grant) error {
	grants, err := queryGrants(tx, `WHERE g.expires_at > $1`, tx.Now.UnixMilli())
	if err != nil || encodedSize(grants, func(api.Grant) bool { return true }) <= api.MaxAccessBytes {
		return err
	}
	nodes, err := node.Select(tx, added.NodeSelector)
	if err != nil {
		return err
	}
	for _, n := range nodes {
		if err := checkNodeSize(grants, n); err != nil {
			return err
		}
	}
	return nil
}

func checkNodeSize(grants []api.Grant, n node.Row) error {
	size := encodedSize(grants, func(g api.Grant) bool { return n.Matches(g.NodeSelector) })
	if size > api.MaxAccessBytes {
		return api.Errorf(api.TooLarge,
			"grants for node %s would total %d bytes; the limit is %d, so revoke some first",
			n.Name, size, api.MaxAccessBytes)
	}
	return nil
}

// NodeRelabeled makes a node fetch its grants again. It returns [api.TooLarge] if
// the node gains a grant and would be over the size limit.
func (s *Service) NodeRelabeled(tx *store.Tx, before, after node.Row) error {
	grants, err := queryGrants(tx, `WHERE g.expires_at > $1`, tx.Now.UnixMilli())
	if err != nil {
		return err
	}
	gained := func(g api.Grant) bool { return after.Matches(g.NodeSelector) && !before.Matches(g.NodeSelector) }
	if slices.ContainsFunc(grants, gained) {
		if err := checkNodeSize(grants, after); err != nil {
			return err
		}
	}
	return node.Access.BumpCursor(tx, s.hub, after.ID)
}

// grantOverhead is an upper bound on a grant's encoded size in bytes, excluding
// its user, key and options.
const grantOverhead = 250

// encodedSize returns an upper bound on the size of the included grants.
// Escaping can expand each option byte to six, and the arbitrary five-byte separator
// accounts for the quotes and comma between options.
func encodedSize(grants []api.Grant, include func(api.Grant) bool) (bytes int) {
	for _, g := range grants {
		if include(g) {
			bytes += grantOverhead + len(g.User) + len(g.Key) + 6*len(strings.Join(g.Options, "12345"))
		}
	}
	return bytes
}

// publishChange notifies the nodes that the grants select and records an event
// for each grant. It returns the grants with their details filled in.
func (s *Service) publishChange(tx *store.Tx, kind string, grants []api.Grant) ([]api.Grant, error) {
	nodes, err := selectNodes(tx, grants)
	if err != nil {
		return nil, err
	}
	if err := node.Access.BumpCursorsOf(tx, s.hub, nodes); err != nil {
		return nil, err
	}
	detailed, err := withDetails(tx, grants, nodes)
	if err != nil {
		return nil, err
	}
	for _, g := range detailed {
		if err := event.Record(tx, api.Event{Kind: kind, Subject: g.ID, Message: describe(g)}); err != nil {
			return nil, err
		}
	}
	return detailed, nil
}

// describe summarizes a grant for an event message.
func describe(g api.Grant) string {
	desc := g.User + " with key " + g.Fingerprint
	if g.Comment != "" {
		desc += " (" + g.Comment + ")"
	}
	return desc
}

// Revoke handles [api.RevokeGrant]. It revokes the grant with the given ID, or
// all grants of the given user. It returns [api.NotFound] if none is active.
func (s *Service) Revoke(ctx context.Context, req api.RevokeGrantRequest) (res api.RevokeGrantResponse, err error) {
	err = idempotency.Mutate(ctx, s.store, &res, func(tx *store.Tx) error {
		const where = `WHERE (g.id = $1 OR g.local_user = $1) AND g.expires_at > $2 ORDER BY g.id`
		grants, err := queryGrants(tx, where, req.Grant, tx.Now.UnixMilli())
		if err != nil {
			return err
		}
		if len(grants) == 0 {
			return api.Errorf(api.NotFound, "no active grant with ID or user %q", api.Truncate(req.Grant, 64))
		}
		for i := range grants {
			_, err := tx.Exec(`UPDATE grants SET expires_at = $2, revoked = TRUE WHERE id = $1`,
				grants[i].ID, tx.Now.UnixMilli())
			if err != nil {
				return fmt.Errorf("revoke grant: %w", err)
			}
			grants[i].State, grants[i].ExpiresAt = api.GrantRevoked, tx.Now
		}
		res.Revoked, err = s.publishChange(tx, "access_revoked", grants)
		return err
	})
	return res, err
}
