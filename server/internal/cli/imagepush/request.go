package imagepush

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/internal/cmdline"
)

const (
	requestTimeout = 5 * time.Minute
	// maxRetries limits consecutive retries without progress. The delay starts at
	// one second and doubles.
	maxRetries = 5
	// registryHeader distinguishes the registry's responses from those of a proxy.
	registryHeader = "Docker-Distribution-Api-Version"
)

// errorCodes maps the registry's statuses to the codes of the operator API. Other
// statuses are internal errors.
var errorCodes = map[int]api.Code{
	http.StatusBadRequest:                   api.Invalid,
	http.StatusUnauthorized:                 api.OperatorTokenInvalid,
	http.StatusForbidden:                    api.InsufficientScope,
	http.StatusNotFound:                     api.NotFound,
	http.StatusRequestEntityTooLarge:        api.TooLarge,
	http.StatusRequestedRangeNotSatisfiable: api.RangeUnsatisfiable,
	http.StatusServiceUnavailable:           api.Unavailable,
}

type request struct {
	method, path string
	header       http.Header
	body         []byte
}

type response struct {
	status int // 0 if there was no response
	header http.Header
	body   []byte
}

// A transientError is a temporary failure, after which the request is retried.
type transientError struct{ error }

func (e transientError) Unwrap() error { return e.error }

// do sends a request and fails unless the registry responds with the wanted status.
func (p *Pusher) do(ctx context.Context, req request, want int) (response, error) {
	requestCtx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(requestCtx, req.method, p.client.Base+req.path, bytes.NewReader(req.body))
	if err != nil {
		return response{}, err
	}
	maps.Copy(r.Header, req.header)
	maps.Copy(r.Header, p.client.Header)
	resp, err := p.client.HTTP.Do(r)
	if err != nil {
		return response{}, cmp.Or[error](ctx.Err(), transientError{cmdline.Unreachable(err)})
	}
	defer resp.Body.Close()
	// A truncated body only makes the error less specific.
	body, _ := io.ReadAll(io.LimitReader(resp.Body, api.MaxBody))
	res := response{resp.StatusCode, resp.Header, body}
	if res.status == want && resp.Header.Get(registryHeader) != "" {
		return res, nil
	}
	err = responseError(resp, body)
	lostUpload := res.status == http.StatusNotFound && req.method == http.MethodPatch
	if lostUpload || res.status >= 500 || res.status == http.StatusRequestTimeout ||
		res.status == http.StatusTooManyRequests || res.status == http.StatusRequestedRangeNotSatisfiable {
		err = transientError{err}
	}
	return res, err
}

func responseError(resp *http.Response, body []byte) error {
	if resp.Header.Get(registryHeader) == "" {
		err := client.ResponseError(resp, body)
		if _, ok := errors.AsType[*api.Error](err); !ok {
			unreachable := cmdline.Unreachable(err)
			unreachable.Hint = "check that the proxy forwards /v2/ to the operator API"
			return unreachable
		}
		return err
	}
	message := "the registry responded with status " + resp.Status
	var document struct{ Errors []struct{ Message string } }
	if json.Unmarshal(body, &document) == nil && len(document.Errors) > 0 {
		message = document.Errors[0].Message
	}
	return api.Errorf(cmp.Or(errorCodes[resp.StatusCode], api.Internal), "%s", message)
}

// retry calls attempt until it succeeds, fails permanently, or fails repeatedly
// without making progress.
func (p *Pusher) retry(ctx context.Context, attempt func() (progressed bool, err error)) error {
	for retries := 0; ; {
		progressed, err := attempt()
		if progressed {
			retries = 0
		}
		if errors.Is(err, errChunkTooLarge) {
			continue
		}
		if _, ok := errors.AsType[transientError](err); !ok || retries == maxRetries {
			return err
		}
		p.progress.Retrying(err)
		select {
		case <-time.After(time.Second << retries):
			retries++
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
