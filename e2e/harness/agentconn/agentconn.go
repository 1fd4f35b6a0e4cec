// Package agentconn lets a test connect to the agent API with the credentials
// of a node that has joined.
package agentconn

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
)

// Identity is the subset of an agent's identity file that is needed to connect.
// Keys and certificates are PEM-encoded.
type Identity struct {
	NodeID      string   `json:"node_id"`
	Key         string   `json:"key"`
	Certificate string   `json:"certificate"`
	CAs         []string `json:"cas"`
	Server      string   `json:"server"`
}

// ReadIdentity reads the only identity file in an agent's state directory.
func ReadIdentity(t testing.TB, stateDir string) (id Identity) {
	t.Helper()
	names, err := fs.Glob(os.DirFS(stateDir), "identity-*.json")
	if err != nil || len(names) != 1 {
		t.Fatalf("found %d identity files in %s (error: %v), want 1", len(names), stateDir, err)
	}
	data, err := os.ReadFile(filepath.Join(stateDir, names[0]))
	if err == nil {
		err = json.Unmarshal(data, &id)
	}
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// TLSConfig returns a client configuration that presents the node's certificate
// and pins the fleet CA.
func TLSConfig(t testing.TB, stateDir string) *tls.Config {
	t.Helper()
	id := ReadIdentity(t, stateDir)
	ca, err := seal.ParseCertificate(id.CAs[0])
	if err != nil {
		t.Fatal(err)
	}
	pair, err := tls.X509KeyPair([]byte(id.Certificate), []byte(id.Key))
	if err != nil {
		t.Fatal(err)
	}
	config := client.PinnedTLS(time.Now, seal.PinOf(ca))
	config.Certificates = []tls.Certificate{pair}
	return config
}

// Transport returns an HTTP transport that authenticates as the node and dials
// with cfg.Dial.
func Transport(t *testing.T, cfg agent.Config) *http.Transport {
	t.Helper()
	config := TLSConfig(t, cfg.StateDir)
	return &http.Transport{DialContext: cfg.Dial, TLSClientConfig: config, ForceAttemptHTTP2: true}
}

// ReadStream opens the event stream and sends the data of each event on the
// returned channel, which is closed when the stream ends. If the stream fails
// before it is canceled, the last value is the error text.
func ReadStream(t *testing.T, transport http.RoundTripper, serverURL string) (events chan string, cancel func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	r, err := http.NewRequestWithContext(ctx, "GET", serverURL+api.Stream.Path, nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := transport.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	if resp.StatusCode != http.StatusOK {
		text, err := io.ReadAll(resp.Body)
		t.Fatalf("open stream: status %d, want 200; body %s (error: %v)", resp.StatusCode, text, err)
	}
	events = make(chan string, 2000)
	go func() {
		defer close(events)
		defer resp.Body.Close()
		lines := bufio.NewScanner(resp.Body)
		for lines.Scan() {
			// Skip events without a payload.
			if data, ok := strings.CutPrefix(lines.Text(), "data: "); ok && data != "{}" {
				events <- data
			}
		}
		if lines.Err() != nil && ctx.Err() == nil {
			events <- lines.Err().Error()
		}
	}()
	return events, cancel
}
