package node

import (
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/nudge"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Document identifies a document that agents refetch when its cursor (a version
// number) changes. Its value is the name of the cursor's column in the nodes
// table.
type Document string

// Documents that have a stored cursor for each node.
const (
	Secrets Document = "secrets_cursor"
	Access  Document = "access_cursor"
)

// BumpCursor advances the node's cursor for d and notifies the node once tx
// commits.
func (d Document) BumpCursor(tx *store.Tx, hub *nudge.Hub, nodeID string) error {
	// Advance to at least the current time, so that a database restored from a
	// backup does not reuse a value that the agent has already seen.
	query := fmt.Sprintf(
		`UPDATE nodes SET %[1]s = CASE WHEN %[1]s >= $2 THEN %[1]s + 1 ELSE $2 END WHERE id = $1`, d)
	if _, err := tx.Exec(query, nodeID, tx.Now.UnixMilli()); err != nil {
		return fmt.Errorf("advance %s: %w", d, err)
	}
	tx.AfterCommit(func() { hub.Nudge(nodeID) })
	return nil
}

// StoredCursors returns the node's config, commands, secrets and access cursors.
// A node that is awaiting approval has only the config cursor; the appearance of
// the commands cursor is how its agent detects approval.
func StoredCursors(tx *store.Tx, id string) (c api.Cursors, err error) {
	var settings layeredSettings
	var secrets, access int64
	err = tx.QueryRow(`
		SELECT CASE WHEN status <> 'awaiting_approval' THEN commands_cursor END,
			secrets_cursor, access_cursor, `+settingsColumns+`
		FROM nodes WHERE id = $1`, id).
		Scan(&c.Commands, &secrets, &access, store.JSON(&settings.node), store.JSON(&settings.global))
	if err != nil {
		return c, fmt.Errorf("read cursors: %w", err)
	}
	if c.Commands != nil {
		c.Secrets, c.Access = &secrets, &access
	}
	config, err := settings.config()
	c.Config = config.Digest
	return c, err
}
