package sim

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/connectproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/logbuf"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
)

// When the proxy password changes, the agent reports the failure and rereads
// the credentials file without a restart. No output contains a password.
func TestProxyCredentialsAreReloadedAndNeverLogged(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		credentials := filepath.Join(t.TempDir(), "credentials")
		writePassword := func(password string) {
			if err := os.WriteFile(credentials, []byte("node:"+password+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		writePassword("secret@/#%")
		proxy, log := new(connectproxy.Proxy), &logbuf.Buffer{}
		proxy.SetRules(connectproxy.Rules{Credentials: "node:secret@/#%"})
		cfg := startConnectProxy(sim, agent.Config{
			StateDir: filepath.Join(t.TempDir(), "agent"), WrapTransport: sim.Contract.Wrap, DisableLocalAPI: true,
			Log: slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug})),
		}, proxy)
		token := simfleet.Must(sim, api.CreateJoinToken, api.CreateJoinTokenRequest{
			Name: "web-1", AllowMachineReuse: true, AutoApprove: true,
		})
		opts := agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256}
		joinCfg := cfg
		joinCfg.Proxy = "http://node:old-secret@px:3128"
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, joinErr := agent.Join(ctx, joinCfg, opts)
		joinCfg.Proxy, joinCfg.ProxyCredentials = "http://px:3128", credentials
		if _, err := agent.Join(t.Context(), joinCfg, opts); err != nil {
			t.Fatal(err)
		}
		sim.StartAgent(cfg) // uses the proxy settings saved by Join
		time.Sleep(time.Minute)
		sim.ExpectTransport("web-1", "through the proxy", "stream", "")
		sim.ExpectAck("web-1", "through the proxy", 10*time.Millisecond)
		proxy.SetRules(connectproxy.Rules{Credentials: "node:new-secret"})
		proxy.CloseTunnels()
		time.Sleep(time.Minute)
		const wantFailure = "407 Proxy Authentication Required; incorrect user name or password"
		status, err := agent.ReadStatus(cfg)
		if err != nil || status.ProxyRoute != "http://px:3128 (--proxy)" ||
			!strings.Contains(status.LastFailure, wantFailure) {
			t.Errorf("ReadStatus() = %+v, %v, want the proxy route and a credentials error", status, err)
		}
		const wantFinding = "failure: proxy refused the connection to server:443: 407"
		diagnosis, err := agent.Diagnose(t.Context(), cfg, agent.DoctorOptions{})
		if err != nil || !strings.Contains(finding(diagnosis, "connect"), wantFinding) {
			t.Errorf("Diagnose() = %+v, %v, want a connect failure with status 407", diagnosis, err)
		}
		c := sim.SendCommand("web-1")
		writePassword("new-secret")
		time.Sleep(time.Minute)
		if state := sim.Command(c.ID).State; !state.Terminal() {
			t.Errorf("command state after updating the password = %s, want a terminal state", state)
		}
		sim.ExpectLifecycleEvents(c.ID)
		logged := log.String() + fmt.Sprintf("%v %+v %+v", joinErr, status, diagnosis)
		if !strings.Contains(logged, "407") || strings.Contains(logged, "secret") {
			t.Errorf("output must mention 407 and no password: %s", logged)
		}
	})
}
