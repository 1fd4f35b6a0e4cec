package build

import (
	"encoding/base64"
	"net/http"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/gitserver"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
)

const (
	gitToken      = "private-clone-token"
	webhookSecret = "shared-webhook-secret"
)

// newPrivateRepo returns an empty private repository, and stores its git credential on
// the server.
func newPrivateRepo(t *testing.T, b *testbed.Testbed) *gitserver.Repo {
	t.Helper()
	repo := gitserver.Start(t).Repo("team/shop")
	repo.RequirePassword("ci", gitToken)
	testfleet.Must(b.Server, api.PutGitCredential,
		api.PutGitCredentialRequest{URL: repo.URL, Username: "ci", Password: gitToken})
	return repo
}

// sendPushWebhook sends the webhook request for a push to main and checks its status.
func sendPushWebhook(t *testing.T, b *testbed.Testbed, repo *gitserver.Repo, secret string, wantStatus int) {
	t.Helper()
	hook := testfleet.Must(b.Server, api.GetWebhook, api.AppRequest{App: "shop"})
	url := b.Server.URL + "/api/v1/webhooks/" + hook.ID
	res, err := http.DefaultClient.Do(repo.PushEvent(gitserver.GitHub, url, secret, "refs/heads/main"))
	if err != nil {
		t.Fatal(err)
	}
	res.Body.Close()
	if res.StatusCode != wantStatus {
		t.Fatalf("webhook status = %d, want %d", res.StatusCode, wantStatus)
	}
}

func TestPushIsBuiltOnOneNodeAndRunsOnAnother(t *testing.T) {
	t.Parallel()
	builder := testbed.New(t, suite.BinDir(t), engine.Docker, "--allow-signed")
	site := builder.AddProxiedNode("site")
	site.Engine.Docker("rmi", testbed.BusyBox) // every layer must come through the proxy
	builder.Beckon("node", "builder", "enable", "node-1")
	repo := newPrivateRepo(t, builder)
	repo.Commit("Add the shop", map[string]string{
		"compose.yaml": composeFile("shop", 8080), "web/Dockerfile": dockerfile("COPY . ."), "web/index.html": "v1",
	})
	builder.Beckon("deploy", "shop", "--git", repo.URL, "--node", "site")
	site.WaitForResponse(8080, "v1")

	// The push changes both the code and the Compose file.
	testfleet.Must(site.Server, api.PutWebhook, api.PutWebhookRequest{App: "shop", Secret: webhookSecret})
	commit := repo.Commit("Move the shop", map[string]string{
		"compose.yaml": composeFile("shop", 8081), "web/index.html": "v2",
	})
	sendPushWebhook(t, builder, repo, "not-the-webhook-secret", http.StatusUnauthorized)
	sendPushWebhook(t, builder, repo, webhookSecret, http.StatusAccepted)
	site.WaitForResponse(8081, "v2")
	build := waitForBuild(t, builder, "shop", api.BuildSucceeded)
	if build.Revision != 2 || build.Commits[0].Hash != commit || build.Tasks[0].Node != "node-1" {
		t.Errorf("build = %+v, want revision 2 from commit %s on node-1", build, commit)
	}

	// A rollback needs neither the builder nor the repository.
	builder.Node.Process.Kill()
	repo.RequirePassword("ci", "changed")
	builder.Beckon("app", "rollback", "shop")
	site.WaitForResponse(8080, "v1")
	if builds := listBuilds(builder, "shop"); len(builds) != 2 {
		t.Errorf("builds = %+v, want 2", builds)
	}
}

func TestPrivateRepositoryBuildLeaksNoSecrets(t *testing.T) {
	b := newNode(t)
	b.Engine.ImportNginx(api.DefaultServerImage)
	repo := newPrivateRepo(t, b)
	repo.Commit("Add the site", map[string]string{"index.html": "home", ".env": "KEY=committed-by-mistake"})
	out := b.Beckon("deploy", "site", "--build", repo.URL+"#main", "--port", "80", "--publish", "0.0.0.0:8080")
	b.WaitForResponse(8080, "home")

	secrets := []string{gitToken, base64.StdEncoding.EncodeToString([]byte("ci:" + gitToken))}
	wantOmits(t, "the output", out+b.Server.Logs(), secrets...)
	wantOmits(t, "the registry", registryContent(t, b), append(secrets, ".git/", "committed-by-mistake")...)

	repo.RequirePassword("ci", "changed")
	wantOmits(t, "the output", b.BeckonFails("authentication failed", "deploy", "site"), secrets...)
	for _, source := range []string{repo.URL + "#$(reboot)", repo.URL + "#--upload-pack=reboot", "file:///etc"} {
		b.BeckonFails("must be", "deploy", "site", "--build", source)
	}
	b.WaitForResponse(8080, "home")
}

func TestRevisionIsBuiltOnceForAllNodes(t *testing.T) {
	builder, site := newBuilderAndSite(t)
	writeShop(builder, "v1", "RUN head -c 16 /dev/urandom | base64 > unique")
	builder.Beckon("deploy", "--label", "machine=this")
	late := builder.AddNode("late")
	late.WaitForResponse(8080, "v1")
	want := builder.Exec("shop", "web", "cat unique")
	for _, b := range []*testbed.Testbed{site.Testbed, late} {
		if got := b.Exec("shop", "web", "cat unique"); got != want {
			t.Errorf("%s runs build %q, want %q", b.Node.Name, got, want)
		}
	}

	// Unchanged source is not built again, and its containers keep running.
	running := site.Container("shop", "web")
	builder.Beckon("deploy")
	if task := listBuilds(builder, "shop")[0].Tasks[0]; !task.Reused || site.Container("shop", "web") != running {
		t.Errorf("task = %+v, want a reused image and the same container", task)
	}
	builder.Beckon("deploy", "--no-cache")
	if got := site.Exec("shop", "web", "cat unique"); got == want {
		t.Errorf("--no-cache reused the layer with %q", got)
	}
}
