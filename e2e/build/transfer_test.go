package build

import (
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// alterLayers returns a proxy handler for blob downloads. It forwards blobs of up to
// 1 MiB unchanged, and calls write to produce the response body for larger ones.
func alterLayers(write func(w http.ResponseWriter, content []byte)) faultnet.Handler {
	return func(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
		res, err := next.RoundTrip(r)
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		defer res.Body.Close()
		content, err := io.ReadAll(res.Body)
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		maps.Copy(w.Header(), res.Header)
		w.WriteHeader(res.StatusCode)
		if len(content) > 1<<20 {
			write(w, content)
		} else {
			w.Write(content)
		}
	}
}

// No response carries more than 1 MiB, so the pull can finish only by resuming.
func TestInterruptedPullResumes(t *testing.T) {
	_, site := newBuilderAndSite(t)
	data := randomData(6 << 20)
	writeShop(site.Testbed, "v1")
	site.Write("web/data", data)
	var cuts atomic.Int64
	site.Proxy.Faults.Inject(api.GetBlob, alterLayers(func(w http.ResponseWriter, content []byte) {
		cuts.Add(1)
		w.Write(content[:1<<20])
		http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	}))
	site.Beckon("deploy", "--node", "site")
	wantContains(t, "the checksum", site.Exec("shop", "web", "sha256sum data"), fmt.Sprintf("%x", sha256.Sum256([]byte(data))))
	if cuts.Load() < 5 {
		t.Errorf("the proxy cut %d responses, want at least 5", cuts.Load())
	}
}

func TestInterruptedPushResumes(t *testing.T) {
	site := newNode(t).AddProxiedNode("site")
	writeShop(site.Testbed, "v1")
	site.Write("web/data", randomData(4<<20))
	var chunks atomic.Int64
	forward := faultnet.RewriteBody(func(body []byte) []byte { return body })
	site.Proxy.Faults.Inject(api.PutBuildBlob, func(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
		switch chunks.Add(1) {
		case 2: // the request is lost
			panic(http.ErrAbortHandler)
		case 4: // the response is lost
			faultnet.WithholdResponse(w, r, next)
			panic(http.ErrAbortHandler)
		}
		forward(w, r, next)
	})
	site.Beckon("deploy", "--node", "site")
	site.WaitForResponse(8080, "v1")
	if task := listBuilds(site.Testbed, "shop")[0].Tasks[0]; task.Node != "site" || chunks.Load() < 6 {
		t.Errorf("task = %+v after %d chunks, want a build on the app's node in at least 6", task, chunks.Load())
	}
}

func TestTamperedLayerIsRejected(t *testing.T) {
	_, site := newBuilderAndSite(t)
	writeShop(site.Testbed, "v1")
	site.Beckon("deploy", "--node", "site")
	running := site.Container("shop", "web")

	site.Proxy.Faults.Inject(api.GetBlob, alterLayers(func(w http.ResponseWriter, content []byte) {
		content[len(content)/2] ^= 1
		w.Write(content)
	}))
	writeShop(site.Testbed, "v2")
	site.Write("web/data", randomData(2<<20))
	site.BeckonFails("modified in transit", "deploy")
	if got := site.Container("shop", "web"); got != running {
		t.Errorf("container = %s, want %s", got, running)
	}

	site.Proxy.Faults.Reset()
	site.Beckon("deploy")
	site.WaitForResponse(8080, "v2")
}

func TestNodeIsDegradedWhileRegistryIsUnreachable(t *testing.T) {
	_, site := newBuilderAndSite(t)
	waitForHealth := func(reachable bool) {
		t.Helper()
		wait.For(t, fmt.Sprintf("reachable to be %v", reachable), func() error {
			n := testfleet.Must(site.Server, api.GetNode, api.NodeRequest{Node: "site"})
			if n.Health == nil || n.Health.Registry == nil || n.Health.Registry.Reachable != reachable {
				return fmt.Errorf("health is %+v", n.Health)
			}
			return nil
		})
	}
	site.Proxy.Faults.Inject(api.GetRegistry, faultnet.Respond(http.StatusForbidden, "text/html", "Blocked by policy"))
	site.Node.Process.Kill()
	site.Node.Start("") // checks the registry at once
	waitForHealth(false)
	wantContains(t, "the node", site.Beckon("node", "show", "site"), "Blocked by policy")

	writeShop(site.Testbed, "v1")
	out := site.Beckon("deploy", "--label", "machine=this")
	wantContains(t, "the output", strings.ToLower(out), "degraded")
	if containers := site.Containers("shop", "web"); len(containers) > 0 {
		t.Errorf("the degraded node has containers %v, want none", containers)
	}

	site.Proxy.Faults.Reset()
	site.WaitForResponse(8080, "v1")
	if builds := listBuilds(site.Testbed, "shop"); len(builds) != 1 {
		t.Errorf("builds = %+v, want 1", builds)
	}
}
