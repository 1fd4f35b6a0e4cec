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

// Requests and answers are signed as RFC 9421 has it, in one spelling (PROTOCOL.md
// section 3.4): what is covered and in which order follows from the message. So
// whoever verifies writes Signature-Input anew and compares, and takes no foreign
// list apart.

// label names our one signature in the headers.
const label = "beckon="

// The tags keep a signature of one direction from passing for the other's.
const (
	tagAgent  = "beckon-agent"
	tagServer = "beckon-server"
)

// A component is a line of what is signed: its identifier as Signature-Input has
// it, and its value.
type component struct{ id, value string }

// parameters are what a signature says of itself.
type parameters struct {
	created int64
	nonce   string // of a request only
	key     string
	tag     string
}

// input is Signature-Input without its label.
func (p parameters) input(covered []component) string {
	ids := make([]string, len(covered))
	for i, c := range covered {
		ids[i] = c.id
	}
	nonce := ""
	if p.tag == tagAgent {
		nonce = fmt.Sprintf(`;nonce="%s"`, p.nonce)
	}
	return fmt.Sprintf(`(%s);created=%d%s;keyid="%s";alg="ed25519";tag="%s"`, strings.Join(ids, " "), p.created, nonce, p.key, p.tag)
}

// base is what is signed (RFC 9421 section 2.5).
func base(covered []component, input string) []byte {
	var b bytes.Buffer
	for _, c := range covered {
		fmt.Fprintf(&b, "%s: %s\n", c.id, c.value)
	}
	fmt.Fprintf(&b, `"@signature-params": %s`, input)
	return b.Bytes()
}

// sign writes the two headers of a signature.
func (p parameters) sign(h http.Header, covered []component, key ed25519.PrivateKey) {
	input := p.input(covered)
	signature := ed25519.Sign(key, base(covered, input))
	h.Set(api.HeaderSignatureInput, label+input)
	h.Set(api.HeaderSignature, label+":"+base64.StdEncoding.EncodeToString(signature)+":")
}

var said = regexp.MustCompile(`;created=(\d{1,12})(?:;nonce="([A-Za-z0-9_-]{16,64})")?;keyid="([0-9a-f]{16,64})";`)

// read takes the two headers apart that sign wrote for a message of that tag.
func read(h http.Header, covered []component, tag string) (p parameters, signature []byte, err error) {
	text, err := single(h, api.HeaderSignatureInput)
	if err != nil {
		return p, nil, err
	}
	found := said.FindStringSubmatch(text)
	if found == nil {
		return p, nil, api.Errorf(api.SignatureInvalid, "%s lacks created, nonce or keyid, or has them in another order or form", api.HeaderSignatureInput)
	}
	p = parameters{nonce: found[2], key: found[3], tag: tag}
	if p.created, err = strconv.ParseInt(found[1], 10, 64); err != nil || text != label+p.input(covered) {
		return p, nil, api.Errorf(api.SignatureInvalid, "%s of this message must be %s", api.HeaderSignatureInput, label+p.input(covered))
	}
	if text, err = single(h, api.HeaderSignature); err != nil {
		return p, nil, err
	}
	text, labelled := strings.CutPrefix(text, label+":")
	text, closed := strings.CutSuffix(text, ":")
	signature, err = base64.StdEncoding.Strict().DecodeString(text)
	if !labelled || !closed || err != nil {
		return p, nil, api.Errorf(api.SignatureInvalid, "%s must be %s:…: with 64 bytes in base64, and nothing else", api.HeaderSignature, label)
	}
	return p, signature, nil
}

// verifies reports whether the signature is that of key.
func (p parameters) verifies(covered []component, signature []byte, key ed25519.PublicKey) bool {
	return ed25519.Verify(key, base(covered, p.input(covered)), signature)
}

// at is when the signature was made, by the clock of who made it.
func (p parameters) at() time.Time { return time.Unix(p.created, 0).UTC() }

// single is the one value of a header. What is absent, stands there twice or
// could be read in two ways is api.SignatureBad.
func single(h http.Header, name string) (string, error) {
	values := h.Values(name)
	if len(values) != 1 || values[0] == "" {
		return "", api.Errorf(api.SignatureInvalid, "%s must be there once in a signed message", name)
	}
	value := values[0]
	if strings.Trim(value, " ") != value || strings.ContainsFunc(value, func(r rune) bool { return r < ' ' || r > '~' }) {
		return "", api.Errorf(api.SignatureInvalid, "%s must be printable ASCII without blanks around it", name)
	}
	return value, nil
}

// agentPaths is how the path of each agent's call begins. What stands before it
// belongs to a proxy, which strips it, and is not signed.
const agentPaths = "/agent/v1/"

func signedPath(r *http.Request) string {
	path := r.URL.EscapedPath()
	return path[max(strings.Index(path, agentPaths), 0):]
}

func method(r *http.Request) string { return cmp.Or(r.Method, http.MethodGet) }

// digest is the Content-Digest of a body as it is sent.
func digest(body []byte) string {
	sum := sha256.Sum256(body)
	return api.Digest(sum[:])
}

// buffer reads a body of at most api.MaxBody, and leaves it to be read again.
func buffer(body *io.ReadCloser) ([]byte, error) {
	if *body == nil {
		return nil, nil
	}
	defer (*body).Close()
	text, err := io.ReadAll(io.LimitReader(*body, api.MaxBody+1))
	if err != nil {
		return nil, api.Errorf(api.Invalid, "the body could not be read to its end").WithCause(err)
	}
	if len(text) > api.MaxBody {
		return nil, api.Errorf(api.TooLarge, "the body is larger than %d bytes", api.MaxBody)
	}
	if *body = http.NoBody; len(text) > 0 { // any other body of no bytes is sent in chunks
		*body = io.NopCloser(bytes.NewReader(text))
	}
	return text, nil
}

// checkBody buffers a body and holds it to its Content-Digest.
func checkBody(h http.Header, body *io.ReadCloser) error {
	text, err := buffer(body)
	if err != nil {
		return err
	}
	if want, err := single(h, api.HeaderDigest); err != nil || want != digest(text) {
		return api.Errorf(api.SignatureInvalid, "%s must be %s for the body that came", api.HeaderDigest, digest(text))
	}
	return nil
}
