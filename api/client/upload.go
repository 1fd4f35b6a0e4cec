package client

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// operatorRetryFor is how long to retry an operator's transfer that makes no
// progress.
const operatorRetryFor = 2 * time.Minute

// UploadTransfer uploads the content of r, whose size need not be known, as a new
// [api.Transfer]. It retries failed chunks and verifies the digest that the server
// computed. progress, if not nil, receives the number of bytes stored so far.
// Errors are the same as for [Call], or come from r.
func UploadTransfer(ctx context.Context, c *Client, r io.Reader, progress func(bytes int64)) (api.Transfer, error) {
	created, err := Call(ctx, c, api.CreateTransfer, api.CreateTransferRequest{})
	if err != nil {
		return created, err
	}
	t, err := SendChunks(ctx, operatorUpload{c, created.ID}, r, TransferOptions{operatorRetryFor, progress})
	if err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
		defer cancel()
		// If this fails too, the partial upload expires.
		_, _ = Call(ctx, c, api.DeleteTransfer, api.DeleteTransferRequest{ID: created.ID})
	}
	return t, err
}

type operatorUpload struct {
	client *Client
	id     string
}

func (u operatorUpload) Status(ctx context.Context) (api.Transfer, error) {
	return Call(ctx, u.client, api.GetTransfer, api.TransferRequest{ID: u.id})
}

func (u operatorUpload) Put(ctx context.Context, offset int64, chunk []byte, last bool) (api.Transfer, error) {
	params := api.PutTransferRequest{ID: u.id, Offset: offset, Complete: last}
	// Copy the chunk: the transport may still be reading it after Put returns.
	return Put[api.Transfer](ctx, u.client, api.PutTransferContent, params, bytes.Clone(chunk))
}

// A ChunkTarget is the transfer that [SendChunks] uploads to.
type ChunkTarget interface {
	// Status returns the progress of the upload.
	Status(ctx context.Context) (api.Transfer, error)
	// Put appends a chunk at offset. It must not retain chunk.
	Put(ctx context.Context, offset int64, chunk []byte, last bool) (api.Transfer, error)
}

// SendChunks uploads the content of r, skipping what the target already has, and
// returns the complete transfer. It fails unless the target then has exactly that
// content. It holds one chunk in memory at a time.
func SendChunks(ctx context.Context, target ChunkTarget, r io.Reader, o TransferOptions) (t api.Transfer, err error) {
	err = o.Retry(ctx, func(ctx context.Context) (err error) {
		t, err = target.Status(ctx)
		return err
	})
	if err != nil {
		return t, err
	}
	sum, chunk := sha256.New(), bytes.NewBuffer(make([]byte, 0, api.TransferChunkBytes+bytes.MinRead))
	for offset, last := int64(0), false; !last; offset += int64(chunk.Len()) {
		chunk.Reset()
		// Unlike io.ReadFull, this distinguishes the end of r from a truncated r.
		if _, err := chunk.ReadFrom(io.LimitReader(r, api.TransferChunkBytes)); err != nil {
			return t, err
		}
		last = chunk.Len() < api.TransferChunkBytes
		sum.Write(chunk.Bytes())
		if t, err = sendChunk(ctx, target, t, offset, chunk.Bytes(), o); err != nil {
			return t, err
		}
		o.report(offset + int64(chunk.Len()))
	}
	if digest := hex.EncodeToString(sum.Sum(nil)); !t.Complete || t.SHA256 != digest {
		return t, fmt.Errorf("%w: sent sha256 %s, but the server has %q", ErrDigestMismatch, digest, t.SHA256)
	}
	return t, nil
}

// sendChunk uploads the chunk at offset unless the target has already stored
// it. t is the target's last known state.
func sendChunk(
	ctx context.Context, target ChunkTarget, t api.Transfer, offset int64, chunk []byte, o TransferOptions,
) (api.Transfer, error) {
	stale := false // t may be outdated, because a failed request may have taken effect
	err := o.Retry(ctx, func(ctx context.Context) (err error) {
		if stale {
			if t, err = target.Status(ctx); err != nil {
				return err
			}
		}
		switch {
		case t.Complete || t.SizeBytes > offset:
			return nil
		case t.SizeBytes < offset:
			return api.Errorf(api.InvalidState, "the server lost part of the upload; start it again")
		}
		stale = true
		t, err = target.Put(ctx, offset, chunk, len(chunk) < api.TransferChunkBytes)
		return err
	})
	return t, err
}

// ErrDigestMismatch reports that a transfer delivered the wrong content.
var ErrDigestMismatch = errors.New("the file was modified in transit or is corrupt")

// TransferOptions configures a chunked upload or download.
type TransferOptions struct {
	// RetryFor is how long to retry a request after temporary failures.
	RetryFor time.Duration
	// Progress, if not nil, receives the number of bytes transferred so far.
	Progress func(bytes int64)
}

func (o TransferOptions) report(bytes int64) {
	if o.Progress != nil {
		o.Progress(bytes)
	}
}

const (
	chunkTimeout  = 2 * time.Minute
	minRetryDelay = 100 * time.Millisecond
	maxRetryDelay = 10 * time.Second
)

// Retry calls attempt until it succeeds, the server rejects it, or o.RetryFor has
// passed since the first failure. Each attempt times out after two minutes.
func (o TransferOptions) Retry(ctx context.Context, attempt func(context.Context) error) error {
	var deadline time.Time
	for delay := minRetryDelay; ; delay = min(2*delay, maxRetryDelay) {
		attemptCtx, cancel := context.WithTimeout(ctx, chunkTimeout)
		err := attempt(attemptCtx)
		cancel()
		if deadline.IsZero() {
			deadline = time.Now().Add(o.RetryFor)
		}
		rejection, rejected := errors.AsType[*api.Error](err)
		if err == nil || rejected && rejection.NextAction() != api.ActionRetry || !time.Now().Before(deadline) {
			return err
		}
		select {
		case <-ctx.Done():
			return errors.Join(ctx.Err(), err)
		case <-time.After(delay):
		}
	}
}
