package inventory

import (
	"fmt"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// snapshotState is the stage of a snapshot. A snapshot never returns to an earlier
// stage.
type snapshotState string

const (
	uploading snapshotState = "uploading" // accepts chunks
	live      snapshotState = "live"      // visible; accepts deltas
	frozen    snapshotState = "frozen"    // visible, but no longer in sync with the agent
	discarded snapshotState = "discarded" // being deleted
)

// These limit the rows that one statement inserts, and the rows of a discarded
// snapshot that one transaction deletes.
const (
	insertBatchSize = 50
	deleteBatchSize = 1000
)

// snapshot is a row of inventory_snapshots. Times are in Unix milliseconds.
type snapshot struct {
	id, nodeID  string
	state       snapshotState
	seq         int64 // number of the last chunk or, once committed, the last delta
	counts      map[api.KubeKind]int
	sizeBytes   int64
	committedAt int64
	updatedAt   int64
}

// loadSnapshots returns a node's visible (live or frozen) snapshot and its hidden
// (uploading or discarded) snapshot. Either may be nil.
func loadSnapshots(tx *store.Tx, nodeID string) (visible, hidden *snapshot, err error) {
	rows, err := tx.Query(`
		SELECT id, state, seq, counts, size_bytes, committed_at, updated_at
		FROM inventory_snapshots WHERE node_id = $1`, nodeID)
	if err != nil {
		return nil, nil, fmt.Errorf("read snapshots: %w", err)
	}
	snapshots, err := store.Collect(rows, func(row store.Scanner) (*snapshot, error) {
		s := &snapshot{nodeID: nodeID, counts: map[api.KubeKind]int{}}
		err := row.Scan(&s.id, &s.state, &s.seq, store.JSON(&s.counts), &s.sizeBytes,
			&s.committedAt, &s.updatedAt)
		return s, err
	})
	for _, s := range snapshots {
		if s.state == live || s.state == frozen {
			visible = s
		} else {
			hidden = s
		}
	}
	return visible, hidden, err
}

func (s *snapshot) save(tx *store.Tx) error {
	_, err := tx.Exec(`
		INSERT INTO inventory_snapshots
			(id, node_id, state, seq, counts, size_bytes, committed_at, updated_at)
		VALUES ($1, $2, $3, $4, $5, $6, $7, $8)
		ON CONFLICT (id) DO UPDATE SET state = excluded.state, seq = excluded.seq,
			counts = excluded.counts, size_bytes = excluded.size_bytes,
			committed_at = excluded.committed_at, updated_at = excluded.updated_at`,
		s.id, s.nodeID, s.state, s.seq, store.JSON(s.counts), s.sizeBytes, s.committedAt, s.updatedAt)
	if err != nil {
		return fmt.Errorf("store snapshot: %w", err)
	}
	return nil
}

// is reports whether s, which may be nil, has the given ID and state.
func (s *snapshot) is(id string, state snapshotState) bool {
	return s != nil && s.id == id && s.state == state
}

func (s *snapshot) isLive() bool { return s != nil && s.state == live }

// total returns the number of resources.
func (s *snapshot) total() (n int) {
	for _, count := range s.counts {
		n += count
	}
	return n
}

// insert adds resources that the snapshot does not have. It returns [api.TooLarge]
// if they exceed the limits of an inventory. The caller must save the snapshot.
func (s *snapshot) insert(tx *store.Tx, resources []resource, scope api.InventoryScope) error {
	for _, r := range resources {
		if !scope.Includes(r.key) {
			return api.Errorf(api.Invalid, "%s is outside the inventory's scope", describeKey(r.key))
		}
		s.counts[r.key.Kind]++
		s.sizeBytes += int64(len(r.json))
	}
	if s.total() > api.MaxInventoryResources || s.sizeBytes > api.MaxInventoryBytes {
		return api.Errorf(api.TooLarge,
			"the inventory exceeds %d resources or %d MiB; exclude namespaces or pause collectors",
			api.MaxInventoryResources, api.MaxInventoryBytes>>20)
	}
	for batch := range slices.Chunk(resources, insertBatchSize) {
		args, values := []any{s.id}, make([]string, len(batch))
		for i, r := range batch {
			n := len(args)
			values[i] = fmt.Sprintf("($1, $%d, $%d, $%d, $%d)", n+1, n+2, n+3, n+4)
			args = append(args, []byte(sortKey(r.key)), strings.ToLower(r.key.Name), len(r.json), r.json)
		}
		result, err := tx.Exec(`
			INSERT INTO inventory_resources (snapshot_id, sort_key, search_name, size_bytes, resource)
			VALUES `+strings.Join(values, ", ")+` ON CONFLICT DO NOTHING`, args...)
		var inserted int64
		if err == nil {
			inserted, err = result.RowsAffected()
		}
		if err != nil {
			return fmt.Errorf("store resources: %w", err)
		}
		if inserted != int64(len(batch)) {
			return api.Errorf(api.Invalid, "a resource appears twice in the snapshot or delta")
		}
	}
	return nil
}

// deleteRange deletes a range of resources. The caller must save the snapshot.
func (s *snapshot) deleteRange(tx *store.Tx, r keyRange) error {
	if s.counts[r.kind] == 0 {
		return nil
	}
	rows, err := tx.Query(`
		DELETE FROM inventory_resources WHERE snapshot_id = $1 AND sort_key >= $2 AND sort_key < $3
		RETURNING size_bytes`, s.id, []byte(r.start), []byte(r.end))
	if err != nil {
		return fmt.Errorf("delete resources: %w", err)
	}
	sizes, err := store.Collect(rows, func(row store.Scanner) (size int64, err error) {
		err = row.Scan(&size)
		return size, err
	})
	for _, size := range sizes {
		s.sizeBytes -= size
	}
	if s.counts[r.kind] -= len(sizes); s.counts[r.kind] == 0 {
		delete(s.counts, r.kind)
	}
	return err
}
