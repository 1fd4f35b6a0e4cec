package file

import (
	"database/sql"
	"fmt"

	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// CheckAccess returns [api.NotFound] if the caller's token is limited to certain
// apps and has not uploaded the file. Such a token could otherwise read another
// app's files by mounting them in its own.
func CheckAccess(tx *store.Tx, id string) error {
	if auth.AllowedApps(tx.CallerContext()) == nil {
		return nil
	}
	if uploaded, err := UploadedByCaller(tx, id); err != nil || uploaded {
		return err
	}
	return lookupError(sql.ErrNoRows, id)
}

// UploadedByCaller reports whether the caller's token has uploaded a file, and
// therefore knows its content.
func UploadedByCaller(tx *store.Tx, id string) (uploaded bool, err error) {
	err = tx.QueryRow(`SELECT EXISTS (SELECT 1 FROM file_uploaders WHERE file_id = $1 AND token_id = $2)`,
		id, auth.OperatorFrom(tx.CallerContext()).ID).Scan(&uploaded)
	return uploaded, err
}

// recordUploader gives the caller access to a file that it has uploaded.
func recordUploader(tx *store.Tx, id string) error {
	_, err := tx.Exec(`INSERT INTO file_uploaders (file_id, token_id) VALUES ($1, $2) ON CONFLICT DO NOTHING`,
		id, auth.OperatorFrom(tx.CallerContext()).ID)
	if err != nil {
		return fmt.Errorf("record uploader: %w", err)
	}
	return nil
}
