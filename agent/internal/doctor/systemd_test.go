package doctor

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/netconf"
	"github.com/beckon-fleet/beckon/agent/internal/state"
)

// The operator's shell often has an HTTPS_PROXY that the service lacks.
func TestCheckServiceComparesProxySettings(t *testing.T) {
	dir := t.TempDir()
	envFile := filepath.Join(dir, "proxy.env")
	if err := os.WriteFile(envFile, []byte("# comment\nHTTPS_PROXY='http://file:1'\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	shellEnv := map[string]string{"HTTPS_PROXY": "http://px:1"}
	const (
		loaded    = "LoadState=loaded\n"
		sameProxy = "Environment=HTTPS_PROXY=http://px:1"
		differs   = "warning: the systemd unit's proxy settings differ from this shell's: "
	)
	withFile := "\nEnvironmentFiles=" + envFile + " (ignore_errors=no)"
	for name, tt := range map[string]struct {
		global, unit string // systemctl output; an empty unit means no systemd
		saved        state.NetworkSettings
		want         string
	}{
		"no systemd":   {want: "skipped"},
		"no unit":      {unit: "LoadState=not-found\nEnvironment=", want: "skipped"},
		"no proxy":     {unit: loaded, want: differs + "no proxy: neither HTTPS_PROXY nor --proxy is set"},
		"saved proxy":  {unit: loaded, saved: state.NetworkSettings{Proxy: "http://px:1"}, want: "ok: "},
		"same proxy":   {unit: loaded + "Environment=A=b HTTPS_PROXY=http://px:1", want: "ok: "},
		"global proxy": {global: sameProxy, unit: loaded, want: "ok: "},
		"different proxy": {
			unit: loaded + "Environment=HTTPS_PROXY=http://u:secret@old:1",
			want: differs + "http://old:1 (HTTPS_PROXY)",
		},
		"NO_PROXY": {
			unit: loaded + sameProxy + ` "NO_PROXY=a, .corp"`,
			want: differs + `no proxy: ".corp" matches server.corp`,
		},
		"file overrides Environment": {unit: loaded + sameProxy + withFile, want: differs + "http://file:1"},
		"flag overrides file": {
			unit: "ExecStart={ path=/b ; argv[]=/b run --state /s --proxy px:1 ; ignore_errors=no }\n" +
				loaded + withFile,
			want: "ok: ",
		},
		"invalid URL": {
			unit: loaded + "Environment=HTTPS_PROXY=http://u:secret%zz@px:1",
			want: "failure: invalid setting in the systemd unit: HTTPS_PROXY: invalid proxy URL",
		},
	} {
		t.Run(name, func(t *testing.T) {
			script := "#!/bin/sh\n[ \"$2\" != beckon-agent ] || { cat <<'EOF'\n" + tt.unit + "\nEOF\nexit; }\n" +
				"cat <<'EOF'\n" + tt.global + "\nEOF\n"
			if tt.unit == "" {
				script = "#!/bin/sh\necho 'System has not been booted with systemd' >&2\nexit 1\n"
			}
			if err := os.WriteFile(filepath.Join(dir, "systemctl"), []byte(script), 0o700); err != nil {
				t.Fatal(err)
			}
			cfg := Config{StateDir: filepath.Join(dir, "missing"), Log: slog.New(slog.DiscardHandler)}
			opts := netconf.Options{Log: cfg.Log}
			network, err := opts.Resolve(tt.saved, func(name string) string { return shellEnv[name] })
			if err != nil {
				t.Fatal(err)
			}
			c := &checker{cfg: cfg, network: network, server: "https://server.corp", id: new(state.Identity)}
			c.checkService(t.Context(), tt.saved)
			got := "skipped"
			if len(c.findings) > 0 {
				got = string(c.findings[0].Status) + ": " + c.findings[0].Message
			}
			if !strings.HasPrefix(got, tt.want) || strings.Contains(got, "secret") {
				t.Errorf("finding = %q, want prefix %q and no password", got, tt.want)
			}
		})
	}
}
