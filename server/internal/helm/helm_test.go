package helm_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/server/internal/helm"
)

var defaultInstall = helm.Install{
	Namespace: "ops", Release: "agent", Tier: 1, ServerURL: "https://beckon.test:8443", CASHA256: "0123", Token: "t",
}

var digest = "sha256:" + strings.Repeat("ab", 32)

func parse(t *testing.T, chart, image, version string) helm.Source {
	t.Helper()
	source, err := helm.ParseSource(chart, image, version)
	if err != nil {
		t.Fatal(err)
	}
	return source
}

func TestCommand(t *testing.T) {
	source := parse(t, "", "", "1.2.3")
	want := "helm install agent oci://ghcr.io/beckon-fleet/charts/beckon-kube-agent --version 1.2.3 " +
		"--namespace ops --create-namespace --set access.tier=1 " +
		"--set-string image.repository=ghcr.io/beckon-fleet/beckon-kube-agent " +
		"--set-string server.url=https://beckon.test:8443 --set-string server.caSHA256=0123 --set-string join.token=t"
	if got := strings.Join(source.Command(defaultInstall), " "); got != want {
		t.Errorf("Command() = %s, want %s", got, want)
	}

	in := defaultInstall
	in.Upgrade, in.ServerURL = true, `https://beckon.test/a,b\c`
	got := source.Command(in)
	for _, want := range []string{
		"upgrade", "--install", "--reset-then-reuse-values", "image.tag=", "image.digest=", "join.existingSecret=",
		`server.url=https://beckon.test/a\,b\\c`,
	} {
		if !slices.Contains(got, want) {
			t.Errorf("Command() for an upgrade = %q, want the argument %s", got, want)
		}
	}
}

func TestChartReferences(t *testing.T) {
	for chart, want := range map[string]string{
		"oci://r.test:5000/agent":            "oci://r.test:5000/agent --version 1.2.3+b",
		"oci://r.test:5000/agent:1.0.0_a":    "oci://r.test:5000/agent --version 1.0.0+a",
		"oci://r.test/agent:{version}":       "oci://r.test/agent --version 1.2.3+b",
		"oci://r.test/agent@" + digest:       "oci://r.test/agent@" + digest,
		"https://r.test/agent-{version}.tgz": "https://r.test/agent-1.2.3+b.tgz",
		"./agent/chart/beckon-kube-agent":    "./agent/chart/beckon-kube-agent",
	} {
		got := strings.Join(parse(t, chart, "", "1.2.3+b").Command(defaultInstall), " ")
		if !strings.HasPrefix(got, "helm install agent "+want+" --namespace") {
			t.Errorf("Command() for chart %s = %s, want %s", chart, got, want)
		}
	}
}

func TestImageReferences(t *testing.T) {
	for image, want := range map[string][]string{
		"r.test:5000/agent":         {"image.repository=r.test:5000/agent"},
		"r.test:5000/agent:1.10":    {"image.repository=r.test:5000/agent", "image.tag=1.10"},
		"agent@" + digest:           {"image.repository=agent", "image.digest=" + digest},
		"r.test/agent:v1@" + digest: {"image.repository=r.test/agent", "image.tag=v1", "image.digest=" + digest},
	} {
		got := slices.DeleteFunc(parse(t, "", image, "1.2.3").Command(defaultInstall), func(arg string) bool {
			return !strings.HasPrefix(arg, "image.")
		})
		if !slices.Equal(got, want) {
			t.Errorf("values for image %s = %q, want %q", image, got, want)
		}
	}
}

func TestParseSourceRejectsInvalidReferences(t *testing.T) {
	for _, chart := range []string{
		"agent", "--post-renderer=x", "oci://", "oci://r.test/Agent", "ftp://r.test/a.tgz", "https:///a.tgz",
		"https://user:hunter2@r.test/a.tgz", "/a\nb",
	} {
		if _, err := helm.ParseSource(chart, "", "1.2.3"); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("ParseSource(chart %q) = %v, want an error without the password", chart, err)
		}
	}
	for _, image := range []string{"Agent", "https://r.test/agent", "agent:a+b", "agent@sha256:1", "a b"} {
		if _, err := helm.ParseSource("", image, "1.2.3"); err == nil {
			t.Errorf("ParseSource(image %q) succeeded, want an error", image)
		}
	}
}

func TestWarnings(t *testing.T) {
	for _, tc := range []struct{ chart, image, version, url, namespace, want string }{
		{version: "1.2.3"},
		{version: "1.2.3-rc.1"},
		{version: "0.0.0-dev+abc", want: "development build"},
		{version: "1.2.3-4-g0123abc", want: "development build"},
		{version: "1.2.3-dirty", chart: "./chart", want: "with --kube-agent-image"},
		{version: "0.0.0-dev", want: "with --kube-agent-chart and --kube-agent-image"},
		{version: "1.2.3", namespace: "kube-system", want: "namespace of its own"},
		{version: "0.0.0-dev", chart: "./chart", image: "r.test/agent:dev"},
		{version: "1.2.3", url: "https://localhost:8443", want: "--agent-url"},
		{version: "1.2.3", url: "https://[::1]:8443", want: "--agent-url"},
	} {
		in := defaultInstall
		if tc.namespace != "" {
			in.Namespace = tc.namespace
		}
		if tc.url != "" {
			in.ServerURL = tc.url
		}
		got := strings.Join(parse(t, tc.chart, tc.image, tc.version).Warnings(in), "\n")
		if (got == "") != (tc.want == "") || !strings.Contains(got, tc.want) {
			t.Errorf("Warnings() for %+v = %q", tc, got)
		}
	}
}
