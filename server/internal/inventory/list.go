package inventory

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// listQuery reads one range of the primary key.
const listQuery = `
	SELECT resource FROM inventory_resources
	WHERE snapshot_id = $1 AND sort_key > $2 AND sort_key < $3 AND search_name LIKE $4 ESCAPE '\'
	ORDER BY sort_key LIMIT $5`

// List returns a page of the resources in a cluster's last committed inventory
// snapshot. nodeID identifies the cluster, and req.Cluster is ignored. List returns
// [api.Invalid] for an unknown kind.
func List(
	tx *store.Tx, nodeID string, req api.ListClusterResourcesRequest,
) (page api.Page[api.KubeResource], err error) {
	visible, _, err := loadSnapshots(tx, nodeID)
	if err != nil || visible == nil {
		return api.Page[api.KubeResource]{Items: []api.KubeResource{}}, err
	}
	kinds := slices.Sorted(maps.Keys(visible.counts))
	if req.Kind != "" {
		if kinds, err = api.ParseKubeKinds(req.Kind); err != nil {
			return page, err
		}
	}
	escape := strings.NewReplacer(`\`, `\\`, `%`, `\%`, `_`, `\_`)
	pattern := "%" + escape.Replace(strings.ToLower(req.Search)) + "%"

	// Query each kind separately. The sort key starts with the kind and namespace, so
	// filtering by namespace is then a range scan of the primary key.
	items, limit := []api.KubeResource{}, req.PageLimit()
	for _, kind := range kinds {
		if len(items) > limit {
			break
		}
		r := rangeOf(kind, req.Namespace)
		rows, err := tx.Query(listQuery,
			visible.id, []byte(max(r.start, req.After)), []byte(r.end), pattern, limit+1-len(items))
		if err != nil {
			return page, fmt.Errorf("list resources: %w", err)
		}
		found, err := store.Collect(rows, func(row store.Scanner) (r api.KubeResource, err error) {
			err = row.Scan(store.JSON(&r))
			return r, err
		})
		if err != nil {
			return page, err
		}
		items = append(items, found...)
	}
	return store.Paginate(items, limit, func(r api.KubeResource) string { return sortKey(r.KubeResourceKey) })
}
