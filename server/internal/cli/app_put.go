package cli

import (
	"context"
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func putAppCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "put",
		Usage: "Create an app or replace its spec",
		Description: `Omitted options are reset to their defaults. Run "beckon deploy APP" to deploy the
app. To define the app in JSON instead of with options, use --file. The format is
the request body of PUT /api/v1/apps/APP.`,
		ArgsUsage: "APP",
		Flags: append(putSpecFlags(), &urfave.StringFlag{
			Name:  "file",
			Usage: "Read the spec from a JSON `FILE` (\"-\" for stdin)",
		}),
		Action: apiAction(putApp),
	}
}

// putSpecFlags returns the "app put" flags that --file replaces.
func putSpecFlags() []urfave.Flag {
	return append([]urfave.Flag{
		&urfave.StringFlag{Name: "image", Usage: "Container `IMAGE` to run"},
		&urfave.StringFlag{
			Name: "archive",
			Usage: "Deploy the uploaded archive `FILE_ID` instead of an image (see \"beckon " +
				"file list\"); requires --command or --arg",
		},
	}, specFlags("`COMMAND` that starts the app, split on spaces; overrides the image's command")...)
}

// specFlags returns the flags shared by "app put" and "app push".
func specFlags(commandUsage string) []urfave.Flag {
	return []urfave.Flag{
		&urfave.StringFlag{
			Name:  "command",
			Usage: commandUsage,
		},
		cmdline.AllowEmptyItems(&urfave.StringSliceFlag{
			Name: "arg",
			Usage: "Alternative to --command for arguments that contain spaces or are empty:" +
				" pass the executable and then each `ARG` with its own --arg",
		}),
		&urfave.StringSliceFlag{
			Name:  "env",
			Usage: "Set the environment variable `KEY=VALUE`; use --secret for sensitive values",
		},
		cmdline.AllowEmptyItems(&urfave.StringSliceFlag{
			Name: "secret",
			Usage: "Set environment variables from the secret set `NAME` " +
				"(see \"beckon secret --help\"); later sets take precedence, \"\" removes all",
		}),
		&urfave.IntFlag{Name: "port", Usage: "`PORT` that the app listens on"},
		cmdline.AllowEmpty(&urfave.StringFlag{
			Name: "publish",
			Usage: "Publish the port at `ADDR:PORT` on the node; " +
				"\"\" (the default) picks a free port on 127.0.0.1",
		}),
		&urfave.Float64Flag{Name: "cpu", Usage: "CPU limit in `CORES`, such as 0.5"},
		&urfave.StringFlag{Name: "memory", Usage: "Memory limit `SIZE`, such as 256m or 2g"},
		&urfave.StringFlag{
			Name:        "restart",
			Usage:       "Restart `POLICY`: always, on_failure or never",
			DefaultText: "always",
		},
		&urfave.StringFlag{
			Name:        "min-ready",
			Usage:       "`DURATION` an instance must run without restarting to be considered ready",
			DefaultText: "10s",
		},
		&urfave.StringFlag{Name: "node", Usage: "Run the app on `NODE`"},
		labelFlag("Run the app on active nodes that match every given `KEY=VALUE` label"),
	}
}

func putApp(ctx context.Context, inv *invocation) error {
	name, err := inv.nameArg()
	if err != nil {
		return err
	}
	req, err := inv.putRequest()
	if err != nil {
		return err
	}
	req.WriteOptions, req.App = writeOptions(0), name
	res, err := call(ctx, inv, api.PutApp, req)
	if err != nil {
		return err
	}
	return inv.print(res, func() error {
		a := res.Value.App
		err := inv.printf("app %s saved: %s on %s", a.Name, appSource(a.Spec), formatPlacement(a.Placement))
		if err != nil {
			return err
		}
		inv.infof("deploy it with: beckon deploy %s", a.Name)
		return nil
	})
}

func (inv *invocation) putRequest() (api.PutAppRequest, error) {
	path := inv.String("file")
	if path == "" {
		return inv.putRequestFromFlags()
	}
	for _, f := range putSpecFlags() {
		if name := f.Names()[0]; inv.IsSet(name) {
			return api.PutAppRequest{}, cmdline.Usagef("--file cannot be combined with --%s", name)
		}
	}
	return inv.putRequestFromFile(path)
}

func (inv *invocation) putRequestFromFile(path string) (req api.PutAppRequest, err error) {
	data, err := inv.readInput(path)
	if err != nil {
		return req, err
	}
	if invalid, ok := errors.AsType[*api.Error](api.UnmarshalStrict(data, &req)); ok {
		return req, cmdline.Usagef("--file: invalid app spec in %s: %s", path, invalid.Detail)
	}
	return req, nil
}

func (inv *invocation) putRequestFromFlags() (req api.PutAppRequest, err error) {
	switch image, archive := inv.String("image"), inv.String("archive"); {
	case image == "" && archive == "":
		return req, cmdline.Usagef("app put: specify --image, --archive or --file")
	case image != "" && archive != "":
		return req, cmdline.Usagef("app put: --image cannot be combined with --archive")
	case archive != "":
		req.Archive = &api.Archive{FileID: archive}
	default:
		req.Image = image
	}
	return req, inv.applySpecFlags(&req)
}

// applySpecFlags overwrites the fields of req whose flags are set.
func (inv *invocation) applySpecFlags(req *api.PutAppRequest) (err error) {
	if inv.IsSet("command") || inv.IsSet("arg") {
		if req.Command, err = inv.commandArgs(); err != nil {
			return err
		}
	}
	if inv.IsSet("env") {
		if req.Env, err = inv.keyValues("env"); err != nil {
			return err
		}
	}
	if inv.IsSet("secret") {
		req.Secrets = slices.DeleteFunc(inv.StringSlice("secret"), func(name string) bool { return name == "" })
	}
	if inv.IsSet("node") || inv.IsSet("label") {
		req.Placement = api.Placement{Node: inv.String("node")}
		if req.Placement.Labels, err = inv.keyValues("label"); err != nil {
			return err
		}
	}
	if (req.Node == "") == (len(req.Placement.Labels) == 0) {
		return cmdline.Usagef("specify exactly one of --node and --label")
	}
	if inv.IsSet("port") {
		req.Port = inv.Int("port")
	}
	if inv.IsSet("publish") {
		req.Publish = inv.String("publish")
	}
	if inv.IsSet("restart") {
		req.Restart = api.RestartPolicy(inv.String("restart"))
	}
	if inv.IsSet("min-ready") {
		if req.MinReadyS, err = inv.secondsFlag("min-ready"); err != nil {
			return err
		}
	}
	return inv.applyResourceFlags(&req.Resources)
}

// commandArgs returns the app's command from --command or --arg. It rejects
// shell syntax in --command, which is only split on spaces.
func (inv *invocation) commandArgs() ([]string, error) {
	command := inv.String("command")
	if command == "" {
		return inv.StringSlice("arg"), nil
	}
	if inv.IsSet("arg") {
		return nil, cmdline.Usagef("--command cannot be combined with --arg")
	}
	if strings.ContainsAny(command, "'\"\\$`") {
		return nil, cmdline.Usagef(
			"--command does not support quotes, escapes or variables; pass each argument with --arg")
	}
	return strings.Fields(command), nil
}

func (inv *invocation) applyResourceFlags(r *api.Resources) (err error) {
	if inv.IsSet("cpu") {
		if r.CPUCores = inv.Float64("cpu"); !(r.CPUCores > 0 && r.CPUCores <= 1024) {
			return cmdline.Usagef("--cpu: invalid value %v (must be greater than 0 and at most 1024)", r.CPUCores)
		}
	}
	if text := inv.String("memory"); text != "" {
		if r.MemBytes, err = parseSize(text); err != nil {
			return cmdline.Usagef("--memory: invalid size %q (examples: 256m, 2g)", text)
		}
		if r.MemBytes < api.MinMemBytes {
			return cmdline.Usagef("--memory: %s is below the minimum of %dm (a size without a unit is in bytes)",
				text, api.MinMemBytes>>20)
		}
	}
	return nil
}

// parseSize parses a byte count with an optional binary unit, such as 256m,
// 1.5g or 512MiB.
func parseSize(text string) (int64, error) {
	lower := strings.ToLower(strings.TrimSpace(text))
	lower = strings.TrimSuffix(strings.TrimSuffix(lower, "b"), "i")
	factor := 1.0
	if i := strings.IndexByte("kmgt", lastByte(lower)); i >= 0 {
		factor = math.Pow(1024, float64(i+1))
		lower = strings.TrimSpace(lower[:len(lower)-1])
	}
	n, err := strconv.ParseFloat(lower, 64)
	if err != nil {
		return 0, err
	}
	if !(n > 0 && n*factor < math.MaxInt64) {
		return 0, strconv.ErrRange
	}
	return int64(n * factor), nil
}

func lastByte(s string) byte {
	if s == "" {
		return 0
	}
	return s[len(s)-1]
}
