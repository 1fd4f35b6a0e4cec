package docker

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"strconv"
	"strings"

	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
)

// Labels of containers, networks and volumes.
const (
	labelNamespace  = "beckon.namespace"
	labelNode       = "beckon.node"
	labelApp        = "beckon.app"
	labelAppID      = "beckon.app-id"
	labelService    = "beckon.service"
	labelReplica    = "beckon.replica"
	labelConfigHash = "beckon.config-hash"
	labelDeployment = "beckon.deployment"
	labelRevision   = "beckon.revision"
	labelImage      = "beckon.image"    // the container's image ID; see namespace.ownsContainer
	labelMetadata   = "beckon.metadata" // the metadata struct, encoded as JSON
	labelVolume     = "beckon.volume"   // the volume's key in the app's spec
	labelProbe      = "beckon.probe"    // marks the temporary container of Driver.rotatesLogs
)

// A namespace generates the names and labels of one agent's containers, networks and
// volumes.
type namespace struct{ name, nodeID string }

// DatabaseNamespace returns the namespace of an agent's managed databases. In it,
// each database is an app whose name is the database ID.
func DatabaseNamespace(agentNamespace string) string { return agentNamespace + "-db" }

// resourceName returns the default name of a network or volume. It is
// unambiguous because namespaces and app names contain no underscore.
func (n namespace) resourceName(app, key string) string { return n.name + "_" + app + "_" + key }

// containerName returns a name that is unique to an instance.
func (n namespace) containerName(id workload.Identity) string {
	return n.resourceName(id.App, fmt.Sprintf("%s_%d_%.12s", id.Service, id.Replica, id.ConfigHash))
}

// labels returns the labels of an app's resource. The agent's own labels
// override custom ones.
func (n namespace) labels(app string, custom, own map[string]string) map[string]string {
	labels := map[string]string{}
	maps.Copy(labels, custom)
	maps.Copy(labels, own)
	labels[labelNamespace], labels[labelNode], labels[labelApp] = n.name, n.nodeID, app
	return labels
}

// filter selects the resources of an app, or of all apps if app is empty.
func (n namespace) filter(app string) client.Filters {
	filters := client.Filters{}.Add("label", labelNamespace+"="+n.name)
	if app != "" {
		filters.Add("label", labelApp+"="+app)
	}
	return filters
}

// owns reports whether a resource belongs to app, or to any app if app is empty.
func (n namespace) owns(app string, labels map[string]string) bool {
	return labels[labelNamespace] == n.name && (app == "" || labels[labelApp] == app)
}

// ownsContainer is like owns for a container. Containers inherit the labels of
// their image, which may have been committed from one of the agent's containers. To
// detect that, labelImage holds the ID of the container's image. An image cannot
// contain its own ID, so if the label matches, the agent set it.
func (n namespace) ownsContainer(app string, labels map[string]string, imageID string) bool {
	return n.owns(app, labels) && sameImage(labels[labelImage], imageID)
}

// sameImage compares image IDs, which Podman may report without the algorithm.
func sameImage(a, b string) bool {
	return strings.TrimPrefix(a, "sha256:") == strings.TrimPrefix(b, "sha256:")
}

func identityOf(labels map[string]string) workload.Identity {
	replica, _ := strconv.Atoi(labels[labelReplica])
	revision, _ := strconv.ParseInt(labels[labelRevision], 10, 64)
	return workload.Identity{
		App: labels[labelApp], Service: labels[labelService], Replica: replica,
		ConfigHash: labels[labelConfigHash], AppID: labels[labelAppID],
		DeploymentID: labels[labelDeployment], Revision: revision,
	}
}

// metadata is stored with each container. It holds the settings that can drift
// after creation, so that Start can restore them without the spec.
type metadata struct {
	Name     string                  `json:"name,omitempty"` // container_name
	Restart  container.RestartPolicy `json:"restart,omitzero"`
	Networks []attachment            `json:"networks,omitempty"` // primary first
	Ports    []api.Port              `json:"ports,omitempty"`
	Warnings []string                `json:"warnings,omitempty"`
}

// metadataOf decodes a container's metadata. It returns the zero value if the label
// is missing or invalid, so that the container can still be stopped and removed.
func metadataOf(labels map[string]string) (m metadata) {
	if json.Unmarshal([]byte(labels[labelMetadata]), &m) != nil {
		return metadata{}
	}
	return m
}

// shortHash returns 12 hex digits that identify text.
func shortHash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:6])
}
