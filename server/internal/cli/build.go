package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/cli/buildlog"
	urfave "github.com/urfave/cli/v2"
)

// maxBuildOutage is how long to keep following a build while the server is down.
const maxBuildOutage = 10 * time.Minute

func buildCommand() *urfave.Command {
	builds := list[api.ListBuildsRequest, api.Build]{
		usage:    "List builds, newest first",
		endpoint: api.ListBuilds,
		request: func(inv *invocation, pageReq api.PageRequest) api.ListBuildsRequest {
			return api.ListBuildsRequest{PageRequest: pageReq, App: inv.Args().First()}
		},
		header: "BUILD | APP | STATE | REVISION | COMMIT | CREATED | DURATION | BY | MESSAGE",
		row: func(inv *invocation, b api.Build) []string {
			return []string{
				b.ID, b.App, string(b.State), formatNonzero(b.Revision), formatCommits(b.Commits),
				inv.relativeTime(&b.CreatedAt), inv.elapsed(&b.CreatedAt, b.EndedAt), b.CreatedBy, truncate(b.Message, 60),
			}
		},
		emptyMessage: "no builds; start one with: beckon deploy --build DIR",
	}
	return &urfave.Command{
		Name:  "build",
		Usage: "Inspect and cancel builds",
		Description: `"beckon deploy" starts a build if it has to fetch a git repository, build an image or
copy one into the built-in registry (--mirror). The app changes only when the build
succeeds. An APP argument means that app's latest build.`,
		Subcommands: []*urfave.Command{
			builds.commandWithArgs("list", "[APP]"),
			{Name: "show", Usage: "Show a build and its images", ArgsUsage: "BUILD|APP", Action: apiAction(showBuild)},
			{
				Name:        "logs",
				Usage:       "Show a build's log",
				Description: "With --follow, the exit code is 1 if the build fails or is canceled.",
				ArgsUsage:   "BUILD|APP",
				Flags: []urfave.Flag{
					&urfave.BoolFlag{Name: "follow", Aliases: []string{"f"}, Usage: "Follow the log until the build ends"},
					&urfave.IntFlag{Name: "tail", Usage: "Start `N` lines before the end", DefaultText: "all"},
					&urfave.StringFlag{Name: "service", Usage: "Filter by `SERVICE`"},
				},
				Action: apiAction(showBuildLog),
			},
			{Name: "cancel", Usage: "Stop a build without deploying it", ArgsUsage: "BUILD|APP", Action: apiAction(cancelBuild)},
		},
	}
}

// fetchBuildFromArg fetches the build that the first argument names: a build ID, or an
// app name for the app's latest build. An ID contains an underscore, so it is never a
// valid app name.
func (inv *invocation) fetchBuildFromArg(ctx context.Context) (b withRawJSON[api.Build], err error) {
	id, err := inv.nameArg()
	if err != nil {
		return b, err
	}
	if api.ValidName(id) {
		latest, err := inv.latestBuild(ctx, id)
		if err != nil || latest == nil {
			return b, cmp.Or(err, error(api.Errorf(api.NotFound, "app %s has no builds", id)))
		}
		id = latest.ID
	}
	return call(ctx, inv, api.GetBuild, api.BuildRequest{ID: id})
}

// latestBuild returns an app's newest build, or nil if it has none.
func (inv *invocation) latestBuild(ctx context.Context, app string) (*api.Build, error) {
	res, err := call(ctx, inv, api.ListBuilds, api.ListBuildsRequest{PageRequest: api.PageRequest{Limit: 1}, App: app})
	if err != nil || len(res.Value.Items) == 0 {
		return nil, err
	}
	return &res.Value.Items[0], nil
}

func showBuild(ctx context.Context, inv *invocation) error {
	res, err := inv.fetchBuildFromArg(ctx)
	if err != nil {
		return err
	}
	return inv.print(res, func() error {
		b := res.Value
		inv.warn(b.Warnings...)
		fields := append([]field{
			{"id", b.ID},
			{"app", b.App},
			{"state", string(b.State)},
			{"message", b.Message},
			{"revision", formatNonzero(b.Revision)},
			{"created", inv.timestamp(&b.CreatedAt)},
			{"created by", b.CreatedBy},
			{"duration", inv.elapsed(&b.CreatedAt, b.EndedAt)},
		}, commitFields(b.Commits)...)
		var rows [][]string
		for _, t := range b.Tasks {
			state, strategy := string(t.State), string(t.Strategy)
			if t.Reused {
				state += " (reused)"
			}
			if t.MirrorOf != "" {
				strategy = "mirror " + shortenDigest(t.MirrorOf)
			}
			rows = append(rows, []string{
				t.Service, t.Platform, state, strategy, cmp.Or(t.Node, t.NodeID), inv.elapsed(t.StartedAt, t.EndedAt),
				cmp.Or(shortenDigest(t.Image), truncate(t.Message, 100)),
			})
		}
		err := errors.Join(inv.printFields(omitEmpty(fields)...),
			printSection(inv, "SERVICE | PLATFORM | STATE | STRATEGY | NODE | DURATION | RESULT", rows))
		if lines := buildlog.New(inv.client, b, buildlog.Options{}).FailureLines(); len(lines) > 0 {
			err = errors.Join(err, inv.printf("%s", formatList("Last log lines", lines)))
		}
		return err
	})
}

func showBuildLog(ctx context.Context, inv *invocation) error {
	if inv.IsSet("tail") && inv.Int("tail") < 1 {
		return cmdline.Usagef("--tail must be positive, got %d", inv.Int("tail"))
	}
	res, err := inv.fetchBuildFromArg(ctx)
	if err != nil {
		return err
	}
	b, service := res.Value, inv.String("service")
	if service != "" && len(b.Tasks) > 0 &&
		!slices.ContainsFunc(b.Tasks, func(t api.BuildTask) bool { return t.Service == service }) {
		return api.Errorf(api.NotFound, "build %s has no service %q; see: beckon build show %[1]s", b.ID, service)
	}
	follower := buildlog.New(inv.client, b, buildlog.Options{
		Service: service,
		Tail:    inv.Int("tail"),
		Waiting: func(message string) { inv.infof("%s", message) },
		Line: func(line api.BuildLogLine, text string) error {
			if inv.json {
				data, err := json.Marshal(line)
				return errors.Join(err, inv.printf("%s", cmdline.PrintableJSON(string(data))))
			}
			return inv.printf("%s", text)
		},
	})
	if !inv.Bool("follow") {
		_, err := follower.Poll(ctx, 0)
		return err
	}
	if err := inv.followBuild(ctx, follower, waitLimit{}); err != nil {
		return err
	}
	return inv.buildError(ctx, follower.Build())
}

func cancelBuild(ctx context.Context, inv *invocation) error {
	res, err := inv.fetchBuildFromArg(ctx)
	if err != nil {
		return err
	}
	res, err = call(ctx, inv, api.CancelBuild, api.CancelBuildRequest{WriteOptions: writeOptions(0), ID: res.Value.ID})
	if err != nil {
		return err
	}
	return inv.print(res, func() error { return inv.printf("build %s of %s canceled", res.Value.ID, res.Value.App) })
}

// followBuild polls until the build ends. The zero limit waits indefinitely.
func (inv *invocation) followBuild(ctx context.Context, f *buildlog.Follower, limit waitLimit) error {
	if limit.timeout == 0 {
		limit.deadline = time.Now().AddDate(1, 0, 0)
	}
	var fatal error
	var failingSince time.Time
	done, err := inv.poll(ctx, limit, func(ctx context.Context) (bool, error) {
		done, err := f.Poll(ctx, longPollWait(time.Now()))
		switch {
		case err == nil:
			failingSince = time.Time{}
		case errors.Is(err, buildlog.ErrOutput):
			fatal = err
		case failingSince.IsZero():
			failingSince = time.Now()
		case time.Since(failingSince) > maxBuildOutage:
			fatal = requestError(ctx, err)
		}
		if fatal != nil {
			return true, nil
		}
		return done, requestError(ctx, err)
	})
	id := f.Build().ID
	if err = cmp.Or(err, fatal); err == nil && !done {
		err = cmdline.TimedOutf("timed out after %s waiting for build %s", cmdline.TrimDuration(limit.timeout.String()), id)
	}
	if errors.Is(err, api.NotFound) {
		return err
	}
	return cmdline.WithHint(err, buildHint(id))
}

func buildHint(id string) string {
	return fmt.Sprintf("the build continues and is deployed if it succeeds; "+
		"follow it with \"beckon build logs --follow %s\" or stop it with \"beckon build cancel %[1]s\"", id)
}

// buildError returns an error if the build failed or was canceled.
func (inv *invocation) buildError(ctx context.Context, b api.Build) error {
	if b.State == api.BuildCanceled {
		return cmdline.Failedf("build %s was not deployed: %s", b.ID, cmp.Or(b.Message, "canceled"))
	} else if b.State != api.BuildFailed {
		return nil
	}
	hint := "nothing was deployed"
	if app, err := call(ctx, inv, api.GetApp, api.AppRequest{App: b.App}); err == nil && app.Value.Revision > 0 {
		hint += fmt.Sprintf(", and revision %d of %s is unchanged", activeRevision(app.Value), b.App)
	}
	hint += "; for details, run: beckon build show " + b.ID
	return cmdline.WithHint(cmdline.Failedf("build %s failed%s", b.ID, reasonSuffix(b.Message)), hint)
}

// activeRevision returns the app's latest revision or, if that one failed or was rolled
// back, the earlier revision that the nodes still run.
func activeRevision(a api.App) int64 { return cmp.Or(a.Status.FallbackRevision, a.Revision) }

// appBuildFields returns the repository, deployed commits and latest build of an
// app that is deployed from source.
func (inv *invocation) appBuildFields(ctx context.Context, a api.App) (fields []field, err error) {
	if a.Spec.Source != nil {
		fields = append(fields, field{"repository", a.Spec.Source.String()})
	} else if !a.Spec.NeedsBuild() {
		return nil, nil
	}
	if a.Spec.Mirror {
		fields = append(fields, field{"mirror", "yes"})
	}
	revisions, err := call(ctx, inv, api.ListRevisions, api.ListRevisionsRequest{App: a.ID})
	if err != nil {
		return nil, err
	}
	for _, r := range revisions.Value.Items {
		if r.Number == activeRevision(a) {
			fields = append(fields, commitFields(r.Commits)...)
		}
	}
	b, err := inv.latestBuild(ctx, a.Name)
	if b != nil {
		fields = append(fields, field{"latest build", fmt.Sprintf("%s, %s, created %s%s",
			b.ID, b.State, inv.relativeTime(&b.CreatedAt), reasonSuffix(truncate(b.Message, 100)))})
	}
	return fields, err
}

func commitFields(commits []api.GitCommit) (fields []field) {
	for _, c := range commits {
		source := api.GitSource{URL: c.URL, Ref: strings.TrimPrefix(c.Ref, "refs/heads/")}
		fields = append(fields, field{"commit", fmt.Sprintf("%.12s %s (%s)", c.Hash, truncate(c.Subject, 72), source)})
	}
	return fields
}

// formatCommits returns the abbreviated hashes of commits.
func formatCommits(commits []api.GitCommit) string {
	var hashes []string
	for _, c := range commits {
		hashes = append(hashes, fmt.Sprintf("%.12s", c.Hash))
	}
	return strings.Join(hashes, ", ")
}

// elapsed formats the time from start to end, or to now if end is nil.
func (inv *invocation) elapsed(start, end *time.Time) string {
	if start == nil {
		return placeholder
	}
	return formatDuration(max(0, cmp.Or(end, new(inv.clock.now())).Sub(*start)))
}
