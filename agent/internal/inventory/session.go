package inventory

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/kubewatch"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/api"
)

const (
	statusInterval = time.Minute
	maxErrorBytes  = 1024 // of api.InventoryStatus.Error

	// An upload that takes longer than this is reported as an error.
	slowUpload = 30 * time.Second

	// The delay before a new snapshot doubles up to this limit while the server
	// keeps refusing or discarding them.
	maxSnapshotDelay = api.SlowRetryInterval

	// Batches are small enough for slow links and for most proxies.
	maxBatchBytes = 256 << 10
	minBatchBytes = 4 << 10
)

var errDelayed = errors.New("the upload of the inventory is delayed")

// A session keeps the server's inventory of a Kubernetes cluster up to date for one
// [api.InventoryScope], which selects the resources to collect. It uploads a full
// snapshot and then deltas. Each upload is built from a [kubewatch.View], a
// point-in-time copy of the watched resources.
type session struct {
	cfg        Config
	scope      api.InventoryScope
	batchBytes int

	snapshotID string         // committed snapshot; empty if a new one is required
	seq        int64          // last confirmed delta
	synced     kubewatch.View // the view sent by the last complete upload
	upload     *upload        // nil if there is no unfinished upload
	rejection  error          // why the last upload was rejected, until a snapshot succeeds

	snapshotDelay time.Duration
	nextSnapshot  time.Time // earliest start of a snapshot

	reported   api.InventoryStatus
	nextStatus time.Time
}

// An upload sends a view to the server, as either a snapshot or deltas. Its
// batches never change, so a retry sends the same request.
type upload struct {
	view    kubewatch.View
	batches [][]change // not yet confirmed
	started time.Time

	snapshotID string // of an unfinished snapshot, once it has begun
	chunks     int64  // confirmed chunks
}

func newSession(cfg Config, scope api.InventoryScope) *session {
	return &session{cfg: cfg, scope: scope, batchBytes: maxBatchBytes}
}

// resetTimers makes the next sync report the status and, if necessary, begin a
// snapshot.
func (s *session) resetTimers() { s.nextStatus, s.nextSnapshot = time.Time{}, time.Time{} }

// sync sends the watcher's view and then the status, so a collector is reported as
// running only once the server has its resources. It returns the delay until the
// next status report or snapshot attempt.
func (s *session) sync(ctx context.Context) (time.Duration, error) {
	if err := s.finishUpload(ctx); err != nil { // left by an earlier failure
		return 0, err
	}
	view := s.cfg.Watcher.View()
	tooLarge := checkLimits(view.Resources)
	if tooLarge == nil {
		s.prepareUpload(view)
		if err := s.finishUpload(ctx); err != nil {
			return 0, err
		}
	}
	required, err := s.report(ctx, view.Collectors, cmp.Or(tooLarge, s.rejection))
	if err != nil {
		return 0, err
	}
	if required && s.snapshotID != "" {
		s.scheduleSnapshot(api.Errorf(api.SnapshotRequired, "the server does not hold the reported inventory"))
	}
	delay := time.Until(s.nextStatus)
	if s.snapshotID == "" && view.Complete && tooLarge == nil {
		delay = min(delay, time.Until(s.nextSnapshot))
	}
	return delay, nil
}

// prepareUpload sets s.upload to the changes that bring the server up to date with
// view. It prepares nothing if a new snapshot is required but cannot start yet,
// because view is incomplete or the retry delay has not passed.
func (s *session) prepareUpload(view kubewatch.View) {
	// A kind that could not be listed before needs a new snapshot, so that its
	// resources appear all at once.
	if !slices.Equal(view.Listed, s.synced.Listed) {
		s.dropSnapshot()
	}
	if s.snapshotID == "" && (!view.Complete || time.Now().Before(s.nextSnapshot)) {
		return
	}
	batches := split(diff(s.synced.Resources, view.Resources), s.batchBytes)
	s.upload = &upload{view: view, batches: batches, started: time.Now()}
}

// finishUpload sends the rest of the upload, if there is one. After an error it can
// be called again. If the server rejects the upload, it is dropped without an error.
func (s *session) finishUpload(ctx context.Context) error {
	for s.upload != nil {
		if time.Since(s.upload.started) >= slowUpload && !time.Now().Before(s.nextStatus) {
			// Ignore a demand for a new snapshot in the response. The server may have
			// applied an upload request whose response was lost, so the reported
			// snapshot ID or sequence number may be out of date.
			if _, err := s.report(ctx, s.upload.view.Collectors, errDelayed); err != nil {
				return err
			}
		}
		send := s.sendDelta
		if s.snapshotID == "" {
			send = s.sendSnapshot
		}
		switch err := send(ctx, s.upload); {
		case retry.IsRejected(err), retry.IsTooLarge(err), errors.Is(err, api.ScopeChanged):
			s.scheduleSnapshot(err)
		case err != nil:
			return err
		}
	}
	return nil
}

// sendSnapshot sends the next request of a snapshot: begin, a chunk or commit.
func (s *session) sendSnapshot(ctx context.Context, u *upload) error {
	if u.snapshotID == "" {
		res, err := serverclient.Call(ctx, s.cfg.Client, api.BeginSnapshot, api.BeginSnapshotRequest{Scope: s.scope}, 0)
		if err != nil {
			s.upload = nil // the next attempt uses a newer view
			return err
		}
		u.snapshotID = res.ID
		return nil
	}
	if len(u.batches) > 0 {
		resources, _, err := decode(u.batches[0])
		if err != nil {
			return err
		}
		chunk := api.SnapshotChunk{SnapshotID: u.snapshotID, Seq: u.chunks + 1, Resources: resources}
		if _, err := serverclient.Call(ctx, s.cfg.Client, api.PutSnapshotChunk, chunk, 0); err != nil {
			return err
		}
		u.chunks, u.batches = chunk.Seq, u.batches[1:]
		return nil
	}
	commit := api.CommitSnapshotRequest{
		SnapshotID: u.snapshotID, Resources: len(u.view.Resources), Collectors: u.view.Collectors,
	}
	if _, err := serverclient.Call(ctx, s.cfg.Client, api.CommitSnapshot, commit, 0); err != nil {
		return err
	}
	s.snapshotID, s.synced, s.upload, s.rejection = u.snapshotID, u.view, nil, nil
	s.cfg.Log.Info("inventory snapshot committed", "resources", commit.Resources, "chunks", u.chunks)
	return nil
}

// sendDelta sends the next delta, or ends the upload if there is none.
func (s *session) sendDelta(ctx context.Context, u *upload) error {
	if len(u.batches) == 0 {
		s.synced, s.upload = u.view, nil
		return nil
	}
	updated, deleted, err := decode(u.batches[0])
	if err != nil {
		return err
	}
	delta := api.InventoryDelta{SnapshotID: s.snapshotID, Seq: s.seq + 1, Updated: updated, Deleted: deleted}
	if _, err := serverclient.Call(ctx, s.cfg.Client, api.PostInventoryDelta, delta, 0); err != nil {
		return err
	}
	s.seq, u.batches = delta.Seq, u.batches[1:]
	return nil
}

// scheduleSnapshot discards the current snapshot and schedules a new one, with backoff,
// after the server or a proxy rejected a request.
func (s *session) scheduleSnapshot(cause error) {
	s.dropSnapshot()
	if time.Since(s.nextSnapshot) > 2*maxSnapshotDelay {
		s.snapshotDelay = 0
	}
	delay := s.snapshotDelay
	s.nextSnapshot = time.Now().Add(delay)
	s.snapshotDelay = min(max(2*delay, time.Second), maxSnapshotDelay)

	if errors.Is(cause, api.SnapshotRequired) || errors.Is(cause, api.ScopeChanged) {
		s.cfg.Log.Info("a new inventory snapshot is required", "reason", cause, "retry_in", delay.String())
		return
	}
	if retry.IsTooLarge(cause) && !errors.Is(cause, api.TooLarge) { // the limit of a proxy
		s.batchBytes = max(s.batchBytes/2, minBatchBytes)
	}
	s.rejection = fmt.Errorf("the inventory was rejected: %w", cause)
}

func (s *session) dropSnapshot() {
	s.snapshotID, s.seq, s.synced, s.upload = "", 0, kubewatch.View{}, nil
}

// report sends the status if it is due, or if any field other than the sequence
// number has changed. It returns whether the server asked for a snapshot.
func (s *session) report(ctx context.Context, collectors []api.CollectorStatus, problem error) (bool, error) {
	status := api.InventoryStatus{SnapshotID: s.snapshotID, Seq: s.seq, Collectors: collectors}
	if problem != nil {
		status.Error = api.Truncate(problem.Error(), maxErrorBytes)
	}
	if time.Now().Before(s.nextStatus) && s.reported.SnapshotID == status.SnapshotID &&
		s.reported.Error == status.Error && slices.Equal(s.reported.Collectors, collectors) {
		return false, nil
	}
	s.nextStatus = time.Time{} // the server may apply a request whose response is lost
	res, err := serverclient.Call(ctx, s.cfg.Client, api.PutInventoryStatus, status, 0)
	if err != nil {
		return false, err
	}
	if problem != nil && status.Error != s.reported.Error {
		s.cfg.Log.Warn("the inventory is not synchronized", "err", problem)
	}
	s.reported, s.nextStatus = status, time.Now().Add(statusInterval)
	return res.SnapshotRequired, nil
}
