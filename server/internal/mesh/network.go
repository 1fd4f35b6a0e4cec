package mesh

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// networkSetting names the row of the settings table that holds the [network].
const networkSetting = "mesh"

// network is the address range of the mesh.
type network struct {
	Prefix netip.Prefix `json:"cidr"`
	Last   netip.Addr   `json:"last_address,omitzero"` // the address that was assigned last
}

func getNetwork(tx *store.Tx) (network, error) {
	n := network{Prefix: netip.MustParsePrefix(api.DefaultMeshCIDR)}
	err := tx.QueryRow(`SELECT value FROM settings WHERE name = $1`, networkSetting).Scan(store.JSON(&n))
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return n, fmt.Errorf("read mesh range: %w", err)
	}
	return n, nil
}

func (n network) save(tx *store.Tx) error {
	_, err := tx.Exec(`
		INSERT INTO settings (name, value) VALUES ($1, $2)
		ON CONFLICT (name) DO UPDATE SET value = excluded.value`, networkSetting, store.JSON(n))
	if err != nil {
		return fmt.Errorf("store mesh range: %w", err)
	}
	return nil
}

// lock makes tx conflict with any concurrent change to the mesh, by writing a row
// that every such change writes. Otherwise, on PostgreSQL, two nodes that change at
// the same time might not be notified of each other.
func lock(tx *store.Tx) error {
	n, err := getNetwork(tx)
	if err != nil {
		return err
	}
	return n.save(tx)
}

// capacity returns the number of addresses, without the first and the last one.
func (n network) capacity() int { return 1<<(32-n.Prefix.Bits()) - 2 }

// assignNext assigns the first free address after n.Last, wrapping around at the end
// of the range. An address is therefore reused as late as possible. The range must
// have a free address.
func (n *network) assignNext(used map[string]bool) string {
	for {
		if n.Last = n.Last.Next(); !n.Prefix.Contains(n.Last.Next()) {
			n.Last = n.Prefix.Addr().Next()
		}
		if address := n.Last.String(); !used[address] {
			return address
		}
	}
}

// checkEndpoint rejects an endpoint that peers could reach only through the mesh.
func (n network) checkEndpoint(m meshNode) error {
	host, _, _ := api.SplitMeshEndpoint(m.settings.Endpoint)
	if ip, err := netip.ParseAddr(host); err == nil && n.Prefix.Contains(ip.Unmap()) {
		return api.Errorf(api.Conflict, "the endpoint %s of node %s is inside the mesh range %s; "+
			"an endpoint must be reachable without the mesh", host, m.name, n.Prefix)
	}
	return nil
}

// allocateAddress returns a free address, or [api.Conflict] if the mesh is full.
func allocateAddress(tx *store.Tx, n network) (string, error) {
	rows, err := tx.Query(`SELECT address FROM node_mesh WHERE address <> ''`)
	if err != nil {
		return "", fmt.Errorf("list mesh addresses: %w", err)
	}
	addresses, err := store.Collect(rows, store.ScanText)
	switch {
	case err != nil:
		return "", err
	case len(addresses) >= api.MaxMeshNodes:
		return "", api.Errorf(api.Conflict, "the mesh already has the maximum of %d nodes", api.MaxMeshNodes)
	case len(addresses) >= n.capacity():
		return "", api.Errorf(api.Conflict, "all %d addresses of the mesh range %s are in use; "+
			"choose a larger one with `beckon mesh set --cidr`", n.capacity(), n.Prefix)
	}
	used := make(map[string]bool, len(addresses))
	for _, address := range addresses {
		used[address] = true
	}
	address := n.assignNext(used)
	return address, n.save(tx)
}

// Put implements [api.PutMesh].
func (s *Service) Put(ctx context.Context, req api.PutMeshRequest) (res api.Mesh, err error) {
	prefix, err := api.ParseMeshCIDR(req.CIDR)
	if err != nil {
		return res, err
	}
	err = idempotency.Mutate(ctx, s.cfg.Store, &res, func(tx *store.Tx) error {
		old, err := getNetwork(tx)
		if err == nil && old.Prefix != prefix {
			err = s.renumber(tx, old.Prefix, network{Prefix: prefix})
		}
		if err != nil {
			return err
		}
		res, err = s.Summary(tx)
		return err
	})
	return res, err
}

// renumber moves all nodes to a new range.
func (s *Service) renumber(tx *store.Tx, from netip.Prefix, to network) error {
	nodes, err := queryMeshNodes(tx, `n.mesh`)
	if err != nil {
		return err
	}
	if len(nodes) > to.capacity() {
		return api.Errorf(api.Conflict, "%s has room for %d nodes, but the mesh has %d; choose a larger range",
			to.Prefix, to.capacity(), len(nodes))
	}
	if _, err := tx.Exec(`UPDATE node_mesh SET address = ''`); err != nil { // the ranges may overlap
		return fmt.Errorf("release mesh addresses: %w", err)
	}
	slices.SortFunc(nodes, func(a, b meshNode) int { return strings.Compare(a.name, b.name) })
	for _, m := range nodes {
		if err := to.checkEndpoint(m); err != nil {
			return err
		}
		m.address, m.report = to.assignNext(nil), nil // the node's last report describes the old range
		if err := m.save(tx); err != nil {
			return err
		}
	}
	if err := to.save(tx); err != nil {
		return err
	}
	if err := s.bumpCursors(tx, `mesh`); err != nil {
		return err
	}
	message := fmt.Sprintf("from %s to %s", from, to.Prefix)
	return event.Record(tx, api.Event{Kind: "mesh_range_changed", Message: message})
}
