package console

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/console/form"
	"github.com/beckon-fleet/beckon/server/internal/stream"
)

const (
	// buildLogTail is the number of lines that the log viewer retains.
	buildLogTail = 5000
	// buildLogWait is the maximum time between writes to a build's log stream.
	buildLogWait = api.Wait(api.Keepalive / time.Second)
)

type buildsPage struct {
	Builds   api.Page[api.Build]
	Builders *api.Page[api.Builder] // nil if the token is limited to certain apps
}

func loadBuilds(r *request) buildsPage {
	req := api.ListBuildsRequest{PageRequest: r.pageRequest(), App: r.filter("app")}
	all := api.ListBuildersRequest{PageRequest: api.PageRequest{Limit: api.MaxPage}}
	return buildsPage{getFiltered(r, api.ListBuilds, req), getOptional(r, api.ListBuilders, all)}
}

type buildPage struct {
	api.Build
	AppExists  bool // false until the app's first build succeeds
	CanReadLog bool
}

func loadBuild(r *request) buildPage {
	b := get(r, api.GetBuild, api.BuildRequest{ID: r.PathValue("id")})
	return buildPage{b, getOptional(r, api.GetApp, api.AppRequest{App: b.App}) != nil, r.allowed(api.GetBuildLog)}
}

// streamBuildLog sends the lines of a build's log as NDJSON until the build ends,
// and then {"complete":true}. If the stream ends without that marker, the browser
// reconnects.
func streamBuildLog(r *request) error {
	values := form.Values{Form: r.Form}
	req := api.BuildLogRequest{ID: r.PathValue("id"), After: int64(values.Int("after"))}
	if req.After == 0 {
		req.Tail = buildLogTail
	}
	log := get(r, api.GetBuildLog, req)
	if err := cmp.Or(values.Err(), r.err); err != nil {
		return err
	}
	w := stream.Start(r.w, ndjson)
	for encoder := json.NewEncoder(w); r.err == nil; {
		for _, line := range log.Lines {
			encoder.Encode(line)
		}
		if log.Complete {
			encoder.Encode(map[string]bool{"complete": true})
		}
		// The empty line is a keepalive. A failed write above also fails this one.
		if _, err := io.WriteString(flushingWriter{w}, "\n"); err != nil || log.Complete {
			break
		}
		log = get(r, api.GetBuildLog, api.BuildLogRequest{ID: req.ID, After: log.Next, Wait: buildLogWait})
	}
	return nil
}

// downloadBuildLog sends a build's log so far. It buffers the log, which is at
// most a few MiB.
func downloadBuildLog(r *request) error {
	var text strings.Builder
	for req := (api.BuildLogRequest{ID: r.PathValue("id")}); ; {
		log := get(r, api.GetBuildLog, req)
		if r.err != nil {
			return r.err
		}
		for _, l := range log.Lines {
			source := strings.TrimSpace(l.At.UTC().Format(time.RFC3339) + " " + l.Service + " " + l.Platform)
			fmt.Fprintf(&text, "%s | %s\n", source, l.Line)
		}
		if req.After = log.Next; log.Complete || len(log.Lines) == 0 {
			r.setFilename(req.ID + ".log")
			io.WriteString(stream.Start(r.w, "text/plain"), text.String())
			return nil
		}
	}
}

// appBuilds is the part of an app's page about its source and builds.
type appBuilds struct {
	Recent  api.Page[api.Build]
	Notice  *api.Build // the latest build, if unfinished, or failed with no later deploy
	UsesGit bool
	Webhook *api.Webhook
}

// loadAppBuilds loads an app's recent builds and webhook. rollout is the app's
// latest rollout, or nil.
func loadAppBuilds(r *request, app api.App, rollout *api.Rollout) appBuilds {
	p := appBuilds{
		Recent:  get(r, api.ListBuilds, api.ListBuildsRequest{PageRequest: api.PageRequest{Limit: 3}, App: app.Name}),
		UsesGit: app.Spec.Source != nil,
		Webhook: getOptional(r, api.GetWebhook, api.AppRequest{App: app.Name}),
	}
	for _, service := range app.Spec.Services {
		p.UsesGit = p.UsesGit || service.Build != nil && service.Build.Git != nil
	}
	if p.Webhook != nil {
		p.Webhook.URL = r.absoluteURL(p.Webhook.URL)
	}
	if len(p.Recent.Items) > 0 {
		b := &p.Recent.Items[0]
		deployedSince := rollout != nil && rollout.CreatedAt.After(b.CreatedAt)
		if !b.State.Terminal() || b.State == api.BuildFailed && !deployedSince {
			p.Notice = b
		}
	}
	return p
}

// elapsed returns the time from start to end, or "" if either is unknown.
func elapsed(start, end *time.Time) string {
	if start == nil || end == nil {
		return ""
	}
	return end.Sub(*start).Round(time.Second).String()
}

func buildDuration(b api.Build) string { return elapsed(&b.CreatedAt, b.EndedAt) }

var buildActions = map[string]anyAction{
	"build/cancel": action[api.CancelBuildRequest, api.Build]{
		endpoint: api.CancelBuild, destructive: true,
		label: "Cancel build", title: "Cancel the build of $app?", message: "Build canceled",
		help:  "Nothing is deployed, and the app stays as it is.",
		build: func(v *form.Values) api.CancelBuildRequest { return api.CancelBuildRequest{ID: v.String("id")} },
	},
	"app/rebuild": action[api.DeployAppRequest, api.DeployAppResponse]{
		endpoint: api.DeployApp, redirect: deployURL,
		label: "Rebuild and deploy", title: "Rebuild and deploy $app?", message: "Build of $app started",
		help: "Repositories are fetched again, and uploaded sources are reused. This cancels any unfinished " +
			"build. The app changes only if the build succeeds.",
		fields: []form.Field{{
			Name: "no_cache", Type: "checkbox", Label: "Build without the cache",
			Help: "Repeats every step, even if the source has not changed.",
		}},
		build: func(v *form.Values) api.DeployAppRequest {
			return api.DeployAppRequest{App: v.String("app"), NoCache: v.Bool("no_cache")}
		},
	},
	"node/builder": action[api.PutNodeBuilderRequest, api.Builder]{
		endpoint: api.PutNodeBuilder, prepare: fillBuilder,
		label: "Edit builder", submitLabel: "Save", title: "Builder settings of $node", message: "Settings saved",
		fields: []form.Field{
			{
				Name: "enabled", Type: "checkbox", Label: "Build images for other nodes",
				Help: "The node receives the source of any app, and other nodes run the images that it builds.",
			},
			{Name: "concurrency", Label: "Images to build at a time", Type: "number", Placeholder: "1"},
			{
				Name: "memory", Label: "Memory limit per build", Placeholder: "Default",
				Help: "For example, 4 GiB. By default, builds share half of the node's memory.",
			},
			{
				Name: "platforms", Label: "Emulated platforms", Placeholder: "None",
				Help: "For example, linux/arm64. The node must have QEMU emulation set up.",
			},
		},
		build: func(v *form.Values) api.PutNodeBuilderRequest {
			return api.PutNodeBuilderRequest{Node: v.String("node"), BuilderSettings: api.BuilderSettings{
				Enabled: v.Bool("enabled"), MaxConcurrent: v.Int("concurrency"), MemBytes: v.Bytes("memory"),
				Platforms: v.List("platforms"),
			}}
		},
	},
}

func fillBuilder(r *request, d *dialog) {
	b := get(r, api.GetNodeBuilder, api.NodeRequest{Node: r.FormValue("node")})
	d.set("enabled", b.Enabled)
	d.set("concurrency", b.MaxConcurrent)
	d.set("platforms", strings.Join(b.Platforms, ", "))
	// The value must be exact, or saving the form would change it.
	if b.MemBytes%(1<<20) != 0 {
		d.set("memory", b.MemBytes)
	} else if b.MemBytes > 0 {
		d.set("memory", fmt.Sprint(b.MemBytes>>20, " MiB"))
	}
}
