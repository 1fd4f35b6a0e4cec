// Package webhook redeploys an app when a git host reports a push. See
// docs/git.md.
package webhook

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/app"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// Service stores webhooks and receives their requests. It is safe for concurrent
// use.
type Service struct {
	store     *store.Store
	vault     *vault.Vault
	apps      *app.Service
	publicURL string

	largeBodies chan struct{} // semaphore that limits concurrent requests with large bodies

	mu     sync.Mutex
	counts map[string]int64 // requests by result
}

// New returns a Service. publicURL is the server's origin and may be empty.
func New(st *store.Store, v *vault.Vault, apps *app.Service, publicURL string) *Service {
	return &Service{
		store: st, vault: v, apps: apps, publicURL: publicURL, largeBodies: make(chan struct{}, maxLargeBodies),
		counts: map[string]int64{resultStarted: 0, resultIgnored: 0, resultRefused: 0, resultRejected: 0},
	}
}

// Counts returns the number of requests since the server started, by result.
func (s *Service) Counts() map[string]int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.counts)
}

// record is a stored webhook and the spec of its app.
type record struct {
	api.Webhook
	appID string
	spec  api.AppSpec
}

// find returns the webhook that matches a condition, or [sql.ErrNoRows].
func (s *Service) find(tx *store.Tx, condition, arg string) (r record, err error) {
	var approvedSource, lastDelivery string
	var updated int64
	err = tx.QueryRow(`
		SELECT w.id, a.id, a.name, w.approved_source, w.created_by, w.updated_at, w.last_delivery
		FROM webhooks w JOIN apps a ON a.id = w.app_id WHERE `+condition, arg).
		Scan(&r.ID, &r.appID, &r.App, &approvedSource, &r.CreatedBy, &updated, &lastDelivery)
	if err != nil {
		return r, fmt.Errorf("find webhook: %w", err)
	}
	r.URL = s.publicURL + strings.Replace(api.DeliverWebhook.Path, "{id}", r.ID, 1)
	r.UpdatedAt = time.UnixMilli(updated).UTC()
	if r.spec, err = s.apps.StoredSpec(tx, r.appID); err != nil {
		return r, err
	}
	source, err := s.sourceFingerprint(tx, r.spec)
	r.AllowHostAccess = approvedSource == source
	err = errors.Join(err, json.Unmarshal([]byte(lastDelivery), &r.LastDelivery))
	return r, err
}

// sourceFingerprint identifies the Compose project that a push would load. An
// admin's permission for host access covers only that project. Otherwise, a token
// with only the deploy scope could point the app at another repository and inherit
// the permission.
func (s *Service) sourceFingerprint(tx *store.Tx, spec api.AppSpec) (string, error) {
	source, err := json.Marshal(spec.Source)
	if err != nil {
		return "", err
	}
	return s.vault.Fingerprint(tx, "webhook source", source)
}

// findByApp returns the webhook of an app that the caller may access.
func (s *Service) findByApp(tx *store.Tx, ref string) (record, error) {
	name, err := app.Name(tx, ref)
	if err != nil {
		return record{}, err
	}
	r, err := s.find(tx, `a.name = $1`, name)
	if errors.Is(err, sql.ErrNoRows) {
		err = api.Errorf(api.NotFound, "app %s has no webhook; create one with `beckon app webhook set %[1]s`", name)
	}
	return r, err
}

// Get handles [api.GetWebhook].
func (s *Service) Get(ctx context.Context, req api.AppRequest) (res api.Webhook, err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		r, err := s.findByApp(tx, req.App)
		res = r.Webhook
		return err
	})
	return res, err
}

// Put handles [api.PutWebhook].
func (s *Service) Put(ctx context.Context, req api.PutWebhookRequest) (res api.Webhook, err error) {
	if req.AllowHostAccess && !auth.HasScope(ctx, api.ScopeAdmin) {
		return res, api.Errorf(api.InsufficientScope, "allow_host_access requires a token with the admin scope")
	}
	err = idempotency.Mutate(ctx, s.store, &res, func(tx *store.Tx) error {
		if err := app.AuthorizeChange(tx, req.App); err != nil {
			return err
		}
		previous, err := s.findByApp(tx, req.App)
		if err != nil && !errors.Is(err, api.NotFound) {
			return err
		}
		if previous.AllowHostAccess && !req.AllowHostAccess {
			if err := s.apps.CancelRedeploys(tx, previous.appID); err != nil {
				return err
			}
		}
		if err := s.save(tx, req); err != nil {
			return err
		}
		r, err := s.findByApp(tx, req.App)
		if err != nil {
			return err
		}
		res = r.Webhook
		message := "pushes deploy the app"
		if r.AllowHostAccess {
			message += ", with host access"
		}
		tx.AddAuditNote(message)
		return event.Record(tx, api.Event{Kind: "webhook_stored", AppID: r.appID, App: r.App, Message: message})
	})
	return res, err
}

func (s *Service) save(tx *store.Tx, req api.PutWebhookRequest) error {
	name, err := app.Name(tx, req.App)
	if err != nil {
		return err
	}
	var appID, approvedSource string
	if err := tx.QueryRow(`SELECT id FROM apps WHERE name = $1`, name).Scan(&appID); err != nil {
		return fmt.Errorf("find app: %w", err)
	}
	spec, err := s.apps.StoredSpec(tx, appID)
	if err != nil {
		return err
	}
	if len(gitSources(spec)) == 0 {
		return api.Errorf(api.InvalidState,
			"app %s has no git source; deploy it with `beckon deploy %[1]s --git URL` or `--build URL` first", name)
	}
	if req.AllowHostAccess {
		if approvedSource, err = s.sourceFingerprint(tx, spec); err != nil {
			return err
		}
	}
	_, err = tx.Exec(`
		INSERT INTO webhooks (id, app_id, approved_source, created_by, updated_at) VALUES ($1, $2, $3, $4, $5)
		ON CONFLICT (app_id) DO UPDATE SET approved_source = $3, created_by = $4, updated_at = $5`,
		tx.NewID("hook"), appID, approvedSource,
		auth.OperatorFrom(tx.CallerContext()).DisplayName(), tx.Now.UnixMilli())
	if err != nil {
		return fmt.Errorf("store webhook: %w", err)
	}
	return s.vault.Put(tx, app.WebhookSecretID(appID), []byte(req.Secret))
}

// Delete handles [api.DeleteWebhook]. It cancels a build that the webhook started.
func (s *Service) Delete(ctx context.Context, req api.DeleteWebhookRequest) (res api.Webhook, err error) {
	err = idempotency.Mutate(ctx, s.store, &res, func(tx *store.Tx) error {
		if err := app.AuthorizeChange(tx, req.App); err != nil {
			return err
		}
		r, err := s.findByApp(tx, req.App)
		if err != nil {
			return err
		}
		res = r.Webhook
		if _, err := tx.Exec(`DELETE FROM webhooks WHERE id = $1`, r.ID); err != nil {
			return fmt.Errorf("delete webhook: %w", err)
		}
		if err := vault.Delete(tx, app.WebhookSecretID(r.appID)); err != nil {
			return err
		}
		if err := s.apps.CancelRedeploys(tx, r.appID); err != nil {
			return err
		}
		return event.Record(tx, api.Event{Kind: "webhook_removed", AppID: r.appID, App: r.App})
	})
	return res, err
}
