package console

import (
	"net/http"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/fakebuilder"
	"github.com/beckon-fleet/beckon/e2e/harness/gitserver"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
)

const (
	buildLogStart = `#1 [internal] load build definition from Dockerfile
#1 DONE 0.0s
#2 [build 1/4] FROM docker.io/library/node:lts
#2 CACHED
#3 [build 2/4] COPY . .
#3 DONE 0.2s
#4 [build 3/4] RUN npm ci
#4 6.120 added 412 packages, and audited 413 packages in 6s
#4 DONE 6.4s
#5 [build 4/4] RUN npm run build`
	buildLogError = `#5 2.871 src/Search.tsx(41,18): error TS2339: Property 'match' does not exist on type 'Result'.
#5 ERROR: process "/bin/sh -c npm run build" did not complete successfully: exit code: 2`
)

// showcaseBuilds has the IDs of a build in each state.
type showcaseBuilds struct{ succeeded, failed, running string }

// startBuild commits to repo, deploys it to ops-1 and returns the running build's ID
// and task.
func (f *fleet) startBuild(app string, repo *gitserver.Repo, subject string) (string, *fakebuilder.Task) {
	repo.Commit(subject, map[string]string{
		"compose.yaml": "services: {web: {build: .}}", "Dockerfile": "FROM node:lts\n# " + subject,
	})
	req := api.DeployAppRequest{App: app}
	req.Node, req.Git = "ops-1", &api.ComposeSource{GitSource: api.GitSource{URL: repo.URL, Ref: "main"}}
	id := simfleet.Must(f.Fleet, api.DeployApp, req).Build.ID
	task := f.builder.Next(f.T)
	task.Log(buildLogStart)
	return id, task
}

// addBuilds runs in real time, because the git server uses real sockets.
func (s *showcase) addBuilds() {
	simfleet.Must(s.Fleet, api.PutNodeBuilder, api.PutNodeBuilderRequest{
		Node: "ops-1", BuilderSettings: api.BuilderSettings{Enabled: true, MaxConcurrent: 2, MemBytes: 2 << 30},
	})
	git := gitserver.Start(s.T)
	awaitEnd := func(id string) { simfleet.Must(s.Fleet, api.GetBuild, api.BuildRequest{ID: id, Wait: 30}) }

	var task *fakebuilder.Task
	docs := git.Repo("example/docs")
	s.builds.succeeded, task = s.startBuild("docs", docs, "Add the returns policy")
	task.Log("#5 DONE 11.8s")
	task.Succeed()
	awaitEnd(s.builds.succeeded)
	s.builds.failed, task = s.startBuild("docs", docs, "Highlight search results")
	task.Log(buildLogError)
	task.Fail("step [build 4/4] RUN npm run build failed: exit code 2")
	awaitEnd(s.builds.failed)
	s.builds.running, _ = s.startBuild("blog", git.Repo("example/blog"), "Publish the autumn catalog")

	simfleet.Must(s.Fleet, api.PutWebhook, api.PutWebhookRequest{App: "docs", Secret: "example-webhook-secret"})
	hostKey := "git.example.com ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI" + strings.Repeat("B", 43)
	for _, req := range []api.PutGitCredentialRequest{
		{URL: "https://github.com/example", Password: "example-token"},
		{URL: "git@git.example.com:finance/payroll.git", KnownHosts: hostKey, Apps: []string{"payroll"}},
	} {
		simfleet.Must(s.Fleet, api.PutGitCredential, req)
	}
	fakebuilder.Push(s.T, http.DefaultClient, serveOnLoopback(s.T, s.Fleet), s.Token, "shop/web", "2.4.0")
}
