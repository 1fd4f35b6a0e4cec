package git

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// credential is a stored credential. Without a secret, access is anonymous.
type credential struct {
	api.GitCredential
	hostKeys []ssh.PublicKey
	secret   string // password or private key
}

const credentialColumns = `url, username, public_key, host_keys, apps, updated_at`

// secretID returns the vault ID of a credential's password or private key.
func secretID(url string) string { return "git/" + url }

func scanCredential(row store.Scanner) (c credential, err error) {
	var hostKeys, apps string
	var updated int64
	if err := row.Scan(&c.URL, &c.Username, &c.PublicKey, &hostKeys, &apps, &updated); err != nil {
		return c, err
	}
	c.UpdatedAt = time.UnixMilli(updated).UTC()
	for line := range strings.Lines(hostKeys) {
		key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(line))
		if err != nil {
			return c, fmt.Errorf("parse stored host key: %w", err)
		}
		c.hostKeys = append(c.hostKeys, key)
		c.HostKeyFingerprints = append(c.HostKeyFingerprints, ssh.FingerprintSHA256(key))
	}
	err = json.Unmarshal([]byte(apps), &c.Apps)
	return c, err
}

func scanAPICredential(row store.Scanner) (api.GitCredential, error) {
	c, err := scanCredential(row)
	return c.GitCredential, err
}

// PutCredential handles [api.PutGitCredential]. For a new SSH credential without
// known_hosts, it contacts the host and returns [api.Invalid] if that fails.
func (s *Service) PutCredential(
	ctx context.Context, req api.PutGitCredentialRequest,
) (res api.GitCredential, err error) {
	l, err := parseLocation(req.URL)
	if err != nil {
		return res, err
	}
	var hostKeys string
	if l.scheme == "ssh" {
		if hostKeys, err = s.trustedHostKeys(ctx, l, req.KnownHosts); err != nil {
			return res, err
		}
	}
	apps, err := json.Marshal(slices.Compact(slices.Sorted(slices.Values(req.Apps))))
	if err != nil {
		return res, err
	}
	err = idempotency.Mutate(ctx, s.store, &res, func(tx *store.Tx) (err error) {
		secret, publicKey := req.Password, ""
		if l.scheme == "ssh" {
			if secret, publicKey, err = s.keyPair(tx, l, req.SSHKey); err != nil {
				return err
			}
		}
		res, err = scanAPICredential(tx.QueryRow(`
			INSERT INTO git_credentials (`+credentialColumns+`) VALUES ($1, $2, $3, $4, $5, $6)
			ON CONFLICT (url) DO UPDATE SET public_key = $3, updated_at = $6,
				apps = CASE WHEN $7 THEN git_credentials.apps ELSE excluded.apps END,
				username = CASE WHEN $8 THEN git_credentials.username ELSE excluded.username END,
				host_keys = CASE WHEN $9 THEN git_credentials.host_keys ELSE excluded.host_keys END
			RETURNING `+credentialColumns,
			l.key(), cmp.Or(req.Username, l.user, "git"), publicKey, hostKeys, string(apps), tx.Now.UnixMilli(),
			req.Apps == nil, req.Username == "" && l.user == "", req.KnownHosts == ""))
		if err != nil {
			return fmt.Errorf("store git credential: %w", err)
		}
		if err := s.vault.Put(tx, secretID(res.URL), []byte(secret)); err != nil {
			return err
		}
		message := "for " + cmp.Or(strings.Join(res.Apps, ", "), "all apps")
		if len(res.HostKeyFingerprints) > 0 {
			message += "; trusted host keys: " + strings.Join(res.HostKeyFingerprints, ", ")
		}
		return event.Record(tx, api.Event{Kind: "git_credential_stored", Subject: res.URL, Message: message})
	})
	return res, err
}

// ListCredentials handles [api.ListGitCredentials].
func (s *Service) ListCredentials(
	ctx context.Context, req api.ListGitCredentialsRequest,
) (page api.Page[api.GitCredential], err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		rows, err := tx.Query(`SELECT `+credentialColumns+` FROM git_credentials WHERE url > $1 ORDER BY url LIMIT $2`,
			req.After, req.PageLimit()+1)
		if err != nil {
			return fmt.Errorf("list git credentials: %w", err)
		}
		page, err = store.Page(rows, req.PageLimit(), scanAPICredential, func(c api.GitCredential) string { return c.URL })
		return err
	})
	return page, err
}

// DeleteCredential handles [api.DeleteGitCredential].
func (s *Service) DeleteCredential(
	ctx context.Context, req api.DeleteGitCredentialRequest,
) (res api.GitCredential, err error) {
	l, err := parseLocation(req.URL)
	if err != nil {
		return res, err
	}
	err = idempotency.Mutate(ctx, s.store, &res, func(tx *store.Tx) error {
		res, err = scanAPICredential(tx.QueryRow(
			`DELETE FROM git_credentials WHERE url = $1 RETURNING `+credentialColumns, l.key()))
		if errors.Is(err, sql.ErrNoRows) {
			return api.Errorf(api.NotFound, "no git credential is stored for %s; see `beckon git list`", l.key())
		}
		if err != nil {
			return fmt.Errorf("delete git credential: %w", err)
		}
		if err := vault.Delete(tx, secretID(res.URL)); err != nil {
			return err
		}
		return event.Record(tx, api.Event{Kind: "git_credential_removed", Subject: res.URL})
	})
	return res, err
}

// findCredential returns the credential with the longest matching URL among those
// that an app may use. If every matching credential is limited to other apps, only
// the result's URL is set.
func (s *Service) findCredential(ctx context.Context, app string, l location) (found credential, err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		found = credential{}
		rows, err := tx.Query(`SELECT ` + credentialColumns + ` FROM git_credentials ORDER BY length(url) DESC`)
		if err != nil {
			return fmt.Errorf("find git credential: %w", err)
		}
		all, err := store.Collect(rows, scanCredential)
		if err != nil {
			return err
		}
		for _, c := range all {
			if !api.PathContains(c.URL, l.key()) {
				continue
			}
			if len(c.Apps) == 0 || slices.Contains(c.Apps, app) {
				secret, err := s.vault.Get(tx, secretID(c.URL))
				found = c
				found.secret = string(secret)
				return err
			}
			found.URL = cmp.Or(found.URL, c.URL)
		}
		return nil
	})
	return found, err
}
