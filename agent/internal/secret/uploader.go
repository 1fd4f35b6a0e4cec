package secret

import (
	"context"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/api"
)

// Uploader sends the server the records of local attempts to read secret sets.
type Uploader struct {
	service  *Service
	client   *serverclient.Client
	runner   *loop.Runner
	interval time.Duration
	throttle loop.Throttle // needed because any local user can trigger an upload
}

// NewUploader returns an Uploader that runs after each read and at least once per interval.
func NewUploader(service *Service, client *serverclient.Client, runner *loop.Runner, interval time.Duration) *Uploader {
	return &Uploader{service: service, client: client, runner: runner, interval: interval}
}

// Run uploads until ctx is done or the node is revoked.
func (u *Uploader) Run(ctx context.Context) error {
	return u.runner.Run(ctx, "secret-reads", u.service.readRecorded, u.step)
}

func (u *Uploader) step(ctx context.Context) (time.Duration, error) {
	send := func(reads []api.SecretRead) error {
		_, err := serverclient.Call(ctx, u.client, api.PostSecretReads, api.SecretReadsRequest{Reads: reads}, 0)
		return err
	}
	err := u.service.Flush(func(reads []api.SecretRead) error {
		err := retry.SendBatch(reads, send)
		if retry.IsRejected(err) {
			u.service.cfg.Log.Error("the server rejected secret read records", "count", len(reads), "err", err)
			return nil
		}
		return err
	})
	if err != nil {
		return 0, err
	}
	u.throttle.Wait(ctx)
	return u.interval, nil
}
