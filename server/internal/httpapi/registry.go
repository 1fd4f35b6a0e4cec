package httpapi

import (
	"context"
	"net/http"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/metric"
	"github.com/beckon-fleet/beckon/server/internal/rest"
)

// bindRegistryRoutes binds the operator endpoints for the built-in registry.
func (s *Server) bindRegistryRoutes(r *rest.Router) {
	rest.BindList(r, api.ListImages, s.svc.Registry.List)
	rest.Bind(r, api.DeleteImage, s.svc.Registry.Delete)
	rest.Bind(r, api.PruneImages, s.svc.Registry.Prune)
}

// getBlob implements [api.GetBlob].
func (s *Server) getBlob(w http.ResponseWriter, r *http.Request) error {
	var req api.GetBlobRequest
	if err := rest.DecodeParams(r, &req); err != nil {
		return err
	}
	content, size, err := s.svc.Registry.OpenForNode(r.Context(), auth.CallerFrom(r.Context()).Node, req.Digest)
	if err != nil {
		return err
	}
	defer content.Close()
	return rest.ServeContent(w, r, `"`+req.Digest+`"`, size, content)
}

// collectRegistry adds the built-in registry's usage metrics to snapshot. It omits
// them if the registry cannot be read, so that the rest of the scrape succeeds.
func (s *Server) collectRegistry(ctx context.Context, snapshot *metric.Snapshot) {
	usage, err := s.svc.Registry.Usage(ctx)
	if err != nil {
		s.cfg.Log.Warn("failed to collect registry metrics", "err", err)
		return
	}
	snapshot.Add(metric.RegistryBytes, float64(usage.SizeBytes))
	snapshot.Add(metric.RegistryBlobs, float64(usage.Blobs))
}
