package bench

import (
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// newIngressTestbed returns a node that serves the echo app at shop.test and shop.internal.
func newIngressTestbed(b *testing.B) *testbed.Ingress {
	bed := testbed.NewIngress(b, binaries.Dir(b))
	bed.Beckon("node", "set", "node-1", "--ingress")
	deployEcho(bed, "shop", 0, api.StartFirst)
	wait.For(b, "the certificate", func() error {
		res, err := (&http.Client{Transport: bed.Transport()}).Get("https://shop.internal")
		if err != nil {
			return err
		}
		return res.Body.Close()
	})
	return bed
}

func deployEcho(bed *testbed.Ingress, app string, version int, order api.UpdateOrder) {
	bed.Write("compose.yaml", fmt.Sprintf(`
name: %[1]s
services:
  web:
    image: %[2]s
    environment: [VERSION=%[3]d]
    deploy: {update_config: {order: %[4]s}}
    x-beckon:
      routes: [{host: %[1]s.test, port: 8080, tls: none}, {host: %[1]s.internal, port: 8080}]
`, app, testbed.EchoImage, version, order))
	bed.Beckon("deploy", "-f", "compose.yaml")
}

// BenchmarkIngressThroughput compares the Caddy proxy that the agent configures
// with the same binary running a minimal Caddyfile without an access log. The
// two are measured alternately against the same backend.
func BenchmarkIngressThroughput(b *testing.B) {
	const rounds = 7
	bed := newIngressTestbed(b)
	address := bed.Engine.Docker("inspect", "--format", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}",
		bed.Container("shop", "web"))
	bed.Write("Caddyfile", "{\nadmin off\n}\nhttp://shop.test:8000 {\nreverse_proxy "+address+":8080\n}\n")
	static := bed.StartOnNode(fmt.Sprintf("cd %s && HOME=$PWD exec %s run", bed.Dir, testbed.IngressTool(b, "caddy")))
	wait.For(b, "the baseline", func() error {
		if log := static.Stderr(); !strings.Contains(log, "serving initial configuration") {
			return errors.New(log)
		}
		return nil
	})
	var managed, baseline []float64
	for range rounds {
		managed = append(managed, requestRate(b, bed.Engine.Network.InternalIP+":80"))
		baseline = append(baseline, requestRate(b, bed.Engine.Network.InternalIP+":8000"))
	}
	slices.Sort(managed)
	slices.Sort(baseline)
	results.add(b, result{
		name: "Ingress throughput (median)", unit: "req/s", metric: "req/s", higherIsBetter: true, target: 1.25,
		value: managed[rounds/2], baseline: baseline[rounds/2], baselineName: "Caddy with a static configuration",
	})
}

// requestRate runs wrk with its default of 10 connections.
func requestRate(b *testing.B, address string) (perSecond float64) {
	out, err := exec.Command("wrk", "--duration", "5s", "--header", "Host: shop.test",
		"http://"+address).CombinedOutput()
	_, rate, _ := strings.Cut(string(out), "Requests/sec:")
	_, scanErr := fmt.Sscan(rate, &perSecond)
	if err != nil || scanErr != nil || regexp.MustCompile("Non-2xx|Socket errors").Match(out) {
		b.Fatalf("wrk: %v\n%s", err, out)
	}
	return perSecond
}

// BenchmarkIngressDisruption measures failed and delayed requests during deploys
// and route changes, under a load of 200 requests per second.
func BenchmarkIngressDisruption(b *testing.B) {
	const changes = 20
	bed, version := newIngressTestbed(b), 0
	measure := func(change func()) testbed.LoadResult {
		stop := bed.StartLoad("shop.test", "shop.internal")
		for range changes {
			version++
			change()
		}
		return stop()
	}
	baseline := measure(func() { deployEcho(bed, "shop", version, api.StartFirst) })
	report := func(name string, r testbed.LoadResult) {
		add := func(what, unit string, value, baseline float64) {
			results.add(b, result{
				name: name + ": " + what, unit: unit, metric: strings.ReplaceAll(what+"/"+name, " ", "-"),
				value: value, baseline: baseline, baselineName: "start-first deploy",
			})
		}
		add("failed", "requests", float64(len(r.Failures))/changes, float64(len(baseline.Failures))/changes)
		add("delayed", "requests", float64(r.Delayed)/changes, float64(baseline.Delayed)/changes)
		add("longest delay", "s", r.MaxDelay.Seconds(), baseline.MaxDelay.Seconds())
	}
	report("Stop-first deploy", measure(func() { deployEcho(bed, "shop", version, api.StopFirst) }))
	report("Route table change", measure(func() { deployEcho(bed, fmt.Sprint("app", version), 0, api.StartFirst) }))
}
