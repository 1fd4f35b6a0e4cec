package buildkit

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"sync"
	"time"

	control "github.com/moby/buildkit/api/services/control"

	"github.com/beckon-fleet/beckon/internal/durable"
)

// Cache manages the part of an engine's build cache that the agent's builds
// created. BuildKit does not record who created an entry, so Cache stores the
// IDs of the entries that appeared while those builds ran. It is safe for
// concurrent use.
type Cache struct {
	engine Engine
	path   string
	mu     sync.Mutex // guards the file
}

// NewCache returns a Cache that stores its list of entries in the file at path.
func NewCache(engine Engine, path string) *Cache { return &Cache{engine: engine, path: path} }

// Trim records the entries created since the given time as owned by the agent. That
// time is the start of a build that has just ended. Trim then deletes owned entries,
// least valuable first, until they occupy about limit bytes. Layers of local images
// are not counted.
func (c *Cache) Trim(ctx context.Context, since time.Time, limit int64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	stored, err := os.ReadFile(c.path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	owned := map[string]bool{}
	for _, id := range strings.Fields(string(stored)) {
		owned[id] = true
	}
	conn, err := connect(c.engine)
	if err != nil {
		return err
	}
	defer conn.Close()
	client := control.NewControlClient(conn)
	usage, err := client.DiskUsage(ctx, &control.DiskUsageRequest{})
	if err != nil {
		return fmt.Errorf("list the build cache: %w", err)
	}
	var ids []string
	var ownBytes, otherBytes int64
	for _, r := range usage.Record {
		total := &otherBytes
		if owned[r.ID] || r.CreatedAt.AsTime().After(since) {
			ids, total = append(ids, r.ID), &ownBytes
		}
		if !r.Shared {
			*total += r.Size
		}
	}
	if err := durable.Write(c.path, []byte(strings.Join(ids, "\n")), 0o600); err != nil || ownBytes <= limit {
		return err
	}
	req := &control.PruneRequest{All: true}
	if limit > 0 {
		req.ReservedSpace = otherBytes + limit // applies to the whole cache, regardless of the filter
	}
	for _, id := range ids {
		req.Filter = append(req.Filter, "id=="+id)
	}
	stream, err := client.Prune(ctx, req)
	for err == nil {
		_, err = stream.Recv()
	}
	if !errors.Is(err, io.EOF) {
		return fmt.Errorf("prune the build cache: %w", err)
	}
	return nil
}
