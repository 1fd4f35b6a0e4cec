package webhook

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/app"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// MaxBodyBytes is the size limit of a request, and the most that GitHub sends.
const MaxBodyBytes = 25 << 20

// A body must be read into memory before its signature can be checked. To limit memory
// use, only maxLargeBodies requests at a time may exceed smallBodyBytes.
const (
	smallBodyBytes = 256 << 10
	maxLargeBodies = 2
)

// retainedDeliveries is how many deliveries are stored per webhook to detect replays.
const retainedDeliveries = 1000

// Results of a request, for metrics.
const (
	resultStarted  = "started"  // a build was created
	resultIgnored  = "ignored"  // not a new push to a ref that the app uses
	resultRefused  = "refused"  // a relevant push, but the app cannot be deployed
	resultRejected = "rejected" // the response is an error
)

// Deliver handles [api.DeliverWebhook]. body must be limited to [MaxBodyBytes]. It
// is not read unless the webhook exists.
func (s *Service) Deliver(
	ctx context.Context, id string, header http.Header, body io.Reader,
) (res api.WebhookDelivery, err error) {
	var result string
	defer func() {
		if err != nil {
			result = resultRejected
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.counts[result]++
	}()
	digest, payload, err := s.authenticate(ctx, id, header, body)
	if err != nil {
		return res, err
	}
	push, ignored := parsePush(header, payload)
	err = s.store.Mutate(ctx, func(tx *store.Tx) error {
		r, err := s.find(tx, `w.id = $1`, id)
		if err != nil {
			return lookupError(err)
		}
		res, result = api.WebhookDelivery{Message: ignored}, resultIgnored
		if ignored == "" {
			if res, result, err = s.handlePush(tx, r, push, digest); err != nil {
				return err
			}
		}
		res.ReceivedAt = tx.Now
		if result != resultStarted {
			res.Message = result + ": " + res.Message
		}
		tx.AddAuditNote(r.App + ": " + res.Message)
		return saveLastDelivery(tx, id, res)
	})
	return res, err
}

func lookupError(err error) error {
	if errors.Is(err, sql.ErrNoRows) {
		return api.Errorf(api.NotFound, "webhook not found; get its URL with `beckon app webhook show APP`")
	}
	return err
}

// authenticate reads and verifies a request. digest identifies the delivery.
func (s *Service) authenticate(
	ctx context.Context, id string, header http.Header, body io.Reader,
) (digest string, payload []byte, err error) {
	var secret []byte
	err = s.store.View(ctx, func(tx *store.Tx) (err error) {
		var appID string
		if err := tx.QueryRow(`SELECT app_id FROM webhooks WHERE id = $1`, id).Scan(&appID); err != nil {
			return lookupError(err)
		}
		secret, err = s.vault.Get(tx, app.WebhookSecretID(appID))
		return err
	})
	if err != nil {
		return "", nil, err
	}
	payload, err = io.ReadAll(io.LimitReader(body, smallBodyBytes))
	if err == nil && len(payload) == smallBodyBytes {
		select {
		case s.largeBodies <- struct{}{}:
			defer func() { <-s.largeBodies }()
		default:
			return "", nil, api.Errorf(api.Unavailable, "too many large webhook requests; deliver this one again")
		}
		payload, err = io.ReadAll(io.MultiReader(bytes.NewReader(payload), body))
	}
	if errors.As(err, new(*http.MaxBytesError)) {
		return "", nil, api.Errorf(api.TooLarge, "the request is larger than %d MiB", MaxBodyBytes>>20)
	}
	if err != nil {
		return "", nil, api.Errorf(api.Invalid, "request body is incomplete").WithCause(err)
	}
	digest, ok := verify(secret, header, payload)
	if !ok {
		return "", nil, api.Errorf(api.SignatureInvalid,
			"the signature is missing or wrong; enter the secret from `beckon app webhook set` at the git host")
	}
	return digest, payload, nil
}

// handlePush starts a build unless the push is irrelevant, a replay or not allowed.
func (s *Service) handlePush(
	tx *store.Tx, r record, p push, digest string,
) (res api.WebhookDelivery, result string, err error) {
	if res.Message = p.reasonToIgnore(gitSources(r.spec)); res.Message != "" {
		return res, resultIgnored, nil
	}
	var replayed bool
	err = tx.QueryRow(`SELECT EXISTS (SELECT 1 FROM webhook_deliveries WHERE webhook_id = $1 AND sha256 = $2)`,
		r.ID, digest).Scan(&replayed)
	if err != nil || replayed {
		res.Message = "this push was already delivered; to deploy again, run `beckon deploy " + r.App + "`"
		return res, resultIgnored, err
	}
	res.BuildID, err = s.apps.Redeploy(tx, r.appID, r.AllowHostAccess)
	if e, ok := errors.AsType[*api.Error](err); ok && (e.Code == api.InvalidState || e.Code == api.InsufficientScope) {
		return api.WebhookDelivery{Message: e.Detail}, resultRefused, nil
	}
	if err != nil {
		return res, "", err
	}
	res.Message = fmt.Sprintf("started build %s for a push to %.255q", res.BuildID, p.Ref)
	return res, resultStarted, recordDelivery(tx, r.ID, digest)
}

func recordDelivery(tx *store.Tx, id, digest string) error {
	_, err := tx.Exec(`INSERT INTO webhook_deliveries (webhook_id, sha256, received_at) VALUES ($1, $2, $3)`,
		id, digest, tx.Now.UnixMilli())
	if err == nil {
		_, err = tx.Exec(`
			DELETE FROM webhook_deliveries WHERE webhook_id = $1 AND received_at < (
				SELECT received_at FROM webhook_deliveries WHERE webhook_id = $1
				ORDER BY received_at DESC LIMIT 1 OFFSET $2)`, id, retainedDeliveries)
	}
	if err != nil {
		return fmt.Errorf("record webhook delivery: %w", err)
	}
	return nil
}

func saveLastDelivery(tx *store.Tx, id string, d api.WebhookDelivery) error {
	encoded, err := json.Marshal(d)
	if err == nil {
		_, err = tx.Exec(`UPDATE webhooks SET last_delivery = $2 WHERE id = $1`, id, string(encoded))
	}
	if err != nil {
		return fmt.Errorf("record webhook delivery: %w", err)
	}
	return nil
}
