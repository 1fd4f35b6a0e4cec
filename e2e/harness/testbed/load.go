package testbed

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/connectproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// Transport returns an HTTP/1.1 transport that sends every request to the node. It
// trusts the node's internal CA.
func (b *Ingress) Transport() *http.Transport {
	b.t.Helper()
	return b.TransportTo(b.Node.ID, b.Engine.Network.InternalIP)
}

// TransportTo is like [Ingress.Transport] for any node, whose address is ip.
func (b *Testbed) TransportTo(node, ip string) *http.Transport {
	b.t.Helper()
	return b.transport(node, new(net.Dialer).DialContext, ip)
}

// transport returns a transport that connects to ip with dial.
func (b *Testbed) transport(node string, dial connectproxy.DialFunc, ip string) *http.Transport {
	b.t.Helper()
	roots := x509.NewCertPool()
	ingress := testfleet.Must(b.Server, api.GetNodeIngress, api.NodeRequest{Node: node})
	roots.AppendCertsFromPEM([]byte(ingress.InternalCA))
	t := &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: roots}, MaxIdleConnsPerHost: 100, ResponseHeaderTimeout: wait.Timeout,
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			_, port, _ := net.SplitHostPort(address)
			return dial(ctx, network, net.JoinHostPort(ip, port))
		},
	}
	b.t.Cleanup(t.CloseIdleConnections)
	return t
}

// LoadResult summarizes the requests of [StartLoad].
type LoadResult struct {
	Sent     int
	Failures []string
	Versions map[string]int // number of successful responses, by the echo app's $VERSION
	Delayed  int            // requests that took over 250 ms longer than the app was asked to wait
	MaxDelay time.Duration  // longest response time, excluding that wait
}

// StartLoad calls the package-level [StartLoad] with 200 requests per second.
func (b *Ingress) StartLoad(plainHost, tlsHost string) (stop func() LoadResult) {
	return StartLoad(b.t, b.Transport(), 200, plainHost, tlsHost)
}

// StartLoad sends requests to the echo app until stop is called. It mixes GET and
// POST, reused and new connections, plain HTTP, HTTP/1.1 and HTTP/2 over TLS, and
// slow requests. No request is retried.
func StartLoad(
	t testing.TB, base *http.Transport, perSecond int, plainHost, tlsHost string,
) (stop func() LoadResult) {
	reused, fresh, http2 := base.Clone(), base.Clone(), base.Clone()
	fresh.DisableKeepAlives = true
	http2.Protocols = new(http.Protocols)
	http2.Protocols.SetHTTP2(true)
	clients := []struct {
		transport *http.Transport
		url       string
	}{
		{reused, "http://" + plainHost},
		{fresh, "http://" + plainHost},
		{reused, "https://" + tlsHost},
		{fresh, "https://" + tlsHost},
		{http2, "https://" + tlsHost},
	}
	var wg sync.WaitGroup
	var mu sync.Mutex
	result := LoadResult{Versions: map[string]int{}}
	send := func(i int) {
		client, method := clients[i%len(clients)], []string{http.MethodGet, http.MethodPost}[i%2]
		start, delay := time.Now(), time.Duration(0)
		if i%21 == 0 {
			delay = 1500 * time.Millisecond
		}
		version, err := sendEchoRequest(client.transport, method,
			fmt.Sprintf("%s/?delay=%s", client.url, delay), fmt.Sprint(i))
		excess := time.Since(start) - delay
		mu.Lock()
		defer mu.Unlock()
		result.Sent++
		if result.MaxDelay = max(result.MaxDelay, excess); excess > 250*time.Millisecond {
			result.Delayed++
		}
		if err != nil {
			result.Failures = append(result.Failures,
				fmt.Sprintf("%s: %s %s: %v", start.Format(time.StampMilli), method, client.url, err))
			return
		}
		result.Versions[version]++
	}
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Minute)
	wg.Go(func() {
		for i, start := 0, time.Now(); ctx.Err() == nil; i++ {
			wg.Go(func() { send(i) })
			time.Sleep(time.Until(start.Add(time.Duration(i+1) * time.Second / time.Duration(perSecond))))
		}
	})
	stop = func() LoadResult {
		cancel()
		wg.Wait()
		reused.CloseIdleConnections()
		http2.CloseIdleConnections()
		return result
	}
	t.Cleanup(func() { stop() })
	return stop
}

// sendEchoRequest sends one request to the echo app, checks that the response repeats
// the body, and returns the version that the app reported.
func sendEchoRequest(t *http.Transport, method, url, body string) (version string, err error) {
	if method == http.MethodGet {
		body = ""
	}
	// net/http never retries a request whose body it cannot rewind.
	req, err := http.NewRequest(method, url, io.NopCloser(strings.NewReader(body)))
	if err != nil {
		return "", err
	}
	req.ContentLength = int64(len(body))
	res, err := t.RoundTrip(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	data, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != http.StatusOK || !strings.HasSuffix(string(data), " / "+body) {
		return "", fmt.Errorf("%s %s: %q (read error: %v)", res.Proto, res.Status, data, err)
	}
	version, _, _ = strings.Cut(string(data), " ")
	return version, nil
}
