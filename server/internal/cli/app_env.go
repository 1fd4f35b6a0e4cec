package cli

import (
	"context"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func envCommand() *urfave.Command {
	updateFlags := func() []urfave.Flag {
		return append([]urfave.Flag{&urfave.StringFlag{
			Name:  "service",
			Usage: "`SERVICE` to change; required if the app has more than one",
		}}, waitFlags(deployTimeout)...)
	}
	return &urfave.Command{
		Name:  "env",
		Usage: "Manage an app's environment variables",
		Description: `Each change is deployed as a new revision with the same images and secret versions.
Deploying a Compose file later replaces the variables with those in the file.`,
		Subcommands: []*urfave.Command{
			{
				Name:      "list",
				Usage:     "List environment variables, except those from secret sets",
				ArgsUsage: "APP",
				Flags: []urfave.Flag{
					&urfave.StringFlag{Name: "service", Usage: "Filter by `SERVICE`"},
					revisionFlag("revision", "List the variables of revision `N` instead of the current spec"),
				},
				Action: apiAction(listEnv),
			},
			{
				Name:        "set",
				Usage:       "Set environment variables and deploy the change",
				Description: "A KEY without a value is read from your environment, keeping it out of shell history.",
				ArgsUsage:   "APP KEY[=VALUE]...",
				Flags:       updateFlags(),
				Action:      apiAction(setEnv),
			},
			{
				Name:      "unset",
				Usage:     "Remove environment variables and deploy the change",
				ArgsUsage: "APP KEY...",
				Flags:     updateFlags(),
				Action: apiAction(func(ctx context.Context, inv *invocation) error {
					return updateEnv(ctx, inv, api.UpdateAppEnvRequest{Unset: inv.Args().Tail()})
				}),
			},
		},
	}
}

func listEnv(ctx context.Context, inv *invocation) error {
	app, err := inv.nameArg()
	if err != nil {
		return err
	}
	revision := inv.Int64("revision")
	if revision == 0 {
		inv.warnIfLatestRevisionFailed(ctx)
	}
	spec, err := inv.exportSpec(ctx, app, revision)
	if err != nil {
		return err
	}
	services := spec.ServiceNames()
	if name := inv.String("service"); name != "" {
		if !slices.Contains(services, name) {
			return api.Errorf(api.NotFound, "app %s has no service %q (available: %s)",
				app, name, strings.Join(services, ", "))
		}
		services = []string{name}
	}
	byService := map[string]map[string]string{}
	var rows [][]string
	for _, name := range services {
		env := map[string]string{}
		maps.Copy(env, spec.Services[name].Env)
		byService[name] = env
		for _, key := range slices.Sorted(maps.Keys(env)) {
			rows = append(rows, []string{name, key, formatArgs([]string{env[key]})})
		}
	}
	return inv.print(byService, func() error {
		if len(rows) == 0 {
			inv.infof("no environment variables")
			return nil
		}
		return inv.printTable("SERVICE | KEY | VALUE", rows)
	})
}

func setEnv(ctx context.Context, inv *invocation) error {
	set := map[string]string{}
	for _, arg := range inv.Args().Tail() {
		key, value, ok := strings.Cut(arg, "=")
		if !ok {
			if value, ok = os.LookupEnv(key); !ok {
				return cmdline.Usagef(
					"%s is not set in your environment; use KEY=VALUE, or --service to select a service", key)
			}
		}
		if _, duplicate := set[key]; duplicate {
			return cmdline.Usagef("duplicate key %s", key)
		}
		set[key] = value
	}
	return updateEnv(ctx, inv, api.UpdateAppEnvRequest{Set: set})
}

func updateEnv(ctx context.Context, inv *invocation, req api.UpdateAppEnvRequest) (err error) {
	if req.App, err = inv.nameArg(); err != nil {
		return err
	}
	req.WriteOptions, req.Service = writeOptions(0), inv.String("service")
	return runRollout(ctx, inv, req.App, api.UpdateAppEnv, req)
}
