package link

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
)

// signing signs each request anew, and takes for weather what the server
// has not signed.
type signing struct {
	http.RoundTripper
	link *Link
	key  ed25519.PrivateKey
}

// RoundTrip tries once more where the server knows the signature already, as after
// a repeat of the transport's own, or knows another time, which its answer tells.
func (s signing) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Accept-Encoding", "identity") // a transport that inflates hides what was signed
	for again := true; ; again = false {
		sent := s.link.cfg.Clock()
		if err := seal.SignRequest(r, s.key, s.link.Now()); err != nil {
			return nil, err
		}
		answer, err := s.RoundTripper.RoundTrip(r)
		if err != nil {
			return nil, err
		}
		unpack(answer)
		if isHint(r.URL.Path, answer) {
			return answer, nil
		}
		signed, err := client.VerifyResponse(answer, r, s.link.cfg.Keys())
		if err != nil {
			return nil, err
		}
		s.link.bound(signed, sent)
		if !again || !signAgain(answer) {
			return answer, nil
		}
		if r.GetBody != nil {
			if r.Body, err = r.GetBody(); err != nil {
				return nil, err
			}
		}
	}
}

// unpack takes back what a proxy did that packs answers though nobody asked for it:
// the signature is of what the server sent.
func unpack(answer *http.Response) {
	if answer.Header.Get("Content-Encoding") == "gzip" {
		answer.Header.Del("Content-Encoding")
		answer.Body, answer.ContentLength = &packed{ReadCloser: answer.Body}, -1
	}
}

// packed reads what is in a gzip stream, which it opens only when it is read: the
// first byte may take long.
type packed struct {
	io.ReadCloser
	plain *gzip.Reader
}

func (p *packed) Read(b []byte) (n int, err error) {
	if p.plain == nil {
		if p.plain, err = gzip.NewReader(p.ReadCloser); err != nil {
			return 0, err
		}
	}
	return p.plain.Read(b)
}

// isHint finds what nobody signs: events only wake, and what a file must be was
// said by the command that needs it.
func isHint(path string, answer *http.Response) bool {
	kind, _, err := mime.ParseMediaType(answer.Header.Get("Content-Type"))
	files, _, _ := strings.Cut(api.GetFile.Path, "{")
	return err == nil && answer.StatusCode < 300 &&
		(kind == api.Stream.ContentType && (strings.HasSuffix(path, api.Stream.Path) || strings.HasSuffix(path, api.ProbeStream.Path)) || kind == api.GetFile.ContentType && strings.Contains(path, files))
}

// signAgain reports whether a new signature may do.
func signAgain(answer *http.Response) bool {
	if answer.StatusCode != http.StatusUnauthorized {
		return false
	}
	body, _ := io.ReadAll(answer.Body) // it is in memory
	answer.Body = io.NopCloser(bytes.NewReader(body))
	err := client.ResponseError(answer, body)
	return errors.Is(err, api.Replayed) || errors.Is(err, api.StaleSignature) || errors.Is(err, api.ClockSkew)
}

// bound corrects the server's time by an answer that it signed, to a second, after
// sent and before now. Where what is known lies between, it is the better word: an
// answer may have waited for long.
func (l *Link) bound(signed, sent time.Time) {
	now := l.cfg.Clock()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.offset, l.learned = min(max(l.offset, signed.Sub(now)), signed.Add(time.Second).Sub(sent)), true
}

// sealing seals a join to the server, so that nobody on the way can read
// the token, or join with it in this machine's place.
type sealing struct {
	http.RoundTripper
	link *Link
	pin  seal.Pin
}

// RoundTrip asks anew each time what to seal to: it may have changed.
func (s sealing) RoundTrip(r *http.Request) (*http.Response, error) {
	trusted, doc, err := s.trust(r.Context())
	if err != nil {
		return nil, err
	}
	join, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	r = r.Clone(r.Context())
	if err := s.seal(r, doc, join); err != nil {
		return nil, err
	}
	answer, err := s.RoundTripper.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	unpack(answer)
	if _, err := client.VerifyResponse(answer, r, trusted.Keys); err != nil {
		return nil, err
	}
	return answer, nil
}

// seal makes r's body one that the server alone can read.
func (s sealing) seal(r *http.Request, doc api.TrustDocument, join []byte) error {
	if len(doc.SealingKeys) == 0 {
		return errors.New("the server has no key to seal a join to")
	}
	recipient, err := seal.ParseRecipient(doc.SealingKeys[0])
	if err != nil {
		return err
	}
	req := api.JoinRequest{SealingKeyID: seal.KeyID(recipient)}
	if req.Sealed, err = seal.Seal(recipient, seal.JoinInfo(s.pin), join); err != nil {
		return err
	}
	body, err := json.Marshal(req)
	if err != nil {
		return err
	}
	sum := sha256.Sum256(body)
	r.Header.Set(api.HeaderDigest, api.Digest(sum[:]))
	r.Header.Set("Accept-Encoding", "identity")
	r.ContentLength = int64(len(body))
	r.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(body)), nil }
	r.Body, err = r.GetBody()
	return err
}

// trust asks for the document that proves itself by the pin, whoever hands it on.
// What else comes is nobody's word.
func (s sealing) trust(ctx context.Context) (t seal.TrustStore, doc api.TrustDocument, err error) {
	nonce := rand.Text()
	e, err := client.Call(ctx, client.New(s.link.cfg.Server, s.RoundTripper, s.link.cfg.header()), api.GetTrust, api.TrustRequest{Nonce: nonce})
	if stranger(err) {
		return t, doc, err
	}
	if err == nil {
		t, doc, err = seal.OpenTrust(e, "", s.pin)
	}
	if err == nil && doc.Nonce != nonce {
		err = errors.New("it is an old one")
	}
	if err != nil {
		return t, doc, fmt.Errorf("the trust document, which comes before a sealed join, was not to be had: %v", err)
	}
	return t, doc, nil
}
