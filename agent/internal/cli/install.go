package cli

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/agent/internal/netflags"
	"github.com/beckon-fleet/beckon/agent/internal/process"
	"github.com/beckon-fleet/beckon/agent/internal/service"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/internal/version"
	urfave "github.com/urfave/cli/v2"
)

func installCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "install",
		Usage: "Join a fleet and run the agent as a systemd service",
		Description: `Join the fleet, copy this binary to /usr/local/bin (unless a package provides it),
and enable and start beckon-agent.service. The command returns once the service has
reached the server, and prints the approval code for "beckon node approve". It requires
root.

It is safe to run this command again. If the machine has already joined, you can omit
--url, --token and --ca-sha256, and a token is ignored unless you add --rejoin.

If a newer version of the agent is already installed, it is not replaced: the newer
binary performs the installation instead of this one. To replace it anyway, add
--allow-downgrade.

The proxy settings and --transport, whether given as flags or environment variables, are
saved for the service to use. The values of --state, --docker, --no-databases, --no-mesh
and --no-remote-upgrades are also saved, in /etc/beckon/agent.env. To undo a saved --no-*
flag, run the command again with that flag set to false, as in --no-databases=false.

` + cmdline.TierHelp,
		Flags: slices.Concat(joinFlags(false), []urfave.Flag{
			stateFlag(), dockerFlag(), netflags.Transport(), noDatabasesFlag(), noMeshFlag(), noRemoteUpgradesFlag(),
			&urfave.BoolFlag{Name: "allow-downgrade", Usage: "Replace the installed binary even if it is newer"},
			&urfave.DurationFlag{
				Name: "timeout", Value: 2 * time.Minute,
				Usage: "Wait up to `DURATION` for each of two steps: joining, and the service " +
					"reaching the server",
			},
		}, netflags.Proxy()),
		Action: install,
	}
}

func install(c *urfave.Context) error {
	opts := agent.InstallOptions{Timeout: c.Duration("timeout"), Progress: c.App.ErrWriter}
	if opts.Timeout <= 0 {
		return cmdline.Usagef("--timeout must be positive")
	}
	joining := slices.ContainsFunc([]string{"url", "token", "ca-sha256", "label", "tier", "rejoin"}, c.IsSet)
	for _, name := range []string{"url", "token", "ca-sha256"} {
		if joining && c.String(name) == "" {
			return cmdline.Usagef("install: --%s is required to join a fleet", name)
		}
	}
	if err := execNewerBinary(c); err != nil {
		return err
	}
	err := useServiceEnvironment(c)
	if errors.Is(err, service.ErrNoSystemd) {
		return cmdline.WithHint(err,
			"use `beckon-agent join --no-run`, and have your service manager run `beckon-agent run`")
	} else if err != nil {
		return err
	}
	cfg, joinOpts, err := joinSettings(c)
	if err != nil {
		return err
	}
	if joining {
		opts.Join = &joinOpts
	}
	if opts.Environment, err = serviceVariables(c); err != nil {
		return err
	}
	cfg.Level.Set(slog.LevelWarn)
	status, err := agent.Install(c.Context, cfg, opts)
	if err != nil {
		return err
	}
	if err := agent.CheckDocker(c.Context, cfg); err != nil {
		fmt.Fprintf(c.App.ErrWriter, "warning: this node can run only process apps until Docker is available: %v\n", err)
	}
	if status.LastFailure != "" {
		fmt.Fprintf(c.App.ErrWriter, "warning: the agent reports an error: %s\n", cmdline.Printable(status.LastFailure))
	}
	if cmdline.JSON(c) {
		return cmdline.WriteJSON(c.App.Writer, status)
	}
	fmt.Fprintf(c.App.Writer, "%s is running as node %s of %s\n", service.Name, status.Name, status.Server)
	printApproval(c.App.Writer, status.Name, status.ApprovalCode)
	return nil
}

// execNewerBinary hands the command over to the installed binary if that is newer,
// so that an old install command downgrades neither the binary nor the systemd unit.
func execNewerBinary(c *urfave.Context) error {
	if c.Bool("allow-downgrade") {
		return nil
	}
	path, installed := service.Files{}.NewerBinary(c.Context, version.String())
	if path == "" {
		return nil
	}
	fmt.Fprintf(c.App.ErrWriter, "keeping %s %s, which is newer than %s; to replace it, add --allow-downgrade\n",
		path, installed, version.String())
	return fmt.Errorf("execute %s: %w", path, syscall.Exec(path, append([]string{path}, os.Args[1:]...), os.Environ()))
}

// useServiceEnvironment checks that the service can be managed, and uses the service's
// environment file as the defaults for the command's flags.
func useServiceEnvironment(c *urfave.Context) error {
	if err := service.CheckHost(); err != nil {
		return err
	}
	variables, err := service.Files{}.Environment()
	if err != nil {
		return err
	}
	for _, flag := range c.Command.Flags {
		name := flag.Names()[0]
		for _, variable := range flag.(urfave.DocGenerationFlag).GetEnvVars() {
			if value := variables[variable]; value != "" && !c.IsSet(name) {
				if err := c.Set(name, value); err != nil {
					return fmt.Errorf("invalid %s in the service's environment file: %w", variable, err)
				}
			}
		}
	}
	for name, value := range variables { // those without a flag, such as HTTPS_PROXY
		if _, set := os.LookupEnv(name); !set {
			err = errors.Join(err, os.Setenv(name, value))
		}
	}
	return err
}

// serviceVariables returns the environment that gives the service the settings
// of this command. It omits the network settings, which are stored with the
// node's identity in the state directory.
func serviceVariables(c *urfave.Context) (map[string]string, error) {
	variables := map[string]string{}
	if c.IsSet("state") {
		dir, err := filepath.Abs(c.String("state"))
		if err != nil {
			return nil, err
		}
		variables["BECKON_AGENT_STATE"] = dir
	}
	if host := cmp.Or(c.String("docker"), os.Getenv("DOCKER_HOST")); host != "" {
		variables["DOCKER_HOST"] = host
	}
	for flag, name := range map[string]string{
		"no-databases": "BECKON_NO_DATABASES", "no-mesh": "BECKON_NO_MESH",
		"no-remote-upgrades": "BECKON_NO_REMOTE_UPGRADES",
	} {
		if c.IsSet(flag) {
			variables[name] = strconv.FormatBool(c.Bool(flag))
		}
	}
	for name, value := range variables {
		if strings.ContainsAny(value, "\r\n") {
			return nil, cmdline.Usagef("the value for %s must not contain a line break", name)
		}
	}
	return variables, nil
}

func uninstallCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "uninstall",
		Usage: "Leave the fleet and remove the agent, but keep app data",
		Description: `Leave the fleet, then remove the service, its settings, the node's credentials and
the agent's binaries, except for files that belong to a package. App data, volumes and
backups stay on the machine. It requires root.

Nothing is removed if the server is unreachable or apps are deployed on this node,
unless you use --force. With --force, the apps keep running but are no longer managed,
and their read-only mounted files, configs and secrets are deleted.`,
		Flags: append(netflags.Proxy(), stateFlag(), &urfave.BoolFlag{
			Name: "force", Usage: "Uninstall even if the server is unreachable or apps are deployed on this node",
		}),
		Action: uninstall,
	}
}

func uninstall(c *urfave.Context) error {
	if err := useServiceEnvironment(c); err != nil {
		return err
	}
	// The installed binary may be too old for the server or for the state directory.
	return withActiveVersion(removeAgent)(c)
}

func removeAgent(c *urfave.Context) error {
	kept, err := agent.Uninstall(c.Context, agentConfig(c), c.Bool("force"), c.App.ErrWriter)
	switch {
	case errors.Is(err, api.WorkloadsRunning): // the server's message mentions --force
		return err
	case errors.Is(err, agent.ErrStillJoined) && c.Context.Err() == nil:
		return cmdline.WithHint(cmdline.Failedf("%v", err), "nothing was removed; use --force to uninstall anyway")
	case err != nil:
		return err
	}
	var report strings.Builder
	report.WriteString("The agent is uninstalled.\n")
	if c.Bool("force") {
		report.WriteString("Any apps that were deployed on this node are still running.\n" +
			"To stop containers, use `docker ps` and `docker stop`.\n")
		if state, err := filepath.Abs(c.String("state")); err == nil {
			fmt.Fprintf(&report, "To stop process apps, run:\n  %s\n", stopProcessesCommand(process.DefaultDir(state)))
		}
	}
	if (service.Files{}).Packaged() {
		report.WriteString("To remove its package as well, run `apt purge beckon-agent`.\n")
	}
	if len(kept) > 0 {
		fmt.Fprintf(&report, "App data and backups remain in:\n  %s\n  Docker volumes, if any (`docker volume ls`)\n",
			strings.Join(kept, "\n  "))
	}
	_, err = fmt.Fprint(c.App.Writer, report.String())
	return err
}

// stopProcessesCommand returns a shell command that signals the supervisors of the
// process apps in dir. The brackets keep the pattern from matching sudo itself.
func stopProcessesCommand(dir string) string {
	return "sudo pkill -f '[s]upervise " + strings.ReplaceAll(regexp.QuoteMeta(dir), "'", `'\''`) + "/'"
}
