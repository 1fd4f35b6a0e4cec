package console_test

import (
	"fmt"
	"net/http"
	"net/url"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/fakebuilder"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
)

// unreachableRepository refuses connections, so a build from it fails at once.
const unreachableRepository = "http://127.0.0.1:1/site.git"

// deployUpload starts a build of the app "site" on web-1 and returns its page.
func deployUpload(sim *simfleet.Fleet, u user) string {
	var file api.PutFileResponse
	u.sendBody(http.MethodPut, "/api/v1/files?encrypt=true", "source",
		"Authorization", "Bearer "+sim.Token, "Content-Type", "application/octet-stream").decode(&file)
	req := api.DeployAppRequest{App: "site"}
	req.Node, req.Build = "web-1", &api.BuildSpec{Context: &api.Archive{FileID: file.ID}}
	return "/builds/" + simfleet.Must(sim, api.DeployApp, req).Build.ID
}

func location(res response) string {
	var result struct{ Location string }
	res.decode(&result)
	return result.Location
}

func (a *actionTester) testBuilds() {
	const settings = "/nodes/web-1/settings"
	a.do(settings, "node/builder", "enabled=true", "concurrency=2", "memory=1.5g", "platforms=linux/riscv64")
	a.do("/builds", "node/builder") // must preserve every setting
	a.expectText("/builds", "web-1 0 of 2 building 1.5 GiB linux/riscv64")

	const app = "/apps/site"
	definition := []string{
		"app=site", "node=web-1", "url=" + unreachableRepository + "#main", "dir=web/", "strategy=dockerfile",
		"target=prod", "output_dir=ignored", "args=A=1",
	}
	a.do("/deploy/service", "app/plan", definition...).expect(http.StatusOK, "Built from source")
	build := location(a.do("/deploy/service", "app/deploy", definition...))
	waitForAgents()
	a.expectText(build, "Build of site Failed")

	req := api.PutAppRequest{App: "site"}
	req.Node, req.Build = "web-1", &api.BuildSpec{Git: &api.GitSource{URL: unreachableRepository}}
	simfleet.Must(a.sim, api.PutApp, req)
	a.testWebhook(app)
	build = location(a.do(app, "app/rebuild", "no_cache=true"))
	waitForAgents()
	a.expectText(build, "Build of site Failed")

	build = deployUpload(a.sim, a.admin)
	task := a.builder.Next(a.t)
	a.do(build, "build/cancel")
	task.Fail("canceled")
	a.expectText(build, "Build of site Canceled")
	a.do(app, "app/remove")
	a.do(settings, "node/builder", "enabled=")
	a.expectText("/builds", "No builders")
}

func (a *actionTester) testWebhook(app string) {
	a.do(app, "webhook/set", "secret=s3cret-0123456789", "host_access=true").expect(http.StatusOK, "s3cret-0123456789")
	saved := textOf(a.do(app, "webhook/set").doc)
	match := regexp.MustCompile(`URL ` + origin + `(\S+) Copy Secret (\w{20,})`).FindStringSubmatch(saved)
	if match == nil {
		a.t.Fatalf("result = %q, want a URL and a generated secret", saved)
	}
	a.expectText(app, match[1]+" Pushes may deploy settings with host access. Last delivery None yet")
	a.admin.sendBody(http.MethodPost, match[1], "{}", "Content-Type", "application/json",
		"X-Gitlab-Event", "Issue Hook", "X-Gitlab-Token", match[2]).expect(http.StatusOK, "ignored")
	a.expectText(app, "Last delivery just now ignored")
	a.do(app, "webhook/remove")
	a.expectText(app, "Pushes do not deploy the app")
}

func (a *actionTester) testImages() {
	fakebuilder.Push(a.t, a.admin.client, origin, a.sim.Token, "shop/web", "1.4")
	a.expectText("/images", "shop/web 1.4 sha256:")
	a.expectText("/images", "docker push server/shop/web:1.4")
	a.do("/images", "image/remove")
	a.do("/images", "image/prune").expect(http.StatusOK, "Retained")
	a.do("/images", "image/prune", "all=true").expect(http.StatusOK, "Deleted 1 manifest")
	a.expectText("/images", "No images yet")
}

func (a *actionTester) testGitCredentials() {
	const page = "/git-credentials"
	a.do(page, "git/token", "url=https://git.test/team", "username=ana", "password=s3cret", "apps=shop")
	a.expectText(page, "https://git.test/team Access token of user ana shop")
	a.do(page, "git/logout")
	a.do(page, "git/ssh-key", "url=git@git.test:team/shop.git", "known_hosts=git.test "+publicKey).
		expect(http.StatusOK, "deploy key: ssh-ed25519")
	a.expectText(page, "Deploy key ssh-ed25519")
	a.do(page, "git/logout")
	a.expectText(page, "No git credentials")
}

func TestBuildPages(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		builder := new(fakebuilder.Builder)
		startBuilders(sim, builder, "web-1")
		admin, reader := signIn(sim, sim.Token), signInWithScope(sim, "reader", api.ScopeRead)
		build := deployUpload(sim, admin)
		task := builder.Next(t)
		admin.crawl() // no link leads to the app, which does not exist yet
		task.Succeed()
		waitForAgents()
		admin.get(build).expect(http.StatusOK, "View app View rollout Created revision 1")
		admin.get("/apps/site").expect(http.StatusOK, "Service site Uploaded files").
			expect(http.StatusOK, "site Built from source")

		build = location(admin.post("/actions/app/rebuild?app=site", url.Values{"no_cache": {"true"}}))
		task = builder.Next(t) // without no_cache, the image would be reused
		admin.get("/apps/site").expect(http.StatusOK, "A build is in progress")
		const hostile = "<script>hunter2</script>"
		task.Log(hostile)
		task.Fail("exit code 3")
		waitForAgents()
		admin.get(build).expect(http.StatusOK, "exit code 3").expect(http.StatusOK, hostile)
		admin.get("/apps/site").expect(http.StatusOK, "The latest build failed")
		for _, page := range []string{"/", "/alerts", "/events", "/apps/site"} {
			if len(admin.get(page).attributes("href", build)) == 0 {
				t.Errorf("%s does not link to the failed build", page)
			}
		}

		reader.get(build).expect(http.StatusOK, "The log is hidden")
		for path, page := range reader.crawl() {
			if strings.Contains(page.body, "hunter2") || len(page.attributes("data-dialog", "")) > 0 {
				t.Errorf("%s shows the log or an action to a read token", path)
			}
		}
		signInWithScope(sim, "owner", api.ScopeDeploy, "site").crawl()
		other := signInWithScope(sim, "other", api.ScopeDeploy, "shop")
		for _, path := range []string{build + "/stream", build + "/download"} {
			reader.get(path).expect(http.StatusForbidden, "scope")
			if res := other.get(path); res.StatusCode == http.StatusOK || strings.Contains(res.body, "hunter2") {
				t.Errorf("GET %s with another app's token = %s, want an error", path, res.Status)
			}
		}

		sim.Deploy("site", "web:1")
		if page := admin.get("/apps/site"); len(page.attributes("id", "build-notice")) > 0 {
			t.Error("the app's page still reports the failed build after a later deploy")
		}
	})
}

func TestBuildLogStream(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		builder := new(fakebuilder.Builder)
		startBuilders(sim, builder, "web-1")
		admin := signIn(sim, sim.Token)
		build := deployUpload(sim, admin)
		task := builder.Next(t)
		const pageLines = 1000
		task.Log("first" + strings.Repeat("\nstep", pageLines))
		admin.get(build+"/download").expect(http.StatusOK, "| first")

		time.AfterFunc(50*time.Second, func() {
			task.Log("last")
			task.Fail("exit code 3")
		})
		all := admin.get(build+"/stream").expect(http.StatusOK, `"line":"last"`).body
		if !strings.Contains(all, "\n\n\n\n") || !strings.HasSuffix(all, "{\"complete\":true}\n\n") {
			t.Errorf("the stream ends with %q, want keepalives and then the end marker", all[len(all)-600:])
		}
		for _, text := range []string{all, admin.get(build + "/download").body} {
			if got := strings.Count(text, "step"); got != pageLines {
				t.Errorf("got %d steps, want %d", got, pageLines)
			}
		}
		resumed := admin.get(fmt.Sprint(build, "/stream?after=", pageLines)).body
		if want := fmt.Sprintf(`{"number":%d,`, pageLines+1); !strings.HasPrefix(resumed, want) {
			t.Errorf("the resumed stream is %q, want it to start with %s", resumed, want)
		}
	})
}

func TestGitFormsBuildTheRequest(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		admin := signIn(sim, sim.Token)
		const common = "curl=&app=site&url=https://git.test/a.git%23main&dir=web/&"
		source := api.GitSource{URL: "https://git.test/a.git", Ref: "main", Dir: "web"}
		for query, want := range map[string]api.AppDefinition{
			"source=project&files=a.yaml,b.yaml&profiles=p&variables=A=1&mirror=false": {
				Mirror: new(false), Git: &api.ComposeSource{
					GitSource: source, Files: []string{"a.yaml", "b.yaml"}, Profiles: []string{"p"},
					Variables: map[string]string{"A": "1"},
				},
			},
			"source=service&strategy=static&target=hidden&output_dir=dist&spa=yes&port=80&host=a.test&env=B=2": {
				SingleService: api.SingleService{
					Port: 80, Routes: []api.Route{{Host: "a.test"}}, Env: map[string]string{"B": "2"},
					Build: &api.BuildSpec{Git: &source, BuildSettings: api.BuildSettings{
						Strategy:       api.StrategyStatic,
						StaticSettings: api.StaticSettings{OutputDir: "dist", SPA: api.SPAYes},
					}},
				},
			},
		} {
			res := admin.sendBody(http.MethodPost, "/actions/app/deploy", common+query).expect(http.StatusOK, "-d")
			_, res.body, _ = strings.Cut(strings.TrimSuffix(textOf(res.doc), "' Copy"), "-d '")
			var got api.AppDefinition
			res.decode(&got)
			if want.ExpectedRevision = new(int64(0)); !reflect.DeepEqual(got, want) {
				t.Errorf("request for %s = %s, want %+v", query, res.body, want)
			}
		}
	})
}
