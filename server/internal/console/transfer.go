package console

import (
	"net/http"
)

// transferRoutes are the operator API's endpoints for uploading and downloading
// temporary files ("transfers"), such as database dumps. The console also serves them,
// without their /api/v1 prefix, because the API itself does not accept cookies.
var transferRoutes = []string{
	"POST /transfers", "GET /transfers/{id}", "PUT /transfers/{id}/content", "GET /transfers/{id}/content",
}

// forwardTransfer passes a request to the API with the user's credential. The API
// streams the body and handles ranges, so a browser can resume a download.
func forwardTransfer(r *request) error {
	if r.Method == http.MethodPut { // parseForm has already checked the origin of a POST
		if err := r.console.cfg.SignIn.CheckOrigin(r.Request); err != nil {
			return err
		}
	}
	req := r.Clone(r.Context())
	req.URL.Path, req.URL.RawPath = "/api/v1"+r.URL.Path, "/api/v1"+r.URL.EscapedPath()
	req.RequestURI, req.Header = req.URL.RequestURI(), r.client.Header.Clone()
	for _, name := range []string{"Content-Type", "Range", "If-Range"} {
		if value := r.Header.Get(name); value != "" {
			req.Header.Set(name, value)
		}
	}
	r.console.cfg.API.ServeHTTP(r.w, req)
	return nil
}
