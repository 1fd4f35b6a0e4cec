package link

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"net/http"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
)

// ProbeResult describes the peer at the server's address. Only ServerTime is
// authenticated.
type ProbeResult struct {
	Response   *http.Response // body already closed; nil if there was no response
	SentAt     time.Time      // local time
	ServerTime time.Time      // zero unless verified against a CA pin
}

// Probe requests the trust document (the server's signed list of CAs and keys)
// without verifying the peer's TLS certificate.
func (l *Link) Probe(ctx context.Context) (result ProbeResult, err error) {
	l.mu.Lock()
	conns, pins, server := l.conns, l.pins, l.cfg.Server
	l.mu.Unlock()
	config := &tls.Config{MinVersion: tls.VersionTLS12, InsecureSkipVerify: true}
	transport := l.cfg.transport(conns, config, l.http1.Load())
	defer transport.CloseIdleConnections()
	rt := responseRecorder{l.wrap(transport), &result}
	nonce := rand.Text()
	result.SentAt = l.cfg.Clock()
	c := client.New(server, rt, l.cfg.header())
	envelope, err := client.Call(ctx, c, api.GetTrust, api.TrustRequest{Nonce: nonce})
	if err != nil {
		return result, err
	}
	for _, pin := range pins {
		if _, doc, err := seal.VerifyTrustDocument(envelope, "", pin); err == nil && doc.Nonce == nonce {
			result.ServerTime = doc.ServerTime
		}
	}
	return result, nil
}

// responseRecorder stores the response in a ProbeResult.
type responseRecorder struct {
	http.RoundTripper
	result *ProbeResult
}

func (rec responseRecorder) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := rec.RoundTripper.RoundTrip(r)
	rec.result.Response = resp
	return resp, err
}

// ProbeStream opens a diagnostic event stream that starts after delay and lasts
// for duration. See PROTOCOL.md, "Network diagnostics".
func (l *Link) ProbeStream(
	ctx context.Context, http1 bool, delay, duration time.Duration, onEvent func(event string, data []byte),
) error {
	target := fmt.Sprintf("%s?delay_s=%d&duration_s=%d", api.ProbeStream.Path,
		int(delay.Seconds()), int(duration.Seconds()))
	_, err := l.listen(ctx, http1, target, delay+openTimeout, onEvent)
	return err
}
