package mesh

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"reflect"
	"strconv"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/presence"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// meshNode is the stored mesh state of a node, whether or not the mesh is enabled.
type meshNode struct {
	id, name string
	labels   api.Labels
	seen     presence.Stored
	cursor   int64 // version of the peer list that the server sends to the node

	settings api.MeshSettings
	address  string // empty unless the mesh is enabled

	publicKey         string
	detectedHost      string  // IP address from detectHost; a gateway's default endpoint host
	rateLimitResetsAt int64   // see allowChange
	report            *report // nil if there is none since the mesh was enabled or restored
}

// endpoint returns the HOST:PORT at which peers reach m, or "" if it has none.
func (m meshNode) endpoint() string {
	host, port, _ := api.SplitMeshEndpoint(m.settings.Endpoint)
	if host == "" && m.settings.Gateway {
		host = m.detectedHost
	}
	if host == "" || !m.settings.Enabled {
		return ""
	}
	return net.JoinHostPort(host, strconv.Itoa(cmp.Or(port, m.settings.EffectiveListenPort())))
}

// settingsApplied reports whether the node's last report is for its current settings.
func (m meshNode) settingsApplied() bool {
	return m.report != nil && equalSettings(m.settings, m.report.Settings)
}

// applied reports whether the node has confirmed its latest settings and peers.
func (m meshNode) applied() bool {
	switch {
	case !m.settingsApplied():
		return false
	case !m.settings.Enabled:
		return m.report.Health == nil // otherwise the node could not remove the mesh
	}
	return m.report.Cursor == m.cursor && m.report.Drift == ""
}

// equalSettings reports whether a and b have the same effect.
func equalSettings(a, b api.MeshSettings) bool {
	if !a.Enabled && !b.Enabled {
		return true
	}
	sameLabels := maps.Equal(a.GatewayLabels, b.GatewayLabels)
	a.GatewayLabels, b.GatewayLabels = nil, nil
	return sameLabels && reflect.DeepEqual(a, b)
}

// meshNodeColumns selects the fields of a [meshNode]. A node without a node_mesh row
// is treated as having confirmed that the mesh is disabled.
const meshNodeColumns = `n.id, n.name, n.labels, n.online, n.seen_at, n.peers_cursor,
	COALESCE(m.settings, ''), COALESCE(m.address, ''), COALESCE(m.public_key, ''),
	COALESCE(m.detected_host, ''), COALESCE(m.limit_resets_at, 0), COALESCE(m.report, '{}')`

// fromMeshNodes uses CROSS JOIN to keep SQLite from scanning all nodes.
const fromMeshNodes = ` FROM node_mesh m CROSS JOIN nodes n WHERE n.id = m.node_id AND n.status = 'active' AND `

// scanMeshNode reads meshNodeColumns, followed by any other columns.
func scanMeshNode(row store.Scanner, other ...any) (m meshNode, err error) {
	var seenAt int64
	err = row.Scan(append([]any{
		&m.id, &m.name, store.JSON(&m.labels), &m.seen.Online, &seenAt, &m.cursor,
		store.JSON(&m.settings), &m.address, &m.publicKey,
		&m.detectedHost, &m.rateLimitResetsAt, store.JSON(&m.report),
	}, other...)...)
	m.seen.ID, m.seen.LastSeen = m.id, store.Time(seenAt)
	return m, err
}

// getMeshNode returns the mesh state of a node, even if the node is not active.
func getMeshNode(tx *store.Tx, nodeID string) (meshNode, error) {
	m, err := scanMeshNode(tx.QueryRow(`
		SELECT `+meshNodeColumns+` FROM nodes n LEFT JOIN node_mesh m ON m.node_id = n.id WHERE n.id = $1`, nodeID))
	if err != nil {
		return m, fmt.Errorf("read mesh settings: %w", err)
	}
	return m, nil
}

// queryMeshNodes returns, in no particular order, the active nodes that have a
// node_mesh row and match an SQL condition.
func queryMeshNodes(tx *store.Tx, condition string) ([]meshNode, error) {
	rows, err := tx.Query(`SELECT ` + meshNodeColumns + fromMeshNodes + condition)
	if err != nil {
		return nil, fmt.Errorf("list mesh nodes: %w", err)
	}
	return store.Collect(rows, func(row store.Scanner) (meshNode, error) { return scanMeshNode(row) })
}

// possiblePeers returns the SQL condition for the nodes that could be peers of a
// node. Only a gateway can have any mesh node as a peer; the peers of other nodes
// are gateways.
func possiblePeers(ofGateway bool) string {
	if ofGateway {
		return `n.mesh`
	}
	return `m.gateway`
}

// save stores m. If m has no address or no report, the status of its peers is
// discarded.
func (m meshNode) save(tx *store.Tx) error {
	_, err := tx.Exec(`
		INSERT INTO node_mesh (node_id, settings, gateway, address, public_key, detected_host,
			limit_resets_at, report)
		VALUES ($1, $2, $3, $4, $5, $6, $7, $8)
		ON CONFLICT (node_id) DO UPDATE SET settings = $2, gateway = $3, address = $4, public_key = $5,
			detected_host = $6, limit_resets_at = $7, report = $8,
			peer_status = CASE WHEN $4 = '' OR $8 = '' THEN '' ELSE node_mesh.peer_status END`,
		m.id, store.JSON(m.settings), m.settings.Gateway, m.address, m.publicKey, m.detectedHost,
		m.rateLimitResetsAt, store.JSON(m.report))
	if err != nil {
		return fmt.Errorf("store mesh state: %w", err)
	}
	return nil
}
