package heartbeat

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/admission"
	"github.com/beckon-fleet/beckon/server/internal/auth"
)

// Cursors implements [api.GetCursors]. It returns as soon as the cursors' ETag
// differs from req.IfNoneMatch, after req.WaitS seconds, or at server shutdown.
// See PROTOCOL.md, "Long polling".
func (s *Service) Cursors(ctx context.Context, req api.CursorsRequest) (res api.CursorsResponse, err error) {
	nodeID := auth.CallerFrom(ctx).Node
	sub := s.hub.Subscribe(nodeID)
	defer sub.Unsubscribe()
	timeout := time.NewTimer(time.Duration(req.WaitS) * time.Second)
	defer timeout.Stop()
	for {
		res.Cursors, err = s.loadCursors(ctx, nodeID)
		if err != nil || res.ETag() != strings.TrimPrefix(req.IfNoneMatch, "W/") || req.WaitS == 0 {
			return res, err
		}
		admission.ReleaseSlot(ctx)
		select {
		case <-timeout.C:
			return res, nil
		case <-ctx.Done():
			return res, ctx.Err()
		case _, ok := <-sub.C():
			if !ok {
				return res, nil // the server is shutting down
			}
		}
	}
}

// streamReadTimeout limits the time to read one node's cursors for its event stream,
// so that an unresponsive database connection does not delay the change
// notifications (nudges) of other nodes.
const streamReadTimeout = 5 * time.Second

// CursorsJSON returns the node's cursors, encoded for its event stream. On
// failure it logs the error and returns nil.
func (s *Service) CursorsJSON(ctx context.Context, nodeID string) (data []byte) {
	if s.store.Bus().MultiServer() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, streamReadTimeout)
		defer cancel()
	}
	cursors, err := s.loadCursors(ctx, nodeID)
	if err == nil {
		data, err = json.Marshal(cursors)
	}
	if errors.Is(err, api.NodeRevoked) { // revoked while the stream was opening or the bus was down
		s.hub.Streams.Revoke(nodeID)
	}
	if err != nil && ctx.Err() == nil {
		s.log.WarnContext(ctx, "failed to read cursors", "node", nodeID, "err", err)
	}
	return data
}

// loadCursors combines the node's stored cursors with those held in memory.
// It fails if the node has been revoked since the request started.
func (s *Service) loadCursors(ctx context.Context, nodeID string) (api.Cursors, error) {
	ctx = s.store.SyncCaches(ctx)
	c, err := s.nodes.StoredCursors(ctx, nodeID)
	if err == nil {
		err = s.authority.Refresh(ctx) // a stream or long poll can outlast a CA rotation on another server
	}
	if err != nil {
		return c, err
	}
	c.Trust = new(s.authority.State().Generation)
	// Kubernetes clusters and nodes that await approval have no secrets cursor.
	if approvedMachine := c.Secrets != nil; approvedMachine {
		c.Logs = new(int64)
		*c.Logs, err = s.appLogs.Cursor(ctx, nodeID)
	}
	return c, err
}
