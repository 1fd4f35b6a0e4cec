// Package transfer holds the files that travel between operators and nodes: dumps
// to import, exports, and off-node copies of backups. See PROTOCOL.md, "Transfers".
//
// Each transfer is encrypted with its own key, which is in the vault. Its chunks
// are appended to a staging file in the server's storage. A transfer expires after
// [api.TransferTTL]. The exception is a backup copy on which [Service.Retain] was
// called: it does not expire and is moved to backup storage.
package transfer

import (
	"cmp"
	"database/sql"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/agechunk"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/nudge"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// DefaultMaxSize is the default size limit of a transfer, in bytes.
const DefaultMaxSize = 256 << 30

// StoredTopic is the [nudge.Hub] topic that is notified after each attempt to move a
// backup copy to backup storage.
const StoredTopic = "transfer-stored"

// Purpose determines who may write and read a transfer.
type Purpose string

// Purposes of transfers.
const (
	Import Purpose = "import" // from an operator to a node
	Export Purpose = "export" // from a node to an operator
	Copy   Purpose = "copy"   // from a node to backup storage, and from there to nodes
)

// Config holds the dependencies of a [Service].
type Config struct {
	Store   *store.Store
	Hub     *nudge.Hub
	Vault   *vault.Vault
	Storage blob.Bucket // backup storage
	Staging blob.Bucket // holds the staging files, which are named by their IDs
	MaxSize int64       // of one transfer, in bytes; 0 means DefaultMaxSize
	Log     *slog.Logger
}

// Service stores transfers. Methods that take the ID of a transfer return
// [api.NotFound] if it has expired, was deleted, or was discarded by a restore.
type Service struct {
	cfg  Config
	wake chan struct{}
}

// New returns a Service. Call [Service.Run] to store copies and delete files.
func New(cfg Config) *Service {
	cfg.MaxSize = cmp.Or(cfg.MaxSize, DefaultMaxSize)
	return &Service{cfg: cfg, wake: make(chan struct{}, 1)}
}

// Info is the state of a transfer. Its size and digest describe the plaintext.
type Info struct {
	api.Transfer
	Purpose    Purpose
	Retained   bool   // the copy does not expire
	Stored     bool   // the copy is in backup storage
	StoreError string // why the last attempt to store the copy failed
}

// record is a row of the transfers table.
type record struct {
	Info
	uploader         string // node ID
	contentID        string // ID of the transfer that owns the content and key; see Service.Export
	fileName         string
	wantSize         int64
	wantSHA256       string
	ciphertextSHA256 string
	hashState        hashState
	metadata         string // base64
	downloadedBy     string // ID of the operator (token or user) of the last audited download
	deleted          bool
}

const selectRecords = `
	SELECT id, purpose, uploader, content_id, file_name, want_size_bytes, want_sha256, expires_at, size_bytes,
		sha256, ciphertext_sha256, hash_state, metadata, in_storage, storage_error, downloaded_by, deleted
	FROM transfers `

func scan(row store.Scanner) (r record, err error) {
	var expires int64
	err = row.Scan(&r.ID, &r.Purpose, &r.uploader, &r.contentID, &r.fileName, &r.wantSize, &r.wantSHA256,
		&expires, &r.SizeBytes, &r.SHA256, &r.ciphertextSHA256, store.JSON(&r.hashState), &r.metadata,
		&r.Stored, &r.StoreError, &r.downloadedBy, &r.deleted)
	r.Complete, r.Retained = r.SHA256 != "", expires == 0
	if !r.Retained {
		r.ExpiresAt = time.UnixMilli(expires).UTC()
	}
	return r, err
}

func insert(tx *store.Tx, r record) error {
	var expires int64
	if !r.Retained {
		expires = r.ExpiresAt.UnixMilli()
	}
	_, err := tx.Exec(`
		INSERT INTO transfers (id, purpose, uploader, content_id, file_name, want_size_bytes, want_sha256,
			expires_at, size_bytes, sha256, ciphertext_sha256, hash_state, metadata, in_storage,
			storage_error, retry_at, downloaded_by, deleted)
		VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, '{}', $12, $13, '', 0, '', FALSE)`,
		r.ID, r.Purpose, r.uploader, r.contentID, r.fileName, r.wantSize, r.wantSHA256,
		expires, r.SizeBytes, r.SHA256, r.ciphertextSHA256, r.metadata, r.Stored)
	if err != nil {
		return fmt.Errorf("store transfer: %w", err)
	}
	return nil
}

func find(tx *store.Tx, id string) (record, error) {
	r, err := scan(tx.QueryRow(selectRecords+`WHERE id = $1 AND NOT deleted AND (expires_at = 0 OR expires_at > $2)`,
		id, tx.Now.UnixMilli()))
	if errors.Is(err, sql.ErrNoRows) {
		return r, notFound(id)
	}
	return r, err
}

// findComplete returns a complete transfer that has the given purpose.
func findComplete(tx *store.Tx, id string, purpose Purpose) (record, error) {
	r, err := find(tx, id)
	switch {
	case err != nil:
		return r, err
	case r.Purpose != purpose:
		return r, notFound(id)
	case !r.Complete:
		return r, api.Errorf(api.InvalidState, "transfer %s is not complete (%d bytes received)", id, r.SizeBytes)
	}
	return r, nil
}

func notFound(id string) error {
	return api.Errorf(api.NotFound, "transfer %q not found; uploads and exports expire after 24 hours", id)
}

// keyID returns the vault ID of a transfer's key.
func keyID(id string) string { return "transfer/" + id }

func (s *Service) key(tx *store.Tx, r record) (agechunk.Key, error) {
	text, err := s.cfg.Vault.Get(tx, keyID(r.contentID))
	if err != nil {
		return agechunk.Key{}, err
	}
	return agechunk.ParseKey(string(text))
}

// create stores an empty transfer and its new key.
func (s *Service) create(tx *store.Tx, r record) (record, agechunk.Key, error) {
	r.ID, r.ExpiresAt = tx.NewID("xfer"), tx.Now.Add(api.TransferTTL)
	r.contentID = r.ID
	key, err := agechunk.GenerateKey()
	if err == nil {
		err = s.cfg.Vault.Put(tx, keyID(r.ID), []byte(key.String()))
	}
	if err == nil {
		err = insert(tx, r)
	}
	return r, key, err
}

// Expected describes a file that a node is asked to upload.
type Expected struct {
	Purpose Purpose // Export or Copy
	NodeID  string
	// The size and hex digest of the plaintext, if known. The server accepts no
	// other content.
	SizeBytes int64
	SHA256    string
	FileName  string // suggested to browsers that download an export
}

// Expect creates a transfer to which a node may upload one file. It returns the
// transfer ID and public encryption key to include in the node's upload command, or
// [api.TooLarge] if the file exceeds the size limit.
func (s *Service) Expect(tx *store.Tx, e Expected) (api.Upload, error) {
	if e.SizeBytes > s.cfg.MaxSize {
		return api.Upload{}, s.tooLarge()
	}
	r, key, err := s.create(tx, record{
		Info: Info{Purpose: e.Purpose}, uploader: e.NodeID, fileName: e.FileName,
		wantSize: e.SizeBytes, wantSHA256: e.SHA256,
	})
	if err != nil {
		return api.Upload{}, err
	}
	return api.Upload{TransferID: r.ID, Recipient: key.Recipient().String()}, nil
}

func (s *Service) tooLarge() error {
	return api.Errorf(api.TooLarge,
		"the file is larger than %d bytes; raise the server's --max-transfer-size", s.cfg.MaxSize)
}

// Find returns the state of a transfer.
func (s *Service) Find(tx *store.Tx, id string) (Info, error) {
	r, err := find(tx, id)
	return r.Info, err
}

// Download returns the description of a transfer for a node's command. It returns
// [api.NotFound] if the transfer has another purpose, and [api.InvalidState] if it
// is not complete.
func (s *Service) Download(tx *store.Tx, id string, purpose Purpose) (api.Download, error) {
	r, err := findComplete(tx, id, purpose)
	if err != nil {
		return api.Download{}, err
	}
	return api.Download{
		TransferID: id, SHA256: r.ciphertextSHA256, SizeBytes: agechunk.CiphertextSize(r.SizeBytes),
	}, nil
}

// Grant lets a node download an import or a copy for [api.TransferTTL], and returns
// the file's decryption key. Call it when the node acknowledges the command that needs
// the file.
func (s *Service) Grant(tx *store.Tx, id, nodeID string) (key string, err error) {
	r, err := find(tx, id)
	if err != nil {
		return "", err
	}
	if !r.Complete || r.Purpose == Export {
		return "", notFound(id)
	}
	_, err = tx.Exec(`
		INSERT INTO transfer_grants (transfer_id, node_id, expires_at) VALUES ($1, $2, $3)
		ON CONFLICT (transfer_id, node_id) DO UPDATE SET expires_at = $3`,
		id, nodeID, tx.Now.Add(api.TransferTTL).UnixMilli())
	if err != nil {
		return "", fmt.Errorf("grant transfer: %w", err)
	}
	text, err := s.cfg.Vault.Get(tx, keyID(id))
	return string(text), err
}

// Retain stops a complete backup copy from expiring. The copy is moved to backup
// storage in the background, with retries, and can be used meanwhile; see
// [Info.Stored]. metadata is encrypted and stored with the copy, so that
// [Service.Scan] can return it. Retain is idempotent.
func (s *Service) Retain(tx *store.Tx, id string, metadata []byte) error {
	if r, err := findComplete(tx, id, Copy); err != nil || r.Retained {
		return err
	}
	tx.AfterCommit(s.notify)
	_, err := tx.Exec(`UPDATE transfers SET expires_at = 0, metadata = $2 WHERE id = $1`,
		id, base64.StdEncoding.EncodeToString(metadata))
	return err
}

// Export returns a complete transfer from which an operator can download a copy.
// The copy's content is not deleted until the export has expired.
func (s *Service) Export(tx *store.Tx, copyID, fileName string) (api.Transfer, error) {
	source, err := findComplete(tx, copyID, Copy)
	if err != nil {
		return api.Transfer{}, err
	}
	t := source.Transfer
	t.ID, t.ExpiresAt = tx.NewID("xfer"), tx.Now.Add(api.TransferTTL)
	return t, insert(tx, record{Info: Info{Transfer: t, Purpose: Export}, contentID: copyID, fileName: fileName})
}

// Delete deletes a transfer, if it exists. Its content is removed in the
// background. The content of a retained copy is not removed while the fleet is paused.
func (s *Service) Delete(tx *store.Tx, id string) error {
	tx.AfterCommit(s.notify)
	if _, err := tx.Exec(`UPDATE transfers SET deleted = TRUE WHERE id = $1`, id); err != nil {
		return fmt.Errorf("delete transfer: %w", err)
	}
	return nil
}

func deleteRecord(tx *store.Tx, id string) error {
	if _, err := tx.Exec(`DELETE FROM transfers WHERE id = $1`, id); err != nil {
		return fmt.Errorf("delete transfer: %w", err)
	}
	return vault.Delete(tx, keyID(id))
}

// DiscardAfterRestore deletes the transfers that are not in backup storage, because
// a backup of the server omits staging files. If one of them was a copy that reached
// backup storage after the server's backup was taken, [Service.Scan] finds it again.
func DiscardAfterRestore(tx *store.Tx) error {
	discarded, err := list(tx, `WHERE NOT in_storage`)
	for _, r := range discarded {
		err = errors.Join(err, deleteRecord(tx, r.ID))
	}
	return err
}

func list(tx *store.Tx, where string, args ...any) ([]record, error) {
	rows, err := tx.Query(selectRecords+where+` ORDER BY id`, args...)
	if err != nil {
		return nil, fmt.Errorf("list transfers: %w", err)
	}
	return store.Collect(rows, scan)
}

// PurgeNode deletes a removed node's grants and reports whether there were any.
func PurgeNode(tx *store.Tx, nodeID string) (deleted bool, err error) {
	return tx.ExecAffected(`DELETE FROM transfer_grants WHERE node_id = $1`, nodeID)
}
