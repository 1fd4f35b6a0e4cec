package agentconn

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"io"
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

// Identity is what a test reads of a node's state folder, to speak for it.
type Identity struct {
	Key         string   `json:"key"`
	Certificate string   `json:"certificate"`
	CAs         []string `json:"cas"`
	Server      string   `json:"server"`
}

func ReadIdentity(t testing.TB, stateDir string) (id Identity) {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(stateDir, "identity-*.json"))
	if err != nil || len(names) != 1 {
		t.Fatalf("%d identities in %s, %v", len(names), stateDir, err)
	}
	text, err := os.ReadFile(names[0])
	if err == nil {
		err = json.Unmarshal(text, &id)
	}
	if err != nil {
		t.Fatal(err)
	}
	return id
}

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

// Transport speaks for a node as its agent would.
func Transport(t *testing.T, cfg agent.Config) *http.Transport {
	t.Helper()
	config := TLSConfig(t, cfg.StateDir)
	return &http.Transport{DialContext: cfg.Dial, TLSClientConfig: config, ForceAttemptHTTP2: true}
}

// ReadStream reads the data of a stream's events, until it ends. That it was cut off
// is the last of them, unless that was us.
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
		t.Fatalf("the stream is answered with %d, %s, %v", resp.StatusCode, text, err)
	}
	events = make(chan string, 2000)
	go func() {
		defer close(events)
		defer resp.Body.Close()
		lines := bufio.NewScanner(resp.Body)
		for lines.Scan() {
			if data, ok := strings.CutPrefix(lines.Text(), "data: "); ok && data != "{}" { // which says nothing but its name
				events <- data
			}
		}
		if lines.Err() != nil && ctx.Err() == nil {
			events <- lines.Err().Error()
		}
	}()
	return events, cancel
}
