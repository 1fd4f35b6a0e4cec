package ingress

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

func vaultID(name string) string { return "certificate/" + name }

func queryCertificates(tx *store.Tx, clause string, args ...any) ([]api.Certificate, error) {
	paused, err := fleetpause.IsPaused(tx)
	if err != nil {
		return nil, err
	}
	rows, err := tx.Query(`SELECT name, hosts, issuer, expires_at, updated_at FROM certificates `+clause, args...)
	if err != nil {
		return nil, fmt.Errorf("list certificates: %w", err)
	}
	return store.Collect(rows, func(row store.Scanner) (c api.Certificate, err error) {
		var expires, updated int64
		err = row.Scan(&c.Name, store.JSON(&c.Hosts), &c.Issuer, &expires, &updated)
		c.ExpiresAt, c.UpdatedAt, c.Paused = time.UnixMilli(expires).UTC(), time.UnixMilli(updated).UTC(), paused
		return c, err
	})
}

// loadUsage fills in c.Apps and returns the routes that use c, among those of
// running or desired revisions.
func loadUsage(tx *store.Tx, c *api.Certificate) ([]api.AppRoute, error) {
	routes, err := queryClaims(tx, `certificate = $1`, c.Name)
	routes = slices.DeleteFunc(routes, func(r api.AppRoute) bool { return r.Certificate != c.Name })
	c.Apps = []string{}
	for _, r := range routes {
		c.Apps = append(c.Apps, r.App)
	}
	slices.Sort(c.Apps)
	c.Apps = slices.Compact(c.Apps)
	return routes, err
}

// checkCoversHosts returns [api.Invalid] unless c is valid for the host of each
// route. A wildcard host must be listed in the certificate exactly.
func checkCoversHosts(c api.Certificate, routes []api.AppRoute) error {
	leaf := x509.Certificate{DNSNames: c.Hosts}
	for _, r := range routes {
		if leaf.VerifyHostname(r.Host) != nil {
			return api.Errorf(api.Invalid, "certificate %s does not cover %s, a host of app %s", c.Name, r.Host, r.App)
		}
	}
	return nil
}

// CheckCertificates returns [api.Invalid] if a route names a certificate that does
// not exist or does not cover its host. An expired certificate only causes a
// warning, so that it cannot block an urgent deploy.
func CheckCertificates(tx *store.Tx, routes []api.AppRoute) (warnings []string, err error) {
	byName := map[string][]api.AppRoute{}
	for _, r := range routes {
		byName[r.Certificate] = append(byName[r.Certificate], r)
	}
	delete(byName, "")
	var expired []string
	var paused bool
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		found, err := queryCertificates(tx, `WHERE name = $1`, name)
		if err != nil {
			return nil, err
		}
		if len(found) == 0 {
			return nil, api.Errorf(api.Invalid,
				"certificate %s for %s does not exist; upload it with `beckon certificate put`", name, byName[name][0].Host)
		}
		if err := checkCoversHosts(found[0], byName[name]); err != nil {
			return nil, err
		}
		if paused = found[0].Paused; tx.Now.After(found[0].ExpiresAt) {
			expired = append(expired, name)
		}
	}
	if len(expired) > 0 {
		warnings = append(warnings, "the app uses expired certificates: "+api.Abbreviate(expired))
	}
	if paused {
		warnings = append(warnings, "nodes receive no new certificates until you run `beckon fleet resume`")
	}
	return warnings, nil
}

// parseCertificate validates an uploaded certificate and private key. Error messages
// never include the input, so that they cannot leak the key.
func parseCertificate(req api.PutCertificateRequest, now time.Time) (c api.Certificate, err error) {
	pair, err := tls.X509KeyPair([]byte(req.Certificate), []byte(req.PrivateKey))
	if err != nil {
		return c, api.Errorf(api.Invalid,
			"expected a PEM certificate, followed by any intermediates, and the matching unencrypted PEM private key")
	}
	leaf := pair.Leaf
	switch {
	case len(leaf.DNSNames) == 0:
		return c, api.Errorf(api.Invalid, "the certificate has no DNS names among its subject alternative names")
	case now.Before(leaf.NotBefore):
		return c, api.Errorf(api.Invalid, "the certificate is not valid until %s", leaf.NotBefore.Format(time.RFC3339))
	case now.After(leaf.NotAfter):
		return c, api.Errorf(api.Invalid, "the certificate expired at %s", leaf.NotAfter.Format(time.RFC3339))
	case !canHandshake(pair):
		return c, api.Errorf(api.Invalid,
			"the certificate cannot be used for TLS; use an ECDSA P-256 or P-384 key, or RSA with 2048 to 8192 bits")
	}
	c = api.Certificate{
		Name: req.Name, Issuer: api.OneLine(leaf.Issuer.CommonName, maxNameBytes),
		ExpiresAt: leaf.NotAfter, UpdatedAt: now,
	}
	for _, host := range leaf.DNSNames {
		c.Hosts = append(c.Hosts, api.OneLine(host, maxNameBytes))
	}
	return c, nil
}

// canHandshake reports whether a TLS server can complete a handshake with pair.
func canHandshake(pair tls.Certificate) bool {
	client, server := net.Pipe()
	defer server.Close()
	_ = server.SetDeadline(time.Now().Add(5 * time.Second)) // a pipe blocks if both sides write
	go func() {
		defer client.Close()
		// The certificate chain is not being tested. Any error also fails the server's handshake.
		_ = tls.Client(client, &tls.Config{InsecureSkipVerify: true}).Handshake()
	}()
	cfg := &tls.Config{Certificates: []tls.Certificate{pair}, SessionTicketsDisabled: true}
	return tls.Server(server, cfg).Handshake() == nil
}

// PutCertificate implements [api.PutCertificate].
func (s *Service) PutCertificate(ctx context.Context, req api.PutCertificateRequest) (c api.Certificate, err error) {
	pair, err := json.Marshal(api.KeyPair{Name: req.Name, Certificate: req.Certificate, PrivateKey: req.PrivateKey})
	if err != nil {
		return c, fmt.Errorf("encode certificate: %w", err)
	}
	err = idempotency.Mutate(ctx, s.cfg.Store, &c, func(tx *store.Tx) (err error) {
		if c, err = parseCertificate(req, tx.Now); err != nil {
			return err
		}
		routes, err := loadUsage(tx, &c)
		if err := cmp.Or(err, checkCoversHosts(c, routes)); err != nil {
			return err
		}
		if c.Paused, err = fleetpause.IsPaused(tx); err != nil {
			return err
		}
		if err := s.saveCertificate(tx, c, pair); err != nil {
			return err
		}
		return s.certificateChanged(tx, c.Name)
	})
	return c, err
}

func (s *Service) saveCertificate(tx *store.Tx, c api.Certificate, pair []byte) error {
	_, err := tx.Exec(`
		INSERT INTO certificates (name, hosts, issuer, size_bytes, expires_at, updated_at)
		VALUES ($1, $2, $3, $4, $5, $6)
		ON CONFLICT (name) DO UPDATE SET hosts = $2, issuer = $3, size_bytes = $4, expires_at = $5, updated_at = $6`,
		c.Name, store.JSON(c.Hosts), c.Issuer, len(pair), c.ExpiresAt.UnixMilli(), c.UpdatedAt.UnixMilli())
	if err != nil {
		return fmt.Errorf("store certificate: %w", err)
	}
	if err := s.cfg.Vault.Put(tx, vaultID(c.Name), pair); err != nil {
		return err
	}
	return event.Record(tx, api.Event{
		Kind: "certificate_stored", Subject: c.Name,
		Message: fmt.Sprintf("for %s, valid until %s", api.Abbreviate(c.Hosts), c.ExpiresAt.Format(time.DateOnly)),
	})
}

// certificateChanged makes the nodes that use a certificate, and their gateways,
// fetch their ingress configuration again.
func (s *Service) certificateChanged(tx *store.Tx, name string) error {
	const nodesUsingCert = `(
		WITH direct AS (
			SELECT d.node_id FROM deployments d WHERE ` + deployment.IsActive + `
				AND d.revision_id IN (SELECT revision_id FROM revision_hosts WHERE certificate = %s))
		SELECT node_id FROM direct
		UNION SELECT gateway_id FROM gateway_nodes WHERE node_id IN (SELECT node_id FROM direct))`
	tables, err := queryTables(tx, `n.ingress AND n.id IN `+fmt.Sprintf(nodesUsingCert, "$1"), name)
	if err != nil {
		return err
	}
	checked := map[*table]bool{}
	for _, id := range slices.Sorted(maps.Keys(tables)) {
		if t := tables[id]; !checked[t] {
			checked[t] = true
			if err := t.checkSize(tx, id); err != nil {
				return err
			}
		}
	}
	return s.bumpCursors(tx, `ingress AND id IN `+fmt.Sprintf(nodesUsingCert, "$2"), name)
}

// ListCertificates implements [api.ListCertificates].
func (s *Service) ListCertificates(
	ctx context.Context, req api.ListCertificatesRequest,
) (page api.Page[api.Certificate], err error) {
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		items, err := queryCertificates(tx, `WHERE name > $1 ORDER BY name LIMIT $2`, req.After, req.PageLimit()+1)
		for i := 0; i < len(items) && err == nil; i++ {
			_, err = loadUsage(tx, &items[i])
		}
		if err == nil {
			page, err = store.Paginate(items, req.PageLimit(), func(c api.Certificate) string { return c.Name })
		}
		return err
	})
	return page, err
}

// DeleteCertificate implements [api.DeleteCertificate].
func (s *Service) DeleteCertificate(
	ctx context.Context, req api.DeleteCertificateRequest,
) (c api.Certificate, err error) {
	err = idempotency.Mutate(ctx, s.cfg.Store, &c, func(tx *store.Tx) error {
		found, err := queryCertificates(tx, `WHERE name = $1`, req.Name)
		if err != nil {
			return err
		}
		if len(found) == 0 {
			return api.Errorf(api.NotFound, "certificate %.64q not found", req.Name)
		}
		c = found[0]
		if _, err := loadUsage(tx, &c); err != nil {
			return err
		}
		if len(c.Apps) > 0 {
			return api.Errorf(api.CertificateInUse,
				"certificate %s is used by the routes of %s; change or remove them first",
				c.Name, api.Abbreviate(c.Apps))
		}
		if _, err := tx.Exec(`DELETE FROM certificates WHERE name = $1`, c.Name); err != nil {
			return fmt.Errorf("delete certificate: %w", err)
		}
		if err := vault.Delete(tx, vaultID(c.Name)); err != nil {
			return err
		}
		if err := s.certificateChanged(tx, c.Name); err != nil { // an offline node may still have it
			return err
		}
		return event.Record(tx, api.Event{Kind: "certificate_removed", Subject: c.Name})
	})
	return c, err
}
