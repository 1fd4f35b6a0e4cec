// Package helm builds the Helm command that installs beckon-kube-agent.
package helm

import (
	"cmp"
	"fmt"
	"net/netip"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"github.com/distribution/reference"
)

// Where releases publish the chart and the image.
const (
	DefaultChart = "oci://ghcr.io/beckon-fleet/charts/beckon-kube-agent"
	DefaultImage = "ghcr.io/beckon-fleet/beckon-kube-agent"
)

// Source is the location of the agent's chart and image.
type Source struct {
	chart        string
	chartVersion string // set only for a chart in an OCI registry

	repository  string
	tag, digest string // if both are empty, the chart's default image tag is used

	missingFlags []string // server flags that a development build needs but lacks
}

// devVersion matches the versions of builds that were not made from a release tag.
var devVersion = regexp.MustCompile(`^0\.0\.0-dev|-\d+-g[0-9a-f]+$|-dirty$`)

// ParseSource validates the locations of the chart and the image. Empty values
// select [DefaultChart] and [DefaultImage].
//
// chart is oci://HOST/PATH[:VERSION], or the URL or path of a chart. The server's
// version replaces "{version}" in it, and is the default VERSION. image is
// REPOSITORY[:TAG][@DIGEST].
func ParseSource(chart, image, version string) (s Source, err error) {
	chart, image = cmp.Or(chart, DefaultChart), cmp.Or(image, DefaultImage)
	if devVersion.MatchString(version) {
		if chart == DefaultChart {
			s.missingFlags = append(s.missingFlags, "--kube-agent-chart")
		}
		if image == DefaultImage {
			s.missingFlags = append(s.missingFlags, "--kube-agent-image")
		}
	}
	if s.chart, s.chartVersion, err = parseChart(chart, version); err != nil {
		return Source{}, err
	}
	ref, err := reference.Parse(image)
	named, ok := ref.(reference.Named)
	if err != nil || !ok {
		return Source{}, fmt.Errorf("invalid image %q (example: registry.example.com/beckon-kube-agent)", image)
	}
	s.repository = named.Name()
	if tagged, ok := ref.(reference.Tagged); ok {
		s.tag = tagged.Tag()
	}
	if digested, ok := ref.(reference.Digested); ok {
		s.digest = digested.Digest().String()
	}
	return s, nil
}

// parseChart returns Helm's chart argument and the value of its --version flag, if any.
func parseChart(template, version string) (chart, chartVersion string, err error) {
	chart = strings.ReplaceAll(template, "{version}", version)
	u, err := url.Parse(chart)
	switch {
	case err != nil:
	case u.User != nil:
		return "", "", fmt.Errorf("chart %q must not contain credentials, because operators see it", u.Redacted())
	case u.Scheme == "oci":
		// Helm stores the plus sign of a version as an underscore.
		ref, err := reference.ParseNamed(strings.ReplaceAll(strings.TrimPrefix(chart, "oci://"), "+", "_"))
		if _, digested := ref.(reference.Digested); digested {
			return chart, "", nil
		}
		if tagged, ok := ref.(reference.Tagged); ok {
			version = strings.ReplaceAll(tagged.Tag(), "_", "+")
		}
		if err == nil {
			return "oci://" + ref.Name(), version, nil
		}
	case (u.Scheme == "https" || u.Scheme == "http") && u.Host != "",
		strings.HasPrefix(chart, "/"), strings.HasPrefix(chart, "./"):
		return chart, "", nil
	}
	return "", "", fmt.Errorf("invalid chart %q: use oci://HOST/PATH, the URL of a chart archive, "+
		"or a path that starts with / or ./", template)
}

// Install describes one installation of the agent.
type Install struct {
	Namespace, Release string
	Tier               int
	ServerURL          string
	CASHA256           string
	Token              string
	// Upgrade updates the release if it exists, and retains its other values, such
	// as proxy settings. It requires Helm 3.14 or later.
	Upgrade bool
}

// valueEscaper escapes the characters that are special in a value of Helm's --set flags.
var valueEscaper = strings.NewReplacer(`\`, `\\`, `,`, `\,`)

// Command returns the Helm command as a list of arguments, without shell quoting.
func (s Source) Command(in Install) []string {
	args := []string{"helm", "install", in.Release, s.chart}
	if in.Upgrade {
		args = []string{"helm", "upgrade", "--install", in.Release, s.chart, "--reset-then-reuse-values"}
	}
	if s.chartVersion != "" {
		args = append(args, "--version", s.chartVersion)
	}
	args = append(args, "--namespace", in.Namespace, "--create-namespace",
		"--set", "access.tier="+strconv.Itoa(in.Tier))
	for _, v := range []struct{ key, value string }{
		{"image.repository", s.repository},
		{"image.tag", s.tag},
		{"image.digest", s.digest},
		{"server.url", in.ServerURL},
		{"server.caSHA256", in.CASHA256},
		{"join.existingSecret", ""},
		{"join.token", in.Token},
	} {
		// An upgrade clears empty values, because the release's old values would take
		// precedence over the new image and token.
		if v.value != "" || in.Upgrade {
			args = append(args, "--set-string", v.key+"="+valueEscaper.Replace(v.value))
		}
	}
	return args
}

// Warnings returns the known reasons why the installation will not work or is unsafe.
func (s Source) Warnings(in Install) (warnings []string) {
	if len(s.missingFlags) > 0 {
		warnings = append(warnings, "this server is a development build, for which no chart or image is published; "+
			"build them with `make release`, and start the server with "+strings.Join(s.missingFlags, " and "))
	}
	if in.Namespace == "default" || strings.HasPrefix(in.Namespace, "kube-") {
		warnings = append(warnings, fmt.Sprintf("anyone who can read Secrets in the shared namespace %s can "+
			"impersonate the agent; give it a namespace of its own", in.Namespace))
	}
	if u, err := url.Parse(in.ServerURL); err == nil && isLoopback(u.Hostname()) {
		warnings = append(warnings, fmt.Sprintf("a pod cannot reach the server at %s; "+
			"start the server with an --agent-url that is reachable from the cluster", in.ServerURL))
	}
	return warnings
}

func isLoopback(host string) bool {
	addr, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && addr.IsLoopback()
}
