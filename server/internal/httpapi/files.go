package httpapi

import (
	"net/http"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/file"
	"github.com/beckon-fleet/beckon/server/internal/rest"
)

// putFile implements [api.PutFile]. It rejects an oversized Content-Length
// without reading the body.
func (s *Server) putFile(w http.ResponseWriter, r *http.Request) error {
	var req api.PutFileRequest
	if err := rest.DecodeParams(r, &req); err != nil {
		return err
	}
	want, err := req.SHA256()
	switch {
	case err != nil:
		return err
	case r.Header.Get("Content-Encoding") != "":
		return api.Errorf(api.Invalid, "uploads do not support Content-Encoding; send the tar.gz file as is")
	case r.Header.Get("Content-Range") != "":
		return api.Errorf(api.Invalid, "uploads do not support Content-Range; send the whole file")
	case r.ContentLength > s.svc.Files.MaxSize():
		return api.Errorf(api.TooLarge, "file size %d exceeds the limit of %d bytes",
			r.ContentLength, s.svc.Files.MaxSize())
	}
	res, err := s.svc.Files.Put(r.Context(), rest.UploadBody(w, r, s.svc.Files.MaxSize()),
		file.PutOptions{SHA256: want, Encrypt: req.Encrypt})
	if err != nil {
		return err
	}
	rest.WriteResponse(w, r, http.StatusCreated, res)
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
