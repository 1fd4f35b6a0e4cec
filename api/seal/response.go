package seal

import (
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// SignResponse signs the answer to r: its status, its body as it is sent, and which
// request it answers. It writes to h, the answer's headers. now is the server's
// time, which the node learns from it. The error is api.SignatureBad where r has
// neither a signature nor a Content-Digest, so that no answer can be bound to it.
func (s Signer) SignResponse(h http.Header, r *http.Request, status int, body []byte, now time.Time) error {
	if r.Method == http.MethodHead {
		body = nil // net/http does not send what a handler writes
	}
	h.Set(api.HeaderDigest, digest(body))
	covered, err := coveredByAnswer(h, r, status)
	if err != nil {
		return err
	}
	parameters{created: now.Unix(), key: s.ID, tag: tagServer}.sign(h, covered, s.Private)
	return nil
}

// VerifyResponse verifies that answer is the server's, and to r as r was
// sent. The body can be read again afterwards. signed is when, by the server's
// clock, in whole seconds. After an error nothing of the answer may be believed:
// it is weather, so the error has no code that could pass for the server's.
func VerifyResponse(answer *http.Response, r *http.Request, keys Keys) (signed time.Time, err error) {
	if signed, err = verifyAnswer(answer, r, keys); err != nil {
		return time.Time{}, fmt.Errorf("the answer is not what the server signed: %v", err)
	}
	return signed, nil
}

func verifyAnswer(answer *http.Response, r *http.Request, keys Keys) (signed time.Time, err error) {
	covered, err := coveredByAnswer(answer.Header, r, answer.StatusCode)
	if err != nil {
		return signed, err
	}
	p, signature, err := read(answer.Header, covered, tagServer)
	if err != nil {
		return signed, err
	}
	if key, known := keys[p.key]; !known || !p.verifies(covered, signature, key) {
		return signed, api.Errorf(api.SignatureInvalid, "the signature does not verify")
	}
	return p.at(), checkBody(answer.Header, &answer.Body)
}

// coveredByAnswer is what the signature of an answer to r covers. The signature
// of a request is like no other. A join has none: there it is the digest of the
// body, which is sealed, and so never the same twice.
func coveredByAnswer(h http.Header, r *http.Request, status int) ([]component, error) {
	body, err := single(h, api.HeaderDigest)
	if err != nil {
		return nil, err
	}
	id, name := `"signature";req`, api.HeaderSignature
	if len(r.Header.Values(name)) == 0 {
		id, name = `"content-digest";req`, api.HeaderDigest
	}
	asked, err := single(r.Header, name)
	if err != nil {
		return nil, err
	}
	return []component{
		{`"@status"`, strconv.Itoa(status)},
		{`"content-digest"`, body},
		{`"@method";req`, method(r)},
		{`"@path";req`, signedPath(r)},
		{id, asked},
	}, nil
}
