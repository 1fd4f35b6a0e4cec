package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/agechunk"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// readTimeout limits one read from backup storage. It is short enough for the
// error to reach the client before its own timeout.
const readTimeout = 45 * time.Second

// Content is a file to serve. Reading it returns [api.NotFound] if it is missing
// or corrupt, and [api.Unavailable] if backup storage fails.
type Content struct {
	*io.SectionReader
	SHA256   string
	FileName string // set for an export
}

// OpenDownload implements [api.GetDownload]. The content is the ciphertext.
func (s *Service) OpenDownload(ctx context.Context, id string) (Content, error) {
	var r record
	err := s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		var granted bool
		err := tx.QueryRow(`
			SELECT EXISTS (SELECT 1 FROM transfer_grants WHERE transfer_id = $1 AND node_id = $2 AND expires_at > $3)`,
			id, auth.CallerFrom(ctx).Node, tx.Now.UnixMilli()).Scan(&granted)
		if err != nil || !granted {
			return cmp.Or(err, notFound(id))
		}
		r, err = find(tx, id)
		return err
	})
	if err != nil {
		return Content{}, err
	}
	chunks := &chunkReader{chunkSize: agechunk.Size, load: func(i int64) ([]byte, error) {
		return s.readChunk(ctx, r, i)
	}}
	size := agechunk.CiphertextSize(r.SizeBytes)
	return Content{SectionReader: io.NewSectionReader(chunks, 0, size), SHA256: r.ciphertextSHA256}, nil
}

// OpenExport implements [api.GetTransferContent]. The content is the plaintext. A
// download consists of many range requests, so consecutive requests with the same
// token are audited once.
func (s *Service) OpenExport(ctx context.Context, id string) (Content, error) {
	var r record
	var key agechunk.Key
	err := s.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		if r, err = findComplete(tx, id, Export); err == nil {
			key, err = s.key(tx, r)
		}
		return err
	})
	if operator := auth.OperatorFrom(ctx); err == nil && r.downloadedBy != operator.ID {
		err = s.cfg.Store.Mutate(ctx, func(tx *store.Tx) error {
			_, err := tx.Exec(`UPDATE transfers SET downloaded_by = $2 WHERE id = $1`, id, operator.ID)
			if err != nil {
				return err
			}
			return event.Record(tx, api.Event{
				Kind: "transfer_downloaded", Subject: id,
				Message: fmt.Sprintf("%s by %s", cmp.Or(r.fileName, "export"), operator.Name),
			})
		})
	}
	if err != nil {
		return Content{}, err
	}
	chunks := &chunkReader{chunkSize: api.TransferChunkBytes, load: func(i int64) ([]byte, error) {
		ciphertext, err := s.readChunk(ctx, r, i)
		if err != nil {
			return nil, err
		}
		chunk, err := key.Decrypt(ciphertext)
		if err != nil {
			return nil, s.corruptError(ctx, r, err)
		}
		return chunk, nil
	}}
	return Content{io.NewSectionReader(chunks, 0, r.SizeBytes), r.SHA256, cmp.Or(r.fileName, id+".dump")}, nil
}

// readChunk returns the ciphertext of chunk i. The content of a [Copy] transfer may
// move from its staging file to backup storage at any time, so if the staging file
// is missing or corrupt, readChunk tries backup storage.
func (s *Service) readChunk(ctx context.Context, r record, i int64) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	offset := i * agechunk.Size
	length := min(agechunk.Size, agechunk.CiphertextSize(r.SizeBytes)-offset)
	chunk, err := blob.ReadStaged(ctx, s.cfg.Staging, r.contentID, offset, length)
	if isCopy := r.Purpose == Copy || r.contentID != r.ID; isCopy && errors.Is(err, blob.ErrCorrupt) {
		chunk, err = blob.ReadRange(ctx, s.cfg.Storage, dataName(r.contentID), offset, length)
		if err != nil && !errors.Is(err, blob.ErrCorrupt) {
			return nil, s.storageError(err)
		}
	}
	if errors.Is(err, blob.ErrCorrupt) {
		return nil, s.corruptError(ctx, r, err)
	}
	return chunk, diskError(err)
}

func (s *Service) corruptError(ctx context.Context, r record, cause error) error {
	s.cfg.Log.ErrorContext(ctx, "stored transfer is missing or corrupt", "transfer", r.contentID, "err", cause)
	return api.Errorf(api.NotFound, "the server's copy of the file (%s) is missing or corrupt", r.contentID).
		WithCause(cause)
}

// chunkReader is an [io.ReaderAt] for a file that is loaded one chunk at a time.
// It caches the last chunk and is not safe for concurrent use.
type chunkReader struct {
	chunkSize int64
	load      func(index int64) ([]byte, error)

	index int64
	chunk []byte
}

func (c *chunkReader) ReadAt(p []byte, offset int64) (n int, err error) {
	for n < len(p) {
		position := offset + int64(n)
		index, start := position/c.chunkSize, position%c.chunkSize
		if c.chunk == nil || c.index != index {
			if c.chunk, err = c.load(index); err != nil {
				return n, err
			}
			c.index = index
		}
		if start >= int64(len(c.chunk)) {
			return n, io.ErrUnexpectedEOF
		}
		n += copy(p[n:], c.chunk[start:])
	}
	return n, nil
}
