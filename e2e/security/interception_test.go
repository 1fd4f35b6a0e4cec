package security

import (
	"context"
	"net"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/dockerenv"
	"github.com/beckon-fleet/beckon/e2e/harness/mitmproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
)

// A Compose app is deployed through a proxy that decrypts and records all of the
// agent's traffic. The proxy can read the app's structure but none of its
// confidential values.
func TestInterceptingProxySeesNoAppValues(t *testing.T) {
	dockerenv.Require(t)
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	fleet := suite.NewFleet(t)
	proxy := mitmproxy.New(t, listener, func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, fleet.AgentAddr)
	})
	fleet.Flags = []string{"--allow-signed", "--agent-url", "https://" + listener.Addr().String()}
	fleet.Start("")
	node := fleet.Join("web-1", "--proxy-ca", proxy.CA)
	node.Start("")

	fx := newCanaryFixture(&secretsFixture{t: t, fleet: fleet, node: node})
	fx.setSecret("shop", api.SetSecretRequest{Values: map[string]string{"A": fx.newCanary("app secret")}})
	d := fx.deployCompose(fx.startRegistry())

	// Finding these non-confidential strings proves that the recording includes the
	// whole deploy.
	want := map[string][]string{}
	for name, text := range map[string]string{
		"mount target":   "/run/secrets/key",
		"ack":            "POST /agent/v1/commands/" + d.CommandID + "/ack",
		"encrypted file": "age-encryption.org/v1",
	} {
		fx.canaries[name], want[name] = text, []string{"proxy"}
	}
	fx.canaries["file key"] = fileKeyPrefix
	s := fx.canaries.newScanner(t)
	s.scanBytes("proxy", []byte(proxy.Traffic()))
	s.expectOnly("after the deploy", want)
}
