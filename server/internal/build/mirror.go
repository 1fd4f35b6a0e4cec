package build

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/mirror"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

const (
	// maxCopies limits the images that the server mirrors at a time.
	maxCopies = 3
	// copyTimeout limits the time to mirror one image.
	copyTimeout = time.Hour
	// saveRetryInterval is the time between attempts to store the outcome of a copy.
	saveRetryInterval = 5 * time.Second
)

// startCopy starts a mirror task unless it is in progress. A task that was running
// when the server stopped starts again, and skips the blobs that were already copied.
func (q *Queue) startCopy(ctx context.Context, t task) error {
	if q.copies[t.id] != nil {
		return nil
	}
	if len(q.copies) >= maxCopies {
		return q.setWaiting(ctx, t, "waiting for the server to finish mirroring other images")
	}
	err := q.modify(ctx, t, func(tx *store.Tx, t task) error {
		return q.builds.startTask(tx, t, "Mirroring "+t.MirrorOf)
	})
	if err != nil {
		return err
	}
	t.state = api.BuildRunning
	ctx, q.copies[t.id] = context.WithCancel(ctx)
	q.copying.Go(func() { q.copyImage(ctx, t) })
	return nil
}

// copyImage runs a mirror task and stores its outcome. ctx is canceled if the server
// stops, or if the task ends before the copy does, as when its build is canceled.
func (q *Queue) copyImage(ctx context.Context, t task) {
	copyCtx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	digest, copyErr := q.copier.Copy(copyCtx, mirror.Request{
		Source: t.MirrorOf, Repository: t.repository(), Platforms: t.Platforms,
		Log: func(line string) { q.builds.logTask(ctx, t.buildID, t.id, line) },
	})
	if copyErr != nil && copyCtx.Err() != nil {
		copyErr = fmt.Errorf("timed out after %s; deploy again to continue", copyTimeout)
	}
	for ctx.Err() == nil {
		err := q.modify(ctx, t, func(tx *store.Tx, t task) error {
			if copyErr != nil {
				message := fmt.Sprintf("the server cannot mirror %s: %v", t.MirrorOf, copyErr)
				return q.builds.failTask(tx, t, message, "")
			}
			t.digest = digest
			return q.builds.succeedTask(tx, t)
		})
		if err == nil || errors.Is(err, ErrEnded) || ctx.Err() != nil {
			return
		}
		q.cfg.Log.Error("failed to store the outcome of a mirror task; will retry", "task", t.id, "err", err)
		select {
		case <-ctx.Done():
		case <-time.After(saveRetryInterval):
		}
	}
}
