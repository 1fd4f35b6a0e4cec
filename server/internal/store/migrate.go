package store

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"
)

// migration is one numbered SQL file. It must not change once it has been
// applied to a database.
type migration struct {
	number               int
	name, text, checksum string
}

// createMigrationsTable creates the table that records applied migrations.
const createMigrationsTable = `CREATE TABLE IF NOT EXISTS migrations (
	name TEXT PRIMARY KEY, checksum TEXT NOT NULL, applied_at BIGINT NOT NULL)`

// migrate applies the pending migrations in order, in a single transaction, so
// an interrupted upgrade has no effect. Several processes may call it
// concurrently. If noUpgrade is set, pending migrations are an error.
func (s *Store) migrate(ctx context.Context, files fs.FS, noUpgrade bool) error {
	known, err := loadMigrations(files)
	if err != nil {
		return fmt.Errorf("read migrations: %w", err)
	}
	applied, err := s.appliedMigrations(ctx)
	if err != nil {
		return err
	}
	if !s.dialect.singleWriter() {
		ignoreNewerCompatible(known, applied)
	}
	if err := checkMigrationHistory(known, applied); err != nil {
		return err
	}
	pending := known[len(applied):]
	switch {
	case len(pending) == 0:
		return nil
	case noUpgrade:
		return errors.New("the schema belongs to an older version: " +
			"use that version's binary, or start this version's server first to upgrade it")
	case len(applied) > 0:
		if err := s.dialect.backupBeforeUpgrade(ctx, s.write); err != nil {
			return fmt.Errorf("back up before upgrade: %w", err)
		}
	}
	if !s.dialect.singleWriter() {
		return s.migrateOnline(ctx, pending)
	}
	return s.withMigrationLock(ctx, func(tx *Tx) error { return applyAll(tx, pending) })
}

func applyAll(tx *Tx, migrations []migration) error {
	for _, m := range migrations {
		if err := m.apply(tx); err != nil {
			return fmt.Errorf("apply migration %s: %w", m.name, err)
		}
	}
	return nil
}

// loadMigrations reads the migrations in order. They must be numbered from 0001
// with no gaps or duplicates.
func loadMigrations(files fs.FS) (all []migration, err error) {
	paths, err := fs.Glob(files, "sql/*.sql") // sorted
	if err != nil {
		return nil, err
	}
	for i, p := range paths {
		if prefix := fmt.Sprintf("%04d_", i+1); !strings.HasPrefix(path.Base(p), prefix) {
			return nil, fmt.Errorf("migration numbers must be contiguous: found %s, want %s*.sql", path.Base(p), prefix)
		}
		text, err := fs.ReadFile(files, p)
		if err != nil {
			return nil, err
		}
		sum := sha256.Sum256(text)
		all = append(all, migration{i + 1, path.Base(p), string(text), hex.EncodeToString(sum[:])})
	}
	return all, nil
}

// appliedMigrations returns the checksums of the applied migrations by name.
func (s *Store) appliedMigrations(ctx context.Context) (checksums map[string]string, err error) {
	err = s.withMigrationLock(ctx, func(tx *Tx) error {
		if _, err := tx.Exec(s.dialect.bootstrap()); err != nil {
			return err
		}
		rows, err := tx.Query(`SELECT name, checksum FROM migrations`)
		if err != nil {
			return err
		}
		defer rows.Close()
		checksums = map[string]string{}
		for rows.Next() {
			var name, checksum string
			if err := rows.Scan(&name, &checksum); err != nil {
				return err
			}
			checksums[name] = checksum
		}
		return rows.Err()
	})
	return checksums, err
}

// checkMigrationHistory verifies that the applied migrations are exactly the first
// len(applied) known ones.
func checkMigrationHistory(known []migration, applied map[string]string) error {
	if _, ok := applied[legacyMigration]; ok {
		return ErrLegacySchema
	}
	for _, m := range known[:min(len(known), len(applied))] {
		checksum, ok := applied[m.name]
		if !ok {
			return fmt.Errorf("migration %s was skipped, and a later or unknown one was applied: "+
				"run the version that last used this database, or restore a backup", m.name)
		}
		if checksum != m.checksum {
			return fmt.Errorf("migration %s differs from the one applied to this database: "+
				"run the version that created the database, or a later release", m.name)
		}
	}
	if len(applied) > len(known) {
		return fmt.Errorf("a newer version has used this database (schema version %d, supported up to %d): "+
			"run the newer version, or restore a backup from before the upgrade", len(applied), len(known))
	}
	return nil
}

// apply runs and records m, unless another process has already done so.
func (m migration) apply(tx *Tx) error {
	inserted, err := tx.ExecAffected(`
		INSERT INTO migrations (name, checksum, applied_at) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING`,
		m.name, m.checksum, tx.Now.UnixMilli())
	if err != nil || !inserted {
		return err
	}
	_, err = tx.Exec(m.text)
	return err
}

// withMigrationLock runs fn in a write transaction that holds the migration
// lock.
func (s *Store) withMigrationLock(ctx context.Context, fn func(*Tx) error) error {
	_, err := s.run(ctx, s.write, nil, func(tx *Tx) error {
		if err := s.dialect.lockMigrations(tx); err != nil {
			return err
		}
		return fn(tx)
	})
	return err
}
