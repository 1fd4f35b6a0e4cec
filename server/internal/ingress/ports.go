package ingress

import (
	"fmt"
	"net"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// ReservedPorts returns, by node ID, the host ports that ingress and the mesh
// listen on, which apps therefore cannot publish.
func ReservedPorts(tx *store.Tx) (map[string][]api.Port, error) {
	rows, err := tx.Query(`
		SELECT n.id, COALESCE(i.settings, ''), COALESCE(m.settings, '') FROM nodes n
		LEFT JOIN node_ingress i ON i.node_id = n.id LEFT JOIN node_mesh m ON m.node_id = n.id
		WHERE n.status = 'active' AND (n.ingress OR n.mesh)`)
	if err != nil {
		return nil, fmt.Errorf("list reserved ports: %w", err)
	}
	ports := map[string][]api.Port{}
	_, err = store.Collect(rows, func(row store.Scanner) (id string, err error) {
		var ingress api.IngressSettings
		var mesh api.MeshSettings
		err = row.Scan(&id, store.JSON(&ingress), store.JSON(&mesh))
		ports[id] = listenPorts(ingress, mesh)
		return id, err
	})
	return ports, err
}

func listenPorts(ingress api.IngressSettings, mesh api.MeshSettings) (ports []api.Port) {
	if ingress.Enabled {
		httpPort, httpsPort := ingress.Ports()
		httpIP, _, _ := net.SplitHostPort(ingress.HTTPAddress) // empty for the default
		httpsIP, _, _ := net.SplitHostPort(ingress.HTTPSAddress)
		ports = append(ports,
			api.Port{HostIP: httpIP, Published: httpPort, Protocol: "tcp"},
			api.Port{HostIP: httpsIP, Published: httpsPort, Protocol: "tcp"})
	}
	if mesh.Enabled {
		ports = append(ports, api.Port{Published: api.MeshProxyPort, Protocol: "tcp"})
		if port := mesh.EffectiveListenPort(); port != 0 {
			ports = append(ports, api.Port{Published: port, Protocol: "udp"})
		}
	}
	return ports
}
