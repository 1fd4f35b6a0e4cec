package kube

import (
	"os"
	"os/exec"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/helm"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/internal/kubetest"
)

// Release is an installation of the chart.
type Release struct {
	Name          string
	KubeNamespace string
	Pod           *proc.Process       // the most recently started agent
	Namespace     testfleet.Namespace // Linux namespace to run the agent in; nil means the host's

	cluster  *Cluster
	template podTemplate // the template that Pod was started from
	root     string      // directory with the files that are mounted into Pod
}

// Install runs a Helm command printed by beckon token create --kubernetes. It uses
// the repository's chart and does not start a pod. Under make test-full, the command
// may have additional flags.
func (c *Cluster) Install(t testing.TB, command string) *Release {
	t.Helper()
	args := splitCommand(t, command)
	chart := chartIndex(args)
	r := &Release{Name: args[chart-1], KubeNamespace: args[slices.Index(args, "--namespace")+1], cluster: c}
	if !testenv.IsFull() {
		r.applyManifests(t, args)
		return r
	}
	if c.API == nil {
		c.deleteAtEnd(kubetest.Namespace(r.KubeNamespace))
		t.Cleanup(func() { r.helm(t, "uninstall", r.Name, "--namespace", r.KubeNamespace, "--ignore-not-found") })
	}
	args[chart] = helm.ChartDir(t)
	r.helm(t, append(args, "--set-string", "nodeSelector."+unschedulable+"=true")...)
	return r
}

// splitCommand returns the arguments that a shell would pass to Helm.
func splitCommand(t testing.TB, command string) []string {
	t.Helper()
	out, err := exec.Command("sh", "-c", `helm() { printf '%s\0' "$@"; }; `+command).Output()
	args := strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00")
	if err != nil || !slices.Contains(args, "--namespace") {
		t.Fatalf("invalid Helm command %q (error: %v)", command, err)
	}
	return args
}

// chartIndex returns the position of the chart, which follows the release name.
func chartIndex(args []string) int {
	if args[1] == "--install" {
		return 3
	}
	return 2
}

// applyManifests applies the checked-in manifests with the values in a Helm command.
func (r *Release) applyManifests(t testing.TB, args []string) {
	t.Helper()
	values := map[string]string{}
	for _, arg := range args {
		if key, value, ok := strings.Cut(arg, "="); ok {
			values[key] = value
		}
	}
	if r.Name != helm.Release || r.KubeNamespace != helm.Namespace {
		t.Fatalf("release %s/%s requires Helm, which only make test-full has", r.KubeNamespace, r.Name)
	}
	tier, err := strconv.Atoi(values["access.tier"])
	must(t, err)
	text := strings.NewReplacer(
		helm.ServerURL, values["server.url"],
		helm.CASHA256, values["server.caSHA256"],
		helm.Token, values["join.token"],
	).Replace(helm.ManifestText(t, tier))
	r.cluster.Apply(kubetest.Namespace(r.KubeNamespace))
	for _, o := range helm.Parse(t, text) {
		r.cluster.Apply(o)
	}
}

// helm runs Helm with the user's environment, which a kubeconfig's plugins may need.
func (r *Release) helm(t testing.TB, args ...string) {
	t.Helper()
	cmd := exec.Command(helm.Binary(t), args...)
	cache, err := os.MkdirTemp("", "beckon-helm-") // t.TempDir is not available during cleanup
	must(t, err)
	defer os.RemoveAll(cache)
	cmd.Env = proc.Environ("KUBECONFIG="+r.cluster.kubeconfig, "KUBECACHEDIR="+cache, "HELM_CACHE_HOME="+cache)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("helm %s: %v\n%s", args[0], err, out)
	}
}

// Upgrade runs a helm upgrade command with the repository's chart. Like the Deployment
// controller, it replaces the pod only if the pod template has changed. It requires
// make test-full.
func (r *Release) Upgrade(t testing.TB, command string) {
	t.Helper()
	args := splitCommand(t, command)
	args[chartIndex(args)] = helm.ChartDir(t)
	r.helm(t, args...)
	if r.Pod != nil && !reflect.DeepEqual(r.readTemplate(), r.template) {
		r.StartPod(t)
	}
}

// Set is like [Release.Upgrade], but changes a single value, given as KEY=VALUE.
func (r *Release) Set(t testing.TB, value string) {
	t.Helper()
	r.Upgrade(t, "helm upgrade "+r.Name+" CHART --namespace "+r.KubeNamespace+
		" --reset-then-reuse-values --set-string '"+value+"'")
}
