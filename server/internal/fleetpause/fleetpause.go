// Package fleetpause records whether the server's automatic changes are paused.
//
// A restored database may be older than what the nodes run, so acting on it could
// remove or downgrade apps. A restore therefore pauses these changes: background
// work that changes nodes or deletes data waits until an operator resumes the fleet.
package fleetpause

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/store"
)

// setting names the row of the settings table that exists during a pause.
const setting = "fleet_paused_at"

// PausedSQL is an SQL condition that holds while the fleet is paused. It is safe to
// cache query results that depend on it in a [store.KeyedCache], because [Set] and
// [Clear] invalidate those caches.
const PausedSQL = `EXISTS (SELECT 1 FROM settings WHERE name = '` + setting + `')`

// Since returns when the fleet was paused, or the zero time if it is not paused.
func Since(tx *store.Tx) (since time.Time, err error) {
	err = tx.QueryRow(`SELECT value FROM settings WHERE name = $1`, setting).Scan(store.JSON(&since))
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return since, fmt.Errorf("check whether the fleet is paused: %w", err)
	}
	return since, nil
}

// IsPaused reports whether the fleet is paused.
func IsPaused(tx *store.Tx) (bool, error) {
	since, err := Since(tx)
	return !since.IsZero(), err
}

// Active is like [IsPaused], but starts its own transaction. A pause cannot begin while
// the server is running, so a false result remains valid.
func Active(ctx context.Context, st *store.Store) (active bool, err error) {
	err = st.View(ctx, func(tx *store.Tx) error {
		active, err = IsPaused(tx)
		return err
	})
	return active, err
}

// Set starts a pause at tx.Now, replacing any earlier one.
func Set(tx *store.Tx) error {
	tx.InvalidateKeyedCaches()
	_, err := tx.Exec(`
		INSERT INTO settings (name, value) VALUES ($1, $2)
		ON CONFLICT (name) DO UPDATE SET value = excluded.value`, setting, store.JSON(tx.Now))
	if err != nil {
		return fmt.Errorf("pause the fleet: %w", err)
	}
	return nil
}

// Clear resumes the fleet, if it is paused.
func Clear(tx *store.Tx) error {
	tx.InvalidateKeyedCaches()
	if _, err := tx.Exec(`DELETE FROM settings WHERE name = $1`, setting); err != nil {
		return fmt.Errorf("resume the fleet: %w", err)
	}
	return nil
}
