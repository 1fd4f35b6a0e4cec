package agent

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/state"
)

// Field case: the shell of whoever looks has HTTPS_PROXY, and the service has not, or
// another one.
func TestDoctorKnowsTheUnit(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "proxy.env")
	if err := os.WriteFile(file, []byte("# ours\nHTTPS_PROXY='http://file:1'\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	t.Setenv("HTTPS_PROXY", "http://px:1")
	t.Setenv("NO_PROXY", "")
	for name, c := range map[string]struct {
		all, unit string // what systemctl shows; no unit is no systemd
		joined    state.NetworkSettings
		want      string
	}{
		"no systemd":             {want: "not looked at"},
		"no unit":                {unit: "LoadState=not-found\nEnvironment=", want: "not looked at"},
		"nothing":                {unit: "LoadState=loaded", want: "warning: systemd has the agent go another way than this shell: no proxy: neither HTTPS_PROXY nor --proxy is set"},
		"as at the join":         {unit: "LoadState=loaded", joined: state.NetworkSettings{Proxy: "http://px:1"}, want: "ok: "},
		"the same":               {unit: "LoadState=loaded\nEnvironment=A=b HTTPS_PROXY=http://px:1", want: "ok: "},
		"the same, for all":      {all: "Environment=HTTPS_PROXY=http://px:1", unit: "LoadState=loaded", want: "ok: "},
		"another":                {unit: "LoadState=loaded\nEnvironment=HTTPS_PROXY=http://u:secret@old:1", want: "warning: systemd has the agent go another way than this shell: http://old:1 (HTTPS_PROXY)"},
		"NO_PROXY":               {unit: "LoadState=loaded\nEnvironment=HTTPS_PROXY=http://px:1 \"NO_PROXY=a, .corp\"", want: `warning: systemd has the agent go another way than this shell: no proxy: ".corp" names cp.corp`},
		"a file counts more":     {unit: "LoadState=loaded\nEnvironment=HTTPS_PROXY=http://px:1\nEnvironmentFiles=" + file + " (ignore_errors=no)", want: "warning: systemd has the agent go another way than this shell: http://file:1"},
		"a flag counts the most": {unit: "ExecStart={ path=/b ; argv[]=/b run --state /s --proxy px:1 ; ignore_errors=no }\nLoadState=loaded\nEnvironmentFiles=" + file + " (ignore_errors=no)", want: "ok: "},
		"a slip":                 {unit: "LoadState=loaded\nEnvironment=HTTPS_PROXY=http://u:secret%zz@px:1", want: "failure: in what systemd gives the agent: HTTPS_PROXY: this is no URL of a proxy"},
	} {
		t.Run(name, func(t *testing.T) {
			script := "#!/bin/sh\n[ \"$2\" != beckon-agent ] || { cat <<'EOF'\n" + c.unit + "\nEOF\nexit; }\ncat <<'EOF'\n" + c.all + "\nEOF\n"
			if c.unit == "" {
				script = "#!/bin/sh\necho 'System has not been booted with systemd' >&2\nexit 1\n"
			}
			if err := os.WriteFile(filepath.Join(dir, "systemctl"), []byte(script), 0o700); err != nil {
				t.Fatal(err)
			}
			d := &doctor{server: "https://cp.corp", id: new(state.Identity)}
			var err error
			var here state.NetworkSettings
			if d.cfg, here, err = (Config{StateDir: filepath.Join(dir, "none"), Log: slog.New(slog.DiscardHandler)}).reach(c.joined, os.Getenv); err != nil {
				t.Fatal(err)
			}
			d.lookAtService(t.Context(), c.joined, here)
			got := "not looked at"
			if len(d.found) > 0 {
				got = string(d.found[0].Status) + ": " + d.found[0].Message
			}
			if !strings.HasPrefix(got, c.want) || strings.Contains(got, "secret") {
				t.Errorf("it says %s; want %s", got, c.want)
			}
		})
	}
}
