package serverclient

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

// signingTransport signs requests and verifies responses. A response that the
// server did not sign is treated as an error from an intermediary, such as a proxy.
// See PROTOCOL.md, "Signed requests".
type signingTransport struct {
	http.RoundTripper
	client *Client
	key    ed25519.PrivateKey
}

// maxResends allows a retry for every connection in the idle pool, since all of
// them may be stale.
const maxResends = http.DefaultMaxIdleConnsPerHost

// RoundTrip signs each attempt separately. It retries whenever net/http would,
// and once more if the server rejects the signature as a replay or because of
// its timestamp. That rejection carries the server's time, which the new
// signature uses.
func (s signingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resends, rejected := 0, false
	for body := r.Body; ; {
		attempt := r.Clone(r.Context())
		attempt.Body = body
		resp, err := s.signAndSend(attempt)
		switch {
		case errors.Is(err, errResend) && resends < maxResends:
			resends++
		case err == nil && !rejected && needsNewSignature(resp):
			rejected = true
		default:
			return resp, err
		}
		if attempt.GetBody != nil {
			if body, err = attempt.GetBody(); err != nil {
				return nil, err
			}
		}
	}
}

func (s signingTransport) signAndSend(r *http.Request) (*http.Response, error) {
	r.Header.Set("Accept-Encoding", "identity") // transparent decompression would change the signed bytes
	sentAt := s.client.cfg.Clock()
	if err := seal.SignRequest(r, s.key, s.client.Now()); err != nil {
		return nil, err
	}
	resp, err := s.RoundTripper.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	decompress(resp)
	if isSignatureExempt(r.URL.Path, resp) {
		return resp, nil
	}
	signedAt, err := client.VerifyResponse(resp, r, s.client.cfg.Keys.SigningKeys())
	if err != nil {
		return nil, err
	}
	s.client.clampOffset(signedAt, sentAt)
	return resp, nil
}

// chunkInterval is the minimum time between chunk requests, across all transfers,
// while requests are signed because a proxy intercepts TLS. The server accepts 4096
// signed requests per minute from a node, and some must remain for heartbeats. With
// chunks of 896 KiB, this interval allows about 36 MB/s.
const chunkInterval = 25 * time.Millisecond

// ThrottleChunk waits until the next request of a chunked transfer may start, or
// until ctx is done.
func (c *Client) ThrottleChunk(ctx context.Context) {
	if c.InterceptingProxy() == nil {
		return
	}
	c.mu.Lock()
	wait := max(0, time.Until(c.nextChunk))
	c.nextChunk = time.Now().Add(wait + chunkInterval)
	c.mu.Unlock()
	select {
	case <-ctx.Done():
	case <-time.After(wait):
	}
}

// decompress undoes gzip compression added by a proxy, because the signature
// covers the bytes that the server sent.
func decompress(resp *http.Response) {
	if resp.Header.Get("Content-Encoding") == "gzip" {
		resp.Header.Del("Content-Encoding")
		resp.Body, resp.ContentLength = &lazyGzipReader{ReadCloser: resp.Body}, -1
	}
}

// lazyGzipReader defers reading the gzip header until the first Read, because
// the first byte may take a long time to arrive.
type lazyGzipReader struct {
	io.ReadCloser
	gz *gzip.Reader
}

func (r *lazyGzipReader) Read(b []byte) (n int, err error) {
	if r.gz == nil {
		if r.gz, err = gzip.NewReader(r.ReadCloser); err != nil {
			return 0, err
		}
	}
	return r.gz.Read(b)
}

// isSignatureExempt reports whether resp is an event stream or a file, which
// the server does not sign. Events only trigger fetches, and files are checked
// against the digest in a signed command.
func isSignatureExempt(path string, resp *http.Response) bool {
	mediaType, _, err := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	files, _, _ := strings.Cut(api.GetFile.Path, "{")
	transfers, _, _ := strings.Cut(api.GetDownload.Path, "{")
	blobs, _, _ := strings.Cut(api.GetBlob.Path, "{")
	binaries, _, _ := strings.Cut(api.GetPublicFile.Path, "{")
	streamPath := strings.HasSuffix(path, api.Stream.Path) || strings.HasSuffix(path, api.ProbeStream.Path)
	isEvents := mediaType == api.Stream.ContentType && streamPath
	isFile := mediaType == api.GetFile.ContentType && (strings.Contains(path, files) ||
		strings.Contains(path, transfers) || strings.Contains(path, blobs) || strings.Contains(path, binaries))
	return err == nil && resp.StatusCode < 300 && (isEvents || isFile)
}

// needsNewSignature reports whether the request may succeed if it is signed
// again.
func needsNewSignature(resp *http.Response) bool {
	if resp.StatusCode != http.StatusUnauthorized {
		return false
	}
	body, _ := io.ReadAll(resp.Body) // already buffered
	resp.Body = io.NopCloser(bytes.NewReader(body))
	err := client.ResponseError(resp, body)
	return errors.Is(err, api.Replayed) || errors.Is(err, api.StaleSignature) || errors.Is(err, api.ClockSkew)
}

// clampOffset corrects the clock offset using a response's signature time, which
// has one-second resolution and lies between sent and now. That gives a lower
// and an upper bound for the offset. The bounds are far apart for a long poll,
// so the offset changes only if it is outside them.
func (c *Client) clampOffset(signed, sent time.Time) {
	now := c.cfg.Clock()
	c.mu.Lock()
	defer c.mu.Unlock()
	lower, upper := signed.Sub(now), signed.Add(time.Second).Sub(sent)
	c.offset = min(max(c.offset, lower), upper)
	c.offsetKnown = true
}

// sealingTransport encrypts a join request to the server so that a
// TLS-intercepting proxy can neither read nor use the token. See PROTOCOL.md,
// "Sealed data".
type sealingTransport struct {
	http.RoundTripper
	client *Client
	pin    seal.Pin
}

// RoundTrip fetches the server's key on every attempt, because it may have been
// rotated.
func (s sealingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	trusted, doc, err := s.fetchTrust(r.Context())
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
	resp, err := s.RoundTripper.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	decompress(resp)
	if _, err := client.VerifyResponse(resp, r, trusted.Keys); err != nil {
		return nil, err
	}
	return resp, nil
}

// seal sets r's body to the encrypted join request.
func (s sealingTransport) seal(r *http.Request, doc api.TrustDocument, join []byte) error {
	if len(doc.SealingKeys) == 0 {
		return errors.New("the server has no sealing key for join requests")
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

// fetchTrust fetches the trust document, which lists the server's public keys, and
// verifies it against the CA pin.
// Error responses are unauthenticated, so they are not wrapped with %w: callers
// must not act on their error codes.
func (s sealingTransport) fetchTrust(ctx context.Context) (t seal.TrustStore, doc api.TrustDocument, err error) {
	nonce := rand.Text()
	c := client.New(s.client.cfg.Server, s.RoundTripper, s.client.cfg.header())
	e, err := client.Call(ctx, c, api.GetTrust, api.TrustRequest{Nonce: nonce})
	if isUntrustedCert(err) {
		return t, doc, err
	}
	if err == nil {
		t, doc, err = seal.VerifyTrustDocument(e, "", s.pin)
	}
	if err == nil && doc.Nonce != nonce {
		err = errors.New("stale document: nonce does not match")
	}
	if err != nil {
		return t, doc, fmt.Errorf("fetch trust document for sealed join: %v", err)
	}
	return t, doc, nil
}
