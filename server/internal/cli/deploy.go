package cli

import (
	"context"
	"os"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

// deployTimeout is the default wait for a deploy. It allows for pulling large
// images over a slow connection.
const deployTimeout = 30 * time.Minute

func deployCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "deploy",
		Usage: "Deploy a Compose file or source code, or redeploy an app",
		Description: `Print the plan, create a new revision, and follow its rollout to the app's
nodes. Unchanged services keep running, and a node where the deploy fails keeps the
previous revision. After a timeout (exit code 8), the deploy continues.

  beckon deploy                       # deploy compose.yaml under its project name
  beckon deploy shop -f prod.yaml     # deploy prod.yaml as the app "shop"
  beckon deploy shop                  # redeploy "shop" from its stored spec
  beckon deploy site --build .        # build this directory and run it as "site"
  beckon deploy shop --git URL        # deploy the Compose file in a git repository

Without --node or --label, the nodes are selected by x-beckon.placement in the file,
or else by the app's previous --node or --label. If neither is set and the fleet
has only one active node, that node is used.
If you use --count or --spread without --label, nodes are chosen from those that match
the labels in the file or in the app's previous deploy.

Nodes are updated in batches, starting with a canary. Rollout options are saved with
the app. The exit code is 1 if a node fails or the rollout stops early. Offline nodes
that were selected by label are updated when they reconnect and do not count as
failures.

Relative bind mounts are uploaded and stored encrypted, even with --dry-run. To
exclude files, list them in .beckonignore in the project or mounted directory.

If the deploy must fetch a git repository, build an image or copy one (--mirror), it
first runs a build and prints the build log. A failed build changes nothing. The build
continues if you interrupt the command. The default timeout starts after the build, but
an explicit --timeout includes the build time.

With --build, you deploy a single service without a Compose file. Configure it with
build options, such as --strategy and --dockerfile, and service options, such as --env
and --route. These options require --build. If you omit one, it keeps its value from the
previous deploy. To restore the default of a build setting, pass "", as in --target "".
A repeatable option, such as --env or --build-arg, replaces all of its previous values.
If you use --route without --port, requests go to port 8080.

With --git, --file is a path in the repository, and --env-file is a local file whose
variables are saved with the app.`,
		ArgsUsage: "[APP]",
		Flags: slices.Concat(projectFlags(), sourceFlags(), placementFlags(), rolloutFlags(),
			[]urfave.Flag{dryRunFlag(), fileConflictsFlag(deployConflictsUsage)},
			waitFlags(deployTimeout), singleServiceFlags()),
		Action: apiAction(deploy),
	}
}

// Help for --file-conflicts. A rollback reads no local files, so "local" selects
// the file that was uploaded for the earlier revision.
const (
	deployConflictsUsage = "If a file in a writable bind mount changed both locally and on " +
		"the node, keep the version from `SOURCE`: \"local\" or \"node\""
	rollbackConflictsUsage = "If the rollback would overwrite a file in a writable bind mount " +
		"that changed on the node, keep the version from `SOURCE`: \"local\" (the earlier " +
		"revision's file) or \"node\""
)

func fileConflictsFlag(usage string) urfave.Flag {
	return &urfave.StringFlag{
		Name:        "file-conflicts",
		Usage:       usage,
		DefaultText: "fail the deploy",
		Action: func(_ *urfave.Context, side string) error {
			if p := api.ConflictPolicy(side); p != api.PreferLocal && p != api.PreferNode {
				return cmdline.Usagef("--file-conflicts: invalid value %q (expected local or node)", side)
			}
			return nil
		},
	}
}

func deploy(ctx context.Context, inv *invocation) error {
	app, def, err := inv.loadDeploy(ctx)
	if err != nil {
		return err
	}
	if _, err := os.Stat("compose.yaml"); err == nil && !def.HasSpec() {
		inv.infof("using the stored spec of %s; to deploy compose.yaml instead, add: -f compose.yaml", app)
	}
	plan, err := inv.showPlan(ctx, api.PlanAppRequest{App: app, AppDefinition: def})
	if err != nil || inv.Bool("dry-run") {
		return err
	}
	if !def.HasSpec() {
		inv.noteStoredContexts(ctx, app, plan)
	}
	return runRollout(ctx, inv, app, api.DeployApp, api.DeployAppRequest{
		WriteOptions:  writeOptions(0),
		App:           app,
		AppDefinition: def,
		NoCache:       inv.Bool("no-cache"),
		FileConflicts: api.ConflictPolicy(inv.String("file-conflicts")),
	})
}
