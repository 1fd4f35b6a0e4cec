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

// ProbeResult is who answers where the server should be. Nothing of it is believed but Time.
type ProbeResult struct {
	Response   *http.Response // its head
	SentAt     time.Time      // by our clock
	ServerTime time.Time      // the server's, where its word proves itself by the pin; else zero
}

// Probe asks for the trust document, whatever certificate is shown.
func (l *Link) Probe(ctx context.Context) (s ProbeResult, err error) {
	l.mu.Lock()
	conns, pins, server := l.conns, l.pins, l.cfg.Server
	l.mu.Unlock()
	transport := l.cfg.transport(conns, &tls.Config{MinVersion: tls.VersionTLS12, InsecureSkipVerify: true}, l.old.Load())
	defer transport.CloseIdleConnections()
	way := witness{l.wrap(transport), &s}
	nonce := rand.Text()
	s.SentAt = l.cfg.Clock()
	e, err := client.Call(ctx, client.New(server, way, l.cfg.header()), api.GetTrust, api.TrustRequest{Nonce: nonce})
	if err != nil {
		return s, err
	}
	for _, pin := range pins {
		if _, doc, err := seal.OpenTrust(e, "", pin); err == nil && doc.Nonce == nonce {
			s.ServerTime = doc.ServerTime
		}
	}
	return s, nil
}

// witness keeps who answered.
type witness struct {
	http.RoundTripper
	seen *ProbeResult
}

func (w witness) RoundTrip(r *http.Request) (*http.Response, error) {
	answer, err := w.RoundTripper.RoundTrip(r)
	w.seen.Response = answer
	return answer, err
}

// ProbeStream opens a stream like the one that wakes nodes, over HTTP/1.1 only where old says
// so. It begins after a while, and lives for another.
func (l *Link) ProbeStream(ctx context.Context, old bool, after, hold time.Duration, on func(event string, data []byte)) error {
	target := fmt.Sprintf("%s?delay_s=%d&duration_s=%d", api.ProbeStream.Path, int(after.Seconds()), int(hold.Seconds()))
	_, err := l.listen(ctx, old, target, after+openTimeout, on)
	return err
}
