package client

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// VerifyResponse verifies that the server signed resp in reply to r, which must
// be a signed request or an encrypted join request. It returns the server's
// signing time in whole seconds and leaves the body readable.
//
// Any intermediary could have forged an unverified response, so a verification
// failure is an [*IntermediaryError] regardless of the content. Other errors
// come from reading the body. See PROTOCOL.md, "Signed responses".
func VerifyResponse(resp *http.Response, r *http.Request, keys seal.Keys) (signedAt time.Time, err error) {
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, api.MaxBody+1))
	if err != nil {
		return signedAt, fmt.Errorf("read response: %w", err)
	}
	resp.Body = io.NopCloser(bytes.NewReader(body))
	if signedAt, err = seal.VerifyResponse(resp, r, keys); err != nil {
		resp.Header.Del("Retry-After") // an unverified response must not delay retries
		return signedAt, newIntermediaryError(resp, body)
	}
	return signedAt, nil
}
