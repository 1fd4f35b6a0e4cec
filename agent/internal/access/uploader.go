package access

import (
	"context"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/api"
)

// Uploader sends the recorded uses of SSH grants to the server.
type Uploader struct {
	service  *Service
	client   *serverclient.Client
	runner   *loop.Runner
	interval time.Duration
}

// NewUploader returns an Uploader that runs after each use and at least once per interval.
func NewUploader(service *Service, client *serverclient.Client, runner *loop.Runner, interval time.Duration) *Uploader {
	return &Uploader{service: service, client: client, runner: runner, interval: interval}
}

// Run uploads until ctx is done or the node is revoked.
func (u *Uploader) Run(ctx context.Context) error {
	return u.runner.Run(ctx, "access-uses", u.service.useRecorded, u.step)
}

func (u *Uploader) step(ctx context.Context) (time.Duration, error) {
	send := func(uses []api.AccessLogEntry) error {
		_, err := serverclient.Call(ctx, u.client, api.PostAccessLog, api.AccessLogRequest{Uses: uses}, 0)
		return err
	}
	return u.interval, u.service.Flush(func(uses []api.AccessLogEntry) error {
		err := retry.SendBatch(uses, send)
		if retry.IsRejected(err) {
			u.service.cfg.Log.Error("the server rejected SSH access records", "count", len(uses), "err", err)
			return nil
		}
		return err
	})
}
