package doctor

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"strings"

	"github.com/beckon-fleet/beckon/agent/internal/netconf"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/status"
	"github.com/beckon-fleet/beckon/api"
)

// checkService compares this shell's proxy settings with those of the systemd
// service, which does not inherit them. It records nothing if there is neither a
// running agent nor a readable unit.
func (c *checker) checkService(ctx context.Context, saved state.NetworkSettings) {
	const (
		check  = "service"
		advice = "run `systemctl edit beckon-agent` and set, for example, Environment=HTTPS_PROXY=http://HOST:PORT"
	)
	if s, err := status.Read(c.cfg.StateDir, c.cfg.Log); err == nil && s.Agent == "running" {
		c.pass(check, "the agent is running; proxy route: "+s.ProxyRoute)
		return
	}
	env, found := unitEnvironment(ctx)
	if !found {
		return
	}
	if c.id == nil {
		saved = c.network.Settings // what a join from this shell would save
	}
	opts := netconf.Options{Log: c.cfg.Log, Flags: state.NetworkSettings{
		Proxy: env["BECKON_PROXY"], NoProxy: env["BECKON_NO_PROXY"], CredentialsFile: env["BECKON_PROXY_CREDENTIALS"],
	}}
	service, err := opts.Resolve(saved, func(name string) string { return env[name] })
	switch {
	case err != nil:
		c.add(check, api.FindingFailure, "invalid setting in the systemd unit: "+status.FormatError(err), advice)
	case sameProxySettings(service, c.network, c.server):
		c.pass(check, "the systemd unit and this shell use the same proxy settings")
	default:
		route := service.ClientConfig.Proxy.Describe(c.server)
		c.warn(check, "the systemd unit's proxy settings differ from this shell's: "+route, advice)
	}
}

func sameProxySettings(a, b netconf.Network, server string) bool {
	return strings.TrimPrefix(a.Settings.Proxy, "http://") == strings.TrimPrefix(b.Settings.Proxy, "http://") &&
		a.Settings.CredentialsFile == b.Settings.CredentialsFile &&
		a.ClientConfig.Proxy.FirstHop(server) == b.ClientConfig.Proxy.FirstHop(server)
}

// unitEnvironment returns the environment of the beckon-agent unit, with its
// command-line flags converted to the equivalent BECKON_* variables. found is false
// if the unit does not exist or cannot be read.
func unitEnvironment(ctx context.Context) (env map[string]string, found bool) {
	global, _ := exec.CommandContext(ctx, "systemctl", "show", "--property=Environment").Output()
	unit, err := exec.CommandContext(ctx, "systemctl", "show", "beckon-agent",
		"--property=LoadState,ExecStart,Environment,EnvironmentFiles").Output()
	var vars, flags []string // NAME=value; later entries take precedence
	for line := range strings.Lines(string(global) + string(unit)) {
		property, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		switch property {
		case "LoadState":
			found = err == nil && value == "loaded"
		case "Environment": // A=b "C=d e"
			for i, part := range strings.Split(strings.ReplaceAll(value, `\`, ""), `"`) {
				if i%2 == 0 {
					vars = append(vars, strings.Fields(part)...)
				} else {
					vars = append(vars, part)
				}
			}
		case "EnvironmentFiles": // PATH (ignore_errors=no)
			path, _, _ := strings.Cut(value, " (")
			data, err := os.ReadFile(path)
			if errors.Is(err, fs.ErrPermission) {
				return nil, false
			}
			unquoted := strings.NewReplacer(`"`, "", "'", "").Replace(string(data))
			vars = append(vars, strings.Split(unquoted, "\n")...)
		case "ExecStart":
			_, args, _ := strings.Cut(strings.ReplaceAll(value, "=", " "), " --")
			for flag := range strings.SplitSeq(args, " --") {
				name, value, _ := strings.Cut(flag, " ")
				value, _, _ = strings.Cut(value, " ")
				flags = append(flags, "BECKON_"+strings.ToUpper(strings.ReplaceAll(name, "-", "_"))+"="+value)
			}
		}
	}
	env = map[string]string{}
	for _, entry := range append(vars, flags...) {
		if name, value, ok := strings.Cut(entry, "="); ok {
			env[name] = strings.TrimSpace(value)
		}
	}
	return env, found
}
