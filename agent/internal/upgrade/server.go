package upgrade

import (
	"context"

	"github.com/beckon-fleet/beckon/agent/internal/file"
	"github.com/beckon-fleet/beckon/agent/internal/link"
	"github.com/beckon-fleet/beckon/api"
)

type linkServer struct {
	*file.Client
	link *link.Link
}

// NewServer returns a [Server] that makes its requests over l.
func NewServer(l *link.Link) Server { return linkServer{file.NewPublic(l), l} }

func (s linkServer) Report(ctx context.Context, r api.UpgradeReport) error {
	_, err := link.Call(ctx, s.link, api.PostUpgradeReport, r, 0)
	return err
}
