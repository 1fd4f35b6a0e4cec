package netconf

import (
	"bytes"
	"errors"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
)

func TestResolve(t *testing.T) {
	type settings = state.NetworkSettings
	type env = map[string]string
	saved := settings{Proxy: "http://saved:1", ProxySource: "https_proxy", NoProxy: "x.corp"}
	proxyEnv := env{"HTTPS_PROXY": "px:1"}
	const (
		invalidList = `--no-proxy: invalid entry "a;b": entries must be separated by commas`
		needsProxy  = "--proxy-credentials: no proxy is configured"
	)
	for name, tt := range map[string]struct {
		flags, saved settings
		env          env
		want         string // substring of the route to https://cp.corp
		wantErr      string
		wantLog      string
	}{
		"no settings": {want: "no proxy: neither HTTPS_PROXY nor --proxy is set"},
		"HTTPS_PROXY": {env: env{"HTTPS_PROXY": "http://u:secret@px:1"}, want: "http://px:1 (HTTPS_PROXY)"},
		"https_proxy": {env: env{"https_proxy": "px:1"}, want: "http://px:1 (https_proxy)"},
		"HTTP_PROXY": {
			env:  env{"HTTP_PROXY": "http://px:1"},
			want: "no proxy: HTTP_PROXY is for http:// addresses only",
		},
		"NO_PROXY": {
			env:  env{"HTTPS_PROXY": "px:1", "no_proxy": "a.corp, .corp"},
			want: `no proxy: ".corp" matches cp.corp, bypassing http://px:1 (HTTPS_PROXY)`,
		},
		"invalid NO_PROXY": {
			env:  env{"HTTPS_PROXY": "px:1", "NO_PROXY": "a.corp;.corp"},
			want: "http://px:1 (HTTPS_PROXY)", wantLog: "a.corp;.corp",
		},
		"invalid NO_PROXY without a proxy": {
			env: env{"NO_PROXY": "a;b"}, want: "no proxy: neither", wantLog: "a;b",
		},
		"--proxy":      {flags: settings{Proxy: "px:2"}, env: proxyEnv, saved: saved, want: "http://px:2 (--proxy)"},
		"--proxy none": {flags: settings{Proxy: "none"}, env: proxyEnv, want: "no proxy: disabled by --proxy"},
		"--no-proxy": {
			flags: settings{NoProxy: "*"}, env: env{"HTTPS_PROXY": "px:1", "NO_PROXY": "x"},
			want: `no proxy: "*" matches`,
		},
		"--no-proxy without a proxy": {
			flags: settings{NoProxy: "x.corp"}, want: "no proxy: neither", wantLog: "--no-proxy has no effect",
		},
		"invalid --no-proxy":                   {flags: settings{NoProxy: "a;b"}, env: proxyEnv, wantErr: invalidList},
		"invalid --no-proxy without a proxy":   {flags: settings{NoProxy: "a;b"}, wantErr: invalidList},
		"invalid --no-proxy with --proxy none": {flags: settings{Proxy: "none", NoProxy: "a;b"}, wantErr: invalidList},
		"invalid escape": {
			env: env{"HTTPS_PROXY": "http://u:%zz@px:1"}, wantErr: "HTTPS_PROXY: invalid proxy URL",
		},
		"credentials without a proxy":   {flags: settings{CredentialsFile: "x"}, wantErr: needsProxy},
		"credentials with --proxy none": {flags: settings{Proxy: "none", CredentialsFile: "x"}, wantErr: needsProxy},
		"missing credentials file": {
			flags:   settings{Proxy: "px:1", CredentialsFile: filepath.Join(t.TempDir(), "x")},
			wantErr: "read proxy credentials",
		},
		"saved proxy":               {saved: saved, want: "http://saved:1 (https_proxy)"},
		"saved proxy with NO_PROXY": {env: env{"NO_PROXY": "cp.corp"}, saved: saved, want: "bypassing http://saved:1"},
		"new proxy discards saved settings": {
			env: proxyEnv, saved: settings{Proxy: "p", NoProxy: "*", CredentialsFile: "missing"},
			want: "http://px:1 (HTTPS_PROXY)",
		},
		"saved --proxy none": {
			saved: settings{Proxy: "none", ProxySource: "--proxy"}, want: "no proxy: disabled by --proxy",
		},
	} {
		t.Run(name, func(t *testing.T) {
			var log bytes.Buffer
			opts := Options{Flags: tt.flags, Log: slog.New(slog.NewTextHandler(&log, nil))}
			n, err := opts.Resolve(tt.saved, func(name string) string { return tt.env[name] })
			if tt.wantErr != "" {
				if !errors.Is(err, api.Invalid) || !strings.Contains(err.Error(), tt.wantErr) {
					t.Errorf("Resolve() = %v, want %q", err, tt.wantErr)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if got := n.ClientConfig.Proxy.Describe("https://cp.corp"); !strings.Contains(got, tt.want) {
				t.Errorf("route = %q, want %q", got, tt.want)
			}
			if got := log.String(); !strings.Contains(got, tt.wantLog) || tt.wantLog == "" && got != "" {
				t.Errorf("log = %q, want %q", got, tt.wantLog)
			}
		})
	}
}
