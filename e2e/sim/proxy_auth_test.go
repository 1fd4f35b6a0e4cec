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
	"github.com/beckon-fleet/beckon/e2e/harness/simcluster"
)

// Field case: the proxy's password changes, and the agent has to be restarted. Here its
// file is read again, and meanwhile the status says what is wrong; nobody says what it is.
func TestProxyWithAPassword(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
		credentials := filepath.Join(t.TempDir(), "credentials")
		keep := func(password string) {
			if err := os.WriteFile(credentials, []byte("node:"+password+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		keep("secret@/#%")
		g, log := new(connectproxy.Proxy), &logbuf.Buffer{}
		g.SetRules(connectproxy.Rules{Credentials: "node:secret@/#%"})
		cfg := startConnectProxy(w, agent.Config{
			StateDir: filepath.Join(t.TempDir(), "agent"), WrapTransport: w.Contract.Wrap, DisableLocalAPI: true,
			Log: slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug})),
		}, g)
		token := simcluster.Must(w, api.CreateJoinToken, api.CreateJoinTokenRequest{Name: "web-1", AllowMachineReuse: true, AutoApprove: true})
		by := agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256}
		joining := cfg
		joining.Proxy = "http://node:old-secret@px:3128"
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, wrong := agent.Join(ctx, joining, by)
		joining.Proxy, joining.ProxyCredentials = "http://px:3128", credentials
		if _, err := agent.Join(t.Context(), joining, by); err != nil {
			t.Fatal(err)
		}
		w.StartAgent(cfg) // which knows the way from the join
		time.Sleep(time.Minute)
		w.ExpectTransport("web-1", "through the proxy", "stream", "")
		w.ExpectAck("web-1", "through the proxy", 10*time.Millisecond)
		g.SetRules(connectproxy.Rules{Credentials: "node:new-secret"})
		g.CloseTunnels()
		time.Sleep(time.Minute)
		status, err := agent.ReadStatus(cfg)
		if err != nil || status.ProxyRoute != "http://px:3128 (--proxy)" || !strings.Contains(status.LastFailure, "407 Proxy Authentication Required; user or password are wrong") {
			t.Errorf("after another password it says %+v, %v", status, err)
		}
		seen, err := agent.Diagnose(t.Context(), cfg, agent.DoctorOptions{})
		if err != nil || !strings.Contains(finding(seen, "connect"), "failure: the proxy does not let this machine through to server:443: 407") {
			t.Errorf("the doctor finds %+v, %v", seen, err)
		}
		c := w.SendCommand("web-1")
		keep("new-secret")
		time.Sleep(time.Minute)
		if state := w.Command(c.ID).State; !state.Terminal() {
			t.Errorf("a minute after it knew the password a command is %s", state)
		}
		w.ExpectLifecycleEvents(c.ID)
		said := log.String() + fmt.Sprintf("%v %+v %+v", wrong, status, seen)
		if !strings.Contains(said, "407") || strings.Contains(said, "secret") {
			t.Errorf("a password was shown, or nothing was said: %s", said)
		}
	})
}
