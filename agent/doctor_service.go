package agent

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"strings"

	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
)

// lookAtService says by which way an agent goes that systemd starts: it knows nothing
// of this shell. Of one that nobody can see nothing is said.
func (d *doctor) lookAtService(ctx context.Context, joined, here state.NetworkSettings) {
	const check = "service"
	if running, err := ReadStatus(Config{StateDir: d.cfg.StateDir, Log: d.cfg.Log}); err == nil && running.Agent == "running" {
		d.say(check, api.FindingOK, "the agent runs; its way to the server: "+running.ProxyRoute, "")
		return
	}
	env, found := unit(ctx)
	if !found {
		return
	}
	if d.id == nil {
		joined = here // as it will be
	}
	service, there, err := Config{
		Proxy: env("BECKON_PROXY"), NoProxy: env("BECKON_NO_PROXY"), ProxyCredentials: env("BECKON_PROXY_CREDENTIALS"), Log: d.cfg.Log,
	}.reach(joined, env)
	url := func(proxy string) string { return strings.TrimPrefix(proxy, "http://") }
	const advice = "change that by `systemctl edit beckon-agent`, as with Environment=HTTPS_PROXY=http://HOST:PORT"
	switch {
	case err != nil:
		d.say(check, api.FindingFailure, "in what systemd gives the agent: "+inWords(err), advice)
	case url(there.Proxy) != url(here.Proxy) || there.CredentialsFile != here.CredentialsFile || service.detour.FirstHop(d.server) != d.cfg.detour.FirstHop(d.server):
		d.say(check, api.FindingWarning, "systemd has the agent go another way than this shell: "+service.detour.Describe(d.server), advice)
	default:
		d.say(check, api.FindingOK, "systemd has the agent go the same way as this shell", "")
	}
}

// unit is the environment that systemd gives the agent, with the flags of its command
// line under the names that they have there. found is false where there is no such unit.
func unit(ctx context.Context) (env func(name string) string, found bool) {
	forAll, _ := exec.CommandContext(ctx, "systemctl", "show", "--property=Environment").Output()
	forIt, err := exec.CommandContext(ctx, "systemctl", "show", "beckon-agent", "--property=LoadState,ExecStart,Environment,EnvironmentFiles").Output()
	var set, flags []string
	for line := range strings.Lines(string(forAll) + string(forIt)) {
		property, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		switch property {
		case "LoadState":
			found = err == nil && value == "loaded"
		case "Environment": // A=b "C=d e"
			for i, part := range strings.Split(strings.ReplaceAll(value, `\`, ""), `"`) {
				if i%2 == 0 {
					set = append(set, strings.Fields(part)...)
				} else {
					set = append(set, part)
				}
			}
		case "EnvironmentFiles": // PATH (ignore_errors=no)
			path, _, _ := strings.Cut(value, " (")
			text, err := os.ReadFile(path)
			if errors.Is(err, fs.ErrPermission) {
				return nil, false
			}
			set = append(set, strings.Split(strings.NewReplacer(`"`, "", "'", "").Replace(string(text)), "\n")...)
		case "ExecStart":
			_, words, _ := strings.Cut(strings.ReplaceAll(value, "=", " "), " --")
			for flag := range strings.SplitSeq(words, " --") {
				name, value, _ := strings.Cut(flag, " ")
				value, _, _ = strings.Cut(value, " ")
				flags = append(flags, "BECKON_"+strings.ToUpper(strings.ReplaceAll(name, "-", "_"))+"="+value)
			}
		}
	}
	set = append(set, flags...)
	return func(name string) (value string) {
		for _, word := range set {
			if said, ok := strings.CutPrefix(word, name+"="); ok {
				value = strings.TrimSpace(said)
			}
		}
		return value
	}, found
}
