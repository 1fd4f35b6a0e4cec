package httpapi

import (
	"math"
	"net/http"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/build"
	"github.com/beckon-fleet/beckon/server/internal/metric"
	"github.com/beckon-fleet/beckon/server/internal/rest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// bindBuildRoutes binds the operator endpoints for builds and builders.
func (s *Server) bindBuildRoutes(r *rest.Router) {
	rest.BindList(r, api.ListBuilds, s.svc.Builds.List)
	rest.Bind(r, api.GetBuild, s.svc.Builds.Get)
	rest.Bind(r, api.GetBuildLog, s.svc.Builds.GetLog)
	rest.Bind(r, api.CancelBuild, s.svc.Builds.Cancel)
	rest.BindList(r, api.ListBuilders, s.svc.Builds.ListBuilders)
	rest.Bind(r, api.GetNodeBuilder, s.svc.Builds.GetBuilder)
	rest.Bind(r, api.PutNodeBuilder, s.svc.BuildQueue.PutBuilder)
}

// bindBuildTaskRoutes binds the agent endpoints for running a build task.
func (s *Server) bindBuildTaskRoutes(r *rest.Router) {
	rest.Bind(r, api.PostBuildLog, s.svc.Builds.PostLog)
	rest.Bind(r, api.ResolveBaseImage, s.svc.Builds.ResolveBaseImage)
	rest.Bind(r, api.GetBuildBlob, s.svc.Builds.GetBlob)
	rest.BindRaw(r, api.PutBuildBlob, s.putBuildBlob)
	rest.Bind(r, api.PutBuildManifest, s.svc.Builds.PutManifest)
}

// putBuildBlob implements [api.PutBuildBlob].
func (s *Server) putBuildBlob(w http.ResponseWriter, r *http.Request) error {
	var req api.PutBuildBlobRequest
	if err := rest.DecodeParams(r, &req); err != nil {
		return err
	}
	// The registry limits the size of a chunk.
	res, err := s.svc.Builds.PutBlob(r.Context(), req, rest.UploadBody(w, r, math.MaxInt64))
	if err == nil {
		rest.WriteResponse(w, r, http.StatusOK, res)
	}
	return err
}

// collectBuilds adds the build metrics to snapshot.
func (s *Server) collectBuilds(tx *store.Tx, snapshot *metric.Snapshot) error {
	for state, total := range s.svc.Builds.Totals() {
		snapshot.Add(metric.Builds, float64(total.Count), string(state))
		snapshot.Add(metric.BuildSeconds, total.Duration.Seconds(), string(state))
	}
	counts, err := build.CountTasks(tx)
	for state, n := range counts {
		snapshot.Add(metric.BuildTasks, float64(n), string(state))
	}
	return err
}
