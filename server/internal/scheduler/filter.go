package scheduler

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// maxQuotedBytes limits how much of an agent's message a reason includes.
const maxQuotedBytes = 300

// filter checks nodes against the needs of one app.
type filter struct {
	App
	runtime  api.Runtime
	services []string
	cpuCores float64
	memBytes int64
	ports    []api.Port
}

func newFilter(app App) *filter {
	f := &filter{App: app, runtime: app.Spec.Runtime(), services: app.Spec.ServiceNames()}
	f.cpuCores, f.memBytes = Reservation(app.Spec)
	f.ports = FixedPorts(app.Spec)
	return f
}

// ineligibleReason returns why n cannot be sent a deploy, or "" if it can. The
// text does not name the node, so that nodes can be grouped by it.
func (f *filter) ineligibleReason(n *Node) string {
	return cmp.Or(f.checkRequirements(n), f.checkPlatform(n), f.checkImages(n), f.checkHealth(n),
		f.checkAvailability(n), f.checkCapacity(n))
}

func (f *filter) checkRequirements(n *Node) string {
	if n.Tier != nil && *n.Tier < int(f.Requirements.Tier) {
		return fmt.Sprintf("allows tier %d, but the app requires tier %d", *n.Tier, f.Requirements.Tier)
	}
	// If the agent has not reported its capabilities yet, they are checked when it
	// fetches the command.
	if n.Hello != nil {
		missing := api.MissingCapabilities(f.Requirements.Capabilities, n.Hello.Capabilities)
		if len(missing) > 0 {
			return "the agent does not support " + strings.Join(missing, ", ") + "; upgrade the agent"
		}
	}
	if f.NeedsEncryptionKey && !n.HasEncryptionKey {
		return "has no encryption key and cannot receive secrets; upgrade the agent"
	}
	if _, err := f.Spec.ResolveNodeEnv(n.ID, n.Name, n.Labels); err != nil {
		return api.AsError(err).Detail
	}
	return ""
}

// compatibleArchs lists the other image architectures, including aliases, that a
// node's architecture runs natively.
var compatibleArchs = map[string][]string{
	"amd64": {"x86_64", "x86-64", "386", "i386"},
	"386":   {"i386"},
	"arm64": {"aarch64", "arm", "armhf", "armel"},
	"arm":   {"armhf", "armel"},
}

// checkPlatform checks the node's OS and architecture. It skips a node that the
// operator selected by name, which may be set up for emulation.
func (f *filter) checkPlatform(n *Node) string {
	if f.Placement.Node != "" || n.OS == "" || n.Arch == "" {
		return ""
	}
	for _, name := range f.services {
		if platform := f.Spec.Services[name].Platform; platform != "" && !n.supports(platform) {
			return fmt.Sprintf("is %s/%s, but service %s requires %s", n.OS, n.Arch, name, platform)
		}
	}
	return ""
}

// checkImages checks that n can run the app's images. If App.BuiltOn is set, n must be
// that node. If an image's platforms are known, they must include the service's
// platform or, if the service sets none, the node's architecture.
func (f *filter) checkImages(n *Node) string {
	if f.BuiltOn != "" && f.BuiltOn != n.ID {
		return "the image was built on a node that was not enabled as a builder, so it can run only on that node; " +
			"deploy again to rebuild it"
	}
	for _, name := range f.services {
		service, available := f.Spec.Services[name], f.ImagePlatforms[name]
		// The engine runs Linux containers, whichever OS the agent runs on.
		target := Node{OS: "linux", Arch: n.Arch}
		if os, arch, ok := strings.Cut(NormalizePlatform(service.Platform), "/"); ok {
			target.OS = os
			target.Arch, _, _ = strings.Cut(arch, "/")
		}
		if len(available) == 0 || target.Arch == "" || slices.ContainsFunc(available, target.supports) {
			continue
		}
		remedy := "push an image for it, or set the service's platform to use emulation"
		if service.Build != nil {
			remedy = "add it to build.platforms and deploy again"
		} else if f.Spec.Mirrors(name) {
			remedy = "deploy again to mirror it, if the original image has it"
		}
		return fmt.Sprintf("needs %s/%s, but the image of service %s is only for %s; %s",
			target.OS, target.Arch, name, strings.Join(available, ", "), remedy)
	}
	return ""
}

// archAliases maps other names of architectures to the ones in image manifests.
var archAliases = map[string]string{
	"x86_64": "amd64", "x86-64": "amd64", "amd64/v1": "amd64", "i386": "386",
	"aarch64": "arm64", "arm64/v8": "arm64", "arm": "arm/v7", "armhf": "arm/v7", "armel": "arm/v6",
}

// NormalizePlatform converts ARCH or OS/ARCH[/VARIANT] to the canonical
// OS/ARCH[/VARIANT]. It returns "" if the platform names no architecture.
func NormalizePlatform(platform string) string {
	os, arch, ok := strings.Cut(strings.ToLower(platform), "/")
	if !ok {
		os, arch = "linux", os
	}
	if arch == "" || arch == "linux" {
		return ""
	}
	return os + "/" + cmp.Or(archAliases[arch], arch)
}

// supports reports whether n runs a platform of the form OS, ARCH or
// OS/ARCH[/VARIANT]. Nodes do not report their variant.
func (n *Node) supports(platform string) bool {
	runs := func(arch string) bool {
		return arch == n.Arch || slices.Contains(compatibleArchs[n.Arch], arch)
	}
	parts := strings.Split(strings.ToLower(platform), "/")
	if len(parts) == 1 {
		return parts[0] == n.OS || runs(parts[0])
	}
	return parts[0] == n.OS && runs(parts[1])
}

func (f *filter) checkHealth(n *Node) string {
	h := n.Health
	if h == nil {
		if len(f.Features) > 0 {
			return "has no current health report to confirm the feature " + strings.Join(f.Features, ", ")
		}
		return ""
	}
	if missing := api.MissingCapabilities(f.Features, h.Features); len(missing) > 0 {
		if h.IsolationError != "" && slices.Contains(f.Features, api.FeatureManagedDatabases) {
			return "does not offer managed databases (" + api.Truncate(h.IsolationError, maxQuotedBytes) + ")"
		}
		return "does not offer the feature " + strings.Join(missing, ", ") + "; enable it or upgrade the agent"
	}
	// Skip this check if the operator selected the node by name. No other node can
	// take the app, and the runtime may have recovered since the health report, so
	// let the agent try.
	if r, ok := h.Runtimes[string(f.runtime)]; ok && !r.Available && f.Placement.Node == "" {
		return degradedReason("the "+string(f.runtime)+" runtime is unavailable", cmp.Or(r.Message, r.Reason))
	}
	if h.State != nil && !h.State.Writable {
		return degradedReason("the agent cannot write to its state directory", h.State.Message)
	}
	if r := h.Registry; r != nil && r.Configured && !r.Reachable {
		return degradedReason("the fleet's image registry is unreachable", r.Error)
	}
	return ""
}

func degradedReason(problem, detail string) string {
	if detail != "" {
		problem += " (" + api.Truncate(detail, maxQuotedBytes) + ")"
	}
	return "degraded: " + problem
}

func (f *filter) checkAvailability(n *Node) string {
	if !n.HasApp && (n.Availability == api.Cordoned || n.draining()) {
		return string(n.Availability) + "; run `beckon node uncordon` to allow new apps"
	}
	return ""
}

// checkCapacity applies only when the scheduler picks a new node. Where the
// operator chose the nodes, limits may overcommit them, as in Docker Compose.
func (f *filter) checkCapacity(n *Node) string {
	const rounding = 1e-6 // sums of fractional cores are inexact
	switch {
	case f.Placement.Count == 0 || n.HasApp:
	case f.cpuCores > 0 && n.CPUCores > 0 && n.ReservedCPU+f.cpuCores > float64(n.CPUCores)+rounding:
		return fmt.Sprintf("not enough unreserved CPU: the app needs %.6g cores", f.cpuCores)
	case f.memBytes > 0 && n.MemBytes > 0 && f.memBytes > n.MemBytes-n.ReservedMem:
		return fmt.Sprintf("not enough unreserved memory: the app needs %d MiB", (f.memBytes-1)>>20+1)
	default:
		return f.checkPorts(n)
	}
	return ""
}
