package agent

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
)

// What was said last counts, and says from where it is. A service knows what the shell
// of its join knew.
func TestWay(t *testing.T) {
	joined := state.NetworkSettings{Proxy: "http://joined:1", ProxySource: "https_proxy", NoProxy: "x.corp"}
	for name, c := range map[string]struct {
		cfg    Config
		env    map[string]string
		joined state.NetworkSettings
		want   string // what is said of https://cp.corp; beginning with "!" an error
		warns  string // what the log says; "" for nothing
	}{
		"nothing":               {want: "no proxy: neither HTTPS_PROXY nor --proxy is set"},
		"HTTPS_PROXY":           {env: map[string]string{"HTTPS_PROXY": "http://u:secret@px:1"}, want: "http://px:1 (HTTPS_PROXY)"},
		"https_proxy":           {env: map[string]string{"https_proxy": "px:1"}, want: "http://px:1 (https_proxy)"},
		"HTTP_PROXY":            {env: map[string]string{"HTTP_PROXY": "http://px:1"}, want: "no proxy: HTTP_PROXY is for http:// addresses only"},
		"NO_PROXY":              {env: map[string]string{"HTTPS_PROXY": "px:1", "no_proxy": "a.corp, .corp"}, want: `no proxy: ".corp" names cp.corp, so not by http://px:1 (HTTPS_PROXY)`},
		"NO_PROXY with a slip":  {env: map[string]string{"HTTPS_PROXY": "px:1", "NO_PROXY": "a.corp;.corp"}, want: "http://px:1 (HTTPS_PROXY)", warns: "a.corp;.corp"},
		"--proxy":               {cfg: Config{Proxy: "px:2"}, env: map[string]string{"HTTPS_PROXY": "px:1"}, joined: joined, want: "http://px:2 (--proxy)"},
		"--proxy none":          {cfg: Config{Proxy: "none"}, env: map[string]string{"HTTPS_PROXY": "px:1"}, want: "no proxy: as --proxy says"},
		"--no-proxy":            {cfg: Config{NoProxy: "*"}, env: map[string]string{"HTTPS_PROXY": "px:1", "NO_PROXY": "x"}, want: `no proxy: "*" names`},
		"--no-proxy, a slip":    {cfg: Config{NoProxy: "a;b"}, env: map[string]string{"HTTPS_PROXY": "px:1"}, want: `!--no-proxy: "a;b" means nothing: entries are separated by commas`},
		"--no-proxy for none":   {cfg: Config{NoProxy: "x.corp"}, want: "no proxy: neither", warns: "--no-proxy has no effect"},
		"a slip for none":       {cfg: Config{NoProxy: "a;b"}, want: `!--no-proxy: "a;b" means nothing`},
		"a slip, and none":      {cfg: Config{Proxy: "none", NoProxy: "a;b"}, want: `!--no-proxy: "a;b" means nothing`},
		"NO_PROXY for none":     {env: map[string]string{"NO_PROXY": "a;b"}, want: "no proxy: neither", warns: "a;b"},
		"bad escape":            {env: map[string]string{"HTTPS_PROXY": "http://u:%zz@px:1"}, want: "!HTTPS_PROXY: this is no URL of a proxy"},
		"credentials for none":  {cfg: Config{ProxyCredentials: "x"}, want: "!--proxy-credentials: there is no proxy"},
		"credentials, and none": {cfg: Config{Proxy: "none", ProxyCredentials: "x"}, want: "!--proxy-credentials: there is no proxy"},
		"no file":               {cfg: Config{Proxy: "px:1", ProxyCredentials: filepath.Join(t.TempDir(), "x")}, want: "!read the proxy's credentials"},
		"as at the join":        {joined: joined, want: "http://joined:1 (https_proxy)"},
		"as at the join, but":   {env: map[string]string{"NO_PROXY": "cp.corp"}, joined: joined, want: "so not by http://joined:1"},
		"another than at join":  {env: map[string]string{"HTTPS_PROXY": "px:1"}, joined: state.NetworkSettings{Proxy: "p", NoProxy: "*", CredentialsFile: "gone"}, want: "http://px:1 (HTTPS_PROXY)"},
		"none, as at the join":  {joined: state.NetworkSettings{Proxy: "none", ProxySource: "--proxy"}, want: "no proxy: as --proxy says"},
	} {
		t.Run(name, func(t *testing.T) {
			for _, variable := range []string{"HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy", "NO_PROXY", "no_proxy"} {
				t.Setenv(variable, c.env[variable])
			}
			var log bytes.Buffer
			c.cfg.Log = slog.New(slog.NewTextHandler(&log, nil))
			cfg, _, err := c.cfg.reach(c.joined, os.Getenv)
			if fails, bad := strings.CutPrefix(c.want, "!"); bad || err != nil {
				if !bad || !errors.Is(err, api.Invalid) || !strings.Contains(err.Error(), fails) {
					t.Errorf("got %v, want %s", err, c.want)
				}
				return
			}
			if got := cfg.detour.Describe("https://cp.corp"); !strings.Contains(got, c.want) {
				t.Errorf("got %s, want %s", got, c.want)
			}
			if said := log.String(); !strings.Contains(said, c.warns) || c.warns == "" && said != "" {
				t.Errorf("the log says %q, want %q", said, c.warns)
			}
		})
	}
}
