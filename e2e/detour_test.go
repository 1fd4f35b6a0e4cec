package e2e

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
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// What is set and does something else is said at once, as PROXIES.md says.
func TestProxySettings(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../PROXIES.md")
	if err != nil {
		t.Fatal(err)
	}
	rows, says := protocolText(text).table("proxies: settings"), ""
	if len(rows) == 0 {
		t.Fatal("there is no table of settings")
	}
	for _, row := range rows {
		if words := codeIn(row.cells["what you see"]); len(words) > 0 {
			says = words[0]
		} // else it is the same as before
		env := []string{"HTTP_PROXY=", "http_proxy=", "HTTPS_PROXY=", "https_proxy=", "NO_PROXY=", "no_proxy="}
		p, err := proc.Start(proc.Spec{
			Name: "agent", Logs: t.TempDir(), Path: filepath.Join(programs.Dir(t), "beckon-agent"), Env: proc.Environ(append(env, codeIn(row.first)...)...),
			Args: []string{
				"join", "--url", "https://beckon.corp:8443", "--token", "bkn_join_x", "--ca-sha256", strings.Repeat("0", 64), "--state", filepath.Join(t.TempDir(), "state"),
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Kill)
		wait.For(t, row.first, func() error {
			if !strings.Contains(p.Err(), says) {
				return fmt.Errorf("it says %s, want %s", p.Err(), says)
			}
			return nil
		})
	}
}

// Field case: the proxy's password changes, and the agent has to be restarted. Here its
// file is read again, and meanwhile the status says what is wrong; nobody says what it is.
func TestProxyWithAPassword(t *testing.T) {
	t.Parallel()
	inWorld(t, func(t *testing.T, w *world) {
		credentials := filepath.Join(t.TempDir(), "credentials")
		keep := func(password string) {
			if err := os.WriteFile(credentials, []byte("node:"+password+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		keep("secret@/#%")
		g, log := new(connectproxy.Gate), &logbook{}
		g.Set(connectproxy.Rules{User: "node:secret@/#%"})
		cfg := w.stand(agent.Config{
			StateDir: filepath.Join(t.TempDir(), "agent"), WrapTransport: w.contract.Wrap, DisableLocalAPI: true,
			Log: slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug})),
		}, g)
		token := must(w, api.CreateJoinToken, api.CreateJoinTokenRequest{Name: "web-1", AllowMachineReuse: true, AutoApprove: true})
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
		w.run(cfg) // which knows the way from the join
		time.Sleep(time.Minute)
		w.rung("web-1", "through the proxy", "stream", "")
		w.ackedWithin("web-1", "through the proxy", 10*time.Millisecond)
		g.Set(connectproxy.Rules{User: "node:new-secret"})
		g.Cut()
		time.Sleep(time.Minute)
		status, err := agent.ReadStatus(cfg)
		if err != nil || status.ProxyRoute != "http://px:3128 (--proxy)" || !strings.Contains(status.LastFailure, "407 Proxy Authentication Required; user or password are wrong") {
			t.Errorf("after another password it says %+v, %v", status, err)
		}
		seen, err := agent.Diagnose(t.Context(), cfg, agent.DoctorOptions{})
		if err != nil || !strings.Contains(finding(seen, "connect"), "failure: the proxy does not let this machine through to server:443: 407") {
			t.Errorf("the doctor finds %+v, %v", seen, err)
		}
		c := w.send("web-1")
		keep("new-secret")
		time.Sleep(time.Minute)
		if state := w.command(c.ID).State; !state.Terminal() {
			t.Errorf("a minute after it knew the password a command is %s", state)
		}
		w.livedOnce(c.ID)
		said := log.all() + fmt.Sprintf("%v %+v %+v", wrong, status, seen)
		if !strings.Contains(said, "407") || strings.Contains(said, "secret") {
			t.Errorf("a password was shown, or nothing was said: %s", said)
		}
	})
}
