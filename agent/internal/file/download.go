package file

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/disk"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/api"
)

const (
	minRetryDelay = time.Second
	maxRetryDelay = 30 * time.Second
	// maxEmptyResponses is the number of successful but empty responses after
	// which the server's copy is considered truncated.
	maxEmptyResponses = 3
)

// downloadTo appends the missing part of an archive to the file at path, then
// verifies and flushes the file.
func downloadTo(ctx context.Context, source Source, a api.Archive, path string) error {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	t := transfer{source: source, archive: a, file: file}
	if t.offset, err = file.Seek(0, io.SeekEnd); err != nil {
		return err
	}
	if _, err := disk.Available(filepath.Dir(path), a.SizeBytes-t.offset); err != nil {
		return err
	}
	if err := t.run(ctx); err != nil {
		return err
	}
	if err := verify(file, a); err != nil {
		return fmt.Errorf("%w: the file was modified in transit or is corrupt on the server; "+
			"upload it again", err)
	}
	return file.Sync()
}

// transfer is a download in progress.
type transfer struct {
	source   Source
	archive  api.Archive
	file     *os.File
	offset   int64 // bytes written so far
	writeErr error // a local failure, which a retry would not fix
}

// run requests the rest of the archive until it is complete.
func (t *transfer) run(ctx context.Context) error {
	size := t.archive.SizeBytes
	var lastErr error // from the last attempt that ended before ctx was done
	for delay, empty := minRetryDelay, 0; t.offset < size; delay = min(2*delay, maxRetryDelay) {
		before := t.offset
		err := t.attempt(ctx)
		apiErr, fromServer := errors.AsType[*api.Error](err)
		switch {
		case t.writeErr != nil:
			return t.writeErr
		case t.offset == size:
			return nil
		case fromServer && apiErr.NextAction() == api.ActionGiveUp:
			return err
		case t.offset > before:
			delay, empty = minRetryDelay, 0
		case err == nil:
			empty++
		}
		if empty == maxEmptyResponses {
			return fmt.Errorf("archive is truncated (got %d bytes, want %d); upload it again", t.offset, size)
		}
		if ctx.Err() == nil {
			lastErr = err
		}
		retry.Sleep(ctx, delay)
		if ctx.Err() != nil && lastErr != nil {
			return fmt.Errorf("received %d of %d bytes: %w; last error: %w", t.offset, size, ctx.Err(), lastErr)
		} else if ctx.Err() != nil {
			return fmt.Errorf("received %d of %d bytes: %w", t.offset, size, ctx.Err())
		}
	}
	return nil
}

// attempt makes one request and reads no more than the archive's size.
func (t *transfer) attempt(ctx context.Context) error {
	body, err := t.source.Open(ctx, t.archive.FileID, t.offset)
	if err != nil {
		return err
	}
	defer body.Close()
	_, err = io.Copy(t, io.LimitReader(body, t.archive.SizeBytes-t.offset))
	return err
}

// Write appends data to the file.
func (t *transfer) Write(data []byte) (n int, err error) {
	n, t.writeErr = t.file.Write(data)
	t.offset += int64(n)
	return n, t.writeErr
}
