package serverclient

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
func (c *Client) Probe(ctx context.Context) (result ProbeResult, err error) {
	c.mu.Lock()
	conns, pins, server := c.conns, c.pins, c.cfg.Server
	c.mu.Unlock()
	config := &tls.Config{MinVersion: tls.VersionTLS12, InsecureSkipVerify: true}
	transport := c.cfg.transport(conns, config, c.http1.Load())
	defer transport.CloseIdleConnections()
	rt := responseRecorder{c.wrap(transport), &result}
	nonce := rand.Text()
	result.SentAt = c.cfg.Clock()
	apiClient := client.New(server, rt, c.cfg.header())
	envelope, err := client.Call(ctx, apiClient, api.GetTrust, api.TrustRequest{Nonce: nonce})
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
func (c *Client) ProbeStream(
	ctx context.Context, http1 bool, delay, duration time.Duration, onEvent func(event string, data []byte),
) error {
	target := fmt.Sprintf("%s?delay_s=%d&duration_s=%d", api.ProbeStream.Path,
		int(delay.Seconds()), int(duration.Seconds()))
	_, err := c.listen(ctx, http1, target, delay+openTimeout, onEvent)
	return err
}
