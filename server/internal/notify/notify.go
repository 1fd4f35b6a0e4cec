// Package notify stores notification channels and delivers messages to them
// from a durable outbox: at least once, and in order for each channel.
package notify

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/admission"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/nudge"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// Config holds the dependencies of a [Service].
type Config struct {
	Store     *store.Store
	Vault     *vault.Vault
	Hub       *nudge.Hub
	Log       *slog.Logger
	PublicURL string            // origin for links to the console; empty omits them
	Transport http.RoundTripper // default: http.DefaultTransport, which honors HTTPS_PROXY
}

// Service manages channels and their outbox. It is safe for concurrent use.
type Service struct{ cfg Config }

// New returns a Service. Queued messages are delivered by [Service.Run].
func New(cfg Config) *Service { return &Service{cfg} }

// urlVaultID returns the vault ID of a channel's URL.
func urlVaultID(name string) string { return "alert-channel/" + name }

func queryChannels(tx *store.Tx, clause string, args ...any) ([]api.AlertChannel, error) {
	rows, err := tx.Query(`
		SELECT name, service, (SELECT COUNT(*) FROM notifications WHERE channel = name), dropped,
			last_success_at, last_error, last_error_at, updated_at
		FROM alert_channels `+clause, args...)
	if err != nil {
		return nil, fmt.Errorf("list channels: %w", err)
	}
	return store.Collect(rows, func(row store.Scanner) (c api.AlertChannel, err error) {
		var succeeded, failed, updated int64
		err = row.Scan(&c.Name, &c.Service, &c.Pending, &c.Dropped,
			&succeeded, &c.LastError, &failed, &updated)
		c.LastSuccessAt, c.LastErrorAt = store.Time(succeeded), store.Time(failed)
		c.UpdatedAt = time.UnixMilli(updated).UTC()
		return c, err
	})
}

func getChannel(tx *store.Tx, name string) (api.AlertChannel, error) {
	found, err := queryChannels(tx, `WHERE name = $1`, name)
	if err != nil {
		return api.AlertChannel{}, err
	}
	if len(found) == 0 {
		return api.AlertChannel{}, api.Errorf(api.NotFound,
			"channel not found; see `beckon alert channel list`")
	}
	return found[0], nil
}

// Channels returns all channels, sorted by name.
func Channels(tx *store.Tx) ([]api.AlertChannel, error) { return queryChannels(tx, `ORDER BY name`) }

// List implements [api.ListAlertChannels].
func (s *Service) List(
	ctx context.Context, req api.ListAlertChannelsRequest,
) (page api.Page[api.AlertChannel], err error) {
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		page.Items, err = queryChannels(tx, `WHERE name > $1 ORDER BY name LIMIT $2`,
			req.After, req.PageLimit()+1)
		return err
	})
	if err != nil {
		return page, err
	}
	return store.Paginate(page.Items, req.PageLimit(), func(c api.AlertChannel) string { return c.Name })
}

// Put implements [api.PutAlertChannel]. Pending messages go to the new URL
// immediately. It returns [api.Invalid] for a malformed or unsupported URL.
func (s *Service) Put(ctx context.Context, req api.PutAlertChannelRequest) (c api.AlertChannel, err error) {
	service, _, err := parseURL(req.URL)
	if err != nil {
		return c, err
	}
	err = idempotency.Mutate(ctx, s.cfg.Store, &c, func(tx *store.Tx) error {
		_, err := tx.Exec(`
			INSERT INTO alert_channels (name, service, version, updated_at) VALUES ($1, $2, $3, $4)
			ON CONFLICT (name) DO UPDATE SET service = $2, version = $3, updated_at = $4, failures = 0,
				next_attempt_at = 0, last_success_at = 0, last_error = '', last_error_at = 0`,
			req.Name, service, tx.NewID("url"), tx.Now.UnixMilli())
		if err != nil {
			return fmt.Errorf("store channel: %w", err)
		}
		if err := s.cfg.Vault.Put(tx, urlVaultID(req.Name), []byte(req.URL)); err != nil {
			return err
		}
		if c, err = getChannel(tx, req.Name); err != nil {
			return err
		}
		tx.AfterCommit(s.wake)
		return event.Record(tx, api.Event{Kind: "alert_channel_stored", Subject: c.Name, Message: service})
	})
	return c, err
}

// Delete implements [api.DeleteAlertChannel].
func (s *Service) Delete(ctx context.Context, req api.AlertChannelRequest) (c api.AlertChannel, err error) {
	err = idempotency.Mutate(ctx, s.cfg.Store, &c, func(tx *store.Tx) (err error) {
		if c, err = getChannel(tx, req.Name); err != nil {
			return err
		}
		if _, err := tx.Exec(`DELETE FROM notifications WHERE channel = $1`, c.Name); err != nil {
			return fmt.Errorf("delete notifications: %w", err)
		}
		if _, err := tx.Exec(`DELETE FROM alert_channels WHERE name = $1`, c.Name); err != nil {
			return fmt.Errorf("delete channel: %w", err)
		}
		if err := vault.Delete(tx, urlVaultID(c.Name)); err != nil {
			return err
		}
		return event.Record(tx, api.Event{Kind: "alert_channel_removed", Subject: c.Name})
	})
	return c, err
}

// Test implements [api.TestAlertChannel]. It bypasses the outbox, and a success
// ends the channel's backoff.
func (s *Service) Test(ctx context.Context, req api.AlertChannelRequest) (res api.AlertChannelTest, err error) {
	var a attempt
	// Commit the audit entry first, so that no message is sent unaudited.
	err = s.cfg.Store.Mutate(ctx, func(tx *store.Tx) (err error) {
		if _, err := getChannel(tx, req.Name); err != nil {
			return err
		}
		if a, err = s.newAttempt(tx, req.Name); err != nil {
			return err
		}
		return event.Record(tx, api.Event{Kind: "alert_channel_tested", Subject: req.Name})
	})
	if err != nil {
		return res, err
	}
	admission.ReleaseSlot(ctx)
	res.Error = s.send(ctx, a.url, Message{
		Title:  "Test notification",
		Body:   fmt.Sprintf("The channel %s can receive alerts from Beckon.", req.Name),
		Path:   "/alerts",
		Fields: map[string]string{"state": "test"},
	})
	res.Delivered = res.Error == ""
	return res, s.cfg.Store.Update(ctx, func(tx *store.Tx) error {
		tx.AfterCommit(s.wake)
		_, err := a.recordStatus(tx, res.Error)
		return err
	})
}
