package repo

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// layers orders the packages of the server and the agent, lowest first. A
// package may import those on earlier lines only. Names are relative to
// server/internal or agent/internal, except for the root package "." and "cmd".
// A subpackage belongs to its parent. Add each new package here.
var layers = map[string][][]string{
	"server": {
		{"bus", "admission", "kubeformat", "bytesize"},
		{"store", "stream", "trace", "metric", "nudge", "blob", "compose", "pack", "plan", "scheduler", "helm"},
		{"event", "pki", "idempotency", "volume", "fleetpause", "storage"},
		{"auth", "audit", "vault", "rest", "membership"},
		{"presence", "file", "transfer", "image", "registry", "signin", "notify", "git", "release"},
		{"node", "backuprecord", "dbrecord", "source", "mirror", "inventory"},
		{"command", "nodeconfig", "access", "secret", "backupschedule", "mesh"},
		{"revision", "rollout", "operation", "build", "cluster"},
		{"deployment", "upgrade"},
		{"ingress"},
		{"controller", "alert"},
		{"app"},
		{"history", "logs", "database", "webhook", "pipeline"},
		{"heartbeat", "enroll", "backup", "catalog"},
		{"wiring"},
		{"httpapi", "console"},
		{"."},
		{"conformance"},
		{"cli"},
		{"cmd"},
	},
	"agent": {
		{
			"workload", "disk", "redact", "hostinfo", "serverclient", "localapi", "boltfile", "state", "retry",
			"upstream", "buildkit", "cgroup", "dockerfile", "service", "iptables", "netflags", "kubeapi",
		},
		{"archive", "journal", "desired", "file", "transfer", "loop", "netconf", "sqldump", "backup", "registry", "versions"},
		{
			"docker", "process", "mount", "dispatch", "probe", "volumetar", "staticsite", "launcher", "upgrade",
			"meshprobe", "kubewatch", "kubestate",
		},
		{"plan", "caddy", "gateway", "volumebackup", "buildpacks", "wireguard", "inventory"},
		{"app", "access", "secret", "logs", "status", "ingress", "postgres", "build"},
		{"enroll", "metrics", "report", "isolation", "mesh", "registryhealth"},
		{"docsync"},
		{"command"},
		{"nudge"},
		{"heartbeat", "doctor", "machine"},
		{".", "kubeagent"},
		{"cli", "kubecli"},
		{"cmd"},
	},
}

// cliPackages matches the packages that implement the command lines.
var cliPackages = []string{
	"internal/cmdline/...", "server/internal/cli/...", "server/cmd/...", "agent/internal/cli", "agent/cmd/...",
	"agent/internal/kubecli", "agent/internal/netflags",
}

// packageImporters lists who may import the packages that are outside the
// layers or more restricted than their layer. As in the go command, the pattern
// "x/..." matches x and everything below it.
var packageImporters = map[string][]string{
	"api":      {"..."},
	"api/seal": {"..."},
	"api/client": append([]string{
		"agent/internal/doctor", "agent/internal/enroll", "agent/internal/retry", "agent/internal/nudge",
		"agent/internal/serverclient", "agent/internal/localapi", "agent/internal/probe", "server/internal/conformance",
		"server/internal/console", "agent/internal/file", "agent/internal/transfer", "agent/internal/registry",
	}, cliPackages...),
	"internal/agechunk":    {"server/internal/transfer", "agent/internal/transfer"},
	"internal/cmdline":     cliPackages,
	"internal/durable":     {"..."},
	"internal/envfile":     {"server/internal/cli/servercli", "agent/internal/service"},
	"internal/fault":       {"..."},
	"internal/version":     {"..."},
	"schema":               {"server/..."},
	"server/internal/rest": {"server", "server/internal/httpapi", "server/internal/registry"},
}

// moduleImporters lists who may import each third-party module. Confining a
// module to few packages keeps it replaceable.
var moduleImporters = map[string][]string{
	"filippo.io/age": {
		"internal/agechunk", "server/internal/backup", "server/internal/file", "agent/internal/file",
		"agent/internal/build", // its tests encrypt contexts
	},
	"github.com/chromedp":                     {"e2e/harness/browser"},
	"github.com/containerd/errdefs":           {"agent/internal/docker"},
	"github.com/coreos/go-oidc/v3":            {"server/internal/signin"},
	"golang.org/x/oauth2":                     {"server/internal/signin"},
	"github.com/distribution/distribution/v3": {"server/internal/registry"},
	"github.com/distribution/reference": {
		"server/internal/image", "server/internal/mirror", "agent/internal/docker", "agent/internal/dockerfile",
		"server/internal/helm",
	},
	"github.com/dustin/go-humanize": {
		"server/internal/console/...", "agent/internal/postgres", "agent/internal/registry", "agent/internal/docker",
		"agent/internal/build", "agent/internal/buildkit",
	},
	"github.com/docker/go-units": {"server/internal/bytesize"},
	"github.com/go-chi/chi/v5":   {"server/internal/rest", "server/internal/httpapi"},
	"github.com/go-git":          {"server/internal/git"},
	"github.com/google/go-containerregistry": {
		"server/internal/image", "server/internal/mirror", "server/internal/registry", "e2e/app", "e2e/security",
		"agent/internal/buildpacks", "server/internal/cli/imagepush", "e2e/build",
		"agent/internal/build", // a registry for its tests
	},
	"github.com/google/uuid":              {"server/internal/store"},
	"github.com/minio/minio-go/v7":        {"server/internal/blob"},
	"github.com/moby/buildkit":            {"agent/internal/buildkit", "agent/internal/dockerfile"},
	"github.com/tonistiigi/fsutil":        {"agent/internal/buildkit"},
	"google.golang.org/grpc":              {"agent/internal/buildkit"},
	"google.golang.org/protobuf":          {"agent/internal/buildkit"},
	"github.com/moby/moby":                {"agent/internal/docker"},
	"github.com/moby/patternmatcher":      {"server/internal/pack"},
	"github.com/nicholas-fedor/shoutrrr":  {"server/internal/notify"},
	"github.com/opencontainers":           {"server/internal/registry", "agent/internal/registry", "agent/internal/docker"},
	"github.com/pires/go-proxyproto":      {"server"},
	"github.com/prometheus/client_golang": {"server/internal/metric"},
	"github.com/r3labs/sse/v2":            {"server/internal/nudge", "agent/internal/serverclient"},
	"github.com/robfig/cron/v3":           {"server/internal/backupschedule"},
	"github.com/sirupsen/logrus":          {"server/internal/compose"},
	"github.com/compose-spec/compose-go":  {"server/internal/compose"},
	"golang.org/x/term":                   {"server/internal/cli", "server/internal/cli/terminal"},
	"github.com/vishvananda/netlink":      {"agent/internal/gateway", "agent/internal/wireguard", "agent/internal/mesh"},
	"golang.zx2c4.com/wireguard":          {"agent/internal/wireguard"},
	"github.com/xrash/smetrics":           {"internal/cmdline"},
	"github.com/urfave/cli/v2":            cliPackages,
	"github.com/jackc/pgx/v5": {
		"server/internal/store", "server/internal/bus", "agent/internal/sqldump", "agent/internal/postgres",
		"server/internal/store/storetest", "e2e/bench/...",
	},
	"go.etcd.io/bbolt": {
		"agent/internal/boltfile", "agent/internal/desired", "agent/internal/journal", "e2e/bench",
	},
	"go.opentelemetry.io/otel": {"server/internal/trace"},
	"go.yaml.in/yaml":          {"schema/generate", "server/internal/compose"},
	"golang.org/x/mod":         {"agent/internal/launcher", "agent/internal/service", "server/internal/upgrade"},
	"golang.org/x/net/idna":    {"agent/internal/ingress"},
	"golang.org/x/sync":        {"agent/internal/app", "agent/internal/docker", "server/internal/store"},
	"golang.org/x/time":        {"server/internal/admission", "agent/internal/meshprobe"},
	"golang.org/x/crypto": {
		"api/seal", "server/internal/access", "server/internal/git", "e2e/security", "e2e/harness/gitserver",
	},
	"golang.org/x/sys": {
		"agent/internal/hostinfo", "agent/internal/process", "agent/internal/localapi", "e2e/harness/netns",
		"agent/internal/disk", "agent/internal/mount", "agent/internal/volumetar", "e2e/harness/browser/launcher",
		"agent/internal/cgroup", "agent/internal/wireguard",
	},
	"gopkg.in/cenkalti/backoff.v1": {"agent/internal/serverclient"}, // to disable reconnects in r3labs/sse
	"modernc.org/sqlite":           {"server/internal/store", "e2e/bench/..."},
	"github.com/go-logr/logr":      {"agent/internal/kubewatch"}, // to adapt klog
	"k8s.io": {
		"agent/internal/kubeapi", "agent/internal/kubestate", "agent/internal/kubeagent",
		"agent/internal/kubewatch", "internal/kubetest", "e2e/harness/kube", "e2e/harness/helm", "e2e/kube", "e2e/bench",
	},
}

// testOnlyModules may be imported by any test, but not by production code.
var testOnlyModules = []string{
	"github.com/anishathalye/porcupine/...",
	"github.com/getkin/kin-openapi/...",
	"github.com/jba/templatecheck",
	"github.com/prometheus/common/...",
	"github.com/rogpeppe/go-internal/...",
	"github.com/tmaxmax/go-sse/...",
	"go.opentelemetry.io/proto/...",
	"go.uber.org/goleak/...",
	"golang.org/x/net/dns/...",
	"golang.org/x/net/html",
	"golang.org/x/net/http/...",
	"golang.org/x/net/http2",
	"google.golang.org/protobuf/...",
	"pgregory.net/rapid/...",
}

func TestImportsFollowLayers(t *testing.T) {
	for _, p := range allPackages(t) {
		for _, imported := range p.Imports {
			if to, ok := strings.CutPrefix(imported, module+"/"); ok && !mayImport(p.path(), to) {
				t.Errorf("%s must not import %s: see layers and packageImporters", p.path(), to)
			}
		}
	}
}

func mayImport(from, to string) bool {
	switch {
	case isTestSupport(from):
		return true
	case isTestSupport(to), from == "api", from == "schema":
		return false
	case packageImporters[to] != nil:
		return matchAny(packageImporters[to], from)
	}
	fromTree, fromName, fromLayer := findLayer(from)
	toTree, toName, toLayer := findLayer(to)
	return fromTree == toTree && toLayer >= 0 && (toLayer < fromLayer || fromName == toName)
}

// findLayer returns a package's top-level directory (its key in layers), its name
// in that table and the index of its layer. The index is -1 if the package is
// not listed.
func findLayer(pkgPath string) (tree, name string, layer int) {
	tree, rest, _ := strings.Cut(pkgPath, "/")
	name, _, _ = strings.Cut(strings.TrimPrefix(cmp.Or(rest, "."), "internal/"), "/")
	return tree, name, slices.IndexFunc(layers[tree], func(names []string) bool {
		return slices.Contains(names, name)
	})
}

// isTestSupport reports whether a package exists only for tests.
func isTestSupport(pkgPath string) bool {
	return strings.HasPrefix(pkgPath, "e2e/") || strings.HasSuffix(pkgPath, "test")
}

func matchAny(patterns []string, pkgPath string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		prefix, wildcard := strings.CutSuffix(pattern, "...")
		return pattern == pkgPath || wildcard && strings.HasPrefix(pkgPath+"/", prefix)
	})
}

func TestThirdPartyImportsAreConfined(t *testing.T) {
	for _, p := range allPackages(t) {
		for _, imported := range slices.Concat(p.Imports, p.TestImports, p.XTestImports) {
			host, _, _ := strings.Cut(imported, "/")
			switch {
			case !strings.Contains(host, "."), strings.HasPrefix(imported, module):
			// The standard library or this module.
			case matchAny(testOnlyModules, imported):
				if slices.Contains(p.Imports, imported) && !isTestSupport(p.path()) {
					t.Errorf("%s imports the test-only package %s", p.path(), imported)
				}
			case !matchAny(allowedImporters(imported), p.path()):
				t.Errorf("%s must not import %s: see moduleImporters", p.path(), imported)
			}
		}
	}
}

// allowedImporters returns a copy of the moduleImporters entry for a package.
func allowedImporters(importPath string) []string {
	for m, importers := range moduleImporters {
		if strings.HasPrefix(importPath+"/", m+"/") {
			return slices.Clone(importers)
		}
	}
	return nil
}

// No binary may link another's code or dependencies, even indirectly.
func TestBinariesAreIndependent(t *testing.T) {
	for binary, forbidden := range map[string][]string{
		"agent/cmd/beckon-agent": {
			module + "/server/...", "modernc.org/sqlite/...", "github.com/go-chi/chi/...",
			"github.com/jackc/pgx/v5", // its driver; the agent needs only the subpackage pgconn
			"k8s.io/...", "sigs.k8s.io/...",
		},
		"agent/cmd/beckon-kube-agent": {
			module + "/server/...", module + "/agent", module + "/agent/internal/machine",
			"github.com/moby/...", "github.com/docker/...", "github.com/containerd/...", "go.etcd.io/bbolt/...",
			"github.com/jackc/...", "golang.zx2c4.com/...",
			"k8s.io/api/...", // large; the agent uses the dynamic client
		},
		"server/cmd/beckon": {
			module + "/agent/...", module + "/server/internal/conformance",
			"go.etcd.io/bbolt/...", "github.com/moby/moby/...", "k8s.io/...", "sigs.k8s.io/...",
		},
	} {
		out, err := goList("-deps", "./"+binary)
		if err != nil {
			t.Fatal(err)
		}
		for dep := range strings.FieldsSeq(string(out)) {
			if matchAny(forbidden, dep) {
				t.Errorf("%s must not link %s", binary, dep)
			}
		}
	}
}

func TestPackageNamesAndLocations(t *testing.T) {
	roots := []string{"agent/...", "api/...", "e2e/...", "internal/...", "schema/...", "scripts/...", "server/..."}
	generic := regexp.MustCompile(`^(utils?|common|helpers?|types?|models?|misc|base|shared|.*manager|.*impl)$`)
	for _, p := range allPackages(t) {
		if !matchAny(roots, p.path()) {
			t.Errorf("package %s is outside %v", p.path(), roots)
		}
		name := path.Base(p.path())
		if name != strings.ToLower(name) || generic.MatchString(name) && p.path() != "e2e/model" {
			t.Errorf("package %s: use a lowercase name that describes its subject", p.path())
		}
	}
}
