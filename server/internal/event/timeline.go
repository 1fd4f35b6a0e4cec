package event

import (
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// BeginTimeline has the database go on from a backup that was taken at a moment:
// what happened since is known to the nodes, and not here. It begins after all that the
// backup knows of, also where the clock was set back since.
func BeginTimeline(tx *store.Tx, snapshot time.Time) (id string, err error) {
	var newest int64
	if err := tx.QueryRow(`SELECT COALESCE(MAX(at), 0) FROM events`).Scan(&newest); err != nil {
		return "", fmt.Errorf("look for the newest event: %w", err)
	}
	id, began := tx.NewID("tml"), tx.Now.UnixMilli()
	if newest > began {
		began = newest + 1
	}
	_, err = tx.Exec(`INSERT INTO timelines (id, started_at, snapshot_at) VALUES ($1, $2, $3)`, id, began, snapshot.UnixMilli())
	if err != nil {
		return "", fmt.Errorf("begin a timeline: %w", err)
	}
	return id, Record(tx, api.Event{
		Kind: "server_restored", Subject: id,
		Message: "from a backup of " + snapshot.UTC().Format(time.RFC3339) + ": what the server did after that is not known here",
	})
}

// HasTimeline reports whether a timeline has begun.
func HasTimeline(tx *store.Tx, id string) (has bool, err error) {
	err = tx.QueryRow(`SELECT COUNT(*) > 0 FROM timelines WHERE id = $1`, id).Scan(&has)
	return has, err
}

// HistoryComplete reports whether all is known here of what was made at a moment: the server
// was not restored from a backup since.
func HistoryComplete(tx *store.Tx, since int64) (known bool, err error) {
	err = tx.QueryRow(`SELECT COUNT(*) = 0 FROM timelines WHERE started_at > $1`, since).Scan(&known)
	if err != nil {
		return false, fmt.Errorf("look for restores: %w", err)
	}
	return known, nil
}
