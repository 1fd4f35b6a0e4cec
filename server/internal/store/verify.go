package store

import (
	"context"
	"fmt"
	"io/fs"
	"slices"
	"strings"
)

// verifySchema compares the database's schema with the golden file, so that the
// server never runs on manually altered tables.
func (s *Store) verifySchema(ctx context.Context, files fs.FS) error {
	golden, err := fs.ReadFile(files, s.dialect.goldenFile())
	if err != nil {
		return fmt.Errorf("read expected schema: %w", err)
	}
	got, err := s.schema(ctx)
	if err != nil {
		return fmt.Errorf("read database schema: %w", err)
	}
	known, err := loadMigrations(files)
	if err != nil {
		return err
	}
	var applied int
	if err := s.QueryRow(ctx, `SELECT COUNT(*) FROM migrations`).Scan(&applied); err != nil {
		return fmt.Errorf("read schema version: %w", err)
	}
	if applied > len(known) {
		// A newer server has applied backward-compatible migrations. Ignore what
		// they added to the schema.
		want := strings.SplitAfter(string(golden), "\n")
		got = strings.Join(slices.DeleteFunc(strings.SplitAfter(got, "\n"), func(line string) bool {
			return !slices.Contains(want, line)
		}), "")
	}
	if diff := firstDifference(got, string(golden)); diff != "" {
		return fmt.Errorf("schema does not match this version: %s: undo any manual changes or restore a backup", diff)
	}
	return nil
}

// schema returns the database's schema in the golden file format.
func (s *Store) schema(ctx context.Context) (text string, err error) {
	err = s.View(ctx, func(tx *Tx) error {
		lines, err := s.dialect.schema(tx)
		text = strings.Join(lines, "\n") + "\n"
		return err
	})
	return text, err
}

// firstDifference describes the first difference between two schemas, or
// returns "" if they are equal.
func firstDifference(got, want string) string {
	if got == want {
		return ""
	}
	gotLines, wantLines := strings.Split(got, "\n"), strings.Split(want, "\n")
	for _, line := range wantLines {
		if !slices.Contains(gotLines, line) {
			return fmt.Sprintf("`%s` is missing", line)
		}
	}
	for _, line := range gotLines {
		if !slices.Contains(wantLines, line) {
			return fmt.Sprintf("`%s` is unexpected", line)
		}
	}
	return "a table's columns are in a different order"
}
