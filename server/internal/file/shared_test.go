package file_test

import (
	"context"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/file"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

// afterCommit calls fn after each blob is stored.
type afterCommit struct {
	blob.Store
	blob.Writer
	fn func()
}

func (a afterCommit) Create(ctx context.Context, ns blob.Namespace) (_ blob.Writer, err error) {
	a.Writer, err = a.Store.Create(ctx, ns)
	return a, err
}

func (a afterCommit) Commit() (blob.Descriptor, error) {
	defer a.fn()
	return a.Writer.Commit()
}

func TestSweepWaitsForUploadToAnotherServer(t *testing.T) {
	a, b := servertest.Pair(t)
	a.Reconfigure(func(c *wiring.Config) {
		c.Blobs = afterCommit{Store: c.Blobs, fn: func() { // the blob has no row yet
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			if err := b.Files.Sweep(ctx); err == nil {
				t.Error("Sweep() did not wait for the upload")
			}
		}}
	})
	content, err := b.Config.Blobs.Open(t.Context(), blob.Files, file.Descriptor(put(t, a, "archive").File))
	if err != nil {
		t.Fatal(err)
	}
	content.Close()
}
