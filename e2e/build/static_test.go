package build

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// siteScript builds a site that shows the environment of its build.
const siteScript = `
const fs = require("fs");
fs.mkdirSync("dist/assets", {recursive: true});
fs.writeFileSync("dist/index.html", "<h1>" + process.env.VITE_TITLE + "</h1>");
fs.writeFileSync("dist/assets/env.js", JSON.stringify(process.env));
`

func TestStaticSiteIsServedThroughIngress(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	b := testbed.NewIngress(t, suite.BinDir(t))
	b.Engine.ImportNodeJS(api.DefaultNodeJSImage)
	b.Engine.ImportNginx(api.DefaultServerImage)
	b.Beckon("node", "set", "node-1", "--ingress")
	transport := b.Transport()
	get := func(path string) string {
		t.Helper()
		res, err := (&http.Client{Transport: transport}).Get("https://site.internal" + path)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		if err != nil {
			t.Fatal(err)
		}
		return fmt.Sprintf("%d %s", res.StatusCode, body)
	}
	wantResponses := func(wants map[string]string) {
		t.Helper()
		for path, want := range wants {
			if got := get(path); !strings.HasPrefix(got, want) {
				t.Errorf("GET %s = %q, want %q", path, got, want)
			}
		}
	}

	b.Write("site/package.json", `{"name": "site", "scripts": {"generate": "node build.js"}}`)
	b.Write("site/build.js", siteScript)
	deploy := []string{
		"deploy", "site", "--build", "site", "--build-cmd", "npm run generate", "--output-dir", "dist", "--spa", "yes",
		"--route", "site.internal", "--env", "VITE_TITLE=Shop", "--env", "DB_PASSWORD=runtime-password",
	}
	b.Beckon(deploy...)
	wantResponses(map[string]string{
		"/": "200 <h1>Shop</h1>", "/orders/42": "200 <h1>Shop</h1>", "/assets/missing.js": "404", "/build.js": "404",
	})
	wantContains(t, "the build's environment", get("/assets/env.js"), `"VITE_TITLE":"Shop"`)
	wantOmits(t, "the registry", registryContent(t, b.Testbed), "runtime-password")

	running := b.Container("site", "site")
	b.Write("site/build.js", `throw new Error("the " + "template is broken")`)
	b.BeckonFails("the template is broken", deploy...)
	failed := listBuilds(b.Testbed, "site")[0]
	wantContains(t, "the failure log", strings.Join(failed.Tasks[0].FailureLog, "\n"), "the template is broken")
	if got := b.Container("site", "site"); got != running || failed.State != api.BuildFailed || failed.Revision != 0 {
		t.Errorf("container = %s after build %+v, want %s and no new revision", got, failed, running)
	}
	wantResponses(map[string]string{"/orders/42": "200 <h1>Shop</h1>"})
}

func TestBuildpacksAreDetected(t *testing.T) {
	b := newNode(t)
	b.Engine.ImportBuildpacksBuilder(api.DefaultBuilderImage, "example.test/run:1")
	b.Write("app/Procfile", "web: httpd -f -p $PORT -h /workspace/public\n")
	b.Write("app/build.sh", "mkdir public && echo built > public/index.html\n")
	b.Beckon("deploy", "app", "--build", "app", "--port", "3000", "--publish", "0.0.0.0:8080")
	b.WaitForResponse(8080, "built")
	if task := listBuilds(b, "app")[0].Tasks[0]; task.Strategy != api.StrategyBuildpacks {
		t.Errorf("strategy = %q, want buildpacks", task.Strategy)
	}
}
