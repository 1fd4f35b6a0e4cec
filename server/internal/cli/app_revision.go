package cli

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

// revisionFlag returns a flag whose value is a revision number.
func revisionFlag(name, usage string) urfave.Flag {
	return &urfave.Int64Flag{Name: name, Usage: usage, Action: func(_ *urfave.Context, n int64) error {
		if n < 1 {
			return cmdline.Usagef("--%s must be positive, got %d", name, n)
		}
		return nil
	}}
}

func rollbackCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "rollback",
		Usage: "Roll an app back to an earlier revision",
		Description: `The spec, images, files and secret versions of an earlier revision are deployed as a new
revision, and the command waits for the rollout. Without --revision, it uses the most
recent earlier revision whose rollout completed, so a second rollback undoes the first.
The app keeps its current node selection and rollout options. Data in volumes is not
rolled back.`,
		ArgsUsage: "APP",
		Flags: append([]urfave.Flag{
			revisionFlag("revision", "Roll back to revision `N` (see \"beckon app history\")"),
			dryRunFlag(),
			fileConflictsFlag(rollbackConflictsUsage),
		}, waitFlags(deployTimeout)...),
		Action: apiAction(rollback),
	}
}

func rollback(ctx context.Context, inv *invocation) error {
	app, err := inv.nameArg()
	if err != nil {
		return err
	}
	plan, err := inv.showPlan(ctx, api.PlanAppRequest{App: app, RollbackTo: new(inv.Int64("revision"))})
	if err != nil || inv.Bool("dry-run") {
		return err
	}
	return runRollout(ctx, inv, app, api.RollbackApp, api.RollbackAppRequest{
		WriteOptions:  writeOptions(0),
		App:           app,
		Revision:      plan.RestoredRevision,
		FileConflicts: api.ConflictPolicy(inv.String("file-conflicts")),
	})
}

func historyCommand() *urfave.Command {
	revisions := list[api.ListRevisionsRequest, api.Revision]{
		usage:    "List an app's revisions, newest first",
		endpoint: api.ListRevisions,
		request: func(inv *invocation, pageReq api.PageRequest) api.ListRevisionsRequest {
			return api.ListRevisionsRequest{PageRequest: pageReq, App: inv.Args().First()}
		},
		header:       "REVISION | DEPLOYMENTS | DEPLOYED | BY | IMAGES | BUILD | COMMIT",
		row:          revisionRow,
		emptyMessage: "the app has never been deployed; deploy it with: beckon deploy APP",
	}
	c := revisions.appCommand("history")
	c.Description = `If an image is listed without a digest, each node resolved its tag separately.
Run "beckon deployment show" to see which image a node used.`
	return c
}

func revisionRow(inv *invocation, r api.Revision) []string {
	number := formatNonzero(r.Number)
	if r.RestoredRevision > 0 {
		number += fmt.Sprintf(" (rollback to %d)", r.RestoredRevision)
	}
	images := slices.Compact(slices.Sorted(maps.Values(r.Images)))
	row := []string{
		number, formatCounts(r.Deployments), inv.relativeTime(&r.CreatedAt), r.CreatedBy,
		shortenDigest(strings.Join(images, ", ")),
	}
	if r.BuildID == "" && len(r.Commits) == 0 {
		return row
	}
	commits := formatCommits(r.Commits)
	if len(r.Commits) == 1 {
		commits += " " + truncate(r.Commits[0].Subject, 40)
	}
	return append(row, r.BuildID, commits)
}

func exportCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "export",
		Usage: "Print an app as a Compose file, or as JSON with -o json",
		Description: `Both forms can be edited and deployed again. The output includes environment
variables, which may be confidential. Mounted files and Compose secrets appear as
references to the content that the server already has.`,
		ArgsUsage: "APP",
		Flags:     []urfave.Flag{revisionFlag("revision", "Export revision `N` instead of the current spec")},
		Action:    apiAction(exportApp),
	}
}

func exportApp(ctx context.Context, inv *invocation) error {
	app, err := inv.nameArg()
	if err != nil {
		return err
	}
	req := api.ExportAppRequest{App: app, Revision: inv.Int64("revision")}
	if !inv.json {
		req.Format = "compose"
		if req.Revision == 0 {
			inv.warnIfLatestRevisionFailed(ctx)
		}
	}
	res, err := call(ctx, inv, api.ExportApp, req)
	if err != nil {
		return err
	}
	return inv.print(res, func() error {
		document := res.Value.Compose
		if cmdline.IsTerminal(inv.out) { // redirected output must not be sanitized
			document = cmdline.Printable(document)
		}
		_, err := io.WriteString(inv.out, document)
		return err
	})
}

// warnIfLatestRevisionFailed warns if the app is running an earlier revision
// because its latest one failed. It ignores request errors, because the export
// request that follows reports them.
func (inv *invocation) warnIfLatestRevisionFailed(ctx context.Context) {
	if res, err := inv.fetchAppFromArg(ctx); err == nil && res.Value.Status.FallbackRevision > 0 {
		inv.warn(fmt.Sprintf("revision %d failed, so this spec is not deployed; for the deployed spec, add: --revision %d",
			res.Value.Revision, res.Value.Status.FallbackRevision))
	}
}

// exportSpec returns the spec of a revision, including confidential values.
// Revision 0 stands for the app's current spec.
func (inv *invocation) exportSpec(ctx context.Context, app string, revision int64) (api.AppSpec, error) {
	res, err := call(ctx, inv, api.ExportApp, api.ExportAppRequest{App: app, Revision: revision})
	if err != nil || res.Value.Spec == nil {
		return api.AppSpec{}, err
	}
	return *res.Value.Spec, nil
}

func diffCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "diff",
		Usage: "Compare two revisions, or a Compose file with what is running",
		Description: `With only APP, show what the latest revision changed. Values that may be confidential
are shown if your token can export the app.

With --file, or without APP, show what "beckon deploy" would change. This uploads
mounted files and build contexts, and never shows confidential values.`,
		ArgsUsage: "[APP]",
		Flags: append([]urfave.Flag{
			revisionFlag("from", "Compare from revision `N` instead of the preceding one"),
			revisionFlag("to", "Compare to revision `N` instead of the latest one"),
		}, projectFlags()...),
		Action: apiAction(diffApp),
	}
}

func diffApp(ctx context.Context, inv *invocation) error {
	if inv.usesLocalFiles() {
		return diffProject(ctx, inv)
	}
	app, err := inv.appNameArg()
	if err != nil {
		return err
	}
	res, err := call(ctx, inv, api.DiffApp, api.DiffAppRequest{App: app, From: inv.Int64("from"), To: inv.Int64("to")})
	if err != nil {
		return err
	}
	inv.infof("comparing revision %d with revision %d", res.Value.From, res.Value.To)
	return inv.print(res, func() error { return inv.printChanges(res.Value.Changes) })
}

func diffProject(ctx context.Context, inv *invocation) error {
	if inv.IsSet("from") || inv.IsSet("to") {
		return cmdline.Usagef("--from and --to require APP and cannot be combined with a Compose file")
	}
	app, def, err := inv.loadAndUploadApp(ctx)
	if err != nil {
		return err
	}
	res, err := call(ctx, inv, api.PlanApp, api.PlanAppRequest{App: app, AppDefinition: def})
	if err != nil {
		return err
	}
	changes := append([]api.Change{}, res.Value.Changes...)
	if len(changes) == 0 {
		// A plan lists no changes for nodes that do not have the app yet.
		for _, service := range res.Value.Services {
			if service.Action == api.ServiceCreate {
				changes = append(changes, api.Change{Path: "services." + service.Name, Op: "add"})
			}
		}
	}
	return inv.print(map[string]any{"changes": changes}, func() error { return inv.printChanges(changes) })
}

func (inv *invocation) printChanges(changes []api.Change) error {
	if len(changes) == 0 {
		inv.infof("no changes")
		return nil
	}
	return inv.printf("%s", strings.Join(formatChanges(changes), "\n"))
}
