package retry

import (
	"cmp"
	"errors"
	"net/http"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
)

// IsRejected reports whether the server rejected a request permanently, so that
// sending it again is pointless.
func IsRejected(err error) bool {
	apiErr, ok := errors.AsType[*api.Error](err)
	return ok && apiErr.NextAction() == api.ActionGiveUp
}

// NeedsRenewal reports whether the server rejected the node's certificate as
// expired or not yet valid.
func NeedsRenewal(err error) bool {
	return errors.Is(err, api.CertificateExpired) || errors.Is(err, api.ClockSkew)
}

// IsTooLarge reports whether the server or a proxy responded with HTTP 413.
func IsTooLarge(err error) bool {
	proxyErr, ok := errors.AsType[*client.IntermediaryError](err)
	return ok && proxyErr.Status == http.StatusRequestEntityTooLarge || errors.Is(err, api.TooLarge)
}

// IsOverloaded reports whether the server or a proxy responded with HTTP 429 or 503.
func IsOverloaded(err error) bool {
	var status int
	if proxyErr, ok := errors.AsType[*client.IntermediaryError](err); ok {
		status = proxyErr.Status
	} else if apiErr, ok := errors.AsType[*api.Error](err); ok {
		status = cmp.Or(apiErr.Status, apiErr.Code.Status())
	}
	return status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable
}

// SendBatch calls send with items, halving the batch recursively on HTTP 413.
// It stops at any other error or at a single item that is too large. Some items
// may have been delivered by then, so the receiver must ignore duplicates.
func SendBatch[T any](items []T, send func([]T) error) error {
	err := send(items)
	if !IsTooLarge(err) || len(items) < 2 {
		return err
	}
	half := len(items) / 2
	if err := SendBatch(items[:half], send); err != nil {
		return err
	}
	return SendBatch(items[half:], send)
}
