package seal

import (
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// SignResponse adds signature headers to h, the headers of the response to r.
// The signature covers the status, the body as transmitted and the request. now
// is the server's time, from which the node computes its clock offset.
//
// It returns [api.SignatureInvalid] if r has neither a signature nor a
// Content-Digest to bind the response to. See PROTOCOL.md, "Signed responses".
func (s Signer) SignResponse(h http.Header, r *http.Request, status int, body []byte, now time.Time) error {
	if r.Method == http.MethodHead {
		body = nil // net/http discards the body of a HEAD response
	}
	h.Set(api.HeaderDigest, digest(body))
	covered, err := responseComponents(h, r, status)
	if err != nil {
		return err
	}
	signatureParams{created: now.Unix(), key: s.ID, tag: tagServer}.sign(h, covered, s.Private)
	return nil
}

// VerifyResponse verifies that the server signed resp in reply to r. It returns
// the server's signing time in whole seconds and leaves the body readable.
//
// On error, no part of resp may be trusted. The error deliberately wraps no
// [api.Code], so it cannot be mistaken for an error from the server.
func VerifyResponse(resp *http.Response, r *http.Request, keys Keys) (signedAt time.Time, err error) {
	if signedAt, err = verifyResponse(resp, r, keys); err != nil {
		return time.Time{}, fmt.Errorf("response is not signed by the server: %v", err)
	}
	return signedAt, nil
}

func verifyResponse(resp *http.Response, r *http.Request, keys Keys) (signedAt time.Time, err error) {
	covered, err := responseComponents(resp.Header, r, resp.StatusCode)
	if err != nil {
		return signedAt, err
	}
	p, signature, err := parseSignature(resp.Header, covered, tagServer)
	if err != nil {
		return signedAt, err
	}
	if key, known := keys[p.key]; !known || !p.verify(covered, signature, key) {
		return signedAt, api.Errorf(api.SignatureInvalid, "signature verification failed")
	}
	return p.createdAt(), checkBody(resp.Header, &resp.Body)
}

// responseComponents returns the components covered by a response signature. The
// response is bound to r by r's signature, which is unique. A join request is
// unsigned, so its body digest is used instead. That is also unique, because the
// body is encrypted with a random key.
func responseComponents(h http.Header, r *http.Request, status int) ([]component, error) {
	bodyDigest, err := singleHeader(h, api.HeaderDigest)
	if err != nil {
		return nil, err
	}
	id, name := `"signature";req`, api.HeaderSignature
	if len(r.Header.Values(name)) == 0 {
		id, name = `"content-digest";req`, api.HeaderDigest
	}
	binding, err := singleHeader(r.Header, name)
	if err != nil {
		return nil, err
	}
	return []component{
		{`"@status"`, strconv.Itoa(status)},
		{`"content-digest"`, bodyDigest},
		{`"@method";req`, method(r)},
		{`"@path";req`, signedPath(r)},
		{id, binding},
	}, nil
}
