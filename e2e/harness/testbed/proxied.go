package testbed

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"

	"github.com/beckon-fleet/beckon/e2e/harness/connectproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/mitmproxy"
)

// Proxied is a testbed whose node has no route to anything but a forward proxy.
// The proxy requires a password, intercepts TLS and limits request bodies to 1 MB.
// The node's engine is not configured to use it.
type Proxied struct {
	*Testbed
	Proxy *mitmproxy.Proxy
}

// AddProxiedNode is like [Testbed.AddNode] for a node behind a proxy. The server
// must have been started with --allow-signed.
func (b *Testbed) AddProxiedNode(name string) *Proxied {
	b.t.Helper()
	other := *b
	other.Engine = newEngine(b.t, engine.Docker)

	// The interceptor's certificate is valid for the address that it listens on.
	serverIP, _, _ := net.SplitHostPort(b.Server.AgentAddr)
	listener := b.listen(serverIP)
	interceptor := mitmproxy.New(b.t, listener, dialer(b.Server.AgentAddr),
		func(s *http.Server) { s.Handler = limitBody(s.Handler) })

	const credentials = "node:proxy-password"
	forward := &connectproxy.Proxy{DialInterceptor: dialer(listener.Addr().String())}
	forward.SetRules(connectproxy.Rules{Credentials: credentials, Intercept: true})
	b.t.Cleanup(forward.CloseTunnels)
	credentialsFile := filepath.Join(b.t.TempDir(), "proxy-credentials")
	if err := os.WriteFile(credentialsFile, []byte(credentials), 0o600); err != nil {
		b.t.Fatal(err)
	}
	other.join(name, "--proxy", "http://"+other.ServeToNode(forward), "--no-proxy", "example.invalid",
		"--proxy-credentials", credentialsFile, "--proxy-ca", interceptor.CA)
	return &Proxied{Testbed: &other, Proxy: interceptor}
}

// ServeToNode serves plain HTTP until the test ends, and returns a HOST:PORT that
// the node can reach. The node's engine accepts it as an insecure registry.
func (b *Testbed) ServeToNode(handler http.Handler) string {
	b.t.Helper()
	return b.serve(b.listen(b.Engine.Network.GatewayIP), handler)
}

// serve serves plain HTTP until the test ends, and returns the listener's address.
func (b *Testbed) serve(listener net.Listener, handler http.Handler) string {
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: handler}}
	server.Start()
	b.t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

func (b *Testbed) listen(ip string) net.Listener {
	b.t.Helper()
	listener, err := net.Listen("tcp", ip+":0")
	if err != nil {
		b.t.Fatal(err)
	}
	return listener
}

// dialer returns a dial function that always connects to address.
func dialer(address string) connectproxy.DialFunc {
	return func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, address)
	}
}
