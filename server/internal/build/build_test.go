package build_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/build"
	"github.com/beckon-fleet/beckon/server/internal/registry"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

func TestBuildForTwoPlatforms(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		amd64 := f.task("source")
		amd64.Input.Settings.Args = map[string]string{"TOKEN": "hunter2"}
		arm64 := amd64
		arm64.Platform = "linux/arm64"
		id := f.startBuild("shop", amd64, arm64)
		if n := f.Count(t, `FROM commands WHERE payload NOT LIKE '%hunter2%'`); n != 1 {
			t.Fatalf("got %d commands without the build argument, "+
				"want 1 because the builder runs one task at a time", n)
		}

		first := f.ackBuildCommand(f.builder)
		f.wantBuild(id, api.BuildRunning,
			"service web (linux/arm64): waiting for a builder: node builder is at its limit")
		if in := must(first.OpenInput(first.secrets)); in.Settings.Args["TOKEN"] != "hunter2" || in.Salt == "" {
			t.Errorf("OpenInput() = %+v, want the argument and a salt", in)
		}
		if first.MemBytes != 16<<30 || first.TimeoutS != 1800 || first.secrets.FileKeys[amd64.Context.FileID] == "" {
			t.Errorf("command = %+v, want half of the memory, the default timeout and the context's key", first)
		}
		_, err := first.push("linux/arm64", "wrong")
		servertest.WantCode(t, "pushing an image for another platform", err, api.Invalid)
		first.finish("a")
		f.reconcile()
		f.ackBuildCommand(f.builder).finish("b")

		image := must(f.Builds.Images(t.Context(), id))["web"]
		if got := must(f.Registry.Resolve(t.Context(), image, registry.Access{})).Platforms; len(got) != 2 {
			t.Errorf("image %s has platforms %v, want two", image, got)
		}
		f.update(func(tx *store.Tx) error {
			if r := must(build.Find(tx, id)); r.Stage != build.StageDeploy {
				t.Errorf("stage = %s, want deploy", r.Stage)
			}
			return f.Builds.Succeed(tx, id, 4, "rol_1")
		})
		b := f.wantBuild(id, api.BuildSucceeded, "")
		if b.Revision != 4 || b.Tasks[1].Strategy != api.StrategyDockerfile {
			t.Errorf("build = %+v, want revision 4 and the reported strategy", b)
		}
		left := f.Count(t, `FROM vault WHERE id LIKE 'build/%'`) + f.Count(t, `FROM build_files`) + f.reconcile()
		if left != 0 || f.Builds.Totals()[api.BuildSucceeded].Count != 1 {
			t.Errorf("%d inputs, files and tasks remain; totals = %v", left, f.Builds.Totals())
		}
	})
}

func TestBuilderSettings(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		admin, old := servertest.Admin(t), f.Join(t, "old")
		old.Heartbeat(t, api.HeartbeatRequest{Hello: &api.Hello{}})
		_, err := f.BuildQueue.PutBuilder(admin,
			api.PutNodeBuilderRequest{Node: "old", BuilderSettings: api.BuilderSettings{Enabled: true}})
		servertest.WantCode(t, "enabling a node with an old agent", err, api.CapabilityMissing)
		if b := must(f.Builds.GetBuilder(admin, api.NodeRequest{Node: "old"})); b.Enabled || b.MaxConcurrent != 1 {
			t.Errorf("GetBuilder() = %+v, want the defaults", b)
		}

		f.configure(f.builder, api.BuilderSettings{Enabled: true, MemBytes: 1 << 30})
		f.startBuild("shop", f.task("source"))
		if got := f.ackBuildCommand(f.builder).MemBytes; got != 1<<30 {
			t.Errorf("memory limit = %d, want the configured 1 GiB", got)
		}
		builders := must(f.Builds.ListBuilders(admin, api.ListBuildersRequest{})).Items
		if len(builders) != 1 || builders[0].Node != "builder" || builders[0].Running != 1 {
			t.Errorf("ListBuilders() = %+v, want the one builder with its task", builders)
		}
	})
}

func TestBuildDataIsDeniedToOtherNodesAndApps(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		task := f.task("source")
		id := f.startBuild("shop", task)
		j := f.ackBuildCommand(f.builder)
		wantDenied := func(j job) {
			t.Helper()
			ctx := j.agent.Context(t.Context())
			_, _, openErr := f.Files.Open(ctx, j.agent.ID, task.Context.FileID)
			_, getErr := f.Builds.GetBlob(ctx, api.BuildBlobRequest{Task: j.TaskID})
			_, putErr := f.Builds.PutBlob(ctx,
				api.PutBuildBlobRequest{BuildBlobRequest: api.BuildBlobRequest{Task: j.TaskID}}, http.NoBody)
			_, manifestErr := f.Builds.PutManifest(ctx, api.PutBuildManifestRequest{Task: j.TaskID})
			_, baseErr := f.Builds.ResolveBaseImage(ctx, api.ResolveBaseImageRequest{Task: j.TaskID})
			for i, err := range []error{openErr, getErr, putErr, manifestErr, baseErr} {
				servertest.WantCode(t, fmt.Sprintf("request %d by %s", i, j.agent.Name), err, api.NotFound)
			}
		}
		otherNode := j
		otherNode.agent = f.join("other")
		wantDenied(otherNode)
		_, err := f.Builds.PostLog(otherNode.agent.Context(t.Context()), api.PostBuildLogRequest{Task: j.TaskID})
		servertest.WantCode(t, "PostLog() by another node", err, api.NotFound)

		f.Clock.Advance(2 * api.UnusedFileTTL)
		must(0, f.Files.Sweep(t.Context()))
		_, content, err := f.Files.Open(t.Context(), f.builder.ID, task.Context.FileID)
		must(0, err)
		content.Close()

		must(f.Builds.Cancel(servertest.Admin(t), api.CancelBuildRequest{ID: id}))
		wantDenied(j)
		_, err = f.Builds.Get(servertest.Operator(t, api.ScopeDeploy, "blog"), api.BuildRequest{ID: id})
		servertest.WantCode(t, "Get() with a token for another app", err, api.InsufficientScope)
		page := must(f.Builds.List(servertest.Operator(t, api.ScopeRead, "blog"), api.ListBuildsRequest{}))
		if len(page.Items) > 0 {
			t.Errorf("List() with a token for another app = %+v, want none", page.Items)
		}
	})
}

func TestFailureCancelsTheOtherTasks(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.configure(f.builder, api.BuilderSettings{Enabled: true, MaxConcurrent: 3})
		web, worker, cron := f.task("a"), f.task("b"), f.task("c")
		worker.Service, cron.Service = "worker", "cron"
		id := f.startBuild("shop", web, worker, cron)
		failing, running := f.ackBuildCommand(f.builder), f.ackBuildCommand(f.builder)
		unacked := f.nextCommand(f.builder)
		if failing.Slot == running.Slot || running.log(0, "unrelated") {
			t.Fatalf("the tasks have slots %d and %d, or the second was canceled", failing.Slot, running.Slot)
		}
		failing.log(0, "compiling", "\x1b[31merror\x00")
		failing.report(api.Result{Status: api.OutcomeFailed, Error: "RUN make TOKEN=x failed"})

		b := f.wantBuild(id, api.BuildFailed, "the build failed on node builder: RUN make TOKEN=x failed")
		if got := b.Tasks[0].FailureLog; len(got) != 3 || !slices.Equal(got[1:], []string{"compiling", "error"}) {
			t.Errorf("FailureLog = %q, want the task's own lines", got)
		}
		if !running.log(1) {
			t.Error("the running task was not told to stop")
		}
		servertest.WantCode(t, "Ack() of the third task", f.builder.Ack(t, unacked.ID), api.CommandCanceled)
		running.report(api.Result{Status: api.OutcomeFailed, Error: "canceled"})
		if got := f.wantBuild(id, api.BuildFailed, "TOKEN").Tasks[1].State; got != api.BuildCanceled {
			t.Errorf("the second task is %s, want canceled", got)
		}

		b = must(f.Builds.Get(servertest.Operator(t, api.ScopeRead), api.BuildRequest{ID: id}))
		if strings.Contains(fmt.Sprint(b), "TOKEN") || b.Tasks[0].FailureLog != nil ||
			f.Count(t, `FROM events WHERE message LIKE '%TOKEN%'`) > 0 {
			t.Errorf("a read-only token sees the builder's output in the events or in %+v", b)
		}
		_, err := f.Builds.Cancel(servertest.Admin(t), api.CancelBuildRequest{ID: id})
		servertest.WantCode(t, "Cancel() of a failed build", err, api.InvalidState)
	})
}

func TestNewBuildSupersedesTheOldOne(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		old := f.startBuild("shop", f.task("a"))
		withdrawn := f.nextCommand(f.builder)
		next := f.startBuild("shop", f.task("b"))
		f.wantBuild(old, api.BuildCanceled, next)
		if got := f.CommandStatus(t, withdrawn.ID).State; got != api.Canceled {
			t.Errorf("the old command is %s, want canceled", got)
		}
		err := f.Store.Update(t.Context(), func(tx *store.Tx) error { return f.Builds.Succeed(tx, old, 1, "") })
		if !errors.Is(err, build.ErrEnded) {
			t.Errorf("Succeed() of a canceled build = %v, want ErrEnded", err)
		}
		f.ackBuildCommand(f.builder)
		f.wantBuild(next, api.BuildRunning, "")
	})
}

func TestFailedOrInterruptedTaskReleasesBuilderSlot(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		for _, tt := range []struct {
			want  string
			fault func(job)
		}{
			{"because its agent restarted", func(j job) {
				j.report(api.Result{Status: api.OutcomeUnknown, Reason: "interrupted"})
			}},
			{"an image that it did not push", func(j job) {
				digest := must(j.push(j.Platform, "a"))
				must(j.push(j.Platform, "b"))
				j.report(servertest.Succeeded(t, api.BuildResult{Digest: digest}))
			}},
			{"timed out after 30m", func(job) { f.reconcile(); f.advanceAndReconcile(33*time.Minute, f.builder) }},
			{"has been offline for 5m", func(job) { f.advanceAndReconcile(6 * time.Minute); f.heartbeat(f.builder) }},
			{"the server was restored", func(job) { f.update(build.CancelAfterRestore) }},
			{"interrupted on node builder", func(job) {
				must(f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: f.builder.ID}))
			}},
		} {
			id := f.startBuild("shop", f.task("source"))
			tt.fault(f.ackBuildCommand(f.builder))
			if strings.Contains(tt.want, "restored") {
				f.wantBuild(id, api.BuildCanceled, tt.want)
			} else {
				f.wantBuild(id, api.BuildFailed, tt.want)
			}
		}
		f.wantBuild(f.startBuild("shop", f.task("source")), api.BuildFailed, "beckon node builder enable")
		f.Clock.Advance(api.TombstoneTTL)
		must(0, f.Enroll.Purge(t.Context()))
		if n := f.Count(t, `FROM nodes`) + f.Count(t, `FROM build_tasks WHERE node_id <> ''`); n > 0 {
			t.Errorf("%d rows still refer to the purged node", n)
		}
	})
}

func TestServerRestartDoesNotFailARunningTask(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		id := f.startBuild("shop", f.task("source"))
		j := f.ackBuildCommand(f.builder)
		f.FlushAndSweep(t)
		f.Clock.Advance(time.Hour) // longer than the task's timeout
		f.Fleet = f.Restarted()
		j.agent = j.agent.WithServer(f.Fleet)
		f.reconcile()
		f.advanceAndReconcile(time.Minute)
		if image := j.finish("a"); f.wantBuild(id, api.BuildRunning, "").Tasks[0].Image != image {
			t.Errorf("the task does not have the image %s", image)
		}
	})
}

func TestTaskWaitsForAnOfflineBuilder(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		id := f.startBuild("shop", f.task("source"))
		f.advanceAndReconcile(2 * time.Minute) // withdraws the command
		f.reconcile()
		f.wantBuild(id, api.BuildQueued, "node builder is offline")
		f.advanceAndReconcile(9*time.Minute, f.builder)
		f.ackBuildCommand(f.builder).finish("a")

		f.advanceAndReconcile(2 * time.Minute)
		id = f.startBuild("shop", f.task("changed"))
		f.advanceAndReconcile(9 * time.Minute)
		f.wantBuild(id, api.BuildQueued, "node builder is offline")
		f.advanceAndReconcile(time.Minute)
		f.wantBuild(id, api.BuildFailed, "no builder became available within 10m")
	})
}

func TestImageIsReusedOnlyForUnchangedInputs(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		wantReused := func(app string, task build.Task, image string) {
			t.Helper()
			got := f.wantBuild(f.startBuild(app, task), api.BuildRunning, "").Tasks[0]
			if !got.Reused || got.Image != image {
				t.Fatalf("task = %+v, want it to reuse %s", got, image)
			}
		}
		rebuild := func(app string, task build.Task, content string) string {
			t.Helper()
			f.startBuild(app, task)
			return f.ackBuildCommand(f.builder).finish(content)
		}
		task := f.task("source")
		image := rebuild("shop", task, "a")
		wantReused("shop", task, image)
		rebuild("blog", task, "other app")
		rebuild("shop", f.task("changed"), "other source")
		changed := task
		changed.Input.PublicEnv = map[string]string{"VITE_A": "1"}
		rebuild("shop", changed, "other input")
		wantReused("shop", task, image)

		changed = task
		changed.Input.Settings.NoCache = true
		image = rebuild("shop", changed, "fresh")
		wantReused("shop", task, image)

		f.startBuild("shop") // releases the image
		must(f.Registry.Prune(servertest.Admin(t), api.PruneImagesRequest{All: true}))
		rebuild("shop", task, "after garbage collection")

		// A registry that cannot be read does not leave the task queued.
		must(0, os.RemoveAll(f.Config.RegistryStorage.String()))
		must(0, os.WriteFile(f.Config.RegistryStorage.String(), nil, 0o600))
		id := f.startBuild("shop", task)
		f.ackBuildCommand(f.builder)
		f.wantBuild(id, api.BuildRunning, "")
	})
}

func TestBaseImages(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		putBase := func(repository string) string {
			config, digest, manifest := newImage("linux/amd64", "base")
			must(0, f.Registry.PutBlob(t.Context(), repository, digest, bytes.NewReader(config)))
			return must(f.Registry.PutManifest(t.Context(), repository, manifestType, manifest)).Image()
		}
		nodeImages := func() (images []string) {
			f.update(func(tx *store.Tx) (err error) {
				images, err = build.ArtifactUsage{}.NodeImages(tx, f.builder.ID)
				return err
			})
			return images
		}
		own, foreign, task := putBase("shop/base"), putBase("blog/base"), f.task("source")
		f.startBuild("shop", task)
		j, ctx := f.ackBuildCommand(f.builder), f.builder.Context(t.Context())
		_, err := f.Builds.ResolveBaseImage(ctx, api.ResolveBaseImageRequest{Task: j.TaskID, Image: foreign})
		servertest.WantCode(t, "resolving another app's image", err, api.NotFound)
		res := must(f.Builds.ResolveBaseImage(ctx, api.ResolveBaseImageRequest{Task: j.TaskID, Image: own}))
		if got := nodeImages(); !slices.Equal(got, []string{own}) || !strings.HasSuffix(own, "@"+res.Digest) {
			t.Errorf("resolved %s and the node may read %v, want %s", res.Digest, got, own)
		}
		j.finish("a")
		if got := nodeImages(); len(got) > 0 {
			t.Errorf("after the task, the node may read %v", got)
		}
		if !f.wantBuild(f.startBuild("shop", task), api.BuildRunning, "").Tasks[0].Reused {
			t.Error("the image was not reused although its base image is unchanged")
		}
		// Simulate a base image that has changed since the earlier build.
		f.Exec(t, `UPDATE build_tasks SET base_images = $1`, fmt.Sprintf(`{%q: %q}`, own, foreign))
		f.wantBuild(f.startBuild("shop", task), api.BuildQueued, "waiting for node builder")
	})
}

// The node that an app is placed on may build the app's image without being enabled
// as a builder. Unlike a builder, it does not receive every registry login, and the
// image is not reused for other nodes.
func TestNonBuilderNodeGetsFewerLoginsAndItsImageIsNotShared(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		for _, host := range []string{"docker.io", "named.test", "private.test"} {
			must(f.Images.PutLogin(servertest.Admin(t),
				api.PutRegistryLoginRequest{Host: host, Username: "u", Password: "p"}))
		}
		hosts := func(j job) (hosts []string) {
			for _, login := range j.secrets.Registries {
				hosts = append(hosts, login.Host)
			}
			return hosts
		}
		f.configure(f.builder, api.BuilderSettings{})
		placementNode, task := f.join("placement"), f.task("source")
		task.Input.Settings.Args = map[string]string{"BASE": "named.test/base"}
		err := f.Store.View(t.Context(), func(tx *store.Tx) error { return f.Builds.Check(tx, task) })
		servertest.WantCode(t, "Check() without a builder", err, api.InvalidState)

		task.PlacementNode = placementNode.ID
		f.startBuild("shop", task)
		j := f.ackBuildCommand(placementNode)
		if got := hosts(j); !slices.Equal(got, []string{"docker.io", "named.test"}) {
			t.Errorf("the node that the app is placed on got logins for %v", got)
		}
		j.finish("a")
		if !f.wantBuild(f.startBuild("shop", task), api.BuildRunning, "").Tasks[0].Reused {
			t.Error("the image was not reused for the node that built it")
		}

		f.configure(f.builder, api.BuilderSettings{Enabled: true})
		task.PlacementNode = "" // the app now runs on several nodes, so a builder must build it
		f.startBuild("shop", task)
		if got := hosts(f.ackBuildCommand(f.builder)); len(got) != 3 {
			t.Errorf("the builder got logins for %v, want all", got)
		}
	})
}

func TestLog(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		id := f.startBuild("shop", f.task("source"))
		read := func(req api.BuildLogRequest) (res api.BuildLog, lines []string) {
			req.ID = id
			res = must(f.Builds.GetLog(servertest.Admin(t), req))
			for _, l := range res.Lines {
				lines = append(lines, l.Line)
			}
			return res, lines
		}
		j := f.ackBuildCommand(f.builder)
		j.log(0, "a", "b")
		j.log(0, "a", "b", "c") // a retry
		res, lines := read(api.BuildLogRequest{After: 1})
		if !slices.Equal(lines, []string{"a", "b", "c"}) || res.Complete || res.Lines[0].Service != "web" {
			t.Errorf("GetLog() = %+v, want each line once", res)
		}

		followed := make(chan []string)
		go func() {
			_, lines := read(api.BuildLogRequest{After: res.Next, Wait: 30})
			followed <- lines
		}()
		f.Builds.Log(t.Context(), id, "from the server")
		if got := <-followed; !slices.Equal(got, []string{"from the server"}) {
			t.Errorf("GetLog() with wait = %q, want the new line", got)
		}

		for i := range int64(3) {
			j.log(3+400*i, slices.Repeat([]string{strings.Repeat("x", api.MaxLogLineBytes)}, 400)...)
		}
		j.log(1203, "the end")
		must(f.Builds.Cancel(servertest.Admin(t), api.CancelBuildRequest{ID: id}))
		res, lines = read(api.BuildLogRequest{})
		if !strings.Contains(lines[0], "lines were dropped") || len(lines)*api.MaxLogLineBytes > api.MaxBody || res.Complete {
			t.Errorf("the first page has %d lines, starts with %.50q, complete = %t",
				len(lines), lines[0], res.Complete)
		}
		if res, lines = read(api.BuildLogRequest{Tail: 1}); !slices.Equal(lines, []string{"the end"}) || !res.Complete {
			t.Errorf("GetLog() with tail = %+v, want the last line of a complete log", res)
		}
	})
}

func TestLogAcrossServers(t *testing.T) {
	a, b := servertest.Pair(t)
	f := &fixture{Fleet: a, t: t}
	f.builder = f.join("builder")
	f.configure(f.builder, api.BuilderSettings{Enabled: true})
	id := f.startBuild("shop", f.task("source"))
	onA := f.ackBuildCommand(f.builder)
	onB := onA
	onB.agent = f.builder.WithServer(b)
	req := api.BuildLogRequest{ID: id}
	req.After, req.Wait = must(a.Builds.GetLog(servertest.Admin(t), req)).Next, 30

	want := strings.Split("abcdefgh", "")
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, j := range []job{onA, onB} { // each post is retried on the other server
		wg.Go(func() {
			for i, line := range want {
				j.log(int64(i), line)
			}
		})
	}
	var got []string
	for len(got) < len(want) {
		res := must(b.Builds.GetLog(servertest.Admin(t), req))
		for _, l := range res.Lines {
			got = append(got, l.Line)
		}
		if req.After = res.Next; len(res.Lines) == 0 {
			break
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("followed lines = %q, want %q", got, want)
	}
}

func TestBuildRetentionAndFailureAlert(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		deploy := func() {
			f.Clock.Advance(time.Second)
			def := servertest.Definition("web:1", api.Placement{Node: f.builder.ID})
			must(f.Apps.Deploy(servertest.Admin(t), api.DeployAppRequest{App: "shop", AppDefinition: def}))
		}
		firing := func() int {
			for range 2 { // alerts are debounced
				f.advanceAndReconcile(2 * time.Minute)
				must(0, f.Alerts.Evaluate(t.Context()))
			}
			return f.Count(t, `FROM alerts WHERE kind = 'build_failed' AND resolved_at = 0`)
		}
		deploy()
		f.update(func(tx *store.Tx) error {
			for _, app := range append(slices.Repeat([]string{"shop"}, 52), "typo") {
				must(0, f.Builds.Fail(tx, must(f.Builds.Create(tx, build.Params{App: app})), "failed", ""))
			}
			return nil
		})
		if got := firing(); got != 1 {
			t.Errorf("%d alerts are firing, want one for the app that exists", got)
		}
		if deploy(); firing() != 0 {
			t.Error("the alert is still firing after a deploy")
		}

		for _, want := range []int{51, 50} { // before and after the build of the missing app expires
			must(0, f.Builds.Prune(t.Context()))
			if got := f.Count(t, `FROM builds`); got != want {
				t.Errorf("%d builds remain, want %d", got, want)
			}
			f.Clock.Advance(8 * 24 * time.Hour)
		}
		f.update(func(tx *store.Tx) error { return f.Builds.DeleteApp(tx, "shop") })
		if got := f.Count(t, `FROM builds`); got != 0 {
			t.Errorf("%d builds remain after DeleteApp()", got)
		}
	})
}

func TestMirrorTask(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		config, _, manifest := newImage("linux/amd64", "public")
		hanging, aborted := make(chan struct{}), make(chan struct{})
		var proceed atomic.Bool
		source := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case strings.HasSuffix(r.URL.Path, "/missing"):
				http.NotFound(w, r)
			case strings.Contains(r.URL.Path, "/blobs/"):
				w.Write(config)
			case strings.Contains(r.URL.Path, "/manifests/") && proceed.Load():
				w.Header().Set("Content-Type", manifestType)
				w.Write(manifest)
			case strings.Contains(r.URL.Path, "/manifests/"):
				hanging <- struct{}{}
				<-r.Context().Done()
				aborted <- struct{}{}
			}
		}))
		defer source.Close()
		f.Reconfigure(func(cfg *wiring.Config) { cfg.ResolveImages, cfg.AgentURL = true, "https://localhost" })
		serve := func() (stop func()) {
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan struct{})
			go func() { f.BuildQueue.Run(ctx, time.Hour); close(done) }()
			return func() { cancel(); <-done }
		}
		create := func(tag string) (id string) {
			f.update(func(tx *store.Tx) error {
				id = must(f.Builds.Create(tx, build.Params{App: "shop"}))
				task := build.Task{Service: "web", MirrorOf: source.Listener.Addr().String() + "/web:" + tag}
				return f.Builds.AddTasks(tx, id, []build.Task{task})
			})
			return id
		}
		stop := serve()
		create("1")
		<-hanging
		id := create("missing") // cancels the first copy
		<-aborted
		must(f.Builds.Await(t.Context(), id, time.Minute))
		f.wantBuild(id, api.BuildFailed, "HTTP 404")

		id = create("1")
		<-hanging
		stop()
		<-aborted
		proceed.Store(true)
		f.wantBuild(id, api.BuildRunning, "")
		defer serve()() // the same server becomes the leader again
		var images map[string]string
		must(0, f.Hub.WaitWhile(t.Context(), time.Minute, []string{build.Topic}, func() (bool, error) {
			images, _ = f.Builds.Images(t.Context(), id)
			return images == nil, nil
		}))
		if !strings.HasPrefix(images["web"], "beckon.internal/shop.mirror@sha256:") {
			t.Errorf("Images() after a restart = %v, want the mirrored image", images)
		}
	})
}
