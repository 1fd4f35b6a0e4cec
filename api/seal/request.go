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

// SignRequest signs r with the node's identity key, as the last step before it
// is sent: all headers that say something must be there. The body is read and
// put back. now is the server's time, as well as the node knows it. Each try
// needs a signature of its own: the server takes none twice.
func SignRequest(r *http.Request, key ed25519.PrivateKey, now time.Time) error {
	body, err := buffer(&r.Body)
	if err != nil {
		return err
	}
	if r.Body != nil {
		r.ContentLength = int64(len(body))
		r.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(body)), nil }
	}
	r.Header.Set(api.HeaderDigest, digest(body))
	covered, err := coveredByRequest(r)
	if err != nil {
		return err
	}
	p := parameters{created: now.Unix(), nonce: rand.Text(), key: KeyHash(key.Public().(ed25519.PublicKey)), tag: tagAgent}
	p.sign(r.Header, covered, key)
	return nil
}

// SignedRequest is what a verified signature says.
type SignedRequest struct {
	Key     string    // KeyHash of the identity key that signed
	Nonce   string    // 16 to 64 letters, digits, "-" or "_"; good for one request of this key
	Created time.Time // in whole seconds; after Created + api.SignatureLife nobody need remember the nonce
}

// VerifyRequest verifies the signature of r, and only then reads its body, which
// can be read again afterwards. key finds the identity key that has a KeyHash; its
// error is handed on. now is the server's time.
//
// The other errors are api.SignatureBad; api.StaleSignature for a request that was
// signed longer than api.SignatureLife ago, and api.ClockSkew for one as far in the
// future; api.TooLarge, and api.Invalid for a body that breaks off. Whether the
// nonce is new, the caller finds out.
func VerifyRequest(r *http.Request, now time.Time, key func(hash string) (ed25519.PublicKey, error)) (s SignedRequest, err error) {
	covered, err := coveredByRequest(r)
	if err != nil {
		return s, err
	}
	p, signature, err := read(r.Header, covered, tagAgent)
	if err != nil {
		return s, err
	}
	public, err := key(p.key)
	if err != nil {
		return s, err
	}
	if !p.verifies(covered, signature, public) {
		return s, api.Errorf(api.SignatureInvalid, "the request's signature does not verify")
	}
	switch age := now.Sub(p.at()); {
	case age > api.SignatureTTL:
		return s, api.Errorf(api.StaleSignature, "the request was signed at %s and it is %s: sign it anew, by the server's clock", p.at(), now.UTC())
	case age < -api.SignatureTTL:
		return s, api.Errorf(api.ClockSkew, "the request was signed at %s and it is only %s: sign it anew, by the server's clock", p.at(), now.UTC())
	}
	if err := VerifyBody(r); err != nil {
		return s, err
	}
	return SignedRequest{Key: p.key, Nonce: p.nonce, Created: p.at()}, nil
}

// VerifyBody holds the body of r to its Content-Digest, and leaves it to be read
// again. A join, which nobody can sign yet, needs this before its answer is
// signed. The errors are those of VerifyRequest.
func VerifyBody(r *http.Request) error { return checkBody(r.Header, &r.Body) }

// coveredByRequest is what the signature of r covers. The host is left out, since
// reverse proxies rewrite it: the key was made for one cluster only.
func coveredByRequest(r *http.Request) ([]component, error) {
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
		value, err := single(r.Header, header.name)
		if err != nil {
			return nil, err
		}
		covered = append(covered, component{header.id, value})
	}
	return covered, nil
}
