package file

import (
	"fmt"

	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// CheckAccess returns [api.NotFound] if the caller's token is limited to certain
// apps and has not uploaded the file. Such a token could otherwise read another
// app's files by mounting them in its own.
func CheckAccess(tx *store.Tx, id string) error {
	token := limitedToken(tx)
	if token == "" {
		return nil
	}
	row := tx.QueryRow(`SELECT 1 FROM file_uploaders WHERE file_id = $1 AND token_id = $2`, id, token)
	return lookupError(row.Scan(new(int)), id)
}

// recordUploader gives the caller access to a file that it has uploaded.
func recordUploader(tx *store.Tx, id string) error {
	token := limitedToken(tx)
	if token == "" {
		return nil
	}
	_, err := tx.Exec(`INSERT INTO file_uploaders (file_id, token_id) VALUES ($1, $2) ON CONFLICT DO NOTHING`,
		id, token)
	if err != nil {
		return fmt.Errorf("record uploader: %w", err)
	}
	return nil
}

// limitedToken returns the ID of the caller's token if it is limited to certain
// apps, and "" otherwise.
func limitedToken(tx *store.Tx) string {
	if auth.AllowedApps(tx.CallerContext()) == nil {
		return ""
	}
	return auth.OperatorFrom(tx.CallerContext()).ID
}
