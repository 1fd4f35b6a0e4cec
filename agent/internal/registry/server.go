package registry

import (
	"bytes"
	"context"
	"net/http"

	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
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

// RemoteServer implements [Server] with the agent's server client.
type RemoteServer struct{ Client *serverclient.Client }

// Get implements [Server].
func (s RemoteServer) Get(ctx context.Context, path string, header http.Header) (*http.Response, error) {
	s.Client.ThrottleChunk(ctx)
	return s.Client.GetBulk(ctx, path, header)
}

// GetBuildBlob implements [Server].
func (s RemoteServer) GetBuildBlob(ctx context.Context, req api.BuildBlobRequest) (api.Transfer, error) {
	return serverclient.Call(ctx, s.Client, api.GetBuildBlob, req, 0)
}

// PutBuildBlob implements [Server].
func (s RemoteServer) PutBuildBlob(
	ctx context.Context, req api.PutBuildBlobRequest, chunk []byte,
) (api.Transfer, error) {
	s.Client.ThrottleChunk(ctx)
	// The transport may still be reading the body after it returns.
	return serverclient.Put[api.Transfer](ctx, s.Client, api.PutBuildBlob, req, bytes.Clone(chunk))
}

// PutBuildManifest implements [Server].
func (s RemoteServer) PutBuildManifest(
	ctx context.Context, req api.PutBuildManifestRequest,
) (api.ManifestDigest, error) {
	return serverclient.Call(ctx, s.Client, api.PutBuildManifest, req, 0)
}
