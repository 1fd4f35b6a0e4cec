package kubeagent

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/kubeapi"
	"github.com/beckon-fleet/beckon/agent/internal/status"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testcert"
	"github.com/beckon-fleet/beckon/internal/kubetest"
)

// testConfig creates an identity Secret and a fake Beckon server. It returns an agent
// config that uses both, and a counter of connections to the server. The server's
// certificate does not match the config's CA pin, so every join fails.
func testConfig(t *testing.T, kube *kubetest.Server) (Config, *atomic.Int32) {
	connections := new(atomic.Int32)
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	server.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			connections.Add(1)
		}
	}
	server.StartTLS()
	t.Cleanup(server.Close)
	kube.Apply(kubetest.Secret("default", "identity"))
	return Config{
		Server: server.URL, Token: "bkn_join_a", Pin: strings.Repeat("a", 64), REST: kube.AdminConfig(),
		Namespace: "default", Release: "agent", IdentitySecret: "identity", LogOutput: io.Discard,
	}, connections
}

// wantFailure runs an agent and checks that it exits with an error that contains want.
func wantFailure(t *testing.T, cfg Config, want string) {
	t.Helper()
	agent, err := New(cfg)
	if err == nil {
		err = agent.Run(t.Context())
	}
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Fatalf("Run() = %v, want an error with %q", err, want)
	}
}

func TestRestartsDoNotRepeatARejectedJoin(t *testing.T) {
	cfg, connections := testConfig(t, kubetest.New(t))
	for range 3 {
		wantFailure(t, cfg, "does not match the CA pin")
	}
	if n := connections.Load(); n != 1 {
		t.Errorf("three starts made %d connections, want 1", n)
	}
	cfg.Pin = strings.Repeat("b", 64)
	wantFailure(t, cfg, "helm upgrade")
	if n := connections.Load(); n != 2 {
		t.Errorf("a start with a new pin made %d connections, want 1", n-1)
	}
}

func TestNewProxyCAAllowsImmediateRetryOfRejectedJoin(t *testing.T) {
	cfg, connections := testConfig(t, kubetest.New(t))
	cfg.Network.ProxyCA = filepath.Join(t.TempDir(), "ca.crt")
	for i := range 2 {
		cert, _ := testcert.New(t, "proxy", time.Now().Add(time.Hour))
		if err := os.WriteFile(cfg.Network.ProxyCA, []byte(cert), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, firstStart := range []bool{true, false} {
			before := connections.Load()
			wantFailure(t, cfg, "helm upgrade")
			if connected := connections.Load() > before; connected != firstStart {
				t.Fatalf("CA %d, first start = %t: connected = %t", i+1, firstStart, connected)
			}
		}
	}
}

func TestTokenIsNotUsedUnlessTheSecretIsWritable(t *testing.T) {
	kube := kubetest.New(t)
	cfg, connections := testConfig(t, kube)
	kube.Intercept(func(r kubetest.Request) int {
		if r.Verb == "update" {
			return http.StatusForbidden
		}
		return 0
	})
	wantFailure(t, cfg, "write Secret default/identity")
	cfg.IdentitySecret = "missing"
	wantFailure(t, cfg, "helm upgrade")
	if n := connections.Load(); n != 0 {
		t.Errorf("the agent made %d connections, want none", n)
	}
}

func TestInvalidSettings(t *testing.T) {
	for _, cfg := range []Config{
		{Server: "http://beckon.example"},
		{Server: "https://beckon.example", Tier: 3},
		{Server: "https://beckon.example", Tier: -1},
	} {
		if _, err := New(cfg); !errors.Is(err, api.Invalid) {
			t.Errorf("New(%+v) = %v, want invalid", cfg, err)
		}
	}
}

func TestWaitsForTheKubernetesAPIUntilShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kube := kubetest.NewInMemory(t)
		kube.Intercept(func(kubetest.Request) int { return http.StatusInternalServerError })
		agent, err := New(Config{
			Server: "https://beckon.example", Namespace: "default", IdentitySecret: "identity",
			REST: kube.AdminConfig(), LogOutput: io.Discard,
		})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		start := time.Now()
		if err := agent.Run(ctx); err != nil || time.Since(start) != time.Minute {
			t.Errorf("Run() = %v after %v, want nil after 1m", err, time.Since(start))
		}
	})
}

func TestClusterInfoRecoversFromAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kube := kubetest.NewInMemory(t)
		client, err := kubeapi.NewClient(kube.AdminConfig())
		if err != nil {
			t.Fatal(err)
		}
		info := &clusterInfo{kube: client, heartbeat: new(status.HeartbeatTrigger), log: slog.New(slog.DiscardHandler)}
		kube.SetUnavailable(true)
		info.refresh(t.Context())
		kube.SetUnavailable(false)
		go info.Run(t.Context())
		time.Sleep(infoRetryInterval + time.Second)
		want := info.current()
		// A hello is the heartbeat field that describes the node ([api.Hello]). TakeHello
		// reports whether one was requested for the next heartbeat.
		if want.Version != kubetest.Version || want.UID == "" || !info.heartbeat.TakeHello() {
			t.Fatalf("info = %+v, want the UID, the version and a hello", want)
		}
		kube.SetUnavailable(true)
		time.Sleep(infoInterval + time.Minute)
		if got := info.current(); got != want || info.heartbeat.TakeHello() {
			t.Errorf("info during an outage = %+v, want %+v and no hello", got, want)
		}
	})
}
