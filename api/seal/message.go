package seal

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// Requests and responses are signed with a fixed profile of RFC 9421 in which
// the message determines the covered components and their order. A verifier
// therefore rebuilds Signature-Input and compares it, instead of parsing an
// untrusted component list. See PROTOCOL.md, "Signed requests".

// signatureLabel prefixes the values of the signature headers.
const signatureLabel = "beckon="

// Signature tags prevent a request signature from being used for a response,
// and vice versa.
const (
	tagAgent  = "beckon-agent"
	tagServer = "beckon-server"
)

// A component is one line of the signature base. id is quoted as it appears in
// Signature-Input.
type component struct{ id, value string }

// signatureParams holds the signature parameters of RFC 9421, section 2.3.
type signatureParams struct {
	created int64
	nonce   string // requests only
	key     string
	tag     string
}

// input returns the Signature-Input value without its label.
func (p signatureParams) input(covered []component) string {
	ids := make([]string, len(covered))
	for i, c := range covered {
		ids[i] = c.id
	}
	nonce := ""
	if p.tag == tagAgent {
		nonce = fmt.Sprintf(`;nonce="%s"`, p.nonce)
	}
	return fmt.Sprintf(`(%s);created=%d%s;keyid="%s";alg="ed25519";tag="%s"`, strings.Join(ids, " "),
		p.created, nonce, p.key, p.tag)
}

// signatureBase returns the bytes to sign (RFC 9421, section 2.5).
func signatureBase(covered []component, input string) []byte {
	var b bytes.Buffer
	for _, c := range covered {
		fmt.Fprintf(&b, "%s: %s\n", c.id, c.value)
	}
	fmt.Fprintf(&b, `"@signature-params": %s`, input)
	return b.Bytes()
}

// sign sets the Signature-Input and Signature headers.
func (p signatureParams) sign(h http.Header, covered []component, key ed25519.PrivateKey) {
	input := p.input(covered)
	signature := ed25519.Sign(key, signatureBase(covered, input))
	h.Set(api.HeaderSignatureInput, signatureLabel+input)
	h.Set(api.HeaderSignature, signatureLabel+":"+base64.StdEncoding.EncodeToString(signature)+":")
}

var signatureParamsPattern = regexp.MustCompile(
	`;created=(\d{1,12})(?:;nonce="([A-Za-z0-9_-]{16,64})")?;keyid="([0-9a-f]{16,64})";`)

// parseSignature parses the signature headers and checks that they specify
// exactly the given components and tag.
func parseSignature(h http.Header, covered []component, tag string) (p signatureParams, signature []byte, err error) {
	text, err := singleHeader(h, api.HeaderSignatureInput)
	if err != nil {
		return p, nil, err
	}
	match := signatureParamsPattern.FindStringSubmatch(text)
	if match == nil {
		return p, nil, api.Errorf(api.SignatureInvalid,
			"%s: created, nonce or keyid is missing, malformed or out of order",
			api.HeaderSignatureInput)
	}
	p = signatureParams{nonce: match[2], key: match[3], tag: tag}
	p.created, err = strconv.ParseInt(match[1], 10, 64)
	if err != nil || text != signatureLabel+p.input(covered) {
		return p, nil, api.Errorf(api.SignatureInvalid,
			"%s for this message must be %s",
			api.HeaderSignatureInput, signatureLabel+p.input(covered))
	}
	if text, err = singleHeader(h, api.HeaderSignature); err != nil {
		return p, nil, err
	}
	text, hasLabel := strings.CutPrefix(text, signatureLabel+":")
	text, hasSuffix := strings.CutSuffix(text, ":")
	signature, err = base64.StdEncoding.Strict().DecodeString(text)
	if !hasLabel || !hasSuffix || err != nil {
		return p, nil, api.Errorf(api.SignatureInvalid,
			"%s must be exactly %s:…: enclosing 64 base64-encoded bytes",
			api.HeaderSignature, signatureLabel)
	}
	return p, signature, nil
}

// verify reports whether signature is valid for key.
func (p signatureParams) verify(covered []component, signature []byte, key ed25519.PublicKey) bool {
	return ed25519.Verify(key, signatureBase(covered, p.input(covered)), signature)
}

// createdAt returns the signing time claimed by the signer.
func (p signatureParams) createdAt() time.Time { return time.Unix(p.created, 0).UTC() }

// singleHeader returns the value of a header. It returns [api.SignatureInvalid]
// if the header is missing, repeated or could be normalized to a different
// value.
func singleHeader(h http.Header, name string) (string, error) {
	values := h.Values(name)
	if len(values) != 1 || values[0] == "" {
		return "", api.Errorf(api.SignatureInvalid, "%s must appear exactly once in a signed message", name)
	}
	value := values[0]
	if strings.Trim(value, " ") != value ||
		strings.ContainsFunc(value, func(r rune) bool { return r < ' ' || r > '~' }) {
		return "", api.Errorf(api.SignatureInvalid,
			"%s must be printable ASCII without surrounding whitespace",
			name)
	}
	return value, nil
}

// agentPathPrefix starts every agent API path. Anything before it is a base
// path that a reverse proxy strips, so it is not signed.
const agentPathPrefix = "/agent/v1/"

func signedPath(r *http.Request) string {
	path := r.URL.EscapedPath()
	return path[max(strings.Index(path, agentPathPrefix), 0):]
}

func method(r *http.Request) string { return cmp.Or(r.Method, http.MethodGet) }

// digest returns the Content-Digest header value for body.
func digest(body []byte) string {
	sum := sha256.Sum256(body)
	return api.Digest(sum[:])
}

// bufferBody reads up to [api.MaxBody] bytes from *body and replaces it with a
// reader over the same bytes.
func bufferBody(body *io.ReadCloser) ([]byte, error) {
	if *body == nil {
		return nil, nil
	}
	defer (*body).Close()
	data, err := io.ReadAll(io.LimitReader(*body, api.MaxBody+1))
	if err != nil {
		return nil, api.Errorf(api.Invalid, "failed to read the body").WithCause(err)
	}
	if len(data) > api.MaxBody {
		return nil, api.Errorf(api.TooLarge, "the body is larger than %d bytes", api.MaxBody)
	}
	*body = http.NoBody // avoids chunked encoding of an empty body
	if len(data) > 0 {
		*body = io.NopCloser(bytes.NewReader(data))
	}
	return data, nil
}

// checkBody buffers the body and verifies it against the Content-Digest header.
func checkBody(h http.Header, body *io.ReadCloser) error {
	data, err := bufferBody(body)
	if err != nil {
		return err
	}
	if want, err := singleHeader(h, api.HeaderDigest); err != nil || want != digest(data) {
		return api.Errorf(api.SignatureInvalid,
			"%s does not match the received body, whose digest is %s",
			api.HeaderDigest, digest(data))
	}
	return nil
}
