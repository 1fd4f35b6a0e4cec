package upgrade

import (
	"context"

	"github.com/beckon-fleet/beckon/agent/internal/file"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/api"
)

type remoteServer struct {
	*file.Client
	client *serverclient.Client
}

// NewServer returns a [Server] that sends its requests with client.
func NewServer(client *serverclient.Client) Server {
	return remoteServer{file.NewPublic(client), client}
}

func (s remoteServer) Report(ctx context.Context, r api.UpgradeReport) error {
	_, err := serverclient.Call(ctx, s.client, api.PostUpgradeReport, r, 0)
	return err
}
