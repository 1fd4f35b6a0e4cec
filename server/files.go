package server

import (
	"net/http"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/rest"
)

// putFile is api.PutFile. A body that says it is too large is refused before it
// is read.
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
		return api.Errorf(api.Invalid, "a file is kept as it is sent: leave Content-Encoding out, a tar.gz is fine as it is")
	case r.Header.Get("Content-Range") != "":
		return api.Errorf(api.Invalid, "an upload is one whole: leave Content-Range out, and after a failure send all of it again")
	case r.ContentLength > s.svc.Files.MaxSize():
		return api.Errorf(api.TooLarge, "the file has %d bytes, and %d is the most", r.ContentLength, s.svc.Files.MaxSize())
	}
	res, err := s.svc.Files.Put(r.Context(), rest.UploadBody(w, r, s.svc.Files.MaxSize()), want)
	if err != nil {
		return err
	}
	rest.WriteResponse(w, r, http.StatusCreated, res)
	return nil
}

// getFile is api.GetFile and api.HeadFile.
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
	return rest.ServeContent(w, r, api.FileETag(f.SHA256), f.SizeBytes, content)
}
