package httpapi

import (
	"net/http"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/file"
	"github.com/beckon-fleet/beckon/server/internal/rest"
)

// putFile implements [api.PutFile].
func (s *Server) putFile(w http.ResponseWriter, r *http.Request) error {
	var req api.PutFileRequest
	if err := rest.DecodeParams(r, &req); err != nil {
		return err
	}
	want, err := req.SHA256()
	if err != nil {
		return err
	}
	if err := checkUploadHeaders(r, s.svc.Files.MaxSize()); err != nil {
		return err
	}
	res, err := s.svc.Files.Put(r.Context(), rest.UploadBody(w, r, s.svc.Files.MaxSize()),
		file.PutOptions{SHA256: want, Encrypt: req.Encrypt})
	if err != nil {
		return err
	}
	rest.WriteResponse(w, r, http.StatusCreated, res)
	return nil
}

// checkUploadHeaders rejects an upload that is encoded, partial or larger than
// maxSize bytes, without reading the body.
func checkUploadHeaders(r *http.Request, maxSize int64) error {
	switch {
	case r.Header.Get("Content-Encoding") != "":
		return api.Errorf(api.Invalid, "uploads do not support Content-Encoding; send the file as is")
	case r.Header.Get("Content-Range") != "":
		return api.Errorf(api.Invalid, "uploads do not support Content-Range; send the whole file")
	case r.ContentLength > maxSize:
		return api.Errorf(api.TooLarge, "file size %d exceeds the limit of %d bytes", r.ContentLength, maxSize)
	}
	return nil
}

// getFile implements [api.GetFile] and [api.HeadFile].
func (s *Server) getFile(w http.ResponseWriter, r *http.Request) error {
	var req api.HeadFileRequest
	if err := rest.DecodeParams(r, &req); err != nil {
		return err
	}
	f, content, err := s.svc.Files.Open(r.Context(), auth.CallerFrom(r.Context()).Node, req.ID)
	if err != nil {
		return err
	}
	defer content.Close()
	w.Header().Set("Cache-Control", "private, no-transform")
	return rest.ServeContent(w, r, api.FileETag(f.SHA256), f.SizeBytes, content)
}
