package state

import (
	"errors"
	"io/fs"

	"github.com/beckon-fleet/beckon/api"
)

const routesFile = "routes.json"

// Routes is a verified [api.RoutesDocument] with its certificates decrypted.
type Routes struct {
	NodeID       string              `json:"node_id"`
	Seq          int64               `json:"seq"` // 0 if no routes are stored
	Cursor       int64               `json:"cursor"`
	Settings     api.IngressSettings `json:"settings"`
	Routes       []api.AppRoute      `json:"routes"`
	Certificates []api.KeyPair       `json:"certificates"`
	Mesh         *api.MeshRoutes     `json:"mesh,omitempty"` // nil if the node is not in the mesh
}

// Routes reads the stored routes. The result is empty if there are none. If the
// machine has rejoined as a different node, they may belong to the previous node.
func (d *Dir) Routes() (r Routes, err error) {
	if err = d.load(routesFile, &r); errors.Is(err, fs.ErrNotExist) {
		return Routes{}, nil
	}
	if err = errors.Join(err, r.Settings.Validate()); err != nil {
		return Routes{}, err
	}
	return r, nil
}

// SaveRoutes replaces the stored routes.
func (d *Dir) SaveRoutes(r Routes) error { return d.write(routesFile, r) }
