package image

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/distribution/reference"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

const loginColumns = `host, username, verified, updated_at`

func scanLogin(row store.Scanner) (l api.RegistryLogin, err error) {
	var updated int64
	err = row.Scan(&l.Host, &l.Username, &l.Verified, &updated)
	l.UpdatedAt = time.UnixMilli(updated).UTC()
	return l, err
}

// passwordID returns the vault ID of a registry's password.
func passwordID(host string) string { return "registry/" + host }

// canonicalHost returns the name under which a registry's login is stored.
func canonicalHost(host string) string {
	host = strings.ToLower(host)
	if host == "index.docker.io" || host == "registry-1.docker.io" {
		return "docker.io"
	}
	return host
}

// PutLogin handles [api.PutRegistryLogin]. It returns [api.Invalid] if the registry
// rejects the credential. If the server cannot reach the registry, it stores the
// credential unverified, because nodes may still be able to reach it.
func (s *Service) PutLogin(ctx context.Context, req api.PutRegistryLoginRequest) (l api.RegistryLogin, err error) {
	l = api.RegistryLogin{Host: canonicalHost(req.Host), Username: req.Username}
	if ref, err := reference.ParseNormalizedNamed(l.Host + "/image"); err != nil || reference.Domain(ref) != l.Host {
		return l, api.Errorf(api.Invalid,
			"invalid registry host %q (examples: docker.io, registry.example.com:5000)", api.Truncate(req.Host, 255))
	}
	message := fmt.Sprintf("user %q", l.Username)
	if s.mayContact(l.Host) {
		credential := api.RegistryCredential{Host: l.Host, Username: l.Username, Password: req.Password}
		switch err := checkCredential(ctx, s.transport, credential); {
		case isDenied(err):
			return l, api.Errorf(api.Invalid,
				"registry %s rejected the username or password; nothing was changed", l.Host)
		case err != nil:
			message += ", not verified: " + DescribeError(err)
		default:
			l.Verified = true
		}
	}
	err = idempotency.Mutate(ctx, s.store, &l, func(tx *store.Tx) error {
		l.UpdatedAt = tx.Now
		_, err := tx.Exec(`
			INSERT INTO registry_logins (`+loginColumns+`) VALUES ($1, $2, $3, $4)
			ON CONFLICT (host) DO UPDATE SET username = $2, verified = $3, updated_at = $4`,
			l.Host, l.Username, l.Verified, tx.Now.UnixMilli())
		if err != nil {
			return fmt.Errorf("store registry login: %w", err)
		}
		if err := s.vault.Put(tx, passwordID(l.Host), []byte(req.Password)); err != nil {
			return err
		}
		return event.Record(tx, api.Event{Kind: "registry_login_stored", Subject: l.Host, Message: message})
	})
	return l, err
}

// ListLogins handles [api.ListRegistryLogins]. It returns logins in host order.
func (s *Service) ListLogins(
	ctx context.Context, req api.ListRegistryLoginsRequest,
) (page api.Page[api.RegistryLogin], err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		rows, err := tx.Query(`SELECT `+loginColumns+` FROM registry_logins WHERE host > $1 ORDER BY host LIMIT $2`,
			req.After, req.PageLimit()+1)
		if err != nil {
			return fmt.Errorf("list registry logins: %w", err)
		}
		page, err = store.Page(rows, req.PageLimit(), scanLogin, func(l api.RegistryLogin) string { return l.Host })
		return err
	})
	return page, err
}

// DeleteLogin handles [api.DeleteRegistryLogin]. It returns [api.NotFound] if
// there is no login for the host.
func (s *Service) DeleteLogin(
	ctx context.Context, req api.DeleteRegistryLoginRequest,
) (l api.RegistryLogin, err error) {
	err = idempotency.Mutate(ctx, s.store, &l, func(tx *store.Tx) (err error) {
		l, err = scanLogin(tx.QueryRow(`DELETE FROM registry_logins WHERE host = $1 RETURNING `+loginColumns,
			canonicalHost(req.Host)))
		if errors.Is(err, sql.ErrNoRows) {
			return api.Errorf(api.NotFound,
				"no login for registry %q; see `beckon registry list`", api.Truncate(req.Host, 255))
		}
		if err != nil {
			return fmt.Errorf("delete registry login: %w", err)
		}
		if err := vault.Delete(tx, passwordID(l.Host)); err != nil {
			return err
		}
		return event.Record(tx, api.Event{Kind: "registry_login_removed", Subject: l.Host})
	})
	return l, err
}

// Credentials returns the current credentials for the registries that spec pulls
// from. Each host is spelled as in the spec's normalized image references.
func (s *Service) Credentials(tx *store.Tx, spec api.AppSpec) (all []api.RegistryCredential, err error) {
	seen := map[string]bool{}
	for _, name := range spec.ServiceNames() {
		service := spec.Services[name]
		ref, err := reference.ParseNormalizedNamed(service.Image)
		if err != nil || service.PullPolicy == api.PullNever || seen[reference.Domain(ref)] {
			continue
		}
		c, err := s.credential(tx, reference.Domain(ref))
		if err != nil {
			return nil, err
		}
		seen[c.Host] = true
		if c.Password != "" {
			all = append(all, c)
		}
	}
	return all, nil
}

// AllCredentials returns the credentials for all registries, sorted by host.
func (s *Service) AllCredentials(tx *store.Tx) ([]api.RegistryCredential, error) {
	rows, err := tx.Query(`SELECT host FROM registry_logins ORDER BY host`)
	if err != nil {
		return nil, fmt.Errorf("list registry logins: %w", err)
	}
	hosts, err := store.Collect(rows, store.ScanText)
	all := make([]api.RegistryCredential, len(hosts))
	for i := 0; i < len(hosts) && err == nil; i++ {
		all[i], err = s.credential(tx, hosts[i])
	}
	return all, err
}

// loadCredential is like credential but uses its own transaction.
func (s *Service) loadCredential(ctx context.Context, host string) (c api.RegistryCredential, err error) {
	err = s.store.View(ctx, func(tx *store.Tx) (err error) {
		c, err = s.credential(tx, host)
		return err
	})
	if err != nil {
		s.log.Error("failed to read registry login", "host", host, "err", err)
	}
	return c, err
}

// credential returns the credential for a registry. If there is no login, only
// its Host is set.
func (s *Service) credential(tx *store.Tx, host string) (api.RegistryCredential, error) {
	c := api.RegistryCredential{Host: host}
	host = canonicalHost(host)
	err := tx.QueryRow(`SELECT username FROM registry_logins WHERE host = $1`, host).Scan(&c.Username)
	if errors.Is(err, sql.ErrNoRows) {
		return c, nil
	}
	if err != nil {
		return c, fmt.Errorf("find registry login: %w", err)
	}
	password, err := s.vault.Get(tx, passwordID(host))
	c.Password = string(password)
	return c, err
}
