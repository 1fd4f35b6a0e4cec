package registry

import (
	"bytes"
	"context"
	"net/http"

	"github.com/beckon-fleet/beckon/agent/internal/link"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
)

// Server is the part of the agent API that transfers images. Its errors are those
// of [client.Call].
type Server interface {
	client.Getter // for [api.GetBlob]
	GetBuildBlob(context.Context, api.BuildBlobRequest) (api.Transfer, error)
	// PutBuildBlob must not retain chunk.
	PutBuildBlob(ctx context.Context, req api.PutBuildBlobRequest, chunk []byte) (api.Transfer, error)
	PutBuildManifest(context.Context, api.PutBuildManifestRequest) (api.ManifestDigest, error)
}

// LinkServer implements [Server] over the agent's link.
type LinkServer struct{ Link *link.Link }

// Get implements [Server].
func (s LinkServer) Get(ctx context.Context, path string, header http.Header) (*http.Response, error) {
	s.Link.ThrottleChunk(ctx)
	return s.Link.GetBulk(ctx, path, header)
}

// GetBuildBlob implements [Server].
func (s LinkServer) GetBuildBlob(ctx context.Context, req api.BuildBlobRequest) (api.Transfer, error) {
	return link.Call(ctx, s.Link, api.GetBuildBlob, req, 0)
}

// PutBuildBlob implements [Server].
func (s LinkServer) PutBuildBlob(ctx context.Context, req api.PutBuildBlobRequest, chunk []byte) (api.Transfer, error) {
	s.Link.ThrottleChunk(ctx)
	// The transport may still be reading the body after it returns.
	return link.Put[api.Transfer](ctx, s.Link, api.PutBuildBlob, req, bytes.Clone(chunk))
}

// PutBuildManifest implements [Server].
func (s LinkServer) PutBuildManifest(ctx context.Context, req api.PutBuildManifestRequest) (api.ManifestDigest, error) {
	return link.Call(ctx, s.Link, api.PutBuildManifest, req, 0)
}
