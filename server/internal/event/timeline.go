package event

import (
	"fmt"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// BeginTimeline records that the database was restored from a backup taken at
// snapshotAt, and returns the new timeline's ID. As in PostgreSQL, a timeline is
// the history that follows one restore. Nodes may have later changes that are
// missing from the database. The timeline starts no earlier than the latest event,
// even if the clock has moved backward.
func BeginTimeline(tx *store.Tx, snapshotAt time.Time) (id string, err error) {
	var newest int64
	if err := tx.QueryRow(`SELECT COALESCE(MAX(at), 0) FROM events`).Scan(&newest); err != nil {
		return "", fmt.Errorf("read latest event time: %w", err)
	}
	id, startedAt := tx.NewID("tml"), tx.Now.UnixMilli()
	if newest > startedAt {
		startedAt = newest + 1
	}
	_, err = tx.Exec(`INSERT INTO timelines (id, started_at, snapshot_at) VALUES ($1, $2, $3)`,
		id, startedAt, snapshotAt.UnixMilli())
	if err != nil {
		return "", fmt.Errorf("create timeline: %w", err)
	}
	return id, Record(tx, api.Event{
		Kind: "server_restored", Subject: id,
		Message: "from a backup taken at " + snapshotAt.UTC().Format(time.RFC3339) + "; later changes were lost",
	})
}

// HasTimeline reports whether the timeline with the given ID exists.
func HasTimeline(tx *store.Tx, id string) (exists bool, err error) {
	err = tx.QueryRow(`SELECT COUNT(*) > 0 FROM timelines WHERE id = $1`, id).Scan(&exists)
	return exists, err
}

// restoreMargin allows for clock differences, and for a server that was still running
// after its replacement was restored.
const restoreMargin = 24 * time.Hour

// MayBeLost reports whether a restore may have lost the record with the given ID,
// because the ID was created between a backup and its restore.
func MayBeLost(tx *store.Tx, id string) (bool, error) {
	rows, err := tx.Query(`SELECT id, started_at - snapshot_at FROM timelines`)
	if err != nil {
		return false, fmt.Errorf("query timelines: %w", err)
	}
	lost, err := store.Collect(rows, func(row store.Scanner) (bool, error) {
		var timelineID string
		var gapMS int64
		err := row.Scan(&timelineID, &gapMS)
		age := store.IDTime(timelineID).Sub(store.IDTime(id)) // at the time of the restore
		return age > -restoreMargin && age < time.Duration(gapMS)*time.Millisecond+restoreMargin, err
	})
	return slices.Contains(lost, true), err
}

// HistoryComplete reports whether the database has a complete record from since
// (in Unix milliseconds) onward, meaning that it has not been restored from a
// backup in that time.
func HistoryComplete(tx *store.Tx, since int64) (complete bool, err error) {
	err = tx.QueryRow(`SELECT COUNT(*) = 0 FROM timelines WHERE started_at > $1`, since).Scan(&complete)
	if err != nil {
		return false, fmt.Errorf("query timelines: %w", err)
	}
	return complete, nil
}
