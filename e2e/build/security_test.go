package build

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/e2e/harness/agentconn"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// nodeClient returns a client that has the credentials of b's node.
func nodeClient(t *testing.T, b *testbed.Testbed) *client.Client {
	t.Helper()
	transport := &http.Transport{TLSClientConfig: agentconn.TLSConfig(t, b.Node.State)}
	t.Cleanup(transport.CloseIdleConnections)
	return client.New("https://"+b.Server.AgentAddr, transport, nil)
}

func TestNodeCannotUseImagesOfOtherApps(t *testing.T) {
	one := newNode(t)
	two := one.AddNode("node-2")
	writeShop(one, "private")
	one.Beckon("deploy", "--node", "node-1")
	task := listBuilds(one, "shop")[0].Tasks[0]
	_, digest, _ := strings.Cut(task.Image, "@")
	startEndlessBuild(t, one, "slow", 86404, "--node", "node-1")
	running := listBuilds(one, "slow")[0].Tasks[0]

	read := func(c *client.Client) error {
		target, header := api.GetBlob.Encode(api.GetBlobRequest{Digest: digest})
		res, err := c.Get(t.Context(), target, header)
		if err == nil {
			res.Body.Close()
		}
		return err
	}
	owner, intruder := nodeClient(t, one), nodeClient(t, two)
	if err := read(owner); err != nil {
		t.Fatalf("the node that runs the app cannot read its image: %v", err)
	}
	write := func(c *client.Client, task string) error {
		blob := api.BuildBlobRequest{Task: task, Digest: digest}
		_, err := client.Put[api.Transfer](t.Context(), c, api.PutBuildBlob,
			api.PutBuildBlobRequest{BuildBlobRequest: blob, Complete: true}, []byte("forged"))
		return err
	}
	for name, err := range map[string]error{
		"read another node's image":    read(intruder),
		"write to another node's task": write(intruder, running.ID),
		"write to a finished task":     write(owner, task.ID),
	} {
		if !errors.Is(err, api.NotFound) {
			t.Errorf("%s: error = %v, want not_found", name, err)
		}
	}
	if err := write(owner, running.ID); !errors.Is(err, api.Invalid) {
		t.Errorf("write content under another image's digest: error = %v, want invalid", err)
	}
	one.Beckon("build", "cancel", "slow")

	// Neither a Dockerfile nor a spec of another app can reach the image.
	token := testfleet.Must(one.Server, api.CreateOperatorToken,
		api.CreateOperatorTokenRequest{Name: "blog", Scope: api.ScopeDeploy, Apps: []string{"blog"}})
	one.Env = []string{"BECKON_TOKEN=" + token.Token}
	inspect := func(format string) string {
		return one.Engine.Docker("inspect", "--format", format, one.Container("shop", "web"))
	}
	for _, tc := range []struct{ image, wantBuild, wantRun string }{
		{inspect("{{.Config.Image}}"), "not allowed", "reserved"},
		// The image ID is treated as a name to pull.
		{inspect("{{.Image}}"), "not allowed", "cannot reach the registry"},
		{task.Image, "limited to these apps", "limited to these apps"},
	} {
		one.Write("blog/Dockerfile", fmt.Sprintf("FROM %s\nRUN cat /www/index.html\n", tc.image))
		one.BeckonFails(tc.wantBuild, "deploy", "blog", "--node", "node-1", "--build", "blog")
		one.Write("blog.yaml", "services: {blog: {image: '"+tc.image+"'}}")
		one.BeckonFails(tc.wantRun, "deploy", "blog", "--node", "node-1", "-f", "blog.yaml")
	}
}

// During a pull, the agent serves the image to the container engine from a local
// registry endpoint. Other local users and containers must not be able to read it.
func TestOnlyDockerCanUseAgentRegistryEndpoint(t *testing.T) {
	_, site := newBuilderAndSite(t)
	writeShop(site.Testbed, "v1")
	site.Write("web/data", randomData(2<<20))
	paused := make(chan struct{})
	resume := sync.OnceFunc(func() { close(paused) })
	defer resume()
	site.Proxy.Faults.Inject(api.GetBlob, alterLayers(func(w http.ResponseWriter, content []byte) {
		<-paused
		w.Write(content)
	}))
	site.Beckon("deploy", "--node", "site", "--detach")

	// A container on the host's network sees what a local user sees.
	run := func(network, command string) string {
		return site.Engine.Docker("run", "--rm", "--network", network, testbed.BusyBox, "sh", "-c", command+" 2>&1; true")
	}
	listeners := func() [][]string {
		return regexp.MustCompile(`(\S+):(\d+) .*LISTEN`).FindAllStringSubmatch(run("host", "netstat -ltn"), -1)
	}
	var ip, port string
	wait.For(t, "the agent's endpoint", func() error {
		found := listeners()
		if len(found) != 1 {
			return fmt.Errorf("listeners are %q", found)
		}
		ip, port = found[0][1], found[0][2]
		return nil
	})
	_, digest, _ := strings.Cut(listBuilds(site.Testbed, "shop")[0].Tasks[0].Image, "@")
	for _, path := range []string{"/v2/", "/v2/shop.build/manifests/" + digest, "/v2/shop.build/blobs/" + digest} {
		for _, user := range []string{"", "beckon:guess@"} {
			wantContains(t, "the response to "+path, run("host", "wget -O- http://"+user+ip+":"+port+path), " 401 ")
		}
	}
	wantContains(t, "the response on the bridge network",
		run("bridge", "wget -O- http://"+site.Engine.Network.InternalIP+":"+port+"/v2/"), "Connection refused")

	resume()
	site.WaitForResponse(8080, "v1")
	for _, listener := range listeners() {
		if listener[2] == port {
			t.Errorf("the endpoint still listens on port %s after the pull", port)
		}
	}
}

func TestSecretsStayOutOfLogsAndLayers(t *testing.T) {
	builder, site := newBuilderAndSite(t)
	const runtime, set, mounted, argument = "runtime-password", "secret-set-value", "npm-token-value", "argument-value"
	builder.Beckon("secret", "set", "payments", "API_KEY="+set)
	builder.Write("npm-token", mounted)
	builder.Write("compose.yaml", `
name: shop
secrets: {npm: {file: ./npm-token}}
services:
  web:
    build: {context: ./web, secrets: [npm], args: {UNUSED: `+argument+`}}
    ports: ["8080:8080"]
    environment: {DB_PASSWORD: `+runtime+`}
    x-beckon: {secrets: [payments]}
`)
	builder.Write("web/Dockerfile", dockerfile("COPY . .", "RUN env | tee env.txt",
		"RUN --mount=type=secret,id=npm cat /run/secrets/npm; echo; base64 /run/secrets/npm; wc -c </run/secrets/npm >index.html"))
	builder.Write("web/.dockerignore", "*.key")
	builder.Write("web/ignored.key", "ignored-file-content")
	builder.Beckon("deploy", "--node", "site")
	site.WaitForResponse(8080, fmt.Sprint(len(mounted)))
	wantContains(t, "the container's environment", site.Exec("shop", "web", "env"), runtime, set)

	secrets := []string{runtime, set, mounted, base64.StdEncoding.EncodeToString([]byte(mounted)), argument, "ignored-file-content"}
	log, layers := builder.Beckon("build", "logs", "shop"), registryContent(t, builder)
	wantContains(t, "the build log", log, "PATH=/bin")
	wantContains(t, "the registry", layers, "PATH=/bin\n")
	wantOmits(t, "the build log", log, secrets...)
	wantOmits(t, "the registry", layers, secrets...)
	wantOmits(t, "the proxy's traffic", site.Proxy.Traffic(), secrets...)
	wantOmits(t, "the server's log", builder.Server.Logs(), secrets...)
}
