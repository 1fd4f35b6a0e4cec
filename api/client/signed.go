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

// VerifyResponse proves that the server gave this answer to r, a request that is
// signed or a join that is sealed, and says when that was by the server's clock, in
// whole seconds. The answer can be read afterwards. The error is a *Weather
// whatever the answer claims to be, since anybody on the way can have written it
// (PROTOCOL.md section 3.5), or the network's.
func VerifyResponse(answer *http.Response, r *http.Request, keys seal.Keys) (signed time.Time, err error) {
	defer answer.Body.Close()
	body, err := io.ReadAll(io.LimitReader(answer.Body, api.MaxBody+1))
	if err != nil {
		return signed, fmt.Errorf("read answer: %w", err)
	}
	answer.Body = io.NopCloser(bytes.NewReader(body))
	if signed, err = seal.VerifyResponse(answer, r, keys); err != nil {
		answer.Header.Del("Retry-After") // nor may that one say when to ask again
		return signed, weather(answer, body)
	}
	return signed, nil
}
