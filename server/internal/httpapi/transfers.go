package httpapi

import (
	"context"
	"io"
	"math"
	"mime"
	"net"
	"net/http"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/audit"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/metric"
	"github.com/beckon-fleet/beckon/server/internal/rest"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/transfer"
)

// bindTransferRoutes binds the operator endpoints for uploads and exports.
func (s *Server) bindTransferRoutes(r *rest.Router) {
	rest.Bind(r, api.CreateTransfer, s.svc.Transfers.Create)
	rest.Bind(r, api.GetTransfer, s.svc.Transfers.Get)
	rest.Bind(r, api.DeleteTransfer, s.svc.Transfers.Discard)
	rest.BindRaw(r, api.PutTransferContent, putTransfer(s.svc.Transfers.PutContent))
	rest.BindRaw(r, api.GetTransferContent, s.getExport)
}

// putTransfer returns a handler for [api.PutTransferContent] or
// [api.PutUploadChunk]. The put function must limit the size of the body.
func putTransfer(
	put func(context.Context, api.PutTransferRequest, io.Reader) (api.Transfer, error),
) func(http.ResponseWriter, *http.Request) error {
	return func(w http.ResponseWriter, r *http.Request) error {
		var req api.PutTransferRequest
		if err := rest.DecodeParams(r, &req); err != nil {
			return err
		}
		if r.Header.Get("Content-Encoding") != "" || r.Header.Get("Content-Range") != "" {
			return api.Errorf(api.Invalid, "uploads do not support Content-Encoding or Content-Range; "+
				"send the file as is, and position parts with the offset parameter")
		}
		res, err := put(r.Context(), req, rest.UploadBody(w, r, math.MaxInt64))
		if err == nil {
			rest.WriteResponse(w, r, http.StatusOK, res)
		}
		return err
	}
}

// getDownload implements [api.GetDownload].
func (s *Server) getDownload(w http.ResponseWriter, r *http.Request) error {
	var req api.TransferRequest
	if err := rest.DecodeParams(r, &req); err != nil {
		return err
	}
	content, err := s.svc.Transfers.OpenDownload(r.Context(), req.ID)
	if err != nil {
		return err
	}
	return rest.ServeContent(w, r, api.FileETag(content.SHA256), content.Size(), content)
}

// getExport implements [api.GetTransferContent]. Unlike other reads, it is audited.
func (s *Server) getExport(w http.ResponseWriter, r *http.Request) error {
	var req api.TransferRequest
	if err := rest.DecodeParams(r, &req); err != nil {
		return err
	}
	operator, e := auth.OperatorFrom(r.Context()), api.GetTransferContent
	action := audit.Action{
		ActorID: operator.ID, Actor: operator.Name, Operation: e.Method + " " + e.Path, Target: req.ID,
	}
	action.Address, _, _ = net.SplitHostPort(r.RemoteAddr) // empty if not host:port
	content, err := s.svc.Transfers.OpenExport(s.svc.Audit.WithAction(r.Context(), action), req.ID)
	if err != nil {
		return err
	}
	w.Header().Set("Content-Disposition",
		mime.FormatMediaType("attachment", map[string]string{"filename": content.FileName}))
	return rest.ServeContent(w, r, api.FileETag(content.SHA256), content.Size(), content)
}

func collectTransfers(tx *store.Tx, snapshot *metric.Snapshot) error {
	staged, stored, err := transfer.Usage(tx)
	snapshot.Add(metric.TransferBytes, float64(staged), "staging")
	snapshot.Add(metric.TransferBytes, float64(stored), "storage")
	return err
}
