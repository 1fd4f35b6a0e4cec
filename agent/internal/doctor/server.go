package doctor

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
)

// checkFirstHop resolves and dials the proxy, or the server if there is no proxy.
func (c *checker) checkFirstHop(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	address := c.network.ClientConfig.Proxy.FirstHop(c.server)
	host, _, err := net.SplitHostPort(address)
	if !c.passOrFail("address", err, address, "") {
		return false
	}
	dnsAdvice := "check /etc/resolv.conf; if only a proxy can resolve the name, set --proxy"
	tcpAdvice := "check that the server is running, the port is correct and no firewall blocks it, or set --proxy"
	if c.network.ClientConfig.Proxy.Proxied(c.server) {
		dnsAdvice = "check the proxy's host name and /etc/resolv.conf"
		tcpAdvice = "check that the proxy is running, the port is correct and no firewall blocks it"
	}
	if net.ParseIP(host) == nil {
		ips, err := net.DefaultResolver.LookupHost(ctx, host)
		if !c.passOrFail("dns", err, host+" resolves to "+strings.Join(ips, ", "), dnsAdvice) {
			return false
		}
	}
	start := time.Now()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err == nil {
		err = conn.Close()
	}
	return c.passOrFail("tcp", err, fmt.Sprintf("connected to %s in %v", address, elapsed(start)), tcpAdvice)
}

// checkServer verifies that the peer is the expected server and accepts this node.
func (c *checker) checkServer(ctx context.Context, serverClient *serverclient.Client) bool {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	probe, err := serverClient.Probe(ctx)
	if proxyErr, ok := errors.AsType[*serverclient.ProxyError](err); ok {
		c.fail("connect", proxyErr, "")
		return false
	}
	if resp := probe.Response; resp != nil {
		if c.network.ClientConfig.Proxy.Proxied(c.server) {
			c.pass("connect", "the proxy allows the connection")
		}
		if resp.TLS != nil && !c.checkTLS(*resp.TLS, probe.ServerTime) {
			return false
		}
	}
	if !c.passOrFail("server", err, "reachable", "") {
		return false
	}
	if !probe.ServerTime.IsZero() {
		roundTrip := c.cfg.Clock().Sub(probe.SentAt)
		c.checkClock(probe.SentAt.Add(roundTrip / 2).Sub(probe.ServerTime))
	}
	return c.checkProtocol(probe.Response.Header) && c.checkAuthentication(ctx, serverClient)
}

// checkRegistry verifies that the node can reach the built-in registry.
func (c *checker) checkRegistry(ctx context.Context, serverClient *serverclient.Client) {
	_, err := serverclient.Call(ctx, serverClient, api.GetRegistry, api.RegistryRequest{}, 0)
	switch {
	case errors.Is(err, api.AwaitingApproval):
	case errors.Is(err, api.NotFound):
		c.pass("registry", "the server has no built-in registry")
	default:
		c.passOrFail("registry", err, "reachable",
			"check the server's log and disk, and that proxies allow "+api.GetRegistry.Path)
	}
}

// checkTLS verifies that the peer's certificate is valid at the given time. If
// now is zero, it uses the local clock.
func (c *checker) checkTLS(cs tls.ConnectionState, now time.Time) bool {
	chain := cs.PeerCertificates // never empty after a handshake
	summary := fmt.Sprintf("%s, issued by %q, valid until %s; CA fingerprint: %s",
		tls.VersionName(cs.Version), chain[0].Issuer.String(),
		chain[0].NotAfter.UTC().Format(time.RFC3339), seal.PinOf(chain[len(chain)-1]))
	if len(c.pins) == 0 {
		c.warn("tls", summary,
			"compare this fingerprint with the one that `beckon token create` prints, or pass that with --ca-sha256")
		return true
	}
	if now.IsZero() {
		now = c.cfg.Clock()
	}
	err := client.PinnedTLS(func() time.Time { return now }, c.pins...).VerifyConnection(cs)
	if err != nil && c.isTrustedProxy(chain, now) {
		c.warn("tls", "a proxy intercepts TLS: "+summary,
			"the agent works in signed mode; if possible, exempt this address from interception")
		return true
	}
	return c.passOrFail("tls", err, summary, "")
}

// isTrustedProxy reports whether chain was issued by a CA given with --proxy-ca.
func (c *checker) isTrustedProxy(chain []*x509.Certificate, now time.Time) bool {
	server, err := url.Parse(c.server)
	if err != nil || c.network.ClientConfig.ProxyCAs == nil {
		return false
	}
	intermediates := x509.NewCertPool()
	for _, cert := range chain[1:] {
		intermediates.AddCert(cert)
	}
	_, err = chain[0].Verify(x509.VerifyOptions{
		DNSName: server.Hostname(), Roots: c.network.ClientConfig.ProxyCAs,
		Intermediates: intermediates, CurrentTime: now,
	})
	return err == nil
}

func (c *checker) checkClock(ahead time.Duration) {
	if ahead.Abs() < api.MaxSkew {
		c.pass("clock", "synchronized")
		return
	}
	direction := "ahead of"
	if ahead < 0 {
		direction = "behind"
	}
	c.warn("clock", fmt.Sprintf("%v %s the server's clock", ahead.Abs().Round(time.Second), direction),
		"synchronize the clock; the agent compensates in the meantime")
}

func (c *checker) checkProtocol(header http.Header) bool {
	lowest, _ := strconv.Atoi(header.Get(api.HeaderProtocolMin))
	highest, _ := strconv.Atoi(header.Get(api.HeaderProtocolMax))
	var err error
	if api.Protocol < lowest || api.Protocol > highest {
		err = fmt.Errorf("the agent uses version %d but the server supports %d to %d", api.Protocol, lowest, highest)
	}
	return c.passOrFail("protocol", err, strconv.Itoa(api.Protocol), "upgrade whichever is older")
}

func (c *checker) checkAuthentication(ctx context.Context, serverClient *serverclient.Client) bool {
	const check = "authentication"
	if c.id == nil {
		c.warn(check, "this machine has not joined; skipping the remaining checks", "join the fleet")
		return false
	}
	err := serverClient.ProbeStream(ctx, false, 0, 0, func(string, []byte) {})
	if apiErr, ok := errors.AsType[*api.Error](err); ok { // checkStream reports other errors
		c.fail(check, apiErr, "")
		return false
	}
	c.pass(check, "the server accepts this node")
	return true
}
