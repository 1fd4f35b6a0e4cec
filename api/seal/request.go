package seal

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"io"
	"net/http"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// SignRequest signs r with the node's identity key. Call it after all other
// headers are set. It buffers the body and leaves it readable. now is the
// node's estimate of the server's time. Each attempt must be signed separately,
// because the server rejects replays. See PROTOCOL.md, "Signed requests".
func SignRequest(r *http.Request, key ed25519.PrivateKey, now time.Time) error {
	body, err := bufferBody(&r.Body)
	if err != nil {
		return err
	}
	if r.Body != nil {
		r.ContentLength = int64(len(body))
		r.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(body)), nil }
	}
	r.Header.Set(api.HeaderDigest, digest(body))
	covered, err := requestComponents(r)
	if err != nil {
		return err
	}
	p := signatureParams{
		created: now.Unix(), nonce: rand.Text(), key: KeyHash(key.Public().(ed25519.PublicKey)), tag: tagAgent,
	}
	p.sign(r.Header, covered, key)
	return nil
}

// SignedRequest holds the parameters of a verified request signature.
type SignedRequest struct {
	Key     string    // KeyHash of the signer's identity key
	Nonce   string    // 16 to 64 letters, digits, "-" or "_"; single-use per key
	Created time.Time // whole seconds; the nonce must be remembered until Created + api.SignatureTTL
}

// VerifyRequest verifies r's signature and then its body, which remains
// readable. lookupKey returns the identity key with a given [KeyHash]; its
// errors are returned unchanged. now is the server's time. The caller must
// check the nonce for replays.
//
// It returns [api.SignatureInvalid] for a bad signature or digest,
// [api.StaleSignature] or [api.ClockSkew] if the signing time is more than
// [api.SignatureTTL] in the past or future, [api.TooLarge] for an oversized
// body, and [api.Invalid] for a truncated one.
func VerifyRequest(
	r *http.Request, now time.Time, lookupKey func(hash string) (ed25519.PublicKey, error),
) (s SignedRequest, err error) {
	covered, err := requestComponents(r)
	if err != nil {
		return s, err
	}
	p, signature, err := parseSignature(r.Header, covered, tagAgent)
	if err != nil {
		return s, err
	}
	public, err := lookupKey(p.key)
	if err != nil {
		return s, err
	}
	if !p.verify(covered, signature, public) {
		return s, api.Errorf(api.SignatureInvalid, "the request's signature does not verify")
	}
	switch age := now.Sub(p.createdAt()); {
	case age > api.SignatureTTL:
		return s, api.Errorf(api.StaleSignature,
			"request signature has expired (signed at %s, server time %s); sign it again using "+
				"the server's time",
			p.createdAt(), now.UTC())
	case age < -api.SignatureTTL:
		return s, api.Errorf(api.ClockSkew,
			"request signature is in the future (signed at %s, server time %s); sign it again "+
				"using the server's time",
			p.createdAt(), now.UTC())
	}
	if err := VerifyBody(r); err != nil {
		return s, err
	}
	return SignedRequest{Key: p.key, Nonce: p.nonce, Created: p.createdAt()}, nil
}

// VerifyBody verifies r's body against its Content-Digest and leaves it
// readable. Joins are unsigned, so the server must call it before signing a
// join response. Errors are the same as for [VerifyRequest].
func VerifyBody(r *http.Request) error { return checkBody(r.Header, &r.Body) }

// requestComponents returns the components covered by a request signature. The
// host is excluded because reverse proxies rewrite it. That is safe because an
// identity key is valid in only one fleet.
func requestComponents(r *http.Request) ([]component, error) {
	covered := []component{
		{`"@method"`, method(r)}, {`"@path"`, signedPath(r)}, {`"@query"`, "?" + r.URL.RawQuery},
	}
	for _, header := range []struct {
		id, name string
		optional bool
	}{
		{`"content-digest"`, api.HeaderDigest, false},
		{`"x-protocol"`, api.HeaderProtocol, false},
		{`"x-agent-version"`, api.HeaderAgentVersion, false},
		{`"x-agent-session"`, api.HeaderAgentSession, false},
		{`"content-type"`, "Content-Type", true},
		{`"content-encoding"`, "Content-Encoding", true},
		{`"if-none-match"`, "If-None-Match", true},
		{`"range"`, "Range", true},
	} {
		if header.optional && len(r.Header.Values(header.name)) == 0 {
			continue
		}
		value, err := singleHeader(r.Header, header.name)
		if err != nil {
			return nil, err
		}
		covered = append(covered, component{header.id, value})
	}
	return covered, nil
}
