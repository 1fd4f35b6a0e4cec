package api

import "slices"

// Capabilities that an agent can declare in [Hello]. Capabilities describe what the
// agent implements. The node's [Tier] (privilege level) determines what the server
// may ask it to do. See PROTOCOL.md, "Compatibility".
const (
	// CapabilityConfigDigest means that the agent applies a [Config] and reports
	// its digest in heartbeats.
	CapabilityConfigDigest = "config-digest"
	// CapabilityDiagnostics means that the agent runs the [Diagnostics] command.
	CapabilityDiagnostics = "diagnostics"
	// CapabilityReleaseInfo means that the agent reports how it was installed.
	CapabilityReleaseInfo = "release-info"
	// CapabilitySelfStats means that the agent reports its own resource usage.
	CapabilitySelfStats = "self-stats"
	// CapabilityTransportStatus means that the agent reports which of the
	// [Transports] for receiving notifications works on its network path.
	// In the wire value, "link" means the agent's connection to the server.
	CapabilityTransportStatus = "link-capabilities"
	// CapabilityAppServices means that the agent supports apps that consist of
	// services: it obtains an [AppSpec] from the [AckResponse], fails on any
	// setting that it does not implement, and applies a command only to the
	// services that its [ServicesPayload] lists.
	CapabilityAppServices = "app-services"
	// CapabilityAppVolumes means that the agent deletes volumes on request.
	CapabilityAppVolumes = "app-volumes"
	// CapabilityNodeValues means that the agent can set environment variables from
	// the node's name, ID and labels. See [Service.NodeEnv].
	CapabilityNodeValues = "node-values"
	// CapabilityIngress means that the agent applies a [RoutesDocument], supports
	// [Service.Routes] and runs the [SyncRoutes] command.
	CapabilityIngress = "ingress"
	// CapabilityDatabases means that the agent runs the db.* commands and
	// supports [Service.Databases].
	CapabilityDatabases = "databases"
	// CapabilityBackups means that the agent runs the volume.* and backup.* commands.
	CapabilityBackups = "backups"
	// CapabilityRegistry means that the agent pulls images from [RegistryHost].
	CapabilityRegistry = "registry"
	// CapabilityBuilds means that the agent runs the [BuildImage] command.
	CapabilityBuilds = "builds"
	// CapabilityUpgrade means that the agent applies an [UpgradeDocument].
	CapabilityUpgrade = "upgrade"
	// CapabilityMesh means that the agent applies a [PeersDocument] and [MeshRoutes].
	CapabilityMesh = "mesh"
	// CapabilityChunkedSync means that the agent sends a Kubernetes inventory as a
	// snapshot in chunks, followed by deltas. See [BeginSnapshot].
	CapabilityChunkedSync = "chunked-sync"
)

// KubeCapabilities returns the capabilities of this release's Kubernetes agent.
func KubeCapabilities() []string {
	return []string{
		CapabilityConfigDigest, CapabilityReleaseInfo, CapabilitySelfStats, CapabilityTransportStatus,
		CapabilityChunkedSync,
	}
}

// Capabilities returns the capabilities of this release's agent for machines.
func Capabilities() []string {
	return []string{
		CapabilityConfigDigest, CapabilityDiagnostics, CapabilityReleaseInfo, CapabilitySelfStats,
		CapabilityTransportStatus, CapabilityAppServices, CapabilityAppVolumes, CapabilityNodeValues,
		CapabilityIngress, CapabilityDatabases, CapabilityBackups, CapabilityRegistry, CapabilityBuilds,
		CapabilityUpgrade, CapabilityMesh,
	}
}

// MissingCapabilities returns the names in required that are not in declared.
func MissingCapabilities(required, declared []string) []string {
	return slices.DeleteFunc(slices.Clone(required), func(name string) bool {
		return slices.Contains(declared, name)
	})
}

// Requirements is what a node needs in order to run a particular command.
type Requirements struct {
	Tier         Tier
	Capabilities []string
}
